namespace Firecloud.Tests.Transport.Congestion;

/// <summary>A link with a limited rate, and either a drop-tail queue or a policer. All times are in microseconds.</summary>
internal sealed class BottleneckLink
{
    // The time at which the link will have carried all accepted packets. For a policer, the time at which its bucket is full.
    private double _busyUntilUs;

    public double BytesPerUs { get; set; } = 125;

    /// <summary>Gets or sets the capacity of the queue, or of the policer's token bucket, in bytes.</summary>
    public long CapacityBytes { get; set; } = 4 << 20;

    /// <summary>Gets or sets whether the link forwards packets without delay, and drops those that exceed its rate.</summary>
    public bool IsPolicer { get; set; }

    public long Packets { get; private set; }

    public long Drops { get; private set; }

    public static BottleneckLink Create(int mbitPerSecond, int queueMs) =>
        new() { BytesPerUs = mbitPerSecond / 8.0, CapacityBytes = 125L * mbitPerSecond * queueMs };

    /// <summary>Returns the time that a packet spends on the link, or null if the packet is dropped.</summary>
    public long? Send(int bytes, long nowUs)
    {
        Packets++;
        _busyUntilUs = Math.Max(_busyUntilUs, nowUs);
        if (((_busyUntilUs - nowUs) * BytesPerUs) + bytes > CapacityBytes)
        {
            Drops++;
            return null;
        }
        _busyUntilUs += bytes / BytesPerUs;
        return IsPolicer ? 0 : (long)(_busyUntilUs - nowUs);
    }
}
