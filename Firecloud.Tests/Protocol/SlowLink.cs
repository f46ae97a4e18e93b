namespace Firecloud.Tests.Protocol;

/// <summary>An uplink with a limited rate and an unbounded queue, in virtual time.</summary>
/// <param name="mbitPerSecond">The rate.</param>
internal sealed class SlowLink(int mbitPerSecond)
{
    private double _idleAtMs;

    /// <summary>Gets or sets the time that each message spends in transit or behind other traffic, in milliseconds.</summary>
    public int DelayMs { get; set; }

    public long SentBytes { get; private set; }

    /// <summary>Gets or sets the longest time for which a client's message would have waited in the queue.</summary>
    public double LongestQueueMs { get; set; }

    public double GetTransferMs(long bytes) => bytes / (125.0 * mbitPerSecond);

    /// <summary>Queues a message, and returns the time at which it arrives.</summary>
    public long Send(long nowMs, long bytes)
    {
        SentBytes += bytes;
        _idleAtMs = Math.Max(_idleAtMs, nowMs) + GetTransferMs(bytes);
        LongestQueueMs = Math.Max(LongestQueueMs, _idleAtMs - nowMs);
        return (long)Math.Ceiling(_idleAtMs) + DelayMs;
    }
}
