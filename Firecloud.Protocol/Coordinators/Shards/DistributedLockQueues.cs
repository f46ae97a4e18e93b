// Orders the callers that wait for distributed locks (see "Waiting for a lock" in docs/internals/protocol.md).
//
// The queues can only fail an attempt or delay a response, so mutual exclusion does not depend on them. A lock is never granted
// to a waiting request, because its caller may have died, and the lock would then be blocked for a whole lease.
using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Lets the callers of each distributed lock at one coordinator acquire it in arrival order.</summary>
internal sealed class DistributedLockQueues(ProposerOutbox outbox)
{
    /// <summary>The time after a response in which a caller must try again to keep its position, in milliseconds.</summary>
    public const int GraceMs = 1000;

    /// <summary>The maximum number of waiting callers per principal (user or client). Further callers poll.</summary>
    public const int MaxWaitersPerPrincipal = 16384;

    /// <summary>The delay before a caller that is not in a queue tries again, in milliseconds.</summary>
    public const int PollDelayMs = 250;

    private readonly Dictionary<Key, WaiterQueue> _queues = [];
    private readonly Dictionary<ushort, int> _countByPrincipal = [];

    /// <summary>
    /// Updates the queue of a lock for a write, and returns its decision. An attempt to acquire a free lock fails if another
    /// caller is ahead of it. A release also removes its caller from the queue.
    /// </summary>
    public Decision Order(ShardOwner owner, PendingOperation pending, in Decision decision, long nowMs)
    {
        var operation = pending.Request.Operation;
        var queue = _queues.GetValueOrDefault(pending.Request.Key);
        if (operation.Kind == OperationKind.CompareAndSet && queue?.Find(operation.Expected) is { } leaving)
            Remove(queue, leaving, nowMs);
        if (!LockOperations.IsAcquire(operation))
            return decision;
        var isFree = decision.Writes;
        var waiter = queue?.Find(operation.Value);
        if (isFree && queue?.First == waiter)
        {
            queue?.IsFree = false;
            if (waiter is not null)
                Remove(queue!, waiter, nowMs);
            return decision;
        }
        if (operation.Update!.WaitMs > 0)
            waiter ??= TryAdd(owner, pending, ref queue);
        waiter?.OnAttempt(nowMs, operation.Update.WaitMs);
        queue?.IsFree = isFree;
        return isFree ? Decision.NoChange(Outcome.NotMatched) : decision;
    }

    /// <summary>Sends the response to a failed attempt of a waiting caller when the caller should try again.</summary>
    public void Respond(PendingOperation pending, Reply reply, long nowMs)
    {
        var operation = pending.Request.Operation;
        var queue = _queues.GetValueOrDefault(pending.Request.Key);
        if (queue?.Find(operation.Value) is not { } waiter)
        {
            outbox.Reply(pending.Origin, reply with { DelayMs = Math.Min(operation.Update!.WaitMs, PollDelayMs) });
            return;
        }
        SendHeldResponse(waiter, nowMs);
        waiter.Held = (pending, reply);
        WakeFirst(queue, nowMs);
        if (waiter.Held is not null)
            outbox.Reply(pending.Origin, queue.Owner.Replies.NotExecuted(pending.Request, ReplyStatus.Waiting));
    }

    /// <summary>Wakes the first caller of a lock that a new record frees. Its next attempt overlaps with that write.</summary>
    public void OnWrite(Key key, Record record, long nowMs)
    {
        if (_queues.Count == 0 || !_queues.TryGetValue(key, out var queue))
            return;
        queue.IsFree = record.Value is null;
        WakeFirst(queue, nowMs);
    }

    /// <summary>Ends the polls that have lasted long enough, and removes the callers that have stopped waiting.</summary>
    public void OnTick(long nowMs)
    {
        foreach (var queue in _queues.Values)
        {
            for (var next = queue.Waiters.First; next is { Value: var waiter }; )
            {
                next = next.Next;
                var isSilent = waiter.Held is null && nowMs - waiter.ActiveMs >= GraceMs;
                if (isSilent || nowMs >= waiter.DeadlineMs)
                    Remove(queue, waiter, nowMs);
                else if (nowMs - waiter.ActiveMs >= LockOperations.MaxPollMs)
                    SendHeldResponse(waiter, nowMs);
            }
        }
    }

    /// <summary>Discards the queues of a shard. Their callers queue again at the next owner.</summary>
    public void OnStepDown(ShardOwner owner, long nowMs)
    {
        foreach (var queue in _queues.Values)
        {
            while (queue.Owner == owner && queue.First is { } first)
                Remove(queue, first, nowMs);
        }
    }

    private Waiter? TryAdd(ShardOwner owner, PendingOperation pending, ref WaiterQueue? queue)
    {
        ref var count = ref CollectionsMarshal.GetValueRefOrAddDefault(_countByPrincipal, pending.PrincipalTag, out _);
        if (count == MaxWaitersPerPrincipal)
            return null;
        count++;
        var key = pending.Request.Key;
        if (queue is null)
        {
            queue = new WaiterQueue(key, owner);
            _queues[key] = queue;
        }
        var waiter = new Waiter(pending.Request.Operation.Value!, pending.PrincipalTag);
        queue.Add(waiter);
        return waiter;
    }

    private void Remove(WaiterQueue queue, Waiter waiter, long nowMs)
    {
        SendHeldResponse(waiter, nowMs);
        queue.Remove(waiter);
        _countByPrincipal[waiter.PrincipalTag]--;
        if (queue.First is null)
            _queues.Remove(queue.Key);
        WakeFirst(queue, nowMs);
    }

    private void WakeFirst(WaiterQueue queue, long nowMs)
    {
        if (queue is { IsFree: true, First: { } first })
            SendHeldResponse(first, nowMs);
    }

    private void SendHeldResponse(Waiter waiter, long nowMs)
    {
        if (waiter.Held is not var (pending, reply))
            return;
        outbox.Reply(pending.Origin, reply);
        waiter.Held = null;
        waiter.ActiveMs = nowMs;
    }

    private sealed class Waiter(byte[] name, ushort principalTag)
    {
        public byte[] Name => name;

        public ushort PrincipalTag => principalTag;

        /// <summary>Gets or sets the response that has been held back, or null if the caller is not polling.</summary>
        public (PendingOperation Pending, Reply Reply)? Held { get; set; }

        /// <summary>Gets or sets the time of the caller's last attempt or response.</summary>
        public long ActiveMs { get; set; }

        /// <summary>Gets the time at which the caller stops waiting.</summary>
        public long DeadlineMs { get; private set; }

        public void OnAttempt(long nowMs, int waitMs)
        {
            ActiveMs = nowMs;
            DeadlineMs = nowMs + waitMs;
        }
    }

    private sealed class WaiterQueue(Key key, ShardOwner owner)
    {
        private readonly Dictionary<byte[], LinkedListNode<Waiter>> _byName = new(BytesComparer.Instance);

        public Key Key => key;

        public ShardOwner Owner => owner;

        public LinkedList<Waiter> Waiters { get; } = [];

        public Waiter? First => Waiters.First?.Value;

        /// <summary>Gets or sets a value indicating whether the lock has no holder.</summary>
        public bool IsFree { get; set; }

        public Waiter? Find(byte[]? name) => name is null ? null : _byName.GetValueOrDefault(name)?.Value;

        public void Add(Waiter waiter) => _byName.Add(waiter.Name, Waiters.AddLast(waiter));

        public void Remove(Waiter waiter)
        {
            _byName.Remove(waiter.Name, out var node);
            Waiters.Remove(node!);
        }
    }
}
