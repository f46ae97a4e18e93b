namespace Firecloud.Actors.Runtime;

/// <summary>Orders the input of all clients of a node. This class is thread-safe.</summary>
internal sealed class ArrivalClock
{
    private long _lastUs;

    /// <summary>
    /// Returns the time at which input arrives now, in microseconds. It increases with each call, although the clock is coarse.
    /// </summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public long Next(long nowMs)
    {
        var lastUs = Volatile.Read(ref _lastUs);
        if (lastUs < nowMs * 1000)
            Interlocked.CompareExchange(ref _lastUs, nowMs * 1000, lastUs);
        return Interlocked.Increment(ref _lastUs);
    }
}
