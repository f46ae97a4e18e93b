using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Where an attempt has its locks, which determines how it commits.</summary>
internal enum CommitMode
{
    ReplicatedLocks, // The commit is a compare-and-set of the commit slot, and the finish phase applies the writes.
    Log, // The locks are in the owner's memory. The owner validates the reads, logs the commit and applies the writes.
}

/// <summary>One attempt of a transaction to acquire its keys, have them evaluated, commit and remove its locks.</summary>
internal sealed class TransactionAttempt(Transaction transaction, TransactionContext context, long priority)
{
    // The lock timeout grows by 1 ms per this many keys, because a large transaction holds its locks longer.
    private const int KeysPerTimeoutMs = 4;

    private const int MaxOptimisticRangeReads = 2;

    private State _state = State.Acquiring;
    private readonly int _firstLockTimeoutMs = transaction.LockTimeoutMs;
    private int _rangeReadCount;
    private long? _evaluationStartMs; // The start of the first evaluation.
    private Dictionary<Key, OperationResult>? _unavailable;

    private enum State
    {
        Acquiring, // Keys remain to be read or locked.
        Speculative, // The evaluation sees a state that may never have existed.
        Validated, // The evaluation sees a consistent state.
        Committing, // A commit record has been sent.
        Failed, // The attempt can no longer commit.
        Finishing, // The locks are being removed.
    }

    public CommitMode Mode { get; private set; }

    public List<TransactionKey> Keys => transaction.Keys;

    public List<TransactionPart> Parts { get; } = new(1);

    public Committer Committer => field ??= new(this, context);

    public bool IsValidated => _state == State.Validated;

    public bool HasFailed => _state == State.Failed;

    public bool IsTooLargeForLog { get; private set; }

    /// <summary>Gets a value indicating whether the attempt evaluates its keys as absent, and commits without locks.</summary>
    public bool IsBlind { get; private set; }

    public long RemainingMs => transaction.RemainingMs;

    public long RemainingUntilCommitMs => transaction.RemainingUntilCommitMs;

    // Decides whether the keys acquired so far can commit through the log. An owner may still grant only replicated locks.
    // A snapshot does not see locks in memory, so a transaction that reads ranges needs replicated ones.
    private bool MaySpeculate =>
        transaction is { PreferredMode: CommitMode.Log, Ranges.Count: 0 } && Parts.Count == 1 && IsInOneCell();

    public IEnumerable<Phase> Run()
    {
        foreach (var key in Keys)
            GetPart(key.Part).Keys.Add(key);
        if (transaction.Gate is { } gate)
            GetPart(gate.Part).Keys.Add(gate);
        do
        {
            foreach (var phase in PrepareSlots())
                yield return phase;
            if (transaction.Result is not null)
                break;
            Parts.ForEach(PrepareLock);
            foreach (var phase in ReadAndCheck())
                yield return phase;
            if (HasFailed)
                break;
            _evaluationStartMs ??= context.NowMs;
            yield return Phase.Evaluation;
        } while (_state == State.Acquiring && transaction.TryContinue());
        ExtendLockTimeout(workMs: 0);
        // A commit through the log validates the reads and settles the unchanged keys. Any other attempt needs checks for that.
        var commitsThroughLog = Mode == CommitMode.Log && Keys.Exists(key => key.HasChanges);
        if (_state is State.Speculative or State.Validated && !commitsThroughLog)
        {
            var keys = IsValidated ? Keys.FindAll(key => key.MustSettle(context.Rules)) : Keys;
            foreach (var phase in Check([.. keys], isEvaluated: true))
                yield return phase;
        }
        if (_state is State.Speculative or State.Validated)
        {
            foreach (var phase in Committer.Commit())
                yield return phase;
            transaction.Result ??= Committer.Result;
        }
        // An owner may have overwritten the commit slots to break expired locks. Reusing such a slot would fail the next commit.
        if (context.NowMs - _evaluationStartMs > _firstLockTimeoutMs)
            Parts.ForEach(part => part.ReusesSlot &= part.Outcome == ResultKind.Done);
        Become(State.Finishing);
        foreach (var phase in Committer.Finish(transaction.FinishTimeoutMs))
            yield return phase;
        ReturnSlots();
    }

