namespace Firecloud.Actors.Runtime;

/// <summary>
/// Times a sequence of operations that can block, so that another thread can report one that is slow or does not return.
/// </summary>
internal sealed class OperationWatchdog
{
    /// <summary>The time after which an operation that has not returned counts as stalled, in milliseconds.</summary>
    public const int StallAfterMs = 2000;

    private const long None = long.MinValue;

    private long _startedMs = None;
    private long _longestMs = None;
    private long _sampledStartMs = None;
    private long _blockedMs;

    /// <summary>
    /// Gets the time for which the current operation has been running, in milliseconds. Pauses of the process do not count.
    /// </summary>
    public long BlockedMs =>
        Volatile.Read(ref _startedMs) == Volatile.Read(ref _sampledStartMs) ? Volatile.Read(ref _blockedMs) : 0;

    public bool IsStalled => BlockedMs >= StallAfterMs;

    public void OnStarted(long nowMs) => Volatile.Write(ref _startedMs, nowMs);

    public void OnEnded(long nowMs)
    {
        var durationMs = nowMs - _startedMs;
        Volatile.Write(ref _startedMs, None);
        // A race with TakeLongestMs can only move this duration to the next sample or drop it.
        if (durationMs > Volatile.Read(ref _longestMs))
            Volatile.Write(ref _longestMs, durationMs);
    }

    /// <summary>
    /// Returns the longest duration since the previous call, including that of a running operation, or null if none ran. Only
    /// one thread may call this method.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="intervalMs">The normal time between two calls, in milliseconds.</param>
    public long? TakeLongestMs(long nowMs, int intervalMs)
    {
        var startedMs = Volatile.Read(ref _startedMs);
        var isSameOperation = startedMs != None && startedMs == _sampledStartMs;
        Volatile.Write(ref _blockedMs, isSameOperation ? _blockedMs + intervalMs : 0);
        Volatile.Write(ref _sampledStartMs, startedMs);
        var longestMs = Math.Max(Interlocked.Exchange(ref _longestMs, None), startedMs == None ? None : nowMs - startedMs);
        return longestMs == None ? null : longestMs;
    }
}
