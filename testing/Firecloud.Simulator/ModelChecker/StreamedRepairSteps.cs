// Models a round of a streamed repair, in which a replica reads pages from a quorum and stores a decided value as accepted.
//
// Three reductions keep the state small without hiding a violation. A round starts when its first page is read, because an
// earlier start only makes a replica remember more purges. Only the pages that agree with the first one are stored, because
// other pages cannot make its value decided. The round belongs to every replica, whether or not that replica has sent a page.
//
// Undecided records and tombstones follow the rules of read repair, which ReplicaSteps models.
namespace Firecloud.Simulator.ModelChecker;

internal sealed class StreamedRepairSteps(Step step, IReadOnlyList<Quorums> quorums)
{
    // The flags of each replica's word for the round. The low 8 bits hold the crash vector of the replica's page.
    private const long SentPage = 1 << 8;
    private const long MayStore = 1 << 9;

    // The global word for the round holds the record, the epoch and this flag.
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
        var page = stored | epoch << EpochShift;
        if (page == round && (_before.Replica(replica, _field) & SentPage) == 0)
        {
            step.Begin($"replica {step.Names[replica]} sends a page with {_scope.FormatRecord(stored)}");
            SendPage(replica, (int)epoch);
        }
        step.Begin($"a repair round starts, and replica {step.Names[replica]} sends a page with {_scope.FormatRecord(stored)}");
        _after.Global(GlobalField.RepairRound) = page;
        for (var i = 0; i < _scope.Members; i++)
            _after.Replica(i, _field) = MayStore;
        SendPage(replica, (int)epoch);
    }

    /// <summary>
    /// Ends the round for each replica that has purged the key in this step, is recovering or is in another epoch.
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

    private void SendPage(int replica, int epoch)
    {
        _after.Replica(replica, _field) |= SentPage;
        step.SaveCrashVector(replica, _field, 0);
        var pages = 0;
        for (var i = 0; i < _scope.Members; i++)
            pages |= ((_after.Replica(i, _field) & SentPage) != 0 ? 1 : 0) << i;
        if (quorums[epoch].ContainsQuorum(_after, pages, _field, 0) || !_rules.RepairAcceptsOnlyDecided)
        {
            _after.Global(GlobalField.RepairRound) |= Decided;
            for (var i = 0; i < _scope.Members; i++)
                _after.Replica(i, _field) &= MayStore;
        }
        step.End();
    }

    // Neither the purge watermark nor a higher promise rejects a decided value.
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
