namespace Firecloud.Server.Limits;

/// <summary>
/// A client's share of a memory pool. A client reserves memory before it fills a large buffer, so that under high load clients
/// wait instead of being evicted. Only one thread at a time may acquire, but any thread may release.
/// </summary>
internal sealed class MemoryReservation(ClientAccount account, FairSemaphore pool)
{
    /// <summary>The minimum buffer size for which a Redis client must reserve memory, in bytes.</summary>
    public const int MinBytes = 64 * 1024;

    // The time for which a stalled client keeps its reservation. Afterward, its buffers still count toward the eviction limit,
    // but no longer block the same user's other connections.
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private volatile string? _principal; // The client can log in as another user while it holds a reservation.
    private ITimer? _stallTimer;
    private bool _isClosed;

    public long Amount { get; private set; }

    /// <summary>True from an acquisition until <see cref="Release"/>, even if the client has stalled in between.</summary>
    public bool IsActive => _principal is not null;

    /// <summary>
    /// Creates a pool in which each user may reserve about half of the capacity. A user that holds nothing never waits. Limits
    /// are checked before the requested amount is added, so that small reservations cannot starve a large one.
    /// </summary>
    public static FairSemaphore CreatePool(long capacityBytes, TimeProvider time) =>
        new(capacityBytes, time, (_, held, free) => held == 0 || (held < capacityBytes / 2 && free > 0));

    /// <summary>Grows the reservation to the given total without waiting. Returns false if the pool cannot grant it.</summary>
    public bool TryGrowTo(long total)
    {
        var principal = account.Flow.Principal;
        var missing = Math.Max(0, total - Amount);
        return pool.TryAcquire(principal, missing) && Hold(principal, missing);
    }

    /// <summary>Waits to reserve an additional amount. Returns false on timeout (by default, the request timeout).</summary>
    /// <exception cref="OperationCanceledException">The client was terminated.</exception>
    public async Task<bool> TryAddAsync(long amount, TimeSpan? timeout = null)
    {
        var flow = account.Flow;
        return await pool.TryAcquireAsync(flow, amount, timeout ?? account.Budget.Timeout, account.Terminated)
            && Hold(flow.Principal, amount);
    }

    /// <summary>Releases the reservation, and waits for a new one of at most half of the pool.</summary>
    public Task<bool> TryReplaceAsync(long amount, TimeSpan? timeout = null)
    {
        Release();
        return TryAddAsync(Math.Min(amount, pool.Capacity / 2), timeout);
    }

    /// <summary>Shrinks the reservation to the given total, and returns the excess to the pool.</summary>
    public void ReduceTo(long total)
    {
        lock (_lock)
        {
            var excess = Math.Max(0, Amount - total);
            Amount -= excess;
            pool.Release(_principal!, excess);
        }
    }

    /// <summary>
    /// Starts a timer that releases the reserved memory after a second, so that a stalled client cannot block other clients. <see
    /// cref="EndWaitForClient"/> cancels the timer.
    /// </summary>
    public void BeginWaitForClient()
    {
        if (IsActive)
            _stallTimer ??= account.Budget.Time.CreateTimer(_ => OnStalled(), null, StallTimeout, Timeout.InfiniteTimeSpan);
    }

    public void EndWaitForClient()
    {
        _stallTimer?.Dispose();
        _stallTimer = null;
    }

    public void Release()
    {
        if (!IsActive)
            return;
        lock (_lock)
        {
            EndWaitForClient();
            ReduceTo(0);
            _principal = null;
        }
    }

    /// <summary>
    /// Releases the reservation and makes later acquisitions fail, because a command can outlive its connection.
    /// </summary>
    public void Close()
    {
        lock (_lock)
            _isClosed = true;
        Release();
    }

    private bool Hold(string principal, long amount)
    {
        lock (_lock)
        {
            _principal = principal;
            Amount += amount;
            if (_isClosed)
                Release();
            return !_isClosed;
        }
    }

    // Releases a stalled client's memory. Does nothing if the timer was canceled, because a disposed timer can still fire.
    private void OnStalled() => ReduceTo(_stallTimer is null ? long.MaxValue : 0);
}
