using System.Runtime;
using Firecloud.Common.Timing;

namespace Firecloud.Client.Connections;

/// <summary>
/// Measures the wait for a client's first connection, without the time that the client needs for its own start. Under a small CPU
/// limit, that start takes longer than the network timeouts. This class is thread-safe.
/// </summary>
/// <param name="time">The underlying clock.</param>
/// <param name="getCompilationTime">Returns the total time spent compiling code, or null if that time is not excluded.</param>
internal sealed class StartupClock(TimeProvider time, Func<TimeSpan?> getCompilationTime)
{
    /// <summary>The most compilation time that is excluded, so that a process that keeps compiling still times out.</summary>
    public const int MaxCompilationMs = 120_000;

    private static volatile bool _hasProcessConnected;

    private readonly Lock _gate = new();
    private readonly TimeSpan? _initialCompilationTime = getCompilationTime();
    private long _compilationMs;
    private long _excludedMs;
    private long? _stoppedAtMs;

    /// <summary>Creates a clock that excludes compilation until any client of this process has connected.</summary>
    public StartupClock(TimeProvider time)
        : this(time, () => _hasProcessConnected || time != TimeProvider.System ? null : JitInfo.GetCompilationTime()) { }

    /// <summary>Gets the time in milliseconds since an arbitrary origin. It can decrease while several threads compile.</summary>
    public long NowMs
    {
        get
        {
            lock (_gate)
                return _stoppedAtMs ?? ReadWithoutCompilationMs() - _excludedMs;
        }
    }

    /// <summary>Records that the code for connecting is compiled, so any further compilation is not part of a start.</summary>
    public static void OnConnected() => _hasProcessConnected = true;

    /// <summary>Stops the clock while a step that does not wait for the network runs. Steps must not overlap.</summary>
    public T Exclude<T>(Func<T> step)
    {
        lock (_gate)
            _stoppedAtMs = NowMs;
        try
        {
            return step();
        }
        finally
        {
            lock (_gate)
            {
                _excludedMs = ReadWithoutCompilationMs() - NowMs;
                _stoppedAtMs = null;
            }
        }
    }

    /// <summary>Yields the durations for which to wait, one after the other, until a timeout has passed on this clock.</summary>
    public IEnumerable<TimeSpan> GetWaits(TimeSpan timeout)
    {
        var deadlineMs = NowMs + (long)timeout.TotalMilliseconds;
        while (deadlineMs - NowMs is > 0 and var remainingMs)
            yield return TimeSpan.FromMilliseconds(remainingMs);
    }

    private long ReadWithoutCompilationMs()
    {
        if (getCompilationTime() - _initialCompilationTime is { } compilation)
            _compilationMs = Math.Min((long)compilation.TotalMilliseconds, MaxCompilationMs);
        return time.MonotonicMs() - _compilationMs;
    }
}
