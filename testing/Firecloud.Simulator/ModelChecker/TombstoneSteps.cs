// Models how shard owners purge tombstones and rewrite old tombstones under their current ballot.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class TombstoneSteps(Step step, Messages messages, RequestExecutor requests)
{
    private const int NoAttempt = 15;

    private readonly Scope _scope = step.Scope;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>Generates the state transitions in which a shard owner purges or rewrites a tombstone.</summary>
    public void ExpandOwner(int coordinator)
    {
        var ballot = _before.Owner(coordinator, OwnerField.Ballot);
        if (ballot == 0)
            return;
        if (_scope.PurgesOtherKey && _before.Global(GlobalField.OtherKeys) == 0)
            DeleteOtherKey(coordinator);
        if (!_scope.PurgesTombstones)
            return;
        for (var m = 0; m < _before.Messages; m++)
            SendPurge(coordinator, m);
        // A replica can ask the owner to rewrite the key, because the replica holds an old tombstone or had to reject a record.
        // Such a request can arrive even if the key is absent on a quorum of replicas.
        var (isCached, latest) = (
            _before.Owner(coordinator, OwnerField.IsCached) == 1,
            _before.Owner(coordinator, OwnerField.Latest)
        );
        var isOfCurrentBallot = isCached && PackedRecord.Ballot(latest) == ballot && !_scope.PurgesOtherKey;
        if (_before.Global(GlobalField.Rewrites) >= _scope.MaxRewrites || isOfCurrentBallot)
            return;
        if (!OwnerSteps.IsIdle(_before, coordinator, _scope.TotalAttempts))
            return;
        step.Begin($"coordinator {coordinator} is asked to rewrite the key's latest record");
        _after.Global(GlobalField.Rewrites)++;
        if (isCached)
            requests.Rewrite(coordinator, latest);
        else
            (_after.Owner(coordinator, OwnerField.RewritesAfterPrepare), _after.Owner(coordinator, OwnerField.PrepareInitiator)) =
                (1, NoAttempt);
        step.End();
    }

    /// <summary>
    /// Generates the state transitions in which a replica purges a tombstone, or accepts a tombstone for another key in the
    /// modeled key's shard.
    /// </summary>
    public void ExpandReplica(int replica)
    {
        for (var m = 0; m < _before.Messages; m++)
        {
            if (_scope.EpochOf(PackedRecord.Ballot(_before.Message(m))) != _before.Replica(replica, ReplicaField.Epoch))
                continue;
            if ((_before.Flags(m) & MessageFlags.OtherKey) != 0)
                HandleOtherKey(replica, m);
            else if ((_before.Flags(m) & MessageFlags.PurgeSent) != 0)
                Purge(replica, m);
        }
    }

    private void DeleteOtherKey(int coordinator)
    {
        step.Begin($"coordinator {coordinator} deletes another key of the shard");
        messages.Add(PackedRecord.Create(requests.NextVersion(coordinator), 7), MessageFlags.OtherKey);
        _after.Global(GlobalField.OtherKeys) = 1;
        step.End();
    }

    private void SendPurge(int coordinator, int message)
    {
        var (record, flags) = (_before.Message(message), _before.Flags(message));
        var (version, isOther) = (PackedRecord.Version(record), (flags & MessageFlags.OtherKey) != 0);
        if (version >> 3 != _before.Owner(coordinator, OwnerField.Ballot) || (flags & MessageFlags.PurgeSent) != 0)
            return;
        var isNewest =
            _before.Owner(coordinator, OwnerField.IsCached) == 1
            && PackedRecord.Version(_before.Owner(coordinator, OwnerField.Latest)) == version;
        if (
            !isOther
            && (!isNewest || !PackedRecord.IsTombstone(record) || version > _before.Owner(coordinator, OwnerField.Chosen))
        )
            return;
        var counted = messages.GetCountedAcks(message, messages.GetAcks(message));
        var votes = messages.QuorumsOf(message);
        if ((votes.AllMembers & ~counted) != 0 && (step.Rules.PurgeRequiresAllMembers || !votes[counted]))
            return;
        step.Begin(
            $"coordinator {coordinator} requests the purge of {(isOther ? "the other key's tombstone" : _scope.FormatRecord(record))}"
        );
        _after.Flags(message) |= MessageFlags.PurgeSent;
        if (!isOther && OwnerSteps.IsIdle(_before, coordinator, _scope.TotalAttempts))
            _after.Owner(coordinator, OwnerField.IsCached) = _after.Owner(coordinator, OwnerField.Latest) = 0;
        step.End();
    }

    // A replica purges its record only if the version matches the purge request exactly.
    private void Purge(int replica, int message)
    {
        var version = PackedRecord.Version(_before.Message(message));
        if (PackedRecord.Version(_before.Replica(replica, ReplicaField.Record)) != version)
            return;
        step.Begin($"replica {step.Names[replica]} purges {_scope.FormatRecord(_before.Message(message))}");
        _after.Replica(replica, ReplicaField.Record) = 0;
        ref var purgeWatermark = ref _after.Replica(replica, ReplicaField.PurgeWatermark);
        purgeWatermark = Math.Max(purgeWatermark, version);
        step.End();
    }

    private void HandleOtherKey(int replica, int message)
    {
        var version = PackedRecord.Version(_before.Message(message));
        var responded = (_before.Replica(replica, ReplicaField.AcceptAcks) >> message & 1) != 0;
        if (responded)
        {
            if (
                (_before.Flags(message) & MessageFlags.PurgeSent) == 0
                || _before.Replica(replica, ReplicaField.PurgeWatermark) >= version
            )
                return;
            step.Begin($"replica {step.Names[replica]} purges the other key's tombstone {_scope.FormatVersion(version)}");
            _after.Replica(replica, ReplicaField.PurgeWatermark) = version;
            step.End();
            return;
        }
        if (version >> 3 < _before.Replica(replica, ReplicaField.Promised))
            return;
        step.Begin($"replica {step.Names[replica]} accepts the other key's tombstone {_scope.FormatVersion(version)}");
        _after.Replica(replica, ReplicaField.Promised) = version >> 3;
        _after.Replica(replica, ReplicaField.AcceptAcks) |= 1L << message;
        messages.SaveCrashVector(replica, message);
        step.End();
    }
}