    /// <summary>Ends the transaction with the given result and without any write. Call it only before the commit.</summary>
    /// <remarks>A result that may depend on unvalidated reads is discarded, and the transaction is evaluated again.</remarks>
    public void Abort(in OperationResult result)
    {
        if (Mode != CommitMode.Log || IsValidated || result.Reason == RefusalCode.Cancelled)
            transaction.Result = result;
        FailAndRequireValidatedReads();
    }

    /// <summary>Fails the attempt. Any further attempt validates its reads before the evaluation.</summary>
    public void FailAndRequireValidatedReads()
    {
        transaction.NeedsValidatedReads = true;
        Fail();
    }

    public void Grow(TransactionKey key)
    {
        Become(State.Acquiring);
        if (!key.IsAcquired)
        {
            Keys.Add(key);
            GetPart(key.Part).Keys.Add(key);
        }
        key.IsAcquired = key.MayBeLocked;
    }

    public void Reacquire() => Become(State.Acquiring);

    /// <summary>Ends the transaction if the members may not receive a commit with this many writes.</summary>
    public void CheckWriteCount(int count)
    {
        if (transaction.ValidateWriteCount(count) is { } refusal)
            Abort(refusal);
    }

    public void BeginCommit() => Become(State.Committing);

    public void Fail() => Become(State.Failed);

    // Returns true if the attempt can still commit. A transaction whose time is up receives a timeout as its result.
    public bool TryContinue(int commitBytes = 0) => !HasFailed && transaction.TryContinue(commitBytes);

    /// <summary>Returns the refusal if the attempt could not reach the key or its commit slot, and null otherwise.</summary>
    public OperationResult? FindOutage(Key key) =>
        _unavailable is not null && _unavailable.TryGetValue(key, out var found) ? found : null;

    // Returns whether a request succeeded, and marks the attempt as failed if not. A refusal also ends the transaction, which has
    // written nothing yet. Pass a transaction part if the failure would affect all of that part's keys.
    public bool HasSucceeded(in OperationResult result, Key key, TransactionPart? part = null)
    {
        if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            return true;
        Fail();
        RecordFailure(result, key, part);
        return false;
    }

    public void OnSlotWritten(TransactionPart part, in OperationResult result)
    {
        part.Slot!.Version = result.Version;
        part.Slot.WrittenMs = context.NowMs;
        part.ReusesSlot = true;
    }

    // Handles an abort by a shard owner, probably after a lock timeout. The owner overwrites the commit slots, so the retry uses
    // different slots and a longer lock timeout.
    public void OnAbortedByOwner()
    {
        Parts.ForEach(part => part.ReusesSlot = false);
        transaction.DoubleLockTimeout();
    }

    // Handles a failed validation of a commit through the log. The next attempt locks all keys. If this one did, the owner has
    // lost a lock, which cannot happen to a replicated one.
    public void OnCommitRejected()
    {
        if (Keys.TrueForAll(key => key.MayBeLocked))
            StopSpeculating();
        Keys.ForEach(key => key.IsContended = true);
    }

    public void OnTooLargeForLog()
    {
        IsTooLargeForLog = true;
        StopSpeculating();
    }

    // Fails the attempt, and makes the later ones use replicated locks.
    public void StopSpeculating()
    {
        Fail();
        transaction.PreferredMode = CommitMode.ReplicatedLocks;
    }

    // Fails the attempt early if its locks would probably expire during workMs of upcoming work, so that the work is not done
    // twice.
    public void ReserveLockTime(long workMs)
    {
        if (Math.Min(workMs, TransactionLock.MaxTimeoutMs) > transaction.LockTimeoutMs)
            Fail();
        ExtendLockTimeout(workMs);
    }

    /// <summary>Yields the checks that renew the locks. The attempt fails if it has lost one of the checked locks.</summary>
    public IEnumerable<Phase> RenewLocks() => Check([.. transaction.GetKeysToRenew()]);

