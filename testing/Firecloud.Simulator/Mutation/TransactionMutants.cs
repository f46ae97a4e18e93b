// The mutants of the transaction protocol. Each class disables one rule of TransactionRules.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class TransactionMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create<AbsentIsAbsent>(),
        Create<CheckIgnoresPurgeWatermark>(TransactionSwarms.Purging),
        Create<CheckModified>(),
        Create<ReadLocked>(),
        Create<PeekLocked>(),
        Create<RangeReadsLocked>(),
        Create<AlwaysWait>(TransactionSwarms.Healthy),
        Create<RewriteUnlocks>(),
        Create<FinishAny>(),
        Create<SameId>(),
        Create<AnyDecision>(TransactionSwarms.SlotReuse),
        Create<DeletedSlotIsAborted>(TransactionSwarms.SlotReuse),
        Create<BlindSlotDeletion>(TransactionSwarms.SlotReuse),
    ];

    private static Mutant Create<T>(Swarm? swarm = null)
        where T : TransactionRules, new() =>
        new(typeof(T).Name, () => new Rules { Transactions = new T() })
        {
            PreferredSwarm = swarm ?? TransactionSwarms.StalledClients,
        };

    private sealed class AbsentIsAbsent : TransactionRules
    {
        public override bool PassesCheck(Record latest, RecordVersion readVersion) =>
            latest.IsTombstone || base.PassesCheck(latest, readVersion);
    }

    private sealed class CheckIgnoresPurgeWatermark : TransactionRules
    {
        public override bool PassesCheck(Record latest, RecordVersion readVersion) =>
            !latest.Exists || base.PassesCheck(latest, readVersion);
    }

    private sealed class CheckModified : TransactionRules
    {
        public override bool PassesCheck(Record latest, RecordVersion readVersion) =>
            (latest.Exists && latest.Modified <= readVersion) || base.PassesCheck(latest, readVersion);
    }

    private sealed class ReadLocked : TransactionRules
    {
        public override bool IsBlocked(Record record, Operation operation) => record.Lock is not null && !operation.IsGet;
    }

    private sealed class PeekLocked : TransactionRules
    {
        public override bool IsBlocked(Record record, Operation operation) =>
            record.Lock is not null && operation.Kind != OperationKind.Peek;
    }

    private sealed class RangeReadsLocked : TransactionRules
    {
        public override bool IsUndecidedInSlice(Record record) => false;
    }

    private sealed class AlwaysWait : TransactionRules
    {
        public override bool MayWait(long waitPriority, TransactionLock holder) => true;
    }

    private sealed class RewriteUnlocks : TransactionRules
    {
        public override Record Rewrite(Record record, RecordVersion version) =>
            record.Lock is null
                ? base.Rewrite(record, version)
                : record.Unlock(version, TransactionStep.CreateFinish(default, null));
    }

    private sealed class FinishAny : TransactionRules
    {
        public override bool IsLockOf(TransactionLock held, TransactionId id) => true;
    }

    private sealed class SameId : TransactionRules
    {
        public override ulong GetNextAttempt(ulong lastAttempt) => 1;
    }

    private sealed class AnyDecision : TransactionRules
    {
        public override bool IsCommitOf(ulong committedAttempt, TransactionId id) => true;
    }

    private sealed class DeletedSlotIsAborted : TransactionRules
    {
        public override bool ShowsOutcome(byte[]? slotValue) => true;
    }

    private sealed class BlindSlotDeletion : TransactionRules
    {
        public override Operation CreateSlotDeletion(RecordVersion version) => Operation.Delete();
    }
}
