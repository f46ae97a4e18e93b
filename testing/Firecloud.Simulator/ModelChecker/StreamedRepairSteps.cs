// Models one round of a streamed repair. A replica reads slices of records from a quorum. If the slices show that a quorum has
// accepted a value, the value is decided, and the replica stores it as if it had accepted the value itself.
//
// Three reductions keep the state small without hiding a violation. First, a round starts when its first slice is read, because
// starting earlier would only make a replica remember more tombstone purges. Second, only slices that agree with the first slice
// are stored, because other slices cannot prove that its value is decided. Third, all replicas share one round, so any replica
// may store the result, whether or not it has sent a slice.
//
// Undecided records and tombstones follow the rules of read repair, which ReplicaSteps models.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class StreamedRepairSteps(Step step, IReadOnlyList<Quorums> quorums)
{
    // Flags in the per-replica state word of the repair round. The word's low 8 bits hold the crash vector that the replica sent
    // with its response.
    private const long SentSlice = 1 << 8;
    private const long MayStore = 1 << 9;

    // Set once a quorum has reported the same record. The flag shares a global state word with that record and its epoch.
    private const long Decided = 1L << 62;
    private const int EpochShift = 50;

    private readonly Scope _scope = step.Scope;
    private readonly ModelRules _rules = step.Rules;
    private readonly State _before = step.Before;
    private readonly State _after = step.After;
    private readonly int _field = step.Layout.RepairRound;

    /// <summary>Generates the steps of a replica that is not recovering.</summary>
    public void Expand(int replica)
    {
        var (round, stored) = (_before.Global(GlobalField.RepairRound), _before.Replica(replica, ReplicaField.Record));
        if ((round & Decided) != 0 && (_before.Replica(replica, _field) & MayStore) != 0)
            Store(replica, round & PackedRecord.ContentMask, stored);
        if (PackedRecord.Value(stored) == 0 || PackedRecord.IsUnaccepted(stored))
            return;
        var epoch = _before.Replica(replica, ReplicaField.Epoch);
        var slice = stored | epoch << EpochShift;
        if (slice == round && (_before.Replica(replica, _field) & SentSlice) == 0)
        {
            step.Begin($"replica {step.Names[replica]} sends a slice with {_scope.FormatRecord(stored)}");
            SendSlice(replica, (int)epoch);
        }
        step.Begin($"a repair round starts, and replica {step.Names[replica]} sends a slice with {_scope.FormatRecord(stored)}");
        _after.Global(GlobalField.RepairRound) = slice;
        for (var i = 0; i < _scope.Members; i++)
            _after.Replica(i, _field) = MayStore;
        SendSlice(replica, (int)epoch);
    }

    /// <summary>
    /// Excludes a replica from the current repair round if it has just purged the key, is recovering, or is in another epoch.
    /// </summary>
    public void OnStep()
    {
        var epoch = (_after.Global(GlobalField.RepairRound) & ~Decided) >> EpochShift;
        for (var i = 0; i < _scope.Members; i++)
        {
            var hasPurged = _before.Replica(i, ReplicaField.Record) != 0 && _after.Replica(i, ReplicaField.Record) == 0;
            if (
                (hasPurged && _rules.RepairRemembersPurges)
                || (_scope.CanLoseState && _after.Replica(i, ReplicaField.Phase) != 0)
                || _after.Replica(i, ReplicaField.Epoch) != epoch
            )
                _after.Replica(i, _field) &= ~MayStore;
        }
    }

    private void SendSlice(int replica, int epoch)
    {
        _after.Replica(replica, _field) |= SentSlice;
        step.SaveCrashVector(replica, _field, 0);
        var slices = 0;
        for (var i = 0; i < _scope.Members; i++)
            slices |= ((_after.Replica(i, _field) & SentSlice) != 0 ? 1 : 0) << i;
        if (quorums[epoch].ContainsQuorum(_after, slices, _field, 0) || !_rules.RepairAcceptsOnlyDecided)
        {
            _after.Global(GlobalField.RepairRound) |= Decided;
            for (var i = 0; i < _scope.Members; i++)
                _after.Replica(i, _field) &= MayStore;
        }
        step.End();
    }

    // Stores a value that a quorum has accepted, regardless of the replica's purge watermark and promised ballot.
    private void Store(int replica, long record, long stored)
    {
        if (record == stored || PackedRecord.Version(record) < PackedRecord.Version(stored))
            return;
        step.Begin($"replica {step.Names[replica]} stores the decided value {_scope.FormatRecord(record)} as accepted");
        _after.Replica(replica, ReplicaField.Record) = record;
        ref var promised = ref _after.Replica(replica, ReplicaField.Promised);
        promised = Math.Max(promised, PackedRecord.Ballot(record));
        step.End();
    }
}
