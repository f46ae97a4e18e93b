using Akka.Event;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Resp;

/// <summary>
/// Logs one kind of warning that unauthenticated clients can trigger, at most every ten seconds and with the count so far.
/// </summary>
/// <param name="log">The node's log.</param>
/// <param name="id">The log event ID of the warning.</param>
/// <param name="time">The clock that measures the interval between warnings.</param>
internal sealed class SeldomWarning(ILoggingAdapter log, int id, TimeProvider time)
{
    private const long QuietMs = 10_000;

    private long _count;
    private long _dueMs = long.MinValue;

    /// <summary>Counts it, and says it where the last line is old enough. From any thread.</summary>
    /// <param name="what">One or more sentences; what strangers said may be in them.</param>
    public void Say(string what)
    {
        var count = Interlocked.Increment(ref _count);
        var (now, due) = (time.MonotonicMs(), Interlocked.Read(ref _dueMs));
        if (due > now || Interlocked.CompareExchange(ref _dueMs, now + QuietMs, due) != due)
            return;
        log.Warning("F{0} {1} ({2} times so far)", id, RespErrors.Printable(what), count);
    }
}
