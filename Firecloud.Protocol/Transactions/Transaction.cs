// A transaction locks the keys that it may write, reads the others, checks that none has been written since, and commits with one
// compare-and-set of its commit slot. It takes effect at the instant between the last read and the first check. See
// docs/internals/transactions.md. Locking followed by validation is from Silo (Tu et al. 2013), and the lazy resolution of locks
// is from Percolator (Peng and Dabek 2010).
//
// An owner that has a commit log responds to the reads speculatively, and validates them when it logs the commit. See
// docs/internals/commit-log.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>A strictly serializable transaction, which runs attempts until one of them produces its result.</summary>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="keys">The distinct keys that the transaction reads or may write.</param>
/// <param name="timeoutMs">The time in which the transaction must produce its result, in milliseconds.</param>
/// <param name="priority">The result of <see cref="TransactionContext.CreatePriority"/>.</param>
internal sealed class Transaction(TransactionContext context, TransactionKey[] keys, int timeoutMs, long priority)
{
    /// <summary>The maximum number of keys that a transaction declares and writes, unless it <see cref="IsWide"/>.</summary>
    public const int MaxKeys = CommitRecord.MaxKeys;

    // The time reserved for a fast commit. No commit starts with less time left, because its outcome could be unknown.
    private const int FastCommitReserveMs = 500;

    // After this many failed attempts, read-only keys are locked too, because their optimistic validation might keep failing.
    private const int MaxOptimisticAttempts = 2;

    // Keys added beyond this number are read without a lock, because locking an absent key leaves a tombstone.
    private const int MaxLockedReads = 1024;

    // One check renews all locks at its owner, but the keys may have several owners.
    private const int MaxRenewedLocks = 16;

    private readonly long _startMs = context.NowMs;
    private int _timeoutMs = timeoutMs;
    private int _lockTimeoutMs = context.LockTimeoutMs;
    private bool _isGateRefused;
    private HashSet<Key>? _absentPages;
    private SortedSet<int>? _silentCells; // The cells in which a request has failed without a response.

    /// <summary>
    /// Gets the transaction's keys. The caller runs its operations on them during <see cref="Phase.Evaluation"/>.
    /// </summary>
    public List<TransactionKey> Keys { get; } = [.. keys];

    /// <summary>
    /// Gets the ranges that the transaction reads. They are read at one instant between the last lock and the first check, which
    /// is when the transaction takes effect.
    /// </summary>
    public IReadOnlyList<RangeRequest> Ranges { get; internal set; } = [];

    /// <summary>Gets the contents of <see cref="Ranges"/> for the current evaluation, without the transaction's writes.</summary>
    public IReadOnlyList<RangeResponse> RangeResults { get; internal set; } = [];

    /// <summary>Gets the key that attempts lock first, so that the writers of a range take turns, or null.</summary>
    internal TransactionKey? Gate { get; private set; }

    /// <summary>Gets the latest attempt. There is one as soon as <see cref="Run"/> has yielded a phase.</summary>
    public TransactionAttempt? Attempt { get; private set; }

    /// <summary>
    /// Gets the result, or null if there is none yet. The caller may report the result immediately, but must still run the
    /// remaining phases, which release the locks.
    /// </summary>
    public OperationResult? Result { get; internal set; }

    /// <summary>
    /// Gets or sets a value indicating whether the client may lock the keys that it only reads, which needs write rights.
    /// </summary>
    public bool MayLockReads { get; set; } = true;

    /// <summary>
    /// Gets or sets a value indicating whether the next evaluation must see a consistent state. Otherwise, the state may be
    /// validated only afterwards, which saves a round trip.
    /// </summary>
    public bool NeedsValidatedReads { get; set; }

    /// <summary>
    /// Gets the number of failed attempts after which <see cref="Run"/> ends without a result and without any effect.
    /// </summary>
    public int MaxAttempts { get; init; } = int.MaxValue;

    /// <summary>
    /// Gets the minimum timeout after a conflict, in milliseconds. A longer wait is justified, because a conflict shows that the
    /// owners are responding and that an older transaction is running.
    /// </summary>
    public int ContendedTimeoutMs { get; init; }

    /// <summary>Gets a value indicating whether the limit for the keys is <see cref="CommitRecord.MaxWideKeys"/>.</summary>
    public bool IsWide { get; init; }

    /// <summary>Gets a value indicating whether the evaluation replaces every key, and does not depend on their states.</summary>
    public bool IsBlind { get; init; }

    /// <summary>Gets the number of attempts that have started.</summary>
    public int Attempts { get; private set; }

    /// <summary>Gets or sets the commit mode that attempts request from the owners.</summary>
    internal CommitMode PreferredMode { get; set; } = context.PreferredMode;

