// Models how shard owners purge tombstones and rewrite old tombstones under their current ballot.
namespace Firecloud.Simulator.Explorer;

internal sealed class Tombstones(Step step, Messages messages, Requests requests)
{
    private const int NoJob = 15;

    private readonly Scope _scope = step.Scope;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;

    /// <summary>Generates the steps in which a shard owner purges or rewrites a tombstone.</summary>
    public void ExpandOwner(int coordinator)
    {
        var ballot = _before.Owner(coordinator, OwnerAt.Ballot);
        if (ballot == 0)
            return;
        if (_scope.DropsOthers && _before.Global(GlobalAt.OtherKeys) == 0)
            DeleteOther(coordinator);
        if (!_scope.Drops)
            return;
        for (var m = 0; m < _before.Messages; m++)
            SendDrop(coordinator, m);
        // The owner rewrites the key when a replica reports an old tombstone or a record that it had to reject. This can happen
        // even if a quorum has no record of the key.
        var (knows, latest) = (_before.Owner(coordinator, OwnerAt.Knows) == 1, _before.Owner(coordinator, OwnerAt.Latest));
        var isOwn = knows && PackedRecord.Ballot(latest) == ballot && !_scope.DropsOthers;
        if (_before.Global(GlobalAt.Refreshed) >= _scope.Refreshes || isOwn)
            return;
        if (!Owners.IsIdle(_before, coordinator, _scope.Jobs))
            return;
        step.Begin($"coordinator {coordinator} is asked to rewrite the key's latest record");
        _after.Global(GlobalAt.Refreshed)++;
        if (knows)
            requests.Rewrite(coordinator, latest);
        else
            (_after.Owner(coordinator, OwnerAt.Refreshes), _after.Owner(coordinator, OwnerAt.LooksFor)) = (1, NoJob);
        step.End();
    }

    /// <summary>Generates the steps in which a replica purges a tombstone or accepts the tombstone of another key.</summary>
    public void ExpandReplica(int replica)
    {
        for (var m = 0; m < _before.Messages; m++)
        {
            if (_scope.EpochOf(PackedRecord.Ballot(_before.Message(m))) != _before.Replica(replica, ReplicaAt.Epoch))
                continue;
            if ((_before.Marks(m) & Mark.OtherKey) != 0)
                TakeOther(replica, m);
            else if ((_before.Marks(m) & Mark.DropSent) != 0)
                Drop(replica, m);
        }
    }

    private void DeleteOther(int coordinator)
    {
        step.Begin($"coordinator {coordinator} deletes another key of the shard");
        messages.Add(PackedRecord.Make(requests.NextVersion(coordinator), 7), Mark.OtherKey);
        _after.Global(GlobalAt.OtherKeys) = 1;
        step.End();
    }

    private void SendDrop(int coordinator, int message)
    {
        var (record, marks) = (_before.Message(message), _before.Marks(message));
        var (version, isOther) = (PackedRecord.Version(record), (marks & Mark.OtherKey) != 0);
        if (version >> 3 != _before.Owner(coordinator, OwnerAt.Ballot) || (marks & Mark.DropSent) != 0)
            return;
        var isNewest =
            _before.Owner(coordinator, OwnerAt.Knows) == 1
            && PackedRecord.Version(_before.Owner(coordinator, OwnerAt.Latest)) == version;
        if (!isOther && (!isNewest || !PackedRecord.IsTombstone(record) || version > _before.Owner(coordinator, OwnerAt.Chosen)))
            return;
        var counted = messages.Counted(message, messages.Oks(message));
        var votes = messages.QuorumsOf(message);
        if ((votes.Everyone & ~counted) != 0 && (step.Rules.MayDrop || !votes[counted]))
            return;
        step.Begin($"coordinator {coordinator} requests the purge of {(isOther ? "the other key's tombstone" : _scope.Record(record))}");
        _after.Marks(message) |= Mark.DropSent;
        if (!isOther && Owners.IsIdle(_before, coordinator, _scope.Jobs))
            _after.Owner(coordinator, OwnerAt.Knows) = _after.Owner(coordinator, OwnerAt.Latest) = 0;
        step.End();
    }

    // A replica purges its record only if the version matches the purge request exactly.
    private void Drop(int replica, int message)
    {
        var version = PackedRecord.Version(_before.Message(message));
        if (PackedRecord.Version(_before.Replica(replica, ReplicaAt.Record)) != version)
            return;
        step.Begin($"replica {step.Names[replica]} purges {_scope.Record(_before.Message(message))}");
        _after.Replica(replica, ReplicaAt.Record) = 0;
        ref var dropped = ref _after.Replica(replica, ReplicaAt.Dropped);
        dropped = Math.Max(dropped, version);
        step.End();
    }

    private void TakeOther(int replica, int message)
    {
        var version = PackedRecord.Version(_before.Message(message));
        var answered = (_before.Replica(replica, ReplicaAt.Oks) >> message & 1) != 0;
        if (answered)
        {
            if ((_before.Marks(message) & Mark.DropSent) == 0 || _before.Replica(replica, ReplicaAt.Dropped) >= version)
                return;
            step.Begin($"replica {step.Names[replica]} purges the other key's tombstone {_scope.Version(version)}");
            _after.Replica(replica, ReplicaAt.Dropped) = version;
            step.End();
            return;
        }
        if (version >> 3 < _before.Replica(replica, ReplicaAt.Promised))
            return;
        step.Begin($"replica {step.Names[replica]} accepts the other key's tombstone {_scope.Version(version)}");
        _after.Replica(replica, ReplicaAt.Promised) = version >> 3;
        _after.Replica(replica, ReplicaAt.Oks) |= 1L << message;
        messages.KeepLives(replica, message);
        step.End();
    }
}
