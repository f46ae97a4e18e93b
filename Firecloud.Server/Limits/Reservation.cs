namespace Firecloud.Server.Limits;

/// <summary>
/// The part of a pool that a client holds. A client reserves memory before it fills a large buffer, so that clients that are
/// merely numerous wait instead of being evicted. Only one thread at a time may acquire, but any thread may release.
/// </summary>
internal sealed class Reservation(ClientAccount account, FairSemaphore pool)
{
    /// <summary>The size from which a buffer of a Redis client needs a reservation, in bytes.</summary>
    public const int MinBytes = 64 * 1024;

    // The time for which a reservation outlives a wait for the client. The memory of a stalled client is then subject to eviction
    // alone, and does not block the other connections of its principal.
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private volatile string? _principal; // The client can log in as another user while it holds a reservation.
    private ITimer? _stallTimer;
    private bool _isClosed;

    public long Amount { get; private set; }

    /// <summary>True from an acquisition until <see cref="Release"/>, even if the client has stalled in between.</summary>
    public bool IsActive => _principal is not null;

    /// <summary>
    /// Creates a pool of which a principal may reserve half. A principal's first reservation never waits, and its last one may
    /// exceed a limit, so that a large reservation is not starved by small ones.
    /// </summary>
    public static FairSemaphore CreatePool(long capacityBytes, TimeProvider time) =>
        new(capacityBytes, time, (_, held, free) => held == 0 || (held < capacityBytes / 2 && free > 0));

    /// <summary>Extends the reservation to a total amount if that fits now.</summary>
    public bool TryGrowTo(long total)
    {
        var (principal, missing) = (account.Flow.Principal, Math.Max(0, total - Amount));
        return pool.TryAcquire(principal, missing) && Hold(principal, missing);
    }

    /// <summary>Waits for a further amount. Returns false after the timeout, which defaults to that of a request.</summary>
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

    /// <summary>Returns the part of the reservation that exceeds a total amount to the pool.</summary>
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

    /// <summary>Releases the reservation and any later one, because a command can outlive its connection.</summary>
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
            (_principal, Amount) = (principal, Amount + amount);
            if (_isClosed)
                Release();
            return !_isClosed;
        }
    }

    // A disposed timer can still fire, and must not end the next reservation.
    private void OnStalled() => ReduceTo(_stallTimer is null ? long.MaxValue : 0);
}
