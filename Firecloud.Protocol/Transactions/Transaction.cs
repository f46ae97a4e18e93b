// A transaction locks the keys that it may write, reads the others, checks that none has been written since, and commits with one
// compare-and-set of its commit slot. It takes effect at the instant between the last read and the first check. See
// docs/internals/transactions.md. Locking followed by validation is from Silo (Tu et al. 2013), and the lazy resolution of locks
// is from Percolator (Peng and Dabek 2010).
//
// An owner that has a commit log responds to the reads speculatively, and validates them when it logs the commit. See
// docs/internals/commit-log.md.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>The state machine of one strictly serializable transaction, including its retries after conflicts.</summary>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="keys">The distinct keys that the transaction reads or may write.</param>
/// <param name="timeoutMs">The time in which the transaction must produce its result, in milliseconds.</param>
/// <param name="priority">The result of <see cref="TransactionContext.CreatePriority"/>.</param>
internal sealed class Transaction(TransactionContext context, TransactionKey[] keys, int timeoutMs, long priority)
{
    /// <summary>The maximum number of keys in a transaction.</summary>
    public const int MaxKeys = 8192;

    // The time reserved for a fast commit. No commit starts with less time left, because its outcome could be unknown.
    private const int FastCommitReserveMs = 500;

    // After this many failed attempts, read-only keys are locked too, because their optimistic validation might keep failing.
    private const int MaxOptimisticAttempts = 2;

    // The lock timeout grows by 1 ms per this many keys, because a large transaction holds its locks longer.
    private const int KeysPerTimeoutMs = 4;

    private readonly long _deadlineMs = context.NowMs + timeoutMs;
    private readonly List<TransactionKey> _keys = [.. keys];
    private bool _isReadOnly = !Array.Exists(keys, key => key.MayWrite);
    private int _lockTimeoutMs = context.LockTimeoutMs;
    private int _lockExtensionMs;
    private bool _mayLockReads = true;
    private bool _maySpeculate = true;
    private SortedSet<int>? _silentCells; // The cells in which a request has failed without a response.
    private TransactionKey? _blockedKey; // The key on which the last attempt conflicted with an older transaction.

    // The state of the current attempt.
    private readonly List<TransactionPart> _parts = new(1);
    private bool _hasGrown;
    private OperationResult? _uncheckedResult;
    private long _evaluationStartMs;
    private Dictionary<Key, OperationResult>? _unavailable;

    /// <summary>
    /// Gets the transaction's keys. The caller runs its operations on them during <see cref="Phase.Evaluation"/>.
    /// </summary>
    public IReadOnlyList<TransactionKey> Keys => _keys;

    /// <summary>
    /// Gets the result, or null if there is none yet. The caller may report the result immediately, but must still run the
    /// remaining phases, which release the locks.
    /// </summary>
    public OperationResult? Result { get; internal set; }

    /// <summary>
    /// Gets a value indicating whether the client may lock the keys that it only reads, which needs write rights.
    /// </summary>
    public bool MayLockReads
    {
        get => _mayLockReads;
        init => _mayLockReads = value;
    }

    /// <summary>
    /// Gets or sets a value indicating whether the next evaluation must see a consistent state. Otherwise, the state may be
    /// validated only afterwards, which saves a round trip.
    /// </summary>
    public bool NeedsSnapshot { get; set; }

    /// <summary>Gets a value indicating whether the state that the current evaluation sees has been validated.</summary>
    public bool IsChecked { get; private set; }

    /// <summary>Gets or sets a value indicating whether the locks must still be held when the result is available.</summary>
    public bool KeepsLocks { get; set; }

    /// <summary>Gets or sets a value indicating whether the transaction consists of several independent commands.</summary>
    public bool IsBatch { get; set; }

    /// <summary>Gets a value indicating whether the current attempt has its locks in the owner's memory.</summary>
    internal bool UsesLog { get; private set; }