    /// <summary>Gets or sets the key on which the last attempt conflicted with an older transaction.</summary>
    internal TransactionKey? BlockedKey { get; set; }

    /// <summary>Gets or sets a value indicating whether the last attempt met an older lock in one of its ranges.</summary>
    internal bool IsBlockedInRange { get; set; }

    internal bool IsReadOnly { get; private set; } = !Array.Exists(keys, key => key.MayWrite);

    internal int LockExtensionMs { get; set; }

    internal int LockTimeoutMs => context.ScaleLockTimeout(_lockTimeoutMs) + LockExtensionMs;

    internal long FinishTimeoutMs => Result is null ? RemainingMs : Math.Max(_timeoutMs, 5000);

    internal long RemainingMs => _startMs + _timeoutMs - context.NowMs;

    internal long RemainingUntilCommitMs => RemainingMs - (IsReadOnly ? 0 : CommitReserveMs);

    private int CommitReserveMs => Math.Min(_timeoutMs / 4, Math.Max(FastCommitReserveMs, 2 * context.WriteMs));

    /// <summary>Returns a refusal if a transaction has too many keys, or null if the count is within the limit.</summary>
    public static OperationResult? ValidateKeyCount(int count, int maxKeys = MaxKeys) =>
        count <= maxKeys
            ? null
            : OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The transaction has {count} keys, but the limit is {maxKeys}. Nothing was written. Split it into smaller ones."
            );

    /// <summary>Returns a refusal if a transaction reads too many ranges, or null if the count is within the limit.</summary>
    public static OperationResult? ValidateRangeCount(int count) =>
        count <= RangeRequest.MaxIntervals
            ? null
            : OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The transaction reads {count} ranges, but the limit is {RangeRequest.MaxIntervals}. Nothing was written."
            );

    /// <summary>Raises the timeout, measured from the start of the transaction, to at least the given value.</summary>
    public void ExtendTimeout(int minTimeoutMs) => _timeoutMs = Math.Max(_timeoutMs, minTimeoutMs);

    /// <inheritdoc cref="TransactionAttempt.Abort"/>
    public void Abort(in OperationResult result) => Attempt!.Abort(result);

    /// <summary>
    /// Adds a key to the current attempt, or upgrades a read-only key to a locked one. Call it only in the evaluation phase.
    /// Instead of committing, the attempt then acquires the key, revalidates all keys and repeats that phase with its locks held.
    /// </summary>
    public void Acquire(TransactionKey key)
    {
        Attempt!.Grow(key);
        key.IsContended |= MayLockReads && Attempts > MaxOptimisticAttempts && Keys.Count <= MaxLockedReads;
        IsReadOnly = IsReadOnly && !key.MayWrite;
    }

    /// <summary>
    /// Replaces <see cref="Ranges"/>. Like the other overload, this makes the attempt repeat the evaluation phase.
    /// </summary>
    public void Acquire(RangeRequest[] ranges)
    {
        Attempt!.Reacquire();
        Ranges = ranges;
        if (ValidateRangeCount(ranges.Length) is { } refusal)
            Abort(refusal);
    }

    /// <summary>
    /// Runs the transaction by yielding phases for the caller to execute. In the evaluation phase, the caller applies its
    /// operations to the keys. That phase is repeated if the commit fails.
    /// </summary>
    public IEnumerable<Phase> Run()
    {
        Result = ValidateKeyCount(keys.Length, IsWide ? CommitRecord.MaxWideKeys : MaxKeys) ?? ValidateRangeCount(Ranges.Count);
        if (IsWide)
            Result ??= ValidateWriteCount(keys.Count(key => key.MayWrite));
        while (TryContinue() && Attempts < MaxAttempts)
        {
            IsReadOnly = !Keys.Exists(key => key.MayWrite);
            Attempts++;
            Attempt = new TransactionAttempt(this, context, priority);
            foreach (var phase in Attempt.Run())
            {
                var startMs = context.NowMs;
                yield return phase;
                var isSlotWrite = phase.Requests is [var (key, _), ..] && TransactionKeys.IsSlot(key.Span);
                if (isSlotWrite && phase.Results is [{ Kind: ResultKind.Done, Backpressure: null }, ..])
                    context.OnWriteCompleted(context.NowMs - startMs);
                AddSilentCells(phase);
            }
            if (Result is null)
                PrepareRetry();
        }
    }

    // A member that mistook a wide commit for an abort would remove its locks without the writes.
    internal OperationResult? ValidateWriteCount(int count) =>
        count <= MaxKeys || context.AllowsWideCommits()
            ? null
            : OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The transaction writes {count} keys, but the limit is {MaxKeys} while a member runs an older version or has "
                    + "not been reachable since this node started. Nothing was written. Split it into smaller ones, or upgrade and "
                    + "start all members."
            );

    // Drops the keys that the failed attempt added, because they may be derived from stale values. They are kept if the attempt
    // was merely too large for the log. The key whose lock blocked the attempt is always kept, so that the retry waits for it.
    private void PrepareRetry()
    {
        var keepsKeys = Attempt!.IsTooLargeForLog;
        PrepareGate();
        if (!keepsKeys)
            Keys.RemoveRange(keys.Length, Keys.Count - keys.Length);
        if (BlockedKey is { } blocked)
        {
            ExtendTimeout(ContendedTimeoutMs);
            if (!Keys.Contains(blocked))
                Keys.Add(blocked);
        }
        foreach (var key in Keys)
        {
            key.MayBeLocked = false;
            key.IsAcquired = false;
            key.IsContended |= MayLockReads && Attempts >= MaxOptimisticAttempts && !keepsKeys;
        }
    }

    private void PrepareGate()
    {
        var writtenKey = Keys.Find(key => key.MayWrite);
        if (_isGateRefused || Ranges is not [var range, ..] || (Gate ?? writtenKey) is not { Part: var part })
            return;
        // The lock that was in the way has probably ended by the time that the gate opens.
        IsBlockedInRange &= Gate is not null;
        // The holder of the gate may have to wait for several other transactions.
        _lockTimeoutMs = Math.Max(_lockTimeoutMs, Math.Min(3 * context.LockTimeoutMs, TransactionLock.MaxBaseTimeoutMs));
        // The name of the lock extends the range's start, and so is within the same key prefixes of a user.
        var key = new Key(LockNames.ToKey([.. range.Interval.Start, byte.MaxValue]));
        Gate = new TransactionKey(key, mayWrite: false) { IsContended = true, Part = part };
    }

    // The gate only saves attempts, so a client that may not lock it continues without.
    internal void OnGateRefused()
    {
        _isGateRefused = true;
        Gate = null;
    }

    // Returns the keys whose checks renew the locks of the current attempt.
    internal IEnumerable<TransactionKey> GetKeysToRenew() => Keys.Where(key => key.MayBeLocked).Take(MaxRenewedLocks);

    // Returns true the first time that a commit finds a page missing.
    internal bool TryRecordAbsentPage(Key page) => (_absentPages ??= []).Add(page);

    internal void DoubleLockTimeout() => _lockTimeoutMs = Math.Min(2 * _lockTimeoutMs, TransactionLock.MaxBaseTimeoutMs);

    // Locking needs a commit slot, which a read-only client cannot create. Such a client retries optimistic reads instead.
    internal void StopLockingReads()
    {
        MayLockReads = false;
        OnGateRefused();
        foreach (var key in Keys)
            key.IsContended = false;
    }

    // Returns true if the transaction can continue. Sets the result to a timeout if the deadline has passed, or if it is too near
    // for a commit of the given size to reach the owner and one replica over a slow link.
    internal bool TryContinue(int commitBytes = 0)
    {
        var transferMs = Math.Min(SizeLimits.EstimateTransferMs(commitBytes), _timeoutMs) / 2;
        if (RemainingUntilCommitMs <= 0)
            Result ??= CreateTimeout();
        else if (RemainingMs < transferMs)
            Result ??= CreateTransferTimeout(commitBytes);
        return Result is null;
    }

    private OperationResult CreateTransferTimeout(int commitBytes) =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The transaction has {RemainingMs} of its {_timeoutMs} ms left, which may not suffice to replicate {commitBytes} bytes. "
                + "The links between the nodes may be full. Nothing was written. Retry, or split the transaction."
        );

    internal OperationResult CreateTimeout() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The transaction did not complete within {_timeoutMs} ms (attempts: {Attempts}). Its keys may be in heavy use, or the "
                + $"nodes{(_silentCells is null ? "" : $" of cell {string.Join(" or cell ", _silentCells)}")} "
                + "may be unreachable. Nothing was written, so it is safe to retry."
        );

    private void AddSilentCells(Phase phase)
    {
        for (var i = 0; i < phase.Results.Length; i++)
        {
            var isSilent =
                phase.Results[i] is { Kind: ResultKind.Unknown } or { Reason: RefusalCode.TimedOut or RefusalCode.NoQuorum };
            if (!isSilent || context.MultiCellMap is not { } map)
                continue;
            _silentCells ??= [];
            _silentCells.Add(map.Locate(phase.Requests[i].Key).Cell);
        }
    }
}
