using System.Runtime.InteropServices;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>The requests that wait for the transaction lock on one key.</summary>
internal sealed class LockQueue(TransactionExecutor executor, KeyState state)
{
    public TransactionExecutor Executor => executor;

    public KeyState State => state;

    /// <summary>
    /// Gets the requests in execution order. Lock operations come last, oldest transaction first, so that no request starves.
    /// Requests of equal rank keep their arrival order, on which at-most-once execution depends.
    /// </summary>
    public List<(PendingOperation Pending, long Rank, long ArrivedMs)> Waiters { get; } = [];

    /// <summary>
    /// Gets or sets the deadline after which the current transaction lock is overdue and must be resolved, in monotonic
    /// milliseconds.
    /// </summary>
    public long ResolveAtMs { get; set; }
}

/// <summary>
/// Tracks the requests that wait for transaction locks at one coordinator, and limits their count, memory and waiting time.
/// </summary>
internal sealed class LockWaitTable(ProposerLimits limits)
{
    /// <summary>
    /// The maximum number of waiting requests per key. It bounds the cost of unlocking a key, which visits all of them.
    /// </summary>
    public const int MaxWaitersPerKey = 1024;

    // A principal (user or client) that uses less than 1/32 of each limit may still add requests to a full table, until the table
    // reaches twice its limits. Heavy users therefore cannot lock out light ones.
    private const int SmallShareDivisor = 32;

    private const long MaxResumedBytesPerTick = 8 << 20;

    private readonly HashSet<LockQueue> _queues = [];
    private readonly Dictionary<ushort, (int Count, long Bytes)> _byPrincipal = [];
    private int _count;
    private long _bytes;
    private long _resumedBytes;

    /// <summary>Gets a value indicating whether there are no waiting requests and no overdue transaction locks.</summary>
    public bool IsIdle => _count == 0 && Overdue.Count == 0;

    /// <summary>
    /// Gets the transaction locks that have timed out. The coordinator drains this list and resolves each lock.
    /// </summary>
    public List<OverdueLock> Overdue { get; } = [];

    public LockRenewals Renewals { get; } = new();

    /// <summary>
    /// Returns true if the limits allow another request to wait for a key. Pass a null queue if the key has no waiters yet.
    /// </summary>
    public bool CanAdd(LockQueue? queue, PendingOperation pending)
    {
        var queueLength = queue?.Waiters.Count ?? 0;
        var (count, bytes) = _byPrincipal.GetValueOrDefault(pending.PrincipalTag);
        var countInQueue = queueLength < MaxWaitersPerKey ? 0 : count;
        if (IsWithinLimits(_count, _bytes, queueLength))
            return true;
        var isWithinHardLimits = IsWithinLimits(_count / 2, _bytes / 2, queueLength / 2);
        var hasSmallShare = IsWithinLimits(
            (long)count * SmallShareDivisor,
            bytes * SmallShareDivisor,
            countInQueue * SmallShareDivisor
        );
        return isWithinHardLimits && hasSmallShare;
    }

    /// <summary>
    /// Schedules an overdue transaction lock for resolution. Among the principals that wait for the key, the one with the fewest
    /// waiting requests is charged for the work.
    /// </summary>
    public void ReportOverdue(LockQueue queue, TransactionLock held, long nowMs)
    {
        var tag = queue.Waiters.Select(waiter => waiter.Pending.PrincipalTag).MinBy(each => _byPrincipal[each].Count);
        ReportIfOverdue(queue.State, held, tag, nowMs);
    }

    /// <summary>Schedules a key's transaction lock for resolution if the lock is overdue.</summary>
    public void ReportIfOverdue(KeyState state, TransactionLock held, ushort principalTag, long nowMs)
    {
        if (Renewals.IsOverdue(state, nowMs))
            Overdue.Add(new OverdueLock(state.Key, held, principalTag) { AgeMs = nowMs - state.LockedSinceMs });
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
        var waiters = queue.Waiters;
        var kept = 0;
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
    /// Charges the value's size to a per-tick byte budget before a waiting request resumes. Waiting requests do not count towards
    /// the in-flight limits, so without this budget one unlock could cause an unbounded burst of large replies.
    /// </summary>
    /// <returns>False if the budget is used up. The request must then be refused as busy, and its gateway resends it.</returns>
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
        Renewals.RemoveExpired(nowMs);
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
        _count += sign;
        _bytes += bytes;
        ref var used = ref CollectionsMarshal.GetValueRefOrAddDefault(_byPrincipal, pending.PrincipalTag, out _);
        used = (used.Count + sign, used.Bytes + bytes);
        if (used.Count == 0)
            _byPrincipal.Remove(pending.PrincipalTag);
    }
}
