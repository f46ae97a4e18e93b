using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for transactions over several keys. See docs/internals/transactions.md.</summary>
internal class TransactionRules
{
    /// <summary>
    /// Returns the groups of keys that are acquired and then checked together. All keys form one group, because a check proves
    /// nothing unless every key was acquired before it. Mutation tests cover this rule with the mutant EarlyCheck.
    /// </summary>
    public virtual IEnumerable<T[]> GroupKeys<T>(T[] keys) => [keys];

    /// <summary>
    /// Returns the keys to check after an attempt has acquired some of them. The transaction takes effect after its last
    /// acquisition, so earlier checks prove nothing. Mutation tests cover this rule with the mutant CheckOnlyAddedKeys.
    /// </summary>
    public virtual T[] GetKeysToCheck<T>(T[] all, T[] acquired) => all;

    /// <summary>
    /// Returns true if a key must be checked. A locked key must be too, because a blind write can overwrite its lock. Mutation
    /// tests cover this rule with the mutants UncheckedLocks, UncheckedReads and UncheckedReadOnly.
    /// </summary>
    public virtual bool MustCheck(bool isLocked, bool isReadOnlyTransaction) => true;

    /// <summary>
    /// Returns true if a key has not been written since a read version. An absent key may have been written and purged. Mutation
    /// tests cover this rule with the mutants AbsentIsAbsent, CheckIgnoresPurgeWatermark and CheckModified.
    /// </summary>
    public virtual bool PassesCheck(Record latest, RecordVersion readVersion) =>
        (latest.Exists ? latest.Version : latest.DedupWatermark) <= readVersion || latest.Lock?.Version == readVersion;

    /// <summary>
    /// Returns the read version of a Peek, which must be assigned in the step that reads the record. Mutation tests cover this
    /// rule with the mutant LateReadVersion.
    /// </summary>
    public virtual RecordVersion GetReadVersion(RecordVersion assigned) => assigned;

    /// <summary>
    /// Returns true if an operation may not use a record, because the holder of its lock may already have committed. Mutation
    /// tests cover this rule with the mutants ReadLocked and PeekLocked.
    /// </summary>
    public virtual bool IsBlocked(Record record, Operation operation) => record.Lock is not null;

    /// <summary>
    /// Returns true if a replica's page must make the reader fetch a key with a get, because the value of a locked record may be
    /// outdated. Mutation tests cover this rule with the mutant RangeReadsLocked.
    /// </summary>
    public virtual bool IsUndecidedInPage(Record record) => record.Lock is not null;

    /// <summary>
    /// Returns true if a request may wait for a lock. Only an older transaction waits, so no deadlock can form (wait-die,
    /// Rosenkrantz et al. 1978). Mutation tests cover this rule with the mutant AlwaysWait.
    /// </summary>
    public virtual bool MayWait(long waitPriority, TransactionLock holder) => waitPriority < holder.Priority;

    /// <summary>
    /// Returns true if an owner must look for an earlier attempt of an operation. A Lock that ran again after its Finish would
    /// repeat the commit. Mutation tests cover this rule with the mutant LockTwice.
    /// </summary>
    public virtual bool DetectsDuplicates(Operation operation) => true;

    /// <summary>
    /// Returns the lock that a new record stores. A key without a value keeps it too, so that the record is not purged. Mutation
    /// tests cover this rule with the mutant PurgeLocked.
    /// </summary>
    public virtual TransactionLock? GetStoredLock(Record latest, TransactionLock requested) => requested;

    /// <summary>
    /// Returns a copy of a record under a new version, including its lock. Mutation tests cover this rule with the mutant
    /// RewriteUnlocks.
    /// </summary>
    public virtual Record Rewrite(Record record, RecordVersion version) => record.WithVersion(version);

    /// <summary>
    /// Gets a value indicating whether a locked value is kept after its expiration time. Mutation tests cover this rule with the
    /// mutant ExpireLocked.
    /// </summary>
    public virtual bool SuspendsExpiration => true;

    /// <summary>Returns true if a Finish applies to a lock. Mutation tests cover this rule with the mutant FinishAny.</summary>
    public virtual bool IsLockOf(TransactionLock held, TransactionId id) => held.Id == id;

    /// <summary>
    /// Returns the number of a slot's next attempt, which must be new. Mutation tests cover this rule with the mutant SameId.
    /// </summary>
    public virtual ulong GetNextAttempt(ulong lastAttempt) => lastAttempt + 1;

    /// <summary>
    /// Returns true if a slot's commit belongs to an attempt. Mutation tests cover this rule with the mutant AnyDecision.
    /// </summary>
    public virtual bool IsCommitOf(ulong committedAttempt, TransactionId id) => committedAttempt == id.Attempt;

    /// <summary>
    /// Gets a value indicating whether an owner must write a slot before it removes a lock, so that the commit cannot succeed
    /// afterwards. Mutation tests cover this rule with the mutant UnfencedResolve.
    /// </summary>
    public virtual bool FencesOverdueLock => true;

    /// <summary>
    /// Gets a value indicating whether a transaction must write its slot after a commit with an unknown outcome, so that the
    /// commit cannot succeed afterwards. Mutation tests cover this rule with the mutant UnfencedAbort.
    /// </summary>
    public virtual bool FencesUnknownCommit => true;

    /// <summary>
    /// Returns true if a slot shows the outcome of an unknown commit. A deleted slot may have held the commit. Mutation tests
    /// cover this rule with the mutant DeletedSlotIsAborted.
    /// </summary>
    public virtual bool ShowsOutcome(byte[]? slotValue) => slotValue is not null;

    /// <summary>
    /// Gets a value indicating whether a slot is reused only after all writes of its commit have been applied. Mutation tests
    /// cover this rule with the mutant EarlySlotReuse.
    /// </summary>
    public virtual bool FinishesBeforeReuse => true;

    /// <summary>
    /// Gets a value indicating whether a slot is deleted only after all writes of its commit have been applied. Mutation tests
    /// cover this rule with the mutant EarlySlotDeletion.
    /// </summary>
    public virtual bool FinishesBeforeDeletion => true;

    /// <summary>
    /// Creates the operation that deletes an idle slot, unless it has received another commit. Mutation tests cover this rule
    /// with the mutant BlindSlotDeletion.
    /// </summary>
    public virtual Operation CreateSlotDeletion(RecordVersion version) => Operation.CompareAndSet(version, null);

    /// <summary>
    /// Returns the name of a new slot in the shard of a key, so that a transaction needs no other cell than those of its keys.
    /// Mutation tests cover this rule with the mutant SlotInRandomCell.
    /// </summary>
    public virtual UInt128 GetSlotName(Key key, UInt128 random) => ((UInt128)key.ShardHash << 96) | (random << 32 >> 32);

    /// <summary>
    /// Returns the shard that lists the running backups of a shard. Mutation tests cover this rule with the mutant
    /// GlobalBackupList.
    /// </summary>
    public virtual int GetBackupListShard(int shard) => shard;

    /// <summary>
    /// Returns true if an owner commits a prepared record. The client repeats all parts
    /// if the leader has not committed. Mutation tests cover this rule with the mutant CommitWithoutLeader.
    /// </summary>
    public virtual bool CommitsPrepared(bool hasLeaderCommitted) => hasLeaderCommitted;
}
