namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Generates client IDs, which are unique and increasing as in Redis. An ID is the server's uptime in microseconds, because a
/// counter would reveal how many connections other users open. The class is thread-safe.
/// </summary>
/// <param name="time">The clock.</param>
internal sealed class ClientIds(TimeProvider time)
{
    private readonly Lock _lock = new();
    private readonly long _startedAt = time.GetTimestamp();
    private long _last;

    public long Next()
    {
        lock (_lock)
        {
            _last = Math.Max(_last + 1, (long)time.GetElapsedTime(_startedAt).TotalMicroseconds);
            return _last;
        }
    }
}
