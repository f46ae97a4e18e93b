// The shard owner's part of the transaction protocol (see docs/internals/transactions.md). Each step is an operation on one key,
// so the replicas treat a locked record like any other.
//
// A request that waits for a lock has not been executed. Waiting is therefore equivalent to network delay.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Executes the Lock, Check and Finish operations of one shard, and makes other requests wait for locks.</summary>
internal sealed class TransactionExecutor(ProposerContext context, ShardOwner owner)
{
    // The time beyond its timeout after which a lock is resolved even if no request has waited for it.
    private const int AbandonedAfterMs = 500;

    private static readonly Decision Unchanged = Decision.NoChange(Outcome.Applied);

    /// <summary>Adds a lock to a key that has none.</summary>
    public void Lock(KeyState state, PendingOperation pending)
    {
        // Refuse to lock an absent key while disks are full and a member is down. Unlocking it would leave a tombstone that
        // cannot be purged without that member, so retrying clients would use up the remaining space.
        if (state.Latest!.Value is null && context.Reachability is { AreAllReachable: false, HasDiskSpace: false })
        {
            Reply(pending, ReplyStatus.DiskFull);
            return;
        }
        if (owner.TryRejectForSpace(pending, state.Latest!, Unchanged))
            return;
        var latest = owner.ExpireIfDue(state);
        var version = owner.NextVersion();
        var requested = pending.Request.Operation.Step!.Lock! with { Version = version, WallMs = context.Node.LatestWallMs };
        state.LockedSinceMs = context.NowMs;
        // The lock is stored even if the key has no value, so that the key's record is not purged during the transaction.
        owner.Accept(state, latest.Apply(version, pending.Request.Id, Unchanged, requested), pending, Unchanged);
    }

    /// <summary>Executes a Lock or Peek without a quorum. The lock exists only in the cache.</summary>
    public void ReadSpeculatively(KeyState state, PendingOperation pending)
    {
        var requested = pending.Request.Operation.Step!.Lock;
        var own = IsRetryOfMemoryLock(state, pending.Request.Operation) ? state.Lock : null;
        if (own is null && (TryBlock(state, pending) || owner.TryRejectAsOvertaken(state, pending)))
            return;
        var latest = own is null ? owner.ExpireIfDue(state) : state.Latest!;
        var version = own?.Version ?? owner.NextVersion();
        if (requested is not null && own is null)
        {
            state.MemoryLock = new MemoryLock(requested with { Version = version }, pending.Request);
            state.LockedSinceMs = context.NowMs;
        }
        state.AccessCount = 2; // Evicting the key from the cache would abort the transaction.
        var reply = owner.Replies.WithReadVersion(pending.Request, latest, version, context.Node.LatestWallMs);
        owner.DeferredReplies.Add(state, pending, reply with { IsSpeculative = true }, confirmed: true);
    }

    /// <summary>Returns a locked key's value to a snapshot, whose check then waits for the outcome of the lock.</summary>
    public void ReadBeneathLock(KeyState state, PendingOperation pending, bool confirmed)
    {
        context.Marks.Note(state, state.Latest!);
        owner.DeferredReplies.Add(state, pending, owner.Replies.ForRead(pending.Request, state.Latest!), confirmed);
    }

    /// <summary>
    /// Replies whether a key has been written since the version that the transaction read. The check does not wait for a lock.
    /// If the transaction holds the lock, the check renews it.
    /// </summary>
    public void Check(KeyState state, CheckOperation check, PendingOperation pending, bool confirmed)
    {
        if (state.Lock?.Version == check.ReadVersion)
            context.LockWaits.Renewals.Renew(state, context.NowMs);
        // A commit that is being logged may already be visible in a shard that has a new owner.
        var passes = !state.IsCommitting && context.Rules.Transactions.PassesCheck(state.LastChange, check.ReadVersion);
        if (!passes)
            context.Node.TransactionCounters.Conflicts++;
        var reply = owner.Replies.WithoutValue(
            pending.Request,
            state.Latest!.Version,
            passes ? Outcome.Applied : Outcome.NotMatched
        );
        if (passes && check.SettlesKey)
            owner.DeferredReplies.AddAfterSettlement(owner, state, pending, reply, confirmed);
        else
            owner.DeferredReplies.Add(state, pending, reply, confirmed);
    }

