// Models how a replica responds to requests, accepts records and receives repairs.
//
// A response is stored in the model state when the replica handles the request, and a coordinator can act on any subset of the
// stored responses at any later time. This covers message loss, delay, reordering and duplication.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class ReplicaSteps(Step step, Messages messages, RequestExecutor requests)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;
    private readonly int _prepareResponsesOffset = step.Layout.PrepareResponses;

    /// <summary>
    /// Generates all state transitions of one replica that is not recovering. <see cref="TombstoneSteps"/> generates the
    /// transitions that involve tombstones of other keys.
    /// </summary>
    public void Expand(int replica)
    {
        for (var c = 0; c < _scope.Coordinators; c++)
            HandlePrepare(replica, c);
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
        {
            var state = _before.Attempt(attemptIndex, AttemptField.State);
            if (state == AttemptState.Confirming)
                HandleConfirm(replica, attemptIndex);
            if (
                state == AttemptState.Reading
                && _before.Attempt(attemptIndex, AttemptField.Result) == _before.Replica(replica, ReplicaField.Epoch)
            )
                HandleRead(replica, attemptIndex / _scope.Attempts);
        }
        for (var m = 0; m < _before.Messages; m++)
        {
            if ((_before.Flags(m) & MessageFlags.OtherKey) != 0)
                continue;
            HandleAccept(replica, m);
            if (_scope.HasAntiEntropy && (_before.Flags(m) & MessageFlags.Stored) != 0)
                StoreUnaccepted(replica, m);
        }
    }

    // A replica rejects a ballot that is lower than its promised ballot or that belongs to a different epoch.
    private bool IsRejected(int replica, long ballot) =>
        ballot < _before.Replica(replica, ReplicaField.Promised)
        || (_rules.RequiresSameEpoch && _scope.EpochOf((int)ballot) != _before.Replica(replica, ReplicaField.Epoch));

    private void HandlePrepare(int replica, int coordinator)
    {
        var (ballot, record) = (_before.Owner(coordinator, OwnerField.Ballot), _before.Replica(replica, ReplicaField.Record));
        if (
            _before.Owner(coordinator, OwnerField.PrepareInitiator) == 0
            || _before.Replica(replica, _prepareResponsesOffset + coordinator) != 0
        )
            return;
        if (IsRejected(replica, ballot))
            return;
        step.Begin(
            $"replica {step.Names[replica]} responds to the Prepare for ballot {_scope.FormatBallot((int)ballot)}: {_scope.FormatRecord(record)}"
        );
        if (_rules.PrepareRaisesPromise)
            _after.Replica(replica, ReplicaField.Promised) = ballot;
        _after.Replica(replica, _prepareResponsesOffset + coordinator) =
            PackedRecord.WithPurgeWatermark(record, _before.Replica(replica, ReplicaField.PurgeWatermark))
            | PackedRecord.RespondedFlag;
        step.SaveCrashVector(replica, ReplicaField.PrepareCrashVectors, 8 * coordinator);
        step.End();
    }

    private void HandleConfirm(int replica, int attemptIndex)
    {
        var ballot = _before.Owner((int)_before.Attempt(attemptIndex, AttemptField.Coordinator), OwnerField.Ballot);
        if (
            (_before.Attempt(attemptIndex, AttemptField.Confirmed) & 1) != 0
            || (_before.Replica(replica, ReplicaField.Confirms) >> attemptIndex & 1) != 0
        )
            return;
        if (IsRejected(replica, ballot))
            return;
        step.Begin($"replica {step.Names[replica]} acknowledges the Confirm of call {attemptIndex / _scope.Attempts + 1}");
        _after.Replica(replica, ReplicaField.Promised) = ballot;
        _after.Replica(replica, ReplicaField.Confirms) |= 1L << attemptIndex;
        step.SaveCrashVector(replica, ReplicaField.ConfirmCrashVectors, 8 * attemptIndex);
        step.End();
    }

    private void HandleRead(int replica, int call)
    {
        if (ReadResponse.Of(_before, replica, call).Exists)
            return;
        var record = _before.Replica(replica, ReplicaField.Record);
        step.Begin(
            $"replica {step.Names[replica]} responds to the quorum read of call {call + 1}: {_scope.FormatRecord(record)}"
        );
        _after.Replica(replica, ReplicaField.Reads) |= (long)ReadResponse.Of(record).Bits << 13 * call;
        step.SaveCrashVector(replica, ReplicaField.ReadCrashVectors, 8 * call);
        step.End();
    }

    private void HandleAccept(int replica, int message)
    {
        var (record, stored) = (_before.Message(message), _before.Replica(replica, ReplicaField.Record));
        var (version, storedVersion) = (PackedRecord.Version(record), PackedRecord.Version(stored));
        var ballot = version >> 3;
        if (IsRejected(replica, ballot) || (_rules.RejectsAcceptBelowRecord && storedVersion >> 3 > ballot))
            return;
        if (
            storedVersion == 0
            && _rules.AcceptChecksPurgeWatermark
            && version <= _before.Replica(replica, ReplicaField.PurgeWatermark)
        )
        {
            ReportBelowPurgeWatermark(replica, message);
            return;
        }
        var storesRecord = version > storedVersion || (version == storedVersion && PackedRecord.IsUnaccepted(stored));
        var (awaited, responded) = (IsAwaited(record), (_before.Replica(replica, ReplicaField.AcceptAcks) >> message & 1) != 0);
        if (!storesRecord && (responded || !awaited))
            return;
        // If the replica has already acknowledged this Accept, a second acknowledgement can carry a newer crash vector. Generate
        // one successor in which the second acknowledgement is lost and one in which it is delivered.
        for (var resend = 0; resend <= (_scope.CanLoseState && responded ? 1 : 0); resend++)
        {
            step.Begin(
                $"replica {step.Names[replica]} acknowledges the Accept of {_scope.FormatRecord(record)}{(storesRecord ? "" : $" and keeps {_scope.FormatRecord(stored)}")}"
            );
            _after.Replica(replica, ReplicaField.Promised) = ballot;
            if (storesRecord)
            {
                _after.Replica(replica, ReplicaField.Record) = record;
                _after.Flags(message) |= MessageFlags.Stored;
            }
            if (awaited && (!responded || resend == 1))
                Acknowledge(replica, message, version);
            step.End();
        }
    }

    private void Acknowledge(int replica, int message, int version)
    {
        _after.Replica(replica, ReplicaField.AcceptAcks) |= 1L << message;
        messages.SaveCrashVector(replica, message);
        if (!_scope.ChecksVersionOrder || _scope.CanLoseState)
            return;
        var (acks, votes) = (messages.GetAcks(message), messages.QuorumsOf(message));
        ref var highest = ref _after.Global(GlobalField.HighestChosen);
        if (!votes[acks] && votes[acks | 1 << replica])
            highest = Math.Max(highest, version);
    }

    // Returns true if the shard owner still needs acknowledgements of the record. The owner needs them until the record is chosen
    // or, for a tombstone, until it can be purged.
    private bool IsAwaited(long record)
    {
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        if (_before.Owner(owner, OwnerField.Ballot) != version >> 3)
            return false;
        if (version > _before.Owner(owner, OwnerField.Chosen))
            return true;
        return _scope.PurgesTombstones
            && PackedRecord.IsTombstone(record)
            && _before.Owner(owner, OwnerField.IsCached) == 1
            && PackedRecord.Version(_before.Owner(owner, OwnerField.Latest)) == version;
    }

    // Models a replica that rejects an Accept because it has already purged a tombstone with that version or a higher one. The
    // shard owner reacts by writing the key's latest record again under a new version. This is unnecessary for a tombstone that
    // is being purged, because every member has acknowledged it.
    private void ReportBelowPurgeWatermark(int replica, int message)
    {
        if ((_before.Flags(message) & MessageFlags.PurgeSent) != 0)
            return;
        var record = _before.Message(message);
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        var latest = _before.Owner(owner, OwnerField.Latest);
        if (_before.Owner(owner, OwnerField.Ballot) != version >> 3 || _before.Owner(owner, OwnerField.IsCached) == 0)
            return;
        if (_rules.RewritesLatestRecord && PackedRecord.Version(latest) != version)
            return;
        step.Begin(
            $"replica {step.Names[replica]} rejects {_scope.FormatRecord(record)} as no newer than a purged tombstone; coordinator {owner} rewrites the record"
        );
        _after.Replica(replica, ReplicaField.Promised) = version >> 3;
        requests.Rewrite(owner, _rules.RewritesLatestRecord ? latest : record);
        step.End();
    }

    // Models anti-entropy and read repair. Any record that a replica has ever stored can be copied to another replica at any
    // time.
    private void StoreUnaccepted(int replica, int message)
    {
        var record = _before.Message(message);
        var (version, stored) = (
            PackedRecord.Version(record),
            PackedRecord.Version(_before.Replica(replica, ReplicaField.Record))
        );
        if (
            version <= stored
            || (
                stored == 0
                && _rules.RepairChecksPurgeWatermark
                && version <= _before.Replica(replica, ReplicaField.PurgeWatermark)
            )
        )
            return;
        step.Begin($"replica {step.Names[replica]} receives {_scope.FormatRecord(record)} through repair");
        _after.Replica(replica, ReplicaField.Record) = record | PackedRecord.UnacceptedFlag;
        ref var promised = ref _after.Replica(replica, ReplicaField.Promised);
        if (_rules.RepairRaisesPromise)
            promised = Math.Max(promised, version >> 3);
        step.End();
    }
}
