// The mutants of the transaction protocol. Each class disables one rule of TransactionRules.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Simulator.Simulation;

internal static class TransactionMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create<EarlyCheck>(),
        Create<UncheckedLocks>(),
        Create<UncheckedReads>(),
        Create<UncheckedReadOnly>(),
        Create<AbsentIsAbsent>(),
        Create<CheckIgnoresPurgeWatermark>(TransactionSwarms.Purging),
        Create<CheckModified>(),
        Create<LateReadVersion>(TransactionSwarms.Purging),
        Create<ReadLocked>(),
        Create<PeekLocked>(),
        Create<RangeReadsLocked>(),
        Create<AlwaysWait>(TransactionSwarms.Healthy),
        Create<LockTwice>(),
        Create<PurgeLocked>(),
        Create<RewriteUnlocks>(),
        Create<ExpireLocked>(TransactionSwarms.Expiring),
        Create<FinishAny>(),
        Create<SameId>(),
        Create<AnyDecision>(TransactionSwarms.SlotReuse),
        Create<UnfencedResolve>(),
        Create<UnfencedAbort>(TransactionSwarms.SlotReuse),
        Create<DeletedSlotIsAborted>(TransactionSwarms.SlotReuse),
        Create<EarlySlotReuse>(TransactionSwarms.DisjointKeys),
        Create<EarlySlotDeletion>(TransactionSwarms.SlotReuse),
        Create<BlindSlotDeletion>(TransactionSwarms.SlotReuse),
    ];

    private static Mutant Create<T>(Swarm? swarm = null)
        where T : TransactionRules, new() =>
        new(typeof(T).Name, () => new Rules { Transactions = new T() })
        {
            PreferredSwarm = swarm ?? TransactionSwarms.StalledClients,
        };

    private sealed class EarlyCheck : TransactionRules
    {
        public override IEnumerable<T[]> GroupKeys<T>(T[] keys) => keys.Chunk(1);
    }

    private sealed class UncheckedLocks : TransactionRules
    {
        public override bool MustCheck(bool isLocked, bool isReadOnlyTransaction) => !isLocked;
    }

    private sealed class UncheckedReads : TransactionRules
    {
        public override bool MustCheck(bool isLocked, bool isReadOnlyTransaction) => isLocked || isReadOnlyTransaction;
    }

    private sealed class UncheckedReadOnly : TransactionRules
    {
        public override bool MustCheck(bool isLocked, bool isReadOnlyTransaction) => !isReadOnlyTransaction;
    }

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

    // Simulates a read version that is assigned only after the owner has executed ten more writes.
    private sealed class LateReadVersion : TransactionRules
    {
        public override RecordVersion GetReadVersion(RecordVersion assigned) => new(assigned.Ballot, assigned.Sequence + 10);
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
        public override bool IsUndecidedInPage(Record record) => false;
    }

    private sealed class AlwaysWait : TransactionRules
    {
        public override bool MayWait(long waitPriority, TransactionLock holder) => true;
    }

    private sealed class LockTwice : TransactionRules
    {
        public override bool DetectsDuplicates(Operation operation) => operation.Kind != OperationKind.Lock;
    }

    private sealed class PurgeLocked : TransactionRules
    {
        public override TransactionLock? GetStoredLock(Record latest, TransactionLock requested) =>
            latest.Value is null ? null : requested;
    }

    private sealed class RewriteUnlocks : TransactionRules
    {
        public override Record Rewrite(Record record, RecordVersion version) =>
            record.Lock is null
                ? base.Rewrite(record, version)
                : record.Unlock(version, TransactionStep.CreateFinish(default, null));
    }

    private sealed class ExpireLocked : TransactionRules
    {
        public override bool SuspendsExpiration => false;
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

    private sealed class UnfencedResolve : TransactionRules
    {
        public override bool FencesOverdueLock => false;
    }

    private sealed class UnfencedAbort : TransactionRules
    {
        public override bool FencesUnknownCommit => false;
    }

    private sealed class DeletedSlotIsAborted : TransactionRules
    {
        public override bool ShowsOutcome(byte[]? slotValue) => true;
    }

    private sealed class EarlySlotReuse : TransactionRules
    {
        public override bool FinishesBeforeReuse => false;
    }

    private sealed class EarlySlotDeletion : TransactionRules
    {
        public override bool FinishesBeforeDeletion => false;
    }

    private sealed class BlindSlotDeletion : TransactionRules
    {
        public override Operation CreateSlotDeletion(RecordVersion version) => Operation.Delete();
    }
}