    /// <summary>
    /// Removes a transaction attempt's lock from a key and applies the attempt's write. The operation is idempotent.
    /// </summary>
    public void Finish(KeyState state, PendingOperation pending, bool confirmed)
    {
        var operation = pending.Request.Operation;
        context.Marks.OnFinish(operation.Step!.Id);
        var latest = state.Latest!;
        // Reject the attempt's Lock requests that are still queued. Otherwise, they would lock the key until the lock times out.
        if (state.LockQueue is { } waiting)
            context.LockWaits.Take(waiting, (other, _) =>
            {
                var isSameAttempt = other.Request.Operation.Step?.Lock?.Id == operation.Step!.Id;
                if (isSameAttempt)
                    ReplyConflict(other);
                return isSameAttempt;
            });
        if (state.MemoryLock?.Lock.Id == operation.Step!.Id)
        {
            state.MemoryLock = null;
            context.Outbox.Reply(pending.Origin, owner.Replies.WithoutValue(pending.Request, owner.NewestChosen));
            Resume(state);
            return;
        }
        if (latest.Lock is not { } held || !context.Rules.Transactions.IsLockOf(held, operation.Step!.Id))
        {
            // The attempt's lock is already gone. Reply only after the latest record is known to be chosen, because the client
            // may then reuse the transaction's commit slot.
            owner.DeferredReplies.Add(state, pending, owner.Replies.WithoutValue(pending.Request, latest.Version), confirmed);
            return;
        }
        if (owner.IsFromEarlierCell(held.Version.Ballot) && state.ChosenUpTo < latest.Version)
        {
            // The lock was taken before the shard moved to this cell, so wait until a quorum here has stored it. A replica
            // without the lock would mistake the commit for a record copied by the move, and would not report it to watchers.
            Reply(pending, ReplyStatus.NotReady);
            return;
        }
        if (owner.TryRejectForSpace(pending, latest, Decision.Write(operation.Value, operation.ExpiresAt, false)))
            return;
        owner.Accept(state, latest.Unlock(owner.NextVersion(), operation), pending, Unchanged);
        if (operation.Step.Writes)
            state.KnownSinceMs = context.NowMs;
        Resume(state);
    }

    /// <summary>Executes the requests that no longer have to wait for a key.</summary>
    public void Resume(KeyState state)
    {
        if (state.LockQueue is { } queue)
            Resume(queue);
    }

    /// <summary>Queues, rejects or completes a request if another transaction has locked its key or is committing.</summary>
    /// <returns>False if the request may execute now.</returns>
    public bool TryBlock(KeyState state, PendingOperation pending)
    {
        if (WaitsForCommit(state, pending.Request.Operation))
            return Enqueue(state, pending);
        if (context.Marks.Holds.Delays(state, pending.Request.Operation))
            return TryRejectForHold(pending) || Enqueue(state, pending);
        if (FindBlockingLock(state, pending.Request.Operation) is not { } held)
            return false;
        var isOverdue = context.LockWaits.Renewals.IsOverdue(state, context.NowMs);
        if (isOverdue && TryRejectAsUnavailable(pending, held, includesSource: false))
        {
            context.LockWaits.ReportIfOverdue(state, held, pending.PrincipalTag, context.NowMs);
            return true;
        }
        // A transaction waits for one key at a time, so it would pay the timeout again for each lock of a client that has died.
        if (state.LockQueue is null && context.NowMs - state.LockedSinceMs >= held.TimeoutMs + AbandonedAfterMs)
            context.LockWaits.ReportIfOverdue(state, held, pending.PrincipalTag, context.NowMs);
        return TryRejectAsConflict(pending, held) || Enqueue(state, pending);
    }

