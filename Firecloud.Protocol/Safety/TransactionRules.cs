using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for transactions over several keys. See docs/internals/transactions.md.</summary>
internal class TransactionRules
{
    /// <summary>
    /// Returns true if a key has not been written since the version that the transaction read. For an absent key, the
    /// deduplication watermark is checked, because the key may have been written, deleted and purged in the meantime. Mutation
    /// tests cover this rule with the mutants AbsentIsAbsent, CheckIgnoresPurgeWatermark and CheckModified.
    /// </summary>
    public virtual bool PassesCheck(Record latest, RecordVersion readVersion) =>
        (latest.Exists ? latest.Version : latest.DedupWatermark) <= readVersion || latest.Lock?.Version == readVersion;

    /// <summary>
    /// Returns true if an operation may not use a record, because the holder of its lock may already have committed. Mutation
    /// tests cover this rule with the mutants ReadLocked and PeekLocked.
    /// </summary>
    public virtual bool IsBlocked(Record record, Operation operation) => record.Lock is not null;

    /// <summary>
    /// Returns true if a range read must fetch a key with a get, because the value of a locked record may be outdated. Mutation
    /// tests cover this rule with the mutant RangeReadsLocked.
    /// </summary>
    public virtual bool IsUndecidedInSlice(Record record) => record.Lock is not null;

    /// <summary>
    /// Returns true if a request may wait for a lock. Only an older transaction waits, so no deadlock can form (wait-die,
    /// Rosenkrantz et al. 1978). Mutation tests cover this rule with the mutant AlwaysWait.
    /// </summary>
    public virtual bool MayWait(long waitPriority, TransactionLock holder) => waitPriority < holder.Priority;

    /// <summary>
    /// Returns a copy of a record under a new version, including its lock. Mutation tests cover this rule with the mutant
    /// RewriteUnlocks.
    /// </summary>
    public virtual Record Rewrite(Record record, RecordVersion version) => record.WithVersion(version);

    /// <summary>
    /// Returns true if a lock belongs to the given transaction attempt, which may then release it. Mutation tests cover this rule
    /// with the mutant FinishAny.
    /// </summary>
    public virtual bool IsLockOf(TransactionLock held, TransactionId id) => held.Id == id;

    /// <summary>
    /// Returns the number of the next transaction attempt that uses a commit slot. Numbers must never be reused. Mutation tests
    /// cover this rule with the mutant SameId.
    /// </summary>
    public virtual ulong GetNextAttempt(ulong lastAttempt) => lastAttempt + 1;

    /// <summary>
    /// Returns true if the commit that a commit slot records belongs to the given transaction attempt. Mutation tests cover this
    /// rule with the mutant AnyDecision.
    /// </summary>
    public virtual bool IsCommitOf(ulong committedAttempt, TransactionId id) => committedAttempt == id.Attempt;

    /// <summary>
    /// Returns true if a commit slot reveals whether a transaction has committed. A deleted slot does not, because it may have
    /// recorded the commit. Mutation tests cover this rule with the mutant DeletedSlotIsAborted.
    /// </summary>
    public virtual bool ShowsOutcome(byte[]? slotValue) => slotValue is not null;

    /// <summary>
    /// Creates the operation that deletes an idle commit slot, unless another transaction has since committed in it. Mutation
    /// tests cover this rule with the mutant BlindSlotDeletion.
    /// </summary>
    public virtual Operation CreateSlotDeletion(RecordVersion version) => Operation.CompareAndSet(version, null);

    /// <summary>
    /// Returns the ID for a B-tree that is restored from a backup. The ID must be new, because the garbage collector may be about
    /// to delete the pages stored under any earlier ID. Mutation tests cover this rule with the mutant RestoreKeepsTreeId.
    /// </summary>
    public virtual UInt128 GetRestoredTreeId(UInt128 random) => random | 1;

    /// <summary>
    /// Returns true if a restore has stayed registered in a shard's list of running backups without interruption. Mutation tests
    /// cover this rule with the mutant RestoreWithoutVerification.
    /// </summary>
    public virtual bool IsStillRegistered((Guid Id, int Attempt) found, (Guid Id, int Attempt) added) => found == added;

    /// <summary>
    /// Returns a name for a new commit slot that hashes to the same shard as the given key, so that a transaction depends only on
    /// the cells that hold its keys. Mutation tests cover this rule with the mutant SlotInRandomCell.
    /// </summary>
    public virtual UInt128 GetSlotName(Key key, UInt128 random) => ((UInt128)key.HashSlot << 96) | (random << 32 >> 32);
}
