// Converts a state to a canonical form, so that states with the same future behavior are visited only once. Data that no later
// step reads is cleared, and replicas with equal votes are sorted. Neither reduction hides a violation.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class Canonicalizer(Step step, Messages messages, GatewaySteps gateways, History history)
{
    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _after = step.After;
    private readonly int _prepareResponsesOffset = step.Layout.PrepareResponses;
    private readonly int _replicaSize = step.Layout.ReplicaSize;

    // Symmetry reduction sorts the replicas. It is disabled if replicas can lose their state, because their crash vectors then
    // refer to other replicas by index.
    private readonly bool _canSort = !step.Scope.CanLoseState;

    /// <summary>
    /// Gets the index that each replica had before sorting. The array is indexed by the replica's position after sorting.
    /// </summary>
    public int[] Names { get; } = [.. step.Names];

    public void Canonicalize()
    {
        for (var c = 0; c < _scope.Coordinators; c++)
            NormalizeOwner(c);
        for (var attemptIndex = 0; attemptIndex < _scope.TotalAttempts; attemptIndex++)
            NormalizeAttempt(attemptIndex, attemptIndex / _scope.Attempts, attemptIndex % _scope.Attempts + 1);
        for (var call = 0; call < _scope.Calls.Count; call++)
            NormalizeCall(call);
        history.ClearUnobservableResults(gateways.CanStillRespond);
        var canLoseState = _after.Global(GlobalField.StateLosses) < _scope.MaxStateLosses;
        for (var i = 0; i < _scope.Members && _scope.CanLoseState; i++)
            canLoseState |= _after.Replica(i, ReplicaField.Phase) != 0 || CanRejoin(i);
        for (var m = _after.Messages - 1; m >= 0; m--)
            if (IsObsolete(m, canLoseState))
                messages.Remove(m);
        if (_canSort)
            Sort();
    }

    private bool CanRejoin(int replica) =>
        _scope.WasNonMember(replica, (int)_after.Replica(replica, ReplicaField.Epoch), _scope.Configurations.Count - 1);

    private void NormalizeOwner(int coordinator)
    {
        ref var latest = ref _after.Owner(coordinator, OwnerField.Latest);
        var staysCached = _scope.CachesIdleKey || (_scope.PurgesTombstones && PackedRecord.IsTombstone(latest));
        if (
            !staysCached
            && _after.Owner(coordinator, OwnerField.IsCached) == 1
            && OwnerSteps.IsIdle(_after, coordinator, _scope.TotalAttempts)
        )
            _after.Owner(coordinator, OwnerField.IsCached) = latest = 0;
        if (_after.Owner(coordinator, OwnerField.PrepareInitiator) != 0)
            return;
        for (var i = 0; i < _scope.Members; i++)
            step.ClearResponse(i, _prepareResponsesOffset + coordinator, -1, ReplicaField.PrepareCrashVectors, 8 * coordinator);
    }

    private void NormalizeAttempt(int attemptIndex, int call, int attempt)
    {
        ref var state = ref _after.Attempt(attemptIndex, AttemptField.State);
        var newestSeen =
            _after.Call(call, CallField.HighestAttemptSeen) >> 4 * (int)_after.Attempt(attemptIndex, AttemptField.Coordinator)
            & 15;
        var overtaken =
            state == AttemptState.InTransit
            && _rules.DiscardsReorderedRequests
            && !_scope.ReordersAttempts
            && newestSeen > attempt;
        if (overtaken || (state == AttemptState.Finished && _scope.Attempts == 1))
        {
            _after.ClearAttempt(attemptIndex);
            state = AttemptState.Finished;
        }
        if (state == AttemptState.Finished)
        {
            // The shard owner notifies the gateway of the version that it assigned to a request's first attempt. That
            // notification can arrive until the gateway retries, so the version is cleared only after a retry.
            if (_after.Call(call, CallField.Attempt) > 1)
                _after.Attempt(attemptIndex, AttemptField.Version) = 0;
            _after.Attempt(attemptIndex, AttemptField.Coordinator) =
                _after.Attempt(attemptIndex, AttemptField.Result) =
                _after.Attempt(attemptIndex, AttemptField.Confirmed) =
                _after.Attempt(attemptIndex, AttemptField.IsFirstAttempt) =
                    0;
        }
        for (var i = 0; i < _scope.Members; i++)
        {
            if (state != AttemptState.Confirming)
                step.ClearResponse(
                    i,
                    ReplicaField.Confirms,
                    1L << attemptIndex,
                    ReplicaField.ConfirmCrashVectors,
                    8 * attemptIndex
                );
            if (state == AttemptState.Reading || attempt > 1 || !ReadResponse.Of(_after, i, call).Exists)
                continue;
            step.ClearResponse(i, ReplicaField.Reads, ReadResponse.Mask << 13 * call, ReplicaField.ReadCrashVectors, 8 * call);
        }
    }

    private void NormalizeCall(int call)
    {
        if (_after.Call(call, CallField.State) < CallState.Done)
            return;
        _after.Call(call, CallField.HighestReturnedAtStart) = 0;
        for (var a = 0; a < _scope.Attempts; a++)
        {
            if (
                _after.Attempt(call * _scope.Attempts + a, AttemptField.State)
                is not (AttemptState.NotSent or AttemptState.Finished)
            )
                return;
        }
        _after.ClearRetryState(call);
    }

    // A message is obsolete when every replica would reject it and no coordinator is waiting for its responses. Rejection is
    // permanent, because promised ballots and versions only increase unless a replica loses its state.
    private bool IsObsolete(int message, bool canLoseState)
    {
        var (record, flags) = (_after.Message(message), _after.Flags(message));
        var version = PackedRecord.Version(record);
        var owner = _scope.Ballots[version >> 3].Node;
        var (ownsBallot, purgeSent) = (
            _after.Owner(owner, OwnerField.Ballot) == version >> 3,
            (flags & MessageFlags.PurgeSent) != 0
        );
        if ((flags & MessageFlags.OtherKey) != 0)
        {
            if (!ownsBallot && !purgeSent)
                return true;
            for (var i = 0; i < _scope.Members; i++)
                if (_after.Replica(i, ReplicaField.PurgeWatermark) < version)
                    return false;
            return true;
        }
        var canBePurged =
            _scope.PurgesTombstones
            && !purgeSent
            && PackedRecord.IsTombstone(record)
            && PackedRecord.Version(_after.Owner(owner, OwnerField.Latest)) == version;
        var awaited = ownsBallot && (version > _after.Owner(owner, OwnerField.Chosen) || canBePurged);
        if (!awaited)
            messages.ClearAcks(message);
        if (
            awaited
            || canLoseState
            || (
                (_scope.PurgesTombstones || _scope.PurgesOtherKey)
                && !(_rules.AcceptChecksPurgeWatermark && _rules.RepairChecksPurgeWatermark)
            )
        )
            return false;
        var isCached = ownsBallot && !purgeSent && _after.Owner(owner, OwnerField.IsCached) == 1;
        var isRewritten =
            isCached && (!_rules.RewritesLatestRecord || PackedRecord.Version(_after.Owner(owner, OwnerField.Latest)) == version);
        for (var i = 0; i < _scope.Members; i++)
            if (CanChangeReplica(i, version, flags) || (isRewritten && IsBelowPurgeWatermark(i, version)))
                return false;
        return true;
    }

    // Returns true if the replica would reject the version and notify the shard owner, because the version does not exceed that
    // of a tombstone that the replica has purged.
    private bool IsBelowPurgeWatermark(int replica, int version) =>
        PackedRecord.Version(_after.Replica(replica, ReplicaField.Record)) == 0
        && version <= _after.Replica(replica, ReplicaField.PurgeWatermark)
        && version >> 3 >= _after.Replica(replica, ReplicaField.Promised);

    // Returns true if delivering the message could still change the replica's state.
    private bool CanChangeReplica(int replica, int version, long flags)
    {
        var stored = _after.Replica(replica, ReplicaField.Record);
        var (storedVersion, purgeWatermark) = (
            PackedRecord.Version(stored),
            _after.Replica(replica, ReplicaField.PurgeWatermark)
        );
        // The purge watermark applies only while the replica has no record. Ignore it if a streamed repair could store one first.
        var newer = version > storedVersion && (storedVersion != 0 || version > purgeWatermark || _scope.StreamsRepairs);
        if (newer && _scope.HasAntiEntropy && (flags & MessageFlags.Stored) != 0)
            return true;
        var accepts =
            version >> 3 >= _after.Replica(replica, ReplicaField.Promised)
            && !(_rules.RejectsAcceptBelowRecord && storedVersion >> 3 > version >> 3)
            && !(_rules.RequiresSameEpoch && _after.Replica(replica, ReplicaField.Epoch) > _scope.EpochOf(version >> 3));
        if (accepts && (newer || (version == storedVersion && PackedRecord.IsUnaccepted(stored))))
            return true;
        return (flags & MessageFlags.PurgeSent) != 0 && version >= storedVersion;
    }

    // Sorts replicas that have equal votes by their state, so that states that differ only in replica order become identical.
    // Uses insertion sort.
    private void Sort()
    {
        if (step.IsTracing)
            step.Names.CopyTo(Names, 0);
        for (var i = 1; i < _scope.Members; i++)
        {
            for (var k = i; k > 0 && _scope.AreSymmetric(k, k - 1); k--)
            {
                var first = _after.Words.AsSpan((k - 1) * _replicaSize, _replicaSize);
                var second = _after.Words.AsSpan(k * _replicaSize, _replicaSize);
                if (first.SequenceCompareTo(second) <= 0)
                    break;
                for (var f = 0; f < _replicaSize; f++)
                    (first[f], second[f]) = (second[f], first[f]);
                if (step.IsTracing)
                    (Names[k - 1], Names[k]) = (Names[k], Names[k - 1]);
            }
        }
    }
}