    /// <summary>Queues a request until its key is free, or rejects it if too many are waiting. Returns true.</summary>
    public bool Enqueue(KeyState state, PendingOperation pending)
    {
        var held = state.Lock;
        if (!context.LockWaits.CanAdd(state.LockQueue, pending))
        {
            // An overdue lock is normally reported by its wait queue, but this key has none, so report it here. Other locks are
            // not reported, or any client could abort transactions by filling the lock wait table.
            if (state.LockQueue is null && held is not null)
                context.LockWaits.ReportIfOverdue(state, held, pending.PrincipalTag, context.NowMs);
            return Reply(pending, ReplyStatus.Busy);
        }
        state.LockQueue ??= new LockQueue(this, state) { ResolveAtMs = held is null ? 0 : GetResolveAtMs(state, held) };
        context.LockWaits.Add(state.LockQueue, pending, context.NowMs);
        context.Node.TransactionCounters.LockWaits++;
        return Reply(pending, ReplyStatus.Waiting);
    }

    /// <summary>Reports an overdue lock, and refuses the requests that have waited too long.</summary>
    public void OnTick(LockQueue queue, long nowMs)
    {
        var held = queue.State.Lock;
        if (held is null && !queue.State.AwaitsCommit)
        {
            Resume(queue);
            return;
        }
        if (held is not null && nowMs >= queue.ResolveAtMs && context.LockWaits.Renewals.IsOverdue(queue.State, nowMs))
        {
            context.LockWaits.ReportOverdue(queue, held, nowMs);
            queue.ResolveAtMs = nowMs + held.TimeoutMs;
        }
        context.LockWaits.Take(queue, (pending, arrivedMs) =>
        {
            if (nowMs - arrivedMs < TransactionLock.MaxWaitMs)
                return false;
            if (held is null || !TryRejectAsUnavailable(pending, held, includesSource: true))
                Reply(pending, ReplyStatus.Busy);
            return true;
        });
    }

    /// <summary>Rejects all requests that are waiting for a key's lock, because this node no longer owns the shard.</summary>
    public void Abandon(LockQueue queue, ReplyStatus status) =>
        context.LockWaits.Take(queue, (pending, _) => Reply(pending, status));

    private static bool IsRetryOfMemoryLock(KeyState state, Operation operation) =>
        operation.Step is { IsSpeculative: true, Lock: { } requested } && state.MemoryLock?.Lock.Id == requested.Id;

    // A commit waits for no key, so waiting for a commit cannot deadlock. Reading an expired value would write its tombstone.
    private bool WaitsForCommit(KeyState state, Operation operation) =>
        state.IsCommitting
        || (state.Claim is not null && operation.Kind == OperationKind.Peek)
        || (state.AwaitsCommit && (!operation.IsRead || owner.IsExpired(state)));

    // The holder of a lock in memory has not committed, or else the key has its write. A get therefore need not wait.
    private TransactionLock? FindBlockingLock(KeyState state, Operation operation)
    {
        if (operation.Kind == OperationKind.Snapshot)
            return null;
        if (state.MemoryLock is { } inMemory)
            return operation.IsGet && !owner.IsExpired(state) ? null : inMemory.Lock;
        return context.Rules.Transactions.IsBlocked(state.Latest!, operation) ? state.Latest!.Lock : null;
    }

    // Returns the time at which to report a lock as overdue. A long timeout is measured from the start of the lock, because
    // the waiting requests time out first and a new wait queue would restart the timer.
    private long GetResolveAtMs(KeyState state, TransactionLock held) =>
        (held.TimeoutMs <= TransactionLock.MaxBaseTimeoutMs ? context.NowMs : state.LockedSinceMs) + held.TimeoutMs;

