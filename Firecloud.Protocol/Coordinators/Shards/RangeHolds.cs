using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Delays new writes into the intervals of some marks, so that a busy range reaches an instant at which all its writes are
/// decided.
/// </summary>
/// <remarks>
/// After writers have waited for some time, their range is not held for the same time. They therefore keep half of their time,
/// whatever the readers do. A delayed write is never passed by a later one, because its client may have given up.
/// </remarks>
internal sealed class RangeHolds(ProposerContext context)
{
    public const int MaxHoldMs = 250;

    private const int MaxTransactionHoldMs = 2000;

    // Once a writer waits, further marks may join the hold for this time.
    private const int MaxJoinMs = 20;

    private readonly List<Hold> _held = [];
    private readonly List<(IReadOnlyList<KeyInterval> Intervals, long UntilMs)> _turnsOfWriters = [];
    private readonly HashSet<KeyState> _waitingKeys = [];
    private readonly HashSet<KeyState> _exemptKeys = [];

    /// <summary>Gets a value indicating whether no range is held, and no request is waiting for an earlier hold.</summary>
    public bool IsEmpty => _held.Count == 0 && _waitingKeys.Count == 0;

    /// <summary>Holds the intervals of a mark's latest request, unless it is the turn of their writers.</summary>
    /// <returns>True if the mark holds its intervals.</returns>
    public bool TryHold(RangeMark mark)
    {
        if (_held.Exists(hold => hold.Mark == mark))
            return true;
        // A transaction that reads its range again continues its hold.
        if (_held.Find(hold => hold.Mark.Transaction?.Locks.Any(mark.IsOwnLock) == true) is { } earlier)
            _held.Add(new Hold(mark, earlier.UntilMs) { FirstWaitMs = earlier.FirstWaitMs });
        else if (IsTurnOfWriters(mark))
            return false;
        else
            _held.Add(new Hold(mark, context.NowMs + GetDurationMs(mark)));
        return true;
    }

    public void Release(RangeMark mark)
    {
        if (_held.Find(hold => hold.Mark == mark) is not { } ended)
            return;
        _held.Remove(ended);
        _turnsOfWriters.RemoveAll(turn => turn.UntilMs <= context.NowMs);
        if (context.NowMs - ended.FirstWaitMs is > 0 and var waitedMs)
            _turnsOfWriters.Add((mark.Request.Intervals, context.NowMs + Math.Min(waitedMs, MaxTransactionHoldMs)));
        ResumeAll();
    }

    public void ReleaseOverdue()
    {
        foreach (var hold in _held.FindAll(hold => context.NowMs >= hold.UntilMs))
            Release(hold.Mark);
        if (_held.Count == 0)
            ResumeAll();
    }

    /// <summary>Ends all holds while a ballot is being released. <see cref="ReleaseOverdue"/> resumes the requests.</summary>
    public void Clear() => _held.Clear();

    /// <summary>Returns true if a write of a key might have to wait.</summary>
    public bool Affects(KeyState state) => !IsEmpty && (_waitingKeys.Contains(state) || Covers(state.Key));

    /// <summary>Ends the delay of a key's requests if an operation, which no hold delays, would otherwise pass them.</summary>
    /// <returns>True if the caller must resume those requests before it executes the operation.</returns>
    public bool TryExempt(KeyState state, Operation operation) =>
        state.LockQueue is not null && Affects(state) && Passes(state, operation) && _exemptKeys.Add(state);

    /// <summary>Returns true if an operation must wait. The key's requests are then resumed when the hold ends.</summary>
    public bool Delays(KeyState state, Operation operation)
    {
        if (_held.Count == 0 || _exemptKeys.Contains(state) || !TryWait(state, operation))
            return false;
        _waitingKeys.Add(state);
        return true;
    }

    /// <summary>Returns true if a commit must wait. Only a hold that outlasts its check needs that.</summary>
    public bool Delays(CommitRecord commit) => _held.Count > 0 && TryWait(commit);

    // A transaction must read each key that it has locked once more during its hold, for which it gets 1 ms.
    private static long GetDurationMs(RangeMark mark) =>
        mark.Transaction is { HoldsRange: true } ? Math.Min(MaxHoldMs + mark.OwnLockCount, MaxTransactionHoldMs) : MaxHoldMs;

    private bool Passes(KeyState state, Operation operation) =>
        (!operation.IsRead || operation.Step?.Lock is not null || operation is CheckOperation { SettlesKey: true })
        && !_held.Exists(hold => hold.Delays(state, operation));

    private bool IsTurnOfWriters(RangeMark mark) =>
        _turnsOfWriters.Exists(turn => context.NowMs < turn.UntilMs && mark.Overlaps(turn.Intervals))
        || _held.Exists(hold => context.NowMs - hold.FirstWaitMs > MaxJoinMs && mark.Overlaps(hold.Mark.Request.Intervals));

    // The closures are in methods of their own, so that a write allocates none while no range is held.
    private bool TryWait(KeyState state, Operation operation) => TryWait(hold => hold.Delays(state, operation));

    private bool TryWait(CommitRecord commit) => TryWait(hold => hold.Delays(commit));

    private bool Covers(Key key) => _held.Exists(hold => hold.Mark.Covers(key));

    private bool TryWait(Predicate<Hold> delays)
    {
        var causes = _held.FindAll(delays);
        causes.ForEach(hold => hold.FirstWaitMs ??= context.NowMs);
        return causes.Count > 0;
    }

    private void ResumeAll()
    {
        KeyState[] waiting = [.. _waitingKeys];
        _waitingKeys.Clear();
        _exemptKeys.Clear();
        foreach (var state in waiting)
            context.Log.GetOwner(state.Key).Transactions.Resume(state);
    }

    private sealed class Hold(RangeMark mark, long untilMs)
    {
        public RangeMark Mark => mark;

        public long UntilMs => untilMs;

        public long? FirstWaitMs { get; set; }

        public bool Delays(KeyState state, Operation operation)
        {
            // A lock in memory writes nothing. A get waits only in order to stay behind a write.
            var isWrite = !operation.IsRead && operation.Step is not { IsSpeculative: true };
            // A transaction's hold stops neither its own locks nor those of an older transaction.
            var isExempt = mark.Transaction is { Locks.Count: > 0 } own && operation.Step?.Lock?.Priority <= own.WaitPriority;
            return (isWrite || (operation.IsGet && state.LockQueue is not null)) && !isExempt && mark.Covers(state.Key);
        }

        public bool Delays(CommitRecord commit) =>
            mark.Request.Action == MarkAction.CheckAndHold && commit.Writes.Any(write => mark.Covers(write.Key));
    }
}
