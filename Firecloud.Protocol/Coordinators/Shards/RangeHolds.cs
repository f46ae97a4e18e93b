using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Delays new writes into the intervals of some marks, so that a busy range reaches an instant at which all its writes are
/// decided.
/// </summary>
/// <remarks>
/// Waiting is equivalent to network delay, so safety does not depend on this class. After writers have waited for some time, no
/// range is held for the same time. They therefore keep half of their time, whatever the readers do.
/// </remarks>
internal sealed class RangeHolds(ProposerContext context)
{
    public const int MaxHoldMs = 250;

    private const int MaxTransactionHoldMs = 2000;

    // Once a writer waits, further marks may join the hold for this time.
    private const int MaxJoinMs = 20;

    private readonly List<(RangeMark Mark, long UntilMs)> _held = [];
    private readonly HashSet<KeyState> _waitingKeys = [];
    private long? _firstWaitMs;
    private long _freeUntilMs = long.MinValue;

    public bool IsEmpty => _held.Count == 0;

    /// <summary>Holds the intervals of a mark's latest request, unless it is the turn of the writers.</summary>
    /// <returns>True if the mark holds its intervals.</returns>
    public bool TryHold(RangeMark mark)
    {
        if (_held.Exists(hold => hold.Mark == mark))
            return true;
        // A transaction that reads its range again continues its hold.
        if (_held.Find(hold => hold.Mark.Transaction?.Locks.Any(mark.IsOwnLock) == true) is { Mark: not null } earlier)
            _held.Add((mark, earlier.UntilMs));
        else if (context.NowMs < _freeUntilMs || context.NowMs - _firstWaitMs > MaxJoinMs)
            return false;
        else
            _held.Add((mark, context.NowMs + GetDurationMs(mark)));
        return true;
    }

    public void Release(RangeMark mark)
    {
        if (_held.RemoveAll(hold => hold.Mark == mark) == 0)
            return;
        if (IsEmpty && _firstWaitMs is { } firstWaitMs)
        {
            _freeUntilMs = context.NowMs + Math.Min(context.NowMs - firstWaitMs, MaxTransactionHoldMs);
            _firstWaitMs = null;
        }
        KeyState[] waiting = [.. _waitingKeys];
        _waitingKeys.Clear();
        foreach (var state in waiting)
            context.Log.GetOwner(state.Key).Transactions.Resume(state);
    }

    public void ReleaseOverdue()
    {
        foreach (var (mark, _) in _held.FindAll(hold => context.NowMs >= hold.UntilMs))
            Release(mark);
    }

    /// <summary>
    /// Ends all holds without resuming a request, because a ballot is being released. The next tick resumes them.
    /// </summary>
    public void Clear()
    {
        _held.Clear();
        _waitingKeys.Clear();
        _firstWaitMs = null;
    }

    public bool Contains(Key key) => !IsEmpty && Find(key, requested: null) is not null;

    /// <summary>Returns true if an operation must wait. The key's requests are then resumed when the hold ends.</summary>
    public bool Delays(KeyState state, Operation operation)
    {
        if (IsEmpty)
            return false;
        // A lock in memory writes nothing. A get waits only in order to stay behind a write.
        var isWrite = !operation.IsRead && operation.Step is not { IsSpeculative: true };
        if (!(isWrite || (operation.IsGet && state.LockQueue is not null)) || Find(state.Key, operation.Step?.Lock) is null)
            return false;
        _firstWaitMs ??= context.NowMs;
        _waitingKeys.Add(state);
        return true;
    }

    /// <summary>Returns true if a commit must wait. Only a hold that outlasts its check needs that.</summary>
    public bool Delays(CommitRecord commit)
    {
        foreach (var (mark, _) in _held)
        {
            if (mark.Request.Action != MarkAction.CheckAndHold || !commit.Writes.Any(write => mark.Covers(write.Key)))
                continue;
            _firstWaitMs ??= context.NowMs;
            return true;
        }
        return false;
    }

    // A transaction must read each key that it has locked once more during its hold, for which it gets 1 ms.
    private static long GetDurationMs(RangeMark mark) =>
        mark.Transaction is { HoldsRange: true } ? Math.Min(MaxHoldMs + mark.OwnLockCount, MaxTransactionHoldMs) : MaxHoldMs;

    // A transaction's hold stops neither its own locks nor those of an older transaction.
    private RangeMark? Find(Key key, TransactionLock? requested)
    {
        foreach (var (mark, _) in _held)
        {
            var isExempt =
                requested is not null && mark.Transaction is { Locks.Count: > 0 } own && requested.Priority <= own.WaitPriority;
            if (!isExempt && mark.Covers(key))
                return mark;
        }
        return null;
    }
}
