// Estimates the smoothed round-trip time (RTT) and its variation (RFC 9002, section 5). The caller passes in all times in
// microseconds.
namespace Firecloud.Transport.Congestion;

internal sealed class RttEstimator
{
    /// <summary>The timer granularity in microseconds (kGranularity in RFC 9002, section 6.1.2).</summary>
    public const long GranularityUs = 1_000;

    public bool HasSample { get; private set; }

    /// <summary>Gets the latest RTT sample in microseconds, or 0 before the first sample.</summary>
    public long LatestUs { get; private set; }

    /// <summary>
    /// Gets the minimum RTT observed, in microseconds. The value is not adjusted for the peer's acknowledgement delay.
    /// </summary>
    public long MinUs { get; private set; }

    /// <summary>Gets the smoothed RTT in microseconds, or 0 before the first sample.</summary>
    public long SmoothedUs { get; private set; }

    /// <summary>Gets the mean deviation of the RTT in microseconds.</summary>
    public long VariationUs { get; private set; }

    /// <summary>Gets the RTT that few samples exceed, in microseconds (RFC 9002, section 6.2.1).</summary>
    public long UpperBoundUs => SmoothedUs + Math.Max(4 * VariationUs, GranularityUs);

    /// <summary>Updates the estimates with an RTT sample.</summary>
    /// <param name="sampleUs">The time from sending a packet to receiving its acknowledgement, in microseconds.</param>
    /// <param name="ackDelayUs">The acknowledgement delay that the peer reported, in microseconds.</param>
    /// <param name="maxAckDelayUs">The upper limit applied to the reported acknowledgement delay, in microseconds.</param>
    public void OnSample(long sampleUs, long ackDelayUs, long maxAckDelayUs)
    {
        LatestUs = Math.Max(sampleUs, 1);
        if (!HasSample)
        {
            HasSample = true;
            MinUs = LatestUs;
            SmoothedUs = LatestUs;
            VariationUs = LatestUs / 2;
            return;
        }
        MinUs = Math.Min(MinUs, LatestUs);
        ackDelayUs = Math.Clamp(ackDelayUs, 0, maxAckDelayUs);
        var adjustedUs = LatestUs >= MinUs + ackDelayUs ? LatestUs - ackDelayUs : LatestUs;
        VariationUs = ((3 * VariationUs) + Math.Abs(SmoothedUs - adjustedUs)) / 4;
        SmoothedUs = ((7 * SmoothedUs) + adjustedUs) / 8;
    }
}
