// The owner's part of a snapshot (see docs/internals/snapshots.md). The owner starts every write of its cell, so it can tell a
// reader which keys have changed while the reader was listing a range.
//
//   1. A mark notes the writes that are in flight when it opens, and every write that starts later.
//   2. A check waits for an instant at which all noted writes are decided and no noted key has a replicated lock.
//   3. A quorum then confirms the log ballot. The loss of any ballot removes all marks.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Keeps the marks of one coordinator, and responds to the requests about them.</summary>
internal sealed class RangeMarks(ProposerContext context)
{
    private const int MaxMarks = 1024;
    private const int MaxIdleMs = 5000;
    private const int MaxResponseBytes = 1 << 20;

    // A check that is still waiting after this time reports that, so that its gateway does not suspect the owner.
    private const int ReportWaitMs = 20;

    // A check that cannot complete receives a response after this time, so that its reader can observe its deadline.
    private const int MaxWaitMs = RangeHolds.MaxHoldMs + 50;

    private readonly List<RangeMark> _marks = [];
    private readonly List<RangeMark> _checking = [];
    private long _bytes;

    public RangeHolds Holds { get; } = new(context);

    /// <summary>Gets a value indicating whether <see cref="Advance"/> has no work that depends on the time.</summary>
    public bool IsIdle => _checking.Count == 0 && Holds.IsEmpty;

    private long MaxBytes => context.Limits.MaxMemoryBytes / 8;

    /// <summary>Notes a write that has just started, or a locked record that a reader has passed.</summary>
    public void Note(KeyState state, Record record)
    {
        foreach (var mark in _marks)
        {
            var before = mark.SizeInBytes;
            if (mark.TryNote(state, record))
                _bytes += mark.SizeInBytes - before;
        }
    }

    /// <summary>Executes a Snapshot operation that has a value.</summary>
    public void Execute(PendingOperation pending)
    {
        MarkRequest request;
        try
        {
            request = MarkCodec.DecodeRequest(pending.Request.Operation.Value!);
        }
        catch (MalformedBytesException e)
        {
            context.Outbox.Reply(pending.Origin, NotExecuted(pending, ReplyStatus.Invalid) with { Reason = e.Message });
            return;
        }
        if (request.Action is MarkAction.Open or MarkAction.OpenAndPromise)
            Reply(pending, Open(request));
        else if (_marks.Find(mark => mark.Id == request.Id) is { } mark && request.Serial >= mark.Request.Serial)
            Continue(mark, request, pending);
        else
            Reply(pending, new MarkResponse(MarkStatus.Lost));
    }

    /// <summary>Responds to the checks that are complete. Call this method after each batch of inputs.</summary>
    public void Advance()
    {
        while (_bytes > MaxBytes && _marks.MaxBy(mark => mark.SizeInBytes) is { } largest)
            Close(largest);
        if (IsIdle)
            return;
        Holds.ReleaseOverdue();
        foreach (var mark in _checking.ToArray())
            Check(mark);
    }

    public void OnTick()
    {
        foreach (var mark in _marks.FindAll(mark => context.NowMs - mark.RequestedMs > MaxIdleMs))
            Close(mark);
    }

    /// <summary>Ends the hold of a transaction that is removing its locks.</summary>
    public void OnFinish(TransactionId id)
    {
        if (Holds.IsEmpty)
            return;
        foreach (var mark in _marks.FindAll(mark => mark.IsOwnLock(id)))
            Close(mark);
    }

    /// <summary>Removes all marks, because the coordinator no longer starts every write of the cell.</summary>
    public void Clear()
    {
        Holds.Clear();
        while (_marks.Count > 0)
            Close(_marks[^1]);
    }

    private MarkResponse Open(MarkRequest request)
    {
        var placement = context.Configuration.Placement;
        List<int> foreignShards = [];
        for (var shard = 0; shard < context.Configuration.Shards; shard++)
        {
            if (placement.Opens(shard))
                context.Cell.Take(context.GetOwner(shard));
            if (placement.Map.Shards[shard].Cell != placement.Cell)
                foreignShards.Add(shard);
        }
        if (!context.Cell.IsIdle || _marks.Count == MaxMarks)
            return new MarkResponse(MarkStatus.Lost);
        if (request.Action == MarkAction.OpenAndPromise)
            context.Agreement.RequestPromises();
        var mark = new RangeMark(context.Log.Owner.NextVersion(), request) { RequestedMs = context.NowMs };
        foreach (var call in context.Calls.UndecidedWrites)
            mark.TryNote(call.State, call.State.Latest!);
        _marks.Add(mark);
        _bytes += mark.SizeInBytes;
        return new MarkResponse(MarkStatus.Done) { Id = mark.Id, ForeignShards = ShardSet.Of(foreignShards) };
    }

    private void Continue(RangeMark mark, MarkRequest request, PendingOperation pending)
    {
        if (request.Action == MarkAction.Close)
        {
            Close(mark);
            Reply(pending, new MarkResponse(MarkStatus.Done));
            return;
        }
        if (request.Serial == mark.Request.Serial && mark.Response is var (status, value))
        {
            ReplyToCheck(pending, status, value);
            return;
        }
        if (mark.Waiting is { } superseded)
            context.Outbox.Reply(superseded.Origin, NotExecuted(superseded, ReplyStatus.Busy));
        else
            _checking.Add(mark);
        _bytes -= mark.Response?.Value.Length ?? 0;
        mark.Response = null;
        mark.Waiting = pending;
        mark.HasReportedWait = false;
        mark.Request = request;
        mark.RequestedMs = context.NowMs;
    }

