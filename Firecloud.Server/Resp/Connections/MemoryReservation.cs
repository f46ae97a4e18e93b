using Firecloud.Actors.Shared;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Bytes that a client has acquired from a pool before it fills a large buffer, so that <see cref="RespMemory"/> does not have to
/// evict clients that are merely numerous. Disposing the reservation releases the bytes.
/// </summary>
internal sealed class MemoryReservation(FairSemaphore pool, string principal, long bytes, TimeProvider time) : IDisposable
{
    // The time for which a reservation outlives a wait for the client. The memory of a stalled client is then subject to eviction
    // alone, and does not block the other connections of its principal.
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(1);

    private long _bytes = bytes;
    private ITimer? _stallTimer;

    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>
    /// Creates a pool of which a principal may reserve half. A principal's first reservation never waits, and its last one may
    /// exceed a limit, so that a large reservation is not starved by small ones.
    /// </summary>
    public static FairSemaphore CreatePool(long capacityBytes, TimeProvider time) =>
        new(capacityBytes, time, (_, held, free) => held == 0 || (held < capacityBytes / 2 && free > 0));

    /// <summary>Releases the bytes after a second, unless <see cref="EndWaitForClient"/> is called first.</summary>
    public void BeginWaitForClient() =>
        _stallTimer ??= time.CreateTimer(_ => Release(), null, StallTimeout, Timeout.InfiniteTimeSpan);

    public void EndWaitForClient()
    {
        _stallTimer?.Dispose();
        _stallTimer = null;
    }

    public void Dispose()
    {
        EndWaitForClient();
        Release();
    }

    private void Release() => pool.Release(principal, Interlocked.Exchange(ref _bytes, 0));
}