    /// <summary>Handles a page that the commit could not read or process.</summary>
    /// <remarks>
    /// The source of a copy may be unlocked, so garbage collection can delete its pages. The next attempt then locks all keys,
    /// and the tree is corrupt only if it still refers to that page.
    /// </remarks>
    public void OnRewriteFailed(CollectionRefusedException failure)
    {
        if (failure.AbsentPage is { } page && transaction.TryRecordAbsentPage(page))
        {
            Keys.ForEach(key => key.IsContended = transaction.MayLockReads);
            Fail();
        }
        else
        {
            Abort(failure.Result);
        }
    }

    public void ReturnSlots()
    {
        foreach (var part in Parts)
        {
            if (part.ReusesSlot)
                context.ReturnSlot(part.Slot!);
            part.ReusesSlot = false;
        }
    }

    // Extends the lock timeout of later attempts to cover the evaluations so far plus workMs of upcoming work.
    private void ExtendLockTimeout(long workMs)
    {
        var neededMs = 2 * (context.NowMs - (_evaluationStartMs ?? context.NowMs) + workMs);
        transaction.LockExtensionMs = (int)Math.Clamp(neededMs, transaction.LockExtensionMs, TransactionLock.MaxTimeoutMs);
    }

    // The commit log of a cell covers only the shards that the cell serves and that are not moving.
    private bool IsInOneCell()
    {
        if (context.MultiCellMap is not { } map || Keys.Count == 0)
            return true;
        var cell = map.Locate(Keys[0].Key).Cell;
        foreach (var key in Keys)
        {
            if (!map.IsSettledIn(cell, key.Key))
                return false;
        }
        return true;
    }

    private void Become(State next)
    {
        var isAllowed = next switch
        {
            State.Acquiring => _state is State.Acquiring or State.Speculative or State.Validated,
            State.Speculative => _state == State.Acquiring && Mode == CommitMode.Log,
            State.Validated => _state == State.Acquiring,
            State.Committing => _state is State.Speculative or State.Validated,
            _ => _state != State.Finishing,
        };
        Invariant.That(isAllowed);
        _state = next;
    }

    private void RecordFailure(in OperationResult result, Key key, TransactionPart? part)
    {
        var isUnknownAtDeadline = result.Kind == ResultKind.Unknown && RemainingUntilCommitMs <= 0;
        var isTimeout = result.Reason == RefusalCode.TimedOut || isUnknownAtDeadline;
        var refusal = isTimeout ? transaction.CreateTimeout() : result;
        if (result.Kind == ResultKind.Refused)
            transaction.Result ??= refusal;
        if (refusal.Reason is RefusalCode.TimedOut or RefusalCode.NoQuorum or RefusalCode.NotReady)
        {
            _unavailable ??= [];
            foreach (var affected in part?.Keys.Select(each => each.Key) ?? [key])
                _unavailable[affected] = refusal;
        }
    }

    private TransactionPart GetPart(int id)
    {
        foreach (var part in Parts)
        {
            if (part.Id == id)
                return part;
        }
        Parts.Add(new TransactionPart(id));
        return Parts[^1];
    }

    private IEnumerable<Phase> PrepareSlots()
    {
        while (transaction.Result is null)
        {
            var parts = TakeSlots();
            if (parts is null || !transaction.MayLockReads || !transaction.TryContinue())
                yield break;
            var puts = parts.ConvertAll(part => (part.Slot!.Key, Operation.Put(CommitRecord.Empty)));
            var create = new Phase(puts, RemainingUntilCommitMs) { IsCancellable = true };
            yield return create;
            foreach (var (part, result) in parts.Zip(create.Results))
            {
                if (result.Reason == RefusalCode.PermissionDenied && transaction.IsReadOnly)
                    transaction.StopLockingReads();
                else if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                    OnSlotWritten(part, result);
                else
                    RecordFailure(result, part.Slot!.Key, part);
            }
        }
    }

    // Assigns commit slots, and returns the transaction parts whose slots have yet to be created, or null if there are none. A
    // slot whose initial put failed is replaced, because that put could arrive late and overwrite a commit record.
    private List<TransactionPart>? TakeSlots()
    {
        List<TransactionPart>? uncreated = null;
        foreach (var part in Parts)
        {
            if (part.Slot is { Version.IsNone: false } || !part.Keys.Exists(key => key.NeedsLock))
                continue;
            var isForLog = MaySpeculate;
            part.Slot = context.TakeSlot(part.GetSlotKeys(isForLog ? null : context.MultiCellMap), isForLog);
            part.ReusesSlot = !part.Slot.Version.IsNone;
            if (part.ReusesSlot)
                continue;
            uncreated ??= [];
            uncreated.Add(part);
        }
        return uncreated;
    }