    private void Check(RangeMark mark)
    {
        if (mark.Waiting is not { } pending)
            return;
        var action = mark.Request.Action;
        List<NotedWrite> decided = [];
        var bytes = 0L;
        var status = MarkStatus.Done;
        foreach (var write in mark.Writes.ToArray())
        {
            // A lock in memory delays the check only if it keeps the owner from removing an expired value.
            if ((write.Lock ?? (HasExpired(write) ? write.State.MemoryLock?.Lock : null)) is { } held && MustYield(mark, held))
                status = MarkStatus.Conflict;
            if (bytes < MaxResponseBytes && IsFinal(mark, write))
            {
                decided.Add(write);
                bytes += write.SizeInBytes;
            }
            else if (status == MarkStatus.Done)
                status = MarkStatus.Unsettled;
        }
        // A hold is of no use if a commit that has passed it would still change the range.
        var needsHold = action == MarkAction.CheckAndHold;
        if (status == MarkStatus.Done && needsHold && (!Holds.TryHold(mark) || context.Log.IsCommittingInto(mark)))
            status = MarkStatus.Unsettled;
        if (status == MarkStatus.Unsettled && action != MarkAction.Drain)
        {
            Holds.TryHold(mark);
            if (bytes < MaxResponseBytes && context.NowMs - mark.RequestedMs < MaxWaitMs)
            {
                ReportWait(mark, pending);
                return;
            }
        }
        Respond(mark, pending, status, decided);
    }

    private void ReportWait(RangeMark mark, PendingOperation pending)
    {
        if (mark.HasReportedWait || context.NowMs - mark.RequestedMs < ReportWaitMs)
            return;
        mark.HasReportedWait = true;
        context.Outbox.Reply(pending.Origin, NotExecuted(pending, ReplyStatus.Waiting));
    }

    private bool HasExpired(NotedWrite write) =>
        write.Entry is { ExpiresAt: > 0 } entry && entry.ExpiresAt <= context.Node.WallMs;

    private void Respond(RangeMark mark, PendingOperation pending, MarkStatus status, List<NotedWrite> writes)
    {
        _bytes -= mark.SizeInBytes;
        writes.ForEach(mark.Remove);
        // The reader's own lock is older than the mark, so its key has not changed.
        var changes = writes.Where(write => write.Lock is null).Select(write => (write.State.Key, write.Entry));
        var value = MarkCodec.Encode(new MarkResponse(status) { Changes = [.. changes] });
        mark.Response = (status, value);
        mark.Waiting = null;
        _bytes += mark.SizeInBytes;
        _checking.Remove(mark);
        ReplyToCheck(pending, status, value);
        if (status == MarkStatus.Conflict || (status, mark.Request.Action) is (MarkStatus.Done, MarkAction.CheckAndClose))
            Close(mark);
        else if ((status, mark.Request.Action) is (MarkStatus.Done, MarkAction.Check))
            Holds.Release(mark);
    }

    // Wait-die: a reader that holds locks waits only for younger transactions.
    private bool MustYield(RangeMark mark, TransactionLock held) =>
        mark.Transaction is { } own && !mark.IsOwnLock(held.Id) && !context.Rules.Transactions.MayWait(own.WaitPriority, held);

    // Returns true if every other reader would now receive the noted value. Otherwise, helps to make that so.
    private bool IsFinal(RangeMark mark, NotedWrite write)
    {
        var state = write.State;
        if (state.DecidedUpTo < write.Version)
            return false;
        var owner = context.Log.GetOwner(state.Key);
        if (write.Lock is { } held)
        {
            if (mark.IsOwnLock(held.Id))
                return true;
            // The transaction may have committed. Expire loads the key if necessary, and reports an overdue lock.
            if (context.NowMs - mark.RequestedMs >= MaxWaitMs)
                owner.Expire(state.Key);
            return false;
        }
        if (!HasExpired(write))
            return true;
        owner.Expire(state.Key);
        return false;
    }

    private void Close(RangeMark mark)
    {
        if (!_marks.Remove(mark))
            return;
        _bytes -= mark.SizeInBytes;
        _checking.Remove(mark);
        if (mark.Waiting is { } pending)
            Reply(pending, new MarkResponse(MarkStatus.Lost));
        mark.Waiting = null;
        Holds.Release(mark);
    }

    private void Reply(PendingOperation pending, MarkResponse response) =>
        context.Outbox.Reply(pending.Origin, CreateReply(pending, MarkCodec.Encode(response)));

    private void ReplyToCheck(PendingOperation pending, MarkStatus status, byte[] value)
    {
        var anchor = context.Log.GetOwner(pending.Request.Key).GetState(pending.Request.Key);
        context.DeferredReplies.Add(
            anchor,
            Record.None,
            pending,
            CreateReply(pending, value),
            confirmed: status != MarkStatus.Done
        );
    }

    private Reply CreateReply(PendingOperation pending, byte[] value)
    {
        var owner = context.Log.GetOwner(pending.Request.Key);
        return owner.Replies.WithoutValue(pending.Request, owner.NewestChosen) with { Value = value, ValueKnown = true };
    }

    private Reply NotExecuted(PendingOperation pending, ReplyStatus status) =>
        context.Log.GetOwner(pending.Request.Key).Replies.NotExecuted(pending.Request, status);
}
