// A transaction locks the keys that it may write, reads the others, checks that none has been written since, and commits with one
// compare-and-set of its commit slot. It takes effect at the instant between the last read and the first check. See
// docs/internals/transactions.md. Locking followed by validation is from Silo (Tu et al. 2013), and the lazy resolution of locks
// is from Percolator (Peng and Dabek 2010).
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
    public const int MaxKeys = 1024;

    // A commit starts only while this much time remains, or a quarter of a short timeout. A later commit would risk an unknown
    // outcome.
    private const int MaxCommitReserveMs = 500;

    // After this many failed attempts, all keys are locked, because the checks of the others might keep failing.
    private const int MaxOptimisticAttempts = 2;

    private static readonly OperationResult Done = new(ResultKind.Done) { Outcome = Outcome.Applied };

    private readonly long _deadlineMs = context.NowMs + timeoutMs;
    private readonly bool _isReadOnly = !Array.Exists(keys, key => key.MayWrite);
    private int _lockTimeoutMs = context.LockTimeoutMs;
    private bool _mayLockReads = true;
    private CommitSlot? _slot;
    private TransactionKey? _blockedKey; // The key at which the last attempt met an older transaction.

    // The state of the current attempt.
    private TransactionLock? _lock;
    private bool _hasFailed;
    private byte[]? _backups;
    private CommitRecord? _commit;

    /// <summary>Gets the keys. The host runs operations on them during <see cref="Phase.Evaluation"/>.</summary>
    public IReadOnlyList<TransactionKey> Keys => keys;

    /// <summary>
    /// Gets the result, or null if there is none yet. The host may return it to the caller at once, but must still run the
    /// remaining phases, which remove the locks.
    /// </summary>
    public OperationResult? Result { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the client may lock the keys that it only reads, which needs write rights.
    /// </summary>
    public bool MayLockReads
    {
        get => _mayLockReads;
        init => _mayLockReads = value;
    }

    /// <summary>Gets the number of attempts that have started.</summary>
    public int Attempts { get; private set; }

    private TransactionRules Rules => context.Rules.Transactions;

    private long RemainingMs => _deadlineMs - context.NowMs;

    private long RemainingUntilCommitMs => RemainingMs - (_isReadOnly ? 0 : Math.Min(timeoutMs / 4, MaxCommitReserveMs));

    /// <summary>Returns the refusal for too many keys, or null if their number is within the limit.</summary>
    public static OperationResult? ValidateKeyCount(int count) =>
        count <= MaxKeys
            ? null
            : OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The transaction has {count} keys, but the limit is {MaxKeys}. Nothing was written. Split it into smaller ones."
            );

    /// <summary>Ends the transaction with the given result and without any write. Call it only during the evaluation.</summary>
    public void Abort(in OperationResult result) => Result = result;

    /// <summary>Returns the phases. The evaluation sees a consistent state, and runs again if its commit fails.</summary>
    public IEnumerable<Phase> Run()
    {
        Result = ValidateKeyCount(keys.Length);
        while (Result is null && !TryTimeOut())
        {
            foreach (var phase in PrepareSlot())
                yield return phase;
            if (Result is not null)
                break;
            foreach (var phase in RunAttempt())
                yield return phase;
        }
        ReturnSlot();
    }

    private IEnumerable<Phase> PrepareSlot()
    {
        if (_slot is not null || !Array.Exists(keys, key => key.NeedsLock))
            yield break;
        var slot = context.TakeSlot();
        while (slot.Version.IsNone && Result is null && _mayLockReads && !TryTimeOut())
        {
            var create = new Phase([(slot.Key, Operation.Put(CommitRecord.Empty))], RemainingUntilCommitMs)
            {
                IsCancellable = true,
            };
            yield return create;
            if (create.IsDone)
                (slot.Version, slot.WrittenMs) = (create.Results[0].Version, context.NowMs);
            else if (create.Results[0].Reason == RefusalCode.PermissionDenied && _isReadOnly)
                StopLockingReads();
            else if (create.Results[0].Kind == ResultKind.Refused)
                Result = create.Results[0];
            else
                slot = context.TakeSlot(); // The put may still arrive, and would then erase a commit.
        }
        _slot = slot.Version.IsNone ? null : slot;
    }

    private IEnumerable<Phase> RunAttempt()
    {
        (_hasFailed, _commit, _lock) = (false, null, null);
        Attempts++;
        if (_slot is not null)
        {
            _slot.LastAttempt = Rules.GetNextAttempt(_slot.LastAttempt);
            _lock = new TransactionLock(
                new TransactionId(_slot.Name, _slot.LastAttempt),
                _slot.Version,
                priority,
                _lockTimeoutMs
            );
        }
        foreach (var phase in ReadAndCheck())
            yield return phase;
        if (!_hasFailed)
        {
            yield return Phase.Evaluation;
            foreach (var phase in Commit())
                yield return phase;
        }
        // The locks must stay while a commit may still arrive. The owners resolve them.
        if (_lock is not null && Result is not { Kind: ResultKind.Unknown })
        {
            foreach (var phase in Finish(_lock.Id))
                yield return phase;
        }
        foreach (var key in keys)
        {
            key.MayBeLocked = false;
            key.IsContended |= _mayLockReads && Attempts >= MaxOptimisticAttempts;
        }
    }

    private IEnumerable<Phase> ReadAndCheck()
    {
        // A transaction that holds no lock cannot be part of a deadlock, so it may wait for any holder.
        if (_blockedKey is { NeedsLock: true } blocked)
        {
            _blockedKey = null;
            var wait = CreateRead([blocked], TransactionStep.AlwaysWaits, isUrgent: false);
            yield return wait;
            OnRead([blocked], wait);
        }
        var holdsLock = Array.Exists(keys, key => key.MayBeLocked);
        foreach (var group in Rules.GroupKeys(keys))
        {
            var unread = Array.FindAll(group, key => !key.MayBeLocked);
            if (!_hasFailed && unread.Length > 0)
            {
                var read = CreateRead(unread, _lock is null ? TransactionStep.AlwaysWaits : priority, holdsLock);
                yield return read;
                OnRead(unread, read);
            }
            if (_hasFailed)
                yield break;
            var toCheck = Array.FindAll(group, key => Rules.MustCheck(key.MayBeLocked, _isReadOnly));
            var check = CreateCheck(toCheck, readsBackups: !_isReadOnly);
            if (check.Requests.Count == 0)
                continue;
            yield return check;
            OnChecked(toCheck, check);
        }
        // A backup prefers this commit to the values that it scans. A blind write must therefore not have replaced a lock before
        // the backup started, which the first check cannot show because it ran concurrently with the read of the backups.
        if (_hasFailed || _backups is null)
            yield break;
        var writable = Array.FindAll(keys, key => key.MayWrite);
        var recheck = CreateCheck(writable, readsBackups: false);
        yield return recheck;
        OnChecked(writable, recheck);
    }

    private Phase CreateRead(TransactionKey[] toRead, long waitPriority, bool isUrgent)
    {
        var (peek, toLock) = (
            TransactionStep.CreatePeek(waitPriority),
            _lock is null ? null : TransactionStep.CreateLock(_lock, waitPriority)
        );
        return new Phase(Array.ConvertAll(toRead, key => (key.Key, key.NeedsLock ? toLock! : peek)), RemainingUntilCommitMs)
        {
            IsUrgent = isUrgent,
            IsCancellable = true,
        };
    }

    private void OnRead(TransactionKey[] read, Phase phase)
    {
        for (var i = 0; i < read.Length; i++)
        {
            var (key, result) = (read[i], phase.Results[i]);
            key.Reset(result);
            key.MayBeLocked = key.NeedsLock && result.Kind != ResultKind.Refused && result.Outcome != Outcome.Conflict;
            if (HasSucceeded(result) || result.Outcome != Outcome.Conflict)
                continue;
            _blockedKey ??= key;
            key.IsContended = _mayLockReads;
        }
    }

    // The list of backups is read while the locks are held, so a backup that starts later finds the locks or the writes.
    private Phase CreateCheck(TransactionKey[] toCheck, bool readsBackups) =>
        new(
            [
                .. toCheck.Select(key => (key.Key, TransactionStep.CreateCheck(key.Read.Chosen))),
                .. readsBackups ? new[] { (TransactionKeys.RunningBackups, Operation.Get) } : [],
            ],
            RemainingUntilCommitMs
        )
        {
            IsUrgent = true,
            IsCancellable = true,
        };

    private void OnChecked(TransactionKey[] checkedKeys, Phase phase)
    {
        var hasLostLock = false;
        for (var i = 0; i < checkedKeys.Length; i++)
        {
            if (HasSucceeded(phase.Results[i]))
                continue;
            hasLostLock |= checkedKeys[i].MayBeLocked && phase.Results[i].Kind == ResultKind.Done;
            checkedKeys[i].IsContended = _mayLockReads;
        }
        if (phase.Results.Length > checkedKeys.Length && HasSucceeded(phase.Results[^1]))
            _backups = phase.Results[^1].Value;
        if (hasLostLock)
            OnAbortedByOwner();
    }

    // Fails the attempt if a step did not succeed. A refusal ends the transaction, which cannot have written anything yet.
    private bool HasSucceeded(in OperationResult result)
    {
        if (result.Kind == ResultKind.Refused)
            Result ??= result.Reason == RefusalCode.TimedOut ? CreateTimeout() : result;
        var hasSucceeded = result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };
        _hasFailed |= !hasSucceeded;
        return hasSucceeded;
    }

    private IEnumerable<Phase> Commit()
    {
        TransactionWrite[] writes = [.. keys.Select(key => key.Write).OfType<TransactionWrite>()];
        if (writes.Length == 0)
            Result ??= Done;
        if (Result is not null || TryTimeOut())
            yield break;
        var (slot, commit) = (_slot!, new CommitRecord(_lock!.Id.Attempt, writes, _backups));
        var value = commit.Encode();
        if (Validate(writes, value.Length) is { } error)
        {
            Result = OperationResult.Refused(RefusalCode.BadRequest, $"{error} Nothing was written.");
            yield break;
        }
        var phase = new Phase([(slot.Key, Operation.CompareAndSet(slot.Version, value))], RemainingMs) { IsUrgent = true };
        yield return phase;
        if (phase.Results[0].Kind == ResultKind.Unknown)
        {
            foreach (var next in DetermineOutcome(commit))
                yield return next;
        }
        else if (HasSucceeded(phase.Results[0]))
        {
            (_commit, Result, slot.Version, slot.WrittenMs) = (commit, Done, phase.Results[0].Version, context.NowMs);
        }
        else if (phase.IsDone)
        {
            OnAbortedByOwner();
        }
    }

    // An invalid write must never commit, because its key would stay unchanged while the others change.
    private string? Validate(TransactionWrite[] writes, int commitBytes) =>
        writes
            .Select(write => (write.Key, Finish: TransactionStep.CreateFinish(default, write)))
            .Select(request => context.Limits.ValidateRequest(request.Key, request.Finish) ?? request.Finish.ValidationError)
            .FirstOrDefault(error => error is not null)
        ?? context.Limits.ValidateCommit(commitBytes);

    private IEnumerable<Phase> DetermineOutcome(CommitRecord commit)
    {
        var fence = new SlotFence(_lock!.Id.Slot, _lock.SlotVersion);
        _slot = null;
        if (RemainingMs > 0)
        {
            foreach (var phase in fence.Run(() => RemainingMs, Rules.FencesUnknownCommit))
                yield return phase;
        }
        if (!fence.IsDone || !Rules.ShowsOutcome(fence.Value))
        {
            Result = OperationResult.Unknown(
                "The commit was sent, but its outcome could not be read. Either all writes of the transaction are applied or none "
                    + "is. Read the keys before retrying."
            );
        }
        else if (CommitRecord.Decode(fence.Value) is { } found && Rules.IsCommitOf(found.Attempt, _lock.Id))
        {
            (_commit, Result) = (commit, Done);
        }
    }

    private IEnumerable<Phase> Finish(TransactionId id)
    {
        if (_commit?.Backups is not null)
            _slot = null; // A running backup needs the commit, so the slot must not be overwritten.
        if (_commit is not null && !Rules.FinishesBeforeReuse)
            ReturnSlot();
        var lockedKeys = keys.Where(key => key.MayBeLocked).Select(key => key.Key);
        var finish = CommitRecord.CreateFinish(id, lockedKeys, _commit, Result is null ? RemainingMs : Math.Max(timeoutMs, 5000));
        if (finish.Requests.Count == 0)
            yield break;
        yield return finish;
        if (_commit is not null && !finish.IsDone)
            _slot = null;
    }

    // Another node has probably changed the slot, because the attempt held its locks for too long.
    private void OnAbortedByOwner() =>
        (_slot, _lockTimeoutMs) = (null, Math.Min(2 * _lockTimeoutMs, TransactionLock.MaxTimeoutMs));

    // A client that may only read cannot create a slot, so it repeats its reads until they pass the check.
    private void StopLockingReads()
    {
        _mayLockReads = false;
        foreach (var key in keys)
            key.IsContended = false;
    }

    private void ReturnSlot()
    {
        if (_slot is not null)
            context.ReturnSlot(_slot);
        _slot = null;
    }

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
                + "nodes may be unreachable. Nothing was written, so it is safe to retry."
        );
}