    /// <summary>Gets the number of attempts that have started.</summary>
    public int Attempts { get; private set; }

    /// <summary>Gets or sets a value indicating whether the current attempt can no longer commit.</summary>
    internal bool HasFailed { get; set; }

    private Committer Committer => field ??= new(this, context, _parts);

    private TransactionRules Rules => context.Rules.Transactions;

    internal long RemainingMs => _deadlineMs - context.NowMs;

    internal long RemainingUntilCommitMs => RemainingMs - (_isReadOnly ? 0 : CommitReserveMs);

    private int CommitReserveMs => Math.Min(timeoutMs / 4, Math.Max(FastCommitReserveMs, 2 * context.WriteMs));

    private int LockTimeoutMs => context.ScaleLockTimeout(_lockTimeoutMs) + _lockExtensionMs;

    /// <summary>Returns a refusal if a transaction has too many keys, or null if the count is within the limit.</summary>
    public static OperationResult? ValidateKeyCount(int count) =>
        count <= MaxKeys
            ? null
            : OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The transaction has {count} keys, but the limit is {MaxKeys}. Nothing was written. Split it into smaller ones."
            );

    /// <summary>Ends the transaction with the given result and without any write. Call it only during the evaluation.</summary>
    /// <remarks>A result other than a refusal takes effect only after the keys have been checked.</remarks>
    public void Abort(in OperationResult result)
    {
        if (IsChecked || result.Kind == ResultKind.Refused)
            Result = result;
        else
            _uncheckedResult = result;
    }

    /// <summary>
    /// Adds a key to the current attempt, or upgrades a read-only key to a locked one. Call it only in the evaluation phase.
    /// Instead of committing, the attempt then acquires the key, revalidates all keys and repeats that phase with its locks held.
    /// </summary>
    public void Acquire(TransactionKey key)
    {
        if (!key.IsAcquired)
        {
            _keys.Add(key);
            GetPart(key.Part).Keys.Add(key);
        }
        key.IsAcquired = key.MayBeLocked;
        key.IsContended |= _mayLockReads && Attempts > MaxOptimisticAttempts;
        _isReadOnly = _isReadOnly && !key.MayWrite;
        _hasGrown = true;
    }

    /// <summary>
    /// Runs the transaction by yielding phases for the caller to execute. In the evaluation phase, the caller applies its
    /// operations to the keys. That phase is repeated if the commit fails.
    /// </summary>
    public IEnumerable<Phase> Run()
    {
        Result = ValidateKeyCount(keys.Length);
        while (TryContinue())
        {
            foreach (var phase in RunAttempt())
            {
                var startMs = context.NowMs;
                yield return phase;
                var isSlotWrite = phase.Requests is [var (key, _), ..] && TransactionKeys.IsSlot(key.Span);
                if (isSlotWrite && phase.Results is [{ Kind: ResultKind.Done, IsThrottled: false }, ..])
                    context.OnWriteCompleted(context.NowMs - startMs);
                AddSilentCells(phase);
            }
        }
    }

    /// <inheritdoc cref="Committer.GetResult"/>
    public OperationResult GetResult(int part) => Committer.GetResult(part);

    /// <summary>Returns the refusal if the last attempt could not reach the key or its commit slot, and null otherwise.</summary>
    public OperationResult? FindOutage(Key key) =>
        _unavailable is not null && _unavailable.TryGetValue(key, out var found) ? found : null;

    private TransactionPart GetPart(int id)
    {
        foreach (var part in _parts)
        {
            if (part.Id == id)
                return part;
        }
        _parts.Add(new TransactionPart(id));
        return _parts[^1];
    }

    private IEnumerable<Phase> PrepareSlots()
    {
        while (Result is null)
        {
            var parts = TakeSlots();
            if (parts is null || !_mayLockReads)
                yield break;
            if (TryTimeOut())
                yield break;
            var puts = parts.ConvertAll(part => (part.Slot!.Key, Operation.Put(CommitRecord.Empty)));
            var create = new Phase(puts, RemainingUntilCommitMs) { IsCancellable = true };
            yield return create;
            foreach (var (part, result) in parts.Zip(create.Results))
            {
                if (result.Reason == RefusalCode.PermissionDenied && _isReadOnly)
                    StopLockingReads();
                else if (HasSucceeded(result, part.Slot!.Key, part))
                    OnSlotWritten(part, result);
            }
        }
    }

    // Assigns commit slots, and returns the transaction parts whose slots have yet to be created, or null if there are none. A
    // slot whose initial put failed is replaced, because that put could arrive late and overwrite a commit record.
    private List<TransactionPart>? TakeSlots()
    {
        List<TransactionPart>? uncreated = null;
        foreach (var part in _parts)
        {
            if (part.Slot is { Version.IsNone: false } || !part.Keys.Exists(key => key.NeedsLock))
                continue;
            part.Slot = context.TakeSlot(part.GetSlotKeys(context.MultiCellMap));
            part.ReusesSlot = !part.Slot.Version.IsNone;
            if (part.ReusesSlot)
                continue;
            uncreated ??= [];
            uncreated.Add(part);
        }
        return uncreated;
    }

    private IEnumerable<Phase> RunAttempt()
    {
        _unavailable = null;
        _uncheckedResult = null;
        UsesLog = false;
        _isReadOnly = !_keys.Exists(key => key.MayWrite);
        _parts.Clear();
        foreach (var key in _keys)
            GetPart(key.Part).Keys.Add(key);
        Attempts++;
        do
        {
            _hasGrown = false;
            foreach (var phase in PrepareSlots())
                yield return phase;
            HasFailed = Result is not null;
            if (HasFailed)
                break;
            _parts.ForEach(PrepareLock);
            foreach (var phase in ReadAndCheck())
                yield return phase;
            _evaluationStartMs = context.NowMs;
            if (!HasFailed)
                yield return Phase.Evaluation;
        } while (_hasGrown && _uncheckedResult is null && TryContinue());
        var commitValidates = _uncheckedResult is null && _keys.Exists(key => key.HasChanges);
        if (!HasFailed && Result is null && !IsChecked && !commitValidates)
        {
            foreach (var phase in Check([.. _keys.Where(key => key.IsAcquired)]))
                yield return phase;
            Result ??= HasFailed ? null : _uncheckedResult;
        }
        if (!HasFailed && Result is null)
        {
            foreach (var phase in Committer.Commit())
                yield return phase;
        }
        foreach (var phase in Committer.Finish(Result is null ? RemainingMs : Math.Max(timeoutMs, 5000)))
            yield return phase;
        ReturnSlots();
        if (Result is null)
            PrepareRetry();
    }

    private void PrepareLock(TransactionPart part)
    {
        if (part.Slot is not { Version.IsNone: false } slot)
            return;
        if (part.Lock is null)
            slot.LastAttempt = Rules.GetNextAttempt(slot.LastAttempt);
        var lockTimeoutMs = Math.Min(LockTimeoutMs + (_keys.Count / KeysPerTimeoutMs), TransactionLock.MaxTimeoutMs);
        part.Lock = new TransactionLock(new TransactionId(slot.Name, slot.LastAttempt), slot.Version, priority, lockTimeoutMs);
    }

    // Drops the keys that were added during the failed attempt, because they may have been derived from stale values. The key
    // whose lock blocked the attempt is kept, so that the retry waits for it.
    private void PrepareRetry()
    {
        _keys.RemoveRange(keys.Length, _keys.Count - keys.Length);
        if (_blockedKey is { } blocked && !_keys.Contains(blocked))
            _keys.Add(blocked);
        foreach (var key in _keys)
        {
            key.MayBeLocked = false;
            key.IsAcquired = false;
            key.IsContended |= _mayLockReads && Attempts >= MaxOptimisticAttempts;
        }
    }

    private IEnumerable<Phase> ReadAndCheck()
    {
        // First wait for the key that blocked the last attempt. This cannot deadlock, because no other lock is held yet.
        if (_blockedKey is { NeedsLock: true } blocked)
        {
            _blockedKey = null;
            var wait = CreateRead([blocked], TransactionStep.AlwaysWaits, isUrgent: false);
            yield return wait;
            OnRead([blocked], wait);
        }
        var holdsLock = _keys.Exists(key => key.MayBeLocked);
        var all = _keys.ToArray();
        var unread = Array.FindAll(all, key => !key.IsAcquired);
        if (!HasFailed && unread.Length > 0)
        {
            var locks = _parts.Exists(part => part.Lock is not null);
            var read = CreateRead(unread, locks ? priority : TransactionStep.AlwaysWaits, holdsLock);
            yield return read;
            OnRead(unread, read);
        }
        UsesLog = _keys.Exists(key => key is { MayBeLocked: true, Read.IsSpeculative: true });
        if (
            !HasFailed
            && UsesLog
            && (_parts.Count > 1 || _keys.Exists(key => key is { MayBeLocked: true, Read.IsSpeculative: false }))
        )
            StopSpeculating();
        IsChecked = !UsesLog || NeedsSnapshot;
        // A transaction on one key takes effect at its replicated lock, and so needs no check.
        if (HasFailed || !IsChecked || all is [{ MayBeLocked: true, Read.IsSpeculative: false }])
            yield break;
        foreach (var phase in Check(all))
            yield return phase;
    }

    // Verifies that no key has changed. This must follow the last lock or read, which is the serialization point. Locked keys are
    // checked too, because an unconditional write can overwrite a lock.
    private IEnumerable<Phase> Check(TransactionKey[] all)
    {
        if (all.Length == 0)
            yield break;
        var check = CreateCheck(all);
        yield return check;
        OnChecked(all, check);
    }

    private Phase CreateRead(TransactionKey[] toRead, long waitPriority, bool isUrgent)
    {
        var isSpeculative = _maySpeculate && _parts.Count == 1;
        var peek = TransactionStep.CreatePeek(waitPriority, isSpeculative);
        var locks = _parts.ConvertAll(part =>
            part.Lock is null ? null : TransactionStep.CreateLock(part.Lock, waitPriority, isSpeculative)
        );
        var requests = Array.ConvertAll(toRead, key =>
            (key.Key, key.NeedsLock ? locks[_parts.IndexOf(GetPart(key.Part))]! : peek)
        );
        return new Phase(requests, RemainingUntilCommitMs) { IsUrgent = isUrgent, IsCancellable = true };
    }

    private void OnRead(TransactionKey[] read, Phase phase)
    {
        for (var i = 0; i < read.Length; i++)
        {
            var key = read[i];
            var result = phase.Results[i];
            key.Reset(result);
            key.IsAcquired = true;
            key.MayBeLocked = key.NeedsLock && result.Kind != ResultKind.Refused && result.Outcome != Outcome.Conflict;
            var hasSucceeded = HasSucceeded(result, key.Key);
            if (hasSucceeded || result.Outcome != Outcome.Conflict)
                continue;
            _blockedKey ??= key;
            key.IsContended = _mayLockReads;
        }
    }

    private Phase CreateCheck(TransactionKey[] toCheck) =>
        new(Array.ConvertAll(toCheck, key => (key.Key, TransactionStep.CreateCheck(key.Read.Chosen))), RemainingUntilCommitMs)
        {
            IsUrgent = true,
            IsCancellable = true,
        };

    private void OnChecked(TransactionKey[] checkedKeys, Phase phase)
    {
        var hasLostLock = false;
        for (var i = 0; i < checkedKeys.Length; i++)
        {
            if (HasSucceeded(phase.Results[i], checkedKeys[i].Key))
                continue;
            hasLostLock |= checkedKeys[i].MayBeLocked && phase.Results[i].Kind == ResultKind.Done;
            checkedKeys[i].IsContended = _mayLockReads;
        }
        if (hasLostLock)
            OnAbortedByOwner();
    }

    // Returns whether a request succeeded, and marks the attempt as failed if not. A refusal also ends the transaction, which has
    // written nothing yet. Pass a transaction part if the failure would affect all of that part's keys.
    internal bool HasSucceeded(in OperationResult result, Key key, TransactionPart? part = null)
    {
        if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            return true;
        HasFailed = true;
        var isUnknownAtDeadline = result.Kind == ResultKind.Unknown && RemainingUntilCommitMs <= 0;
        var isTimeout = result.Reason == RefusalCode.TimedOut || isUnknownAtDeadline;
        var refusal = isTimeout ? CreateTimeout() : result;
        if (result.Kind == ResultKind.Refused)
            Result ??= refusal;
        if (refusal.Reason is RefusalCode.TimedOut or RefusalCode.NoQuorum or RefusalCode.NotReady)
        {
            _unavailable ??= [];
            foreach (var affected in part?.Keys.Select(each => each.Key) ?? [key])
                _unavailable[affected] = refusal;
        }
        return false;
    }

    internal void OnSlotWritten(TransactionPart part, in OperationResult result)
    {
        part.Slot!.Version = result.Version;
        part.Slot.WrittenMs = context.NowMs;
        part.ReusesSlot = true;
    }

    // Handles an abort by a shard owner, probably after a lock timeout. The owner overwrites the commit slots, so the retry uses
    // different slots and a longer lock timeout.
    internal void OnAbortedByOwner()
    {
        _parts.ForEach(part => part.ReusesSlot = false);
        _lockTimeoutMs = Math.Min(2 * _lockTimeoutMs, TransactionLock.MaxBaseTimeoutMs);
    }

    // Handles a failed validation of a commit through the log. The next attempt locks all keys. If this one did, the owner has
    // lost a lock, which cannot happen to a replicated one.
    internal void OnCommitRejected()
    {
        if (_keys.TrueForAll(key => key.MayBeLocked))
            StopSpeculating();
        _keys.ForEach(key => key.IsContended = true);
    }

    // Fails the attempt, and makes the later ones use replicated locks.
    internal void StopSpeculating()
    {
        HasFailed = true;
        _maySpeculate = false;
    }

    // Extends the lock timeout of later attempts to cover the evaluation so far plus workMs of upcoming work. Fails the current
    // attempt early if its locks would probably expire during that work, so that the work is not done twice.
    internal void ReserveLockTime(long workMs)
    {
        HasFailed |= Math.Min(workMs, TransactionLock.MaxTimeoutMs) > LockTimeoutMs;
        _lockExtensionMs = (int)Math.Min(2 * (context.NowMs - _evaluationStartMs + workMs), TransactionLock.MaxTimeoutMs);
    }

    // Locking needs a commit slot, which a read-only client cannot create. Such a client retries optimistic reads instead.
    private void StopLockingReads()
    {
        _mayLockReads = false;
        foreach (var key in _keys)
            key.IsContended = false;
    }

    internal void ReturnSlots()
    {
        foreach (var part in _parts)
        {
            if (part.ReusesSlot)
                context.ReturnSlot(part.Slot!);
            part.ReusesSlot = false;
        }
    }

    // Returns true if the transaction can continue. Sets the result to a timeout if the deadline has passed.
    private bool TryContinue() => Result is null && !TryTimeOut();

    // Returns true if the current attempt can still commit. A transaction whose time is up receives a timeout as its result.
    internal bool TryContinueAttempt() => !HasFailed && !TryTimeOut();

    private bool TryTimeOut()
    {
        if (RemainingUntilCommitMs <= 0)
            Result = CreateTimeout();
        return Result is not null;
    }

    private OperationResult CreateTimeout() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The transaction did not complete within {timeoutMs} ms (attempts: {Attempts}). Its keys may be in heavy use, or the "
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