    private void PrepareLock(TransactionPart part)
    {
        if (part.Slot is not { Version.IsNone: false } slot)
            return;
        if (part.Lock is null)
            slot.LastAttempt = context.Rules.Transactions.GetNextAttempt(slot.LastAttempt);
        var lockTimeoutMs = Math.Min(transaction.LockTimeoutMs + (Keys.Count / KeysPerTimeoutMs), TransactionLock.MaxTimeoutMs);
        part.Lock = new TransactionLock(new TransactionId(slot.Name, slot.LastAttempt), slot.Version, priority, lockTimeoutMs);
    }

    private bool TrySkipReads()
    {
        IsBlind = transaction is { IsBlind: true, Attempts: 1 } && MaySpeculate;
        if (!IsBlind)
            return false;
        foreach (var key in Keys)
        {
            key.Reset(OperationResult.Applied with { ValueKnown = true, IsSpeculative = true });
            key.IsAcquired = true;
        }
        Mode = CommitMode.Log;
        Become(State.Speculative);
        return true;
    }

    private IEnumerable<Phase> ReadAndCheck()
    {
        if (TrySkipReads())
            yield break;
        if (transaction.Gate is { IsAcquired: false } gate)
        {
            var turn = CreateRead([gate], TransactionStep.AlwaysWaits, isUrgent: false);
            yield return turn;
            if (turn.Results[0].Reason is RefusalCode.PermissionDenied or RefusalCode.BadRequest or RefusalCode.DiskFull)
            {
                transaction.OnGateRefused();
                Fail();
            }
            else
                OnRead([gate], turn);
            if (HasFailed)
                yield break;
        }
        // First wait for the lock that blocked the last attempt. This cannot deadlock, because only the gate is held yet, for
        // which no holder of a lock waits.
        if (transaction.IsBlockedInRange)
        {
            transaction.IsBlockedInRange = false;
            var wait = CreateRangeRead(locks: []);
            yield return wait;
            OnRangesRead(wait.RangeResult!);
            if (HasFailed)
                yield break;
        }
        if (transaction.BlockedKey is { NeedsLock: true } blocked)
        {
            transaction.BlockedKey = null;
            var wait = CreateRead([blocked], TransactionStep.AlwaysWaits, isUrgent: false);
            yield return wait;
            OnRead([blocked], wait);
        }
        var holdsLock = Keys.Exists(key => key.MayBeLocked);
        var all = Keys.ToArray();
        var unread = Array.FindAll(all, key => !key.IsAcquired);
        for (var first = 0; first < unread.Length && !HasFailed; first += Phase.MaxRequests)
        {
            var locks = Parts.Exists(part => part.Lock is not null);
            var keys = GetPhaseKeys(unread, first);
            var read = CreateRead(keys, locks ? priority : TransactionStep.AlwaysWaits, holdsLock || (locks && first > 0));
            yield return read;
            OnRead(keys, read);
        }
        if (!HasFailed)
            SelectMode();
        var readsRanges = transaction.Ranges.Count > 0;
        if (!HasFailed && readsRanges)
        {
            var snapshot = CreateRangeRead([.. Parts.Select(part => part.Lock?.Id).OfType<TransactionId>()]);
            yield return snapshot;
            OnRangesRead(snapshot.RangeResult!);
        }
        var defersValidation = Mode == CommitMode.Log && !transaction.NeedsValidatedReads;
        // A transaction on one key takes effect at its confirmed read or replicated lock, and so needs no check.
        if (!HasFailed && !defersValidation && (readsRanges || all is not [{ Read.IsSpeculative: false }]))
        {
            foreach (var phase in Check(all))
                yield return phase;
        }
        if (!HasFailed)
            Become(defersValidation ? State.Speculative : State.Validated);
    }

