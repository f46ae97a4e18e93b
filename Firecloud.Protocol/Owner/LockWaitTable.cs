using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Owner;

/// <summary>The requests that wait for the lock of one key.</summary>
internal sealed class LockQueue(TransactionExecutor executor, KeyState state)
{
    public TransactionExecutor Executor => executor;

    public KeyState State => state;

    /// <summary>
    /// Gets the requests in execution order. Lock operations come last, oldest transaction first, so that no request starves.
    /// Requests of equal rank keep their arrival order, on which at-most-once execution depends.
    /// </summary>
    public List<(PendingOperation Pending, long Rank, long ArrivedMs)> Waiters { get; } = [];

    /// <summary>Gets or sets the time at which the current lock is resolved, on the monotonic clock in milliseconds.</summary>
    public long ResolveAtMs { get; set; }
}

/// <summary>The version of a lock, and the time at which it is resolved, on the monotonic clock in milliseconds.</summary>
internal sealed record LongLock(RecordVersion Version, long ResolveAtMs);

/// <summary>Bounds the number, the memory and the waiting time of the requests that wait for locks at one coordinator.</summary>
internal sealed class LockWaitTable(ProposerLimits limits)
{
    /// <summary>The maximum length of one queue. It bounds the cost of a Finish, which visits every waiting request.</summary>
    public const int MaxWaitersPerKey = 1024;

    // If others have filled the table, a principal that uses less than 1/32 of each limit may still fill it to twice the limits.
    private const int SmallShareDivisor = 32;

    private const long MaxResumedBytesPerTick = 8 << 20;

    private readonly HashSet<LockQueue> _queues = [];
    private readonly Dictionary<ushort, (int Count, long Bytes)> _byPrincipal = [];
    private int _count;
    private long _bytes;
    private long _resumedBytes;

    /// <summary>Gets a value indicating whether no request waits and no lock must be resolved.</summary>
    public bool IsIdle => _count == 0 && Overdue.Count == 0;

    /// <summary>Gets the locks that must be resolved. The coordinator removes them.</summary>
    public List<OverdueLock> Overdue { get; } = [];

    /// <summary>Returns true if a request may wait in a queue, which is null if no request waits for the key yet.</summary>
    public bool CanAdd(LockQueue? queue, PendingOperation pending)
    {
        var queueLength = queue?.Waiters.Count ?? 0;
        var (count, bytes) = _byPrincipal.GetValueOrDefault(pending.PrincipalTag);
        var countInQueue = queueLength < MaxWaitersPerKey ? 0 : count;
        return IsWithinLimits(_count, _bytes, queueLength)
            || (
                IsWithinLimits(_count / 2, _bytes / 2, queueLength / 2)
                && IsWithinLimits((long)count * SmallShareDivisor, bytes * SmallShareDivisor, countInQueue * SmallShareDivisor)
            );
    }

    /// <summary>
    /// Requests the resolution of an overdue lock, and charges the work to the principal with the fewest waiting requests.
    /// </summary>
    public void ReportOverdue(LockQueue queue, TransactionLock held)
    {
        var tag = queue.Waiters.Select(waiter => waiter.Pending.PrincipalTag).MinBy(each => _byPrincipal[each].Count);
        Overdue.Add(new OverdueLock(queue.State.Key, held, tag));
    }

    public void Add(LockQueue queue, PendingOperation pending, long nowMs)
    {
        var rank = pending.Request.Operation.Step?.Lock?.Priority ?? 0;
        queue.Waiters.Insert(queue.Waiters.FindLastIndex(waiter => waiter.Rank <= rank) + 1, (pending, rank, nowMs));
        _queues.Add(queue);
        Count(pending, 1);
    }

    /// <summary>Offers each request of a queue to a handler in order, and removes the requests that the handler takes.</summary>
    /// <param name="queue">The queue.</param>
    /// <param name="tryTake">Receives a request and its arrival time. It must not add requests to the queue.</param>
    public void Take(LockQueue queue, Func<PendingOperation, long, bool> tryTake)
    {
        var (waiters, kept) = (queue.Waiters, 0);
        for (var i = 0; i < waiters.Count; i++)
        {
            if (tryTake(waiters[i].Pending, waiters[i].ArrivedMs))
                Count(waiters[i].Pending, -1);
            else
                waiters[kept++] = waiters[i];
        }
        waiters.RemoveRange(kept, waiters.Count - kept);
        if (kept > 0)
            return;
        _queues.Remove(queue);
        queue.State.LockQueue = null;
    }

    /// <summary>
    /// Counts the value that a request reads or copies when it stops waiting. The request is no longer charged to a window, so
    /// nothing else limits the size of the replies that the removal of one lock causes.
    /// </summary>
    /// <returns>False if the request must be refused as busy, so that it is charged again when its gateway resends it.</returns>
    public bool TryResume(Operation operation, Record record)
    {
        if (operation.Kind == OperationKind.Lock)
            return true; // Lock requests need no limit, because only one executes and the others wait again.
        if (_resumedBytes >= MaxResumedBytesPerTick)
            return false;
        _resumedBytes += record.Value?.Length ?? 0;
        return true;
    }

    public void OnTick(long nowMs)
    {
        _resumedBytes = 0;
        if (_queues.Count == 0)
            return;
        foreach (var queue in _queues.ToArray())
            queue.Executor.OnTick(queue, nowMs);
    }

    private bool IsWithinLimits(long count, long bytes, int queueLength) =>
        count < limits.MaxInFlightCalls && bytes < limits.MaxMemoryBytes / 8 && queueLength < MaxWaitersPerKey;

    private void Count(PendingOperation pending, int sign)
    {
        var bytes = sign * (pending.Request.Operation.SizeInBytes + pending.Request.Key.Length);
        (_count, _bytes) = (_count + sign, _bytes + bytes);
        ref var used = ref CollectionsMarshal.GetValueRefOrAddDefault(_byPrincipal, pending.PrincipalTag, out _);
        used = (used.Count + sign, used.Bytes + bytes);
        if (used.Count == 0)
            _byPrincipal.Remove(pending.PrincipalTag);
    }
}