    // Executes the waiting requests until one of them locks the key again. A remaining request keeps waiting only if its
    // transaction is older than the new lock holder or holds no locks.
    private void Resume(LockQueue queue)
    {
        var state = queue.State;
        if (state.Latest is null)
        {
            LoadUnlessClaimed(queue);
            return;
        }
        if (context.Marks.Holds.Affects(state))
            queue.Waiters.ForEach(waiter => context.Marks.Holds.TryExempt(state, waiter.Pending.Request.Operation));
        context.LockWaits.Take(queue, (pending, _) =>
        {
            var operation = pending.Request.Operation;
            if (WaitsForCommit(state, operation))
                return false;
            if (context.Marks.Holds.Delays(state, operation))
                return TryRejectForHold(pending);
            // A retry of the Lock that has just succeeded must receive that result instead of a conflict with itself.
            if (state.Latest!.Lock is { } held && operation.Kind != OperationKind.Snapshot)
                return owner.TryReplyToRetry(state, pending, confirmed: false) || TryRejectAsConflict(pending, held);
            if (FindBlockingLock(state, operation) is { } inMemory && !IsRetryOfMemoryLock(state, operation))
                return TryRejectAsConflict(pending, inMemory);
            if (context.Calls.IsFull || !context.LockWaits.TryResume(operation, state.Latest))
                return Reply(pending, ReplyStatus.Busy);
            owner.ExecuteCached(state, pending);
            return true;
        });
        queue.ResolveAtMs = context.NowMs + (state.Lock?.TimeoutMs ?? 0);
    }

    // A blind commit that has failed leaves its uncached keys unknown.
    private void LoadUnlessClaimed(LockQueue queue)
    {
        if (queue.State.Claim is null)
            context.LockWaits.Take(queue, (pending, _) =>
            {
                owner.Loader.Wait(queue.State, pending);
                return true;
            });
    }

    // The snapshot may be waiting for another lock of the same transaction, which therefore must not wait for the snapshot.
    private bool TryRejectForHold(PendingOperation pending)
    {
        if (pending.Request.Operation.Step is not { Lock: not null, WaitPriority: not TransactionStep.AlwaysWaits })
            return false;
        ReplyConflict(pending);
        return true;
    }

    // A conflict only makes the transaction start again, so the reply needs no confirmation by a quorum.
    private bool TryRejectAsConflict(PendingOperation pending, TransactionLock held)
    {
        var priority = pending.Request.Operation.Step?.WaitPriority ?? TransactionStep.AlwaysWaits;
        if (context.Rules.Transactions.MayWait(priority, held))
            return false;
        context.Node.TransactionCounters.Conflicts++;
        ReplyConflict(pending);
        return true;
    }

    private bool TryRejectAsUnavailable(PendingOperation pending, TransactionLock held, bool includesSource)
    {
        if (
            context.Node.Router?.FindFailedCell(TransactionKeys.ForSlot(held.Id.Slot), includesSource, context.NowMs)
            is not { } cell
        )
            return false;
        var reason =
            $"The key is locked by a transaction across cells, and cell {cell}, which stores its outcome, is unavailable. The "
            + "lock is removed when that cell returns.";
        var reply = owner.Replies.NotExecuted(pending.Request, ReplyStatus.SlotUnavailable) with { Reason = reason };
        context.Outbox.Reply(pending.Origin, reply);
        return true;
    }

    private void ReplyConflict(PendingOperation pending) =>
        context.Outbox.Reply(pending.Origin, owner.Replies.WithoutValue(pending.Request, owner.NewestChosen, Outcome.Conflict));

    private bool Reply(PendingOperation pending, ReplyStatus status)
    {
        context.Outbox.Reply(pending.Origin, owner.Replies.NotExecuted(pending.Request, status));
        return true;
    }
}
