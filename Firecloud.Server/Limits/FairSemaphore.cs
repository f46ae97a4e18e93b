using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Limits;

/// <summary>
/// A weighted semaphore that shares a capacity, such as bytes of memory, among principals (users or clients). Released capacity
/// goes first to the principal that holds the least, and that principal's request flows take turns. This class is thread-safe.
/// </summary>
/// <param name="capacity">The amount that all principals share.</param>
/// <param name="time">The clock that measures timeouts.</param>
/// <param name="fits">The rule that limits a principal's share. It runs under a lock.</param>
internal sealed class FairSemaphore(long capacity, TimeProvider time, FairSemaphore.ShareRule fits)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<string, long> _held = [];
    private readonly Dictionary<string, WaitQueue> _waiting = [];
    private long _used;
    private long _turns;

    /// <summary>Returns true if a principal may acquire an amount now.</summary>
    /// <param name="amount">The requested amount.</param>
    /// <param name="held">The amount that the principal already holds.</param>
    /// <param name="free">The unused capacity, which is negative if the rule has allowed the capacity to be exceeded.</param>
    public delegate bool ShareRule(long amount, long held, long free);

    public long Capacity => capacity;

    /// <summary>Gets the amount that all principals hold.</summary>
    public long Used => Volatile.Read(ref _used);

    /// <summary>Acquires an amount if it is available without waiting. The caller must release it later.</summary>
    public bool TryAcquire(string principal, long amount)
    {
        lock (_lock)
            return TryTake(principal, amount);
    }

    /// <summary>Waits until an amount is available, and acquires it. The caller must release it later.</summary>
    /// <returns>True if the amount was acquired, or false if the timeout passed first.</returns>
    /// <exception cref="OperationCanceledException">The token was canceled, and nothing was acquired.</exception>
    public async Task<bool> TryAcquireAsync(Flow flow, long amount, TimeSpan timeout, CancellationToken cancellationToken)
    {
        Waiter waiter;
        WaitQueue? queue;
        lock (_lock)
        {
            if (TryTake(flow.Principal, amount))
                return true;
            if (!_waiting.TryGetValue(flow.Principal, out queue))
            {
                queue = new WaitQueue { Turn = ++_turns };
                _waiting.Add(flow.Principal, queue);
            }
            waiter = new Waiter(amount);
            // A turn in proportion to the amount would come only after the timeout if many smaller requests keep waiting.
            queue.Waiters.Enqueue(flow, waiter, cost: 1);
        }
        await waiter.Task.WaitAsync(timeout, time, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        lock (_lock)
        {
            if (!waiter.TrySetCanceled(CancellationToken.None))
                return true;
            // A removal scans the whole queue, so abandoned waiters are removed in batches.
            if (++queue.Abandoned > queue.Waiters.Count / 2)
            {
                queue.Waiters.RemoveAll(w => w.Task.IsCanceled);
                queue.Abandoned = 0;
            }
            ResumeWaiters();
        }
        cancellationToken.ThrowIfCancellationRequested();
        return false;
    }

    /// <summary>Releases all or a part of what a principal has acquired, and resumes the waiters that now fit.</summary>
    public void Release(string principal, long amount)
    {
        if (amount == 0)
            return;
        lock (_lock)
        {
            _used -= amount;
            _held[principal] -= amount;
            if (_held[principal] == 0)
                _held.Remove(principal);
            ResumeWaiters();
        }
    }

    private bool TryTake(string principal, long amount)
    {
        if (amount == 0)
            return true;
        var held = _held.GetValueOrDefault(principal);
        if (!fits(amount, held, capacity - _used))
            return false;
        _held[principal] = held + amount;
        _used += amount;
        return true;
    }

    private void ResumeWaiters()
    {
        while (SelectPrincipal() is { } principal)
        {
            var queue = _waiting[principal];
            queue.Turn = ++_turns;
            if (queue.Waiters.TryDequeue(out var waiter) && TryTake(principal, waiter.Amount))
                waiter.SetResult();
        }
    }

    // Returns the principal to serve next, or null if no principal's next request can be granted. Also removes empty queues.
    private string? SelectPrincipal()
    {
        string? selected = null;
        var lowest = (long.MaxValue, long.MaxValue);
        foreach (var (principal, queue) in _waiting)
        {
            var waiters = queue.Waiters;
            var held = _held.GetValueOrDefault(principal);
            while (waiters.Count > 0 && waiters.Peek().Task.IsCanceled)
                waiters.TryDequeue(out _);
            if (waiters.Count == 0)
            {
                _waiting.Remove(principal);
            }
            else if ((held, queue.Turn).CompareTo(lowest) < 0 && fits(waiters.Peek().Amount, held, capacity - _used))
            {
                selected = principal;
                lowest = (held, queue.Turn);
            }
        }
        return selected;
    }

    private sealed class WaitQueue
    {
        public FairQueue<Waiter> Waiters { get; } = new();

        // Orders the principals that hold equal amounts. The one that has waited longest has the lowest value.
        public long Turn { get; set; }

        public int Abandoned { get; set; }
    }

    private sealed class Waiter(long amount) : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public long Amount => amount;
    }
}