    private Phase CreateRangeRead(TransactionId[] locks)
    {
        // Writes that depend on a busy range need other keys each time, unless other writes pause for a moment.
        var holdsRange = locks.Length > 0 && ++_rangeReadCount > MaxOptimisticRangeReads;
        var timeoutMs = (int)Math.Clamp(RemainingUntilCommitMs, 1, int.MaxValue);
        return new Phase([], timeoutMs)
        {
            IsCancellable = true,
            Range = transaction.Ranges[0] with
            {
                TimeoutMs = timeoutMs,
                Extent = RangeExtent.Whole,
                Others = [.. transaction.Ranges.Skip(1)],
                Transaction = new RangeTransaction(locks, locks.Length > 0 ? priority : TransactionStep.AlwaysWaits, holdsRange),
            },
        };
    }

    private void OnRangesRead(RangeResponse response)
    {
        transaction.RangeResults = [response, .. response.Others];
        transaction.IsBlockedInRange = response.HasConflict;
        if (response.Refusal is { } refusal)
            transaction.Result ??= refusal.Reason == RefusalCode.TimedOut ? transaction.CreateTimeout() : refusal;
        else if (response.HasConflict)
            transaction.ExtendTimeout(transaction.ContendedTimeoutMs);
        if (response.Refusal is not null || response.HasConflict)
            Fail();
    }

    // The locks that the owners have granted determine the mode. An attempt that has both kinds cannot commit.
    private void SelectMode()
    {
        if (!Keys.Exists(key => key is { MayBeLocked: true, Read.IsSpeculative: true }))
            return;
        Mode = CommitMode.Log;
        if (!MaySpeculate || Keys.Exists(key => key is { MayBeLocked: true, Read.IsSpeculative: false }))
            StopSpeculating();
    }

    // Verifies that no key has changed. This must follow the last lock or read, which is the serialization point. Locked keys are
    // checked too, because an unconditional write can overwrite a lock.
    private IEnumerable<Phase> Check(TransactionKey[] all, bool isEvaluated = false)
    {
        for (var first = 0; first < all.Length && !HasFailed; first += Phase.MaxRequests)
        {
            var keys = GetPhaseKeys(all, first);
            var requests = Array.ConvertAll(keys, key =>
                (key.Key, (Operation)new CheckOperation(key.Read.Chosen, isEvaluated && key.MustSettle(context.Rules)))
            );
            var check = new Phase(requests, RemainingUntilCommitMs) { IsUrgent = true, IsCancellable = true };
            yield return check;
            OnChecked(keys, check);
        }
    }

    private static TransactionKey[] GetPhaseKeys(TransactionKey[] keys, int first) =>
        keys.Length <= Phase.MaxRequests ? keys : keys[first..Math.Min(first + Phase.MaxRequests, keys.Length)];

    private Phase CreateRead(TransactionKey[] toRead, long waitPriority, bool isUrgent)
    {
        // A lone read is confirmed immediately, which saves the request for its check.
        var isSpeculative = MaySpeculate && Keys is not [{ NeedsLock: false }];
        var peek = TransactionStep.CreatePeek(waitPriority, isSpeculative);
        var locks = Parts.ConvertAll(part =>
            part.Lock is null ? null : TransactionStep.CreateLock(part.Lock, waitPriority, isSpeculative)
        );
        var requests = Array.ConvertAll(toRead, key =>
            (key.Key, key.NeedsLock ? locks[Parts.IndexOf(GetPart(key.Part))]! : peek)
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
            transaction.BlockedKey ??= key == transaction.Gate ? null : key;
            key.IsContended = transaction.MayLockReads;
        }
    }

    private void OnChecked(TransactionKey[] checkedKeys, Phase phase)
    {
        var hasLostLock = false;
        for (var i = 0; i < checkedKeys.Length; i++)
        {
            if (HasSucceeded(phase.Results[i], checkedKeys[i].Key))
                continue;
            hasLostLock |= checkedKeys[i].MayBeLocked && phase.Results[i].Kind == ResultKind.Done;
            checkedKeys[i].IsContended = transaction.MayLockReads;
        }
        if (hasLostLock)
            OnAbortedByOwner();
    }
}
