using Akka.Event;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Shared;

/// <summary>
/// Logs a recurring warning at most once every ten seconds, together with the number of occurrences so far. This keeps
/// unauthenticated clients from flooding the log.
/// </summary>
/// <param name="log">The node's log.</param>
/// <param name="id">The log event ID of the warning.</param>
/// <param name="time">The clock that measures the interval between warnings.</param>
internal sealed class RateLimitedWarning(ILoggingAdapter log, int id, TimeProvider time)
{
    private const long MinIntervalMs = 10_000;

    private long _count;
    private long _dueMs = long.MinValue;

    /// <summary>
    /// Counts an occurrence, and logs the warning unless it was logged within the last ten seconds. This method is thread-safe.
    /// </summary>
    /// <param name="message">The warning text. It is sanitized before it is logged, so it may contain untrusted input.</param>
    public void Log(string message)
    {
        var count = Interlocked.Increment(ref _count);
        var (now, due) = (time.MonotonicMs(), Interlocked.Read(ref _dueMs));
        if (due > now || Interlocked.CompareExchange(ref _dueMs, now + MinIntervalMs, due) != due)
            return;
        log.Warning("F{EventNumber} {Warning} (occurrences so far: {Count})", id, LogText.Sanitize(message), count);
    }
}
