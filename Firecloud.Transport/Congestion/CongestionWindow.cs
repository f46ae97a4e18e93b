// The congestion window limits the bytes in flight. Slow start and additive increase follow RFC 9002, section 7. Unlike in the
// RFC, the window shrinks only when the loss rate of a round trip exceeds a threshold.
//
// A local network loses single packets at random. Halving the window for each loss would limit a sender to a few packets per
// round trip: NewReno (RFC 9002) allows 5 packets at 5 % loss, and CUBIC is hardly better at short RTTs (RFC 9438, section
// 4.3). In contrast, an overflowing buffer drops every excess packet.
//
// The threshold is modeled on BBR (draft-ietf-ccwg-bbr, 2 % per round trip) but is higher; see LossPercent. Pacing and ECN are
// not implemented.
namespace Firecloud.Transport.Congestion;

/// <param name="initialBytes">The initial congestion window in bytes.</param>
/// <param name="maxBytes">The maximum congestion window in bytes, which is the capacity of the receiver's socket buffer.</param>
internal sealed class CongestionWindow(long initialBytes, long maxBytes)
{
    /// <summary>
    /// The minimum congestion window in bytes, which is close to the initial window of RFC 9002. The minimum is small so that
    /// hundreds of clients together do not overflow a receiver's socket buffer.
    /// </summary>
    public const long MinBytes = 16 * 1024;

    /// <summary>
    /// The loss rate, in percent, above which the network is considered congested. Random loss of 10 % usually stays below this
    /// threshold. Under congestion, at most this share of the packets is wasted.
    /// </summary>
    public const int LossPercent = 15;

    /// <summary>
    /// The minimum number of packets from which a loss rate is calculated. Smaller samples are dominated by random loss.
    /// </summary>
    public const int MinSamplePackets = 48;

    /// <summary>
    /// The number of lost packets after which the loss rate is checked without waiting for <see cref="MinSamplePackets"/>
    /// packets. This lets a sender with a small window detect congestion quickly.
    /// </summary>
    public const int EarlyCheckLossCount = 10;

    /// <summary>
    /// Controls the growth rate during congestion avoidance. In each round trip, the window grows by its maximum size divided by
    /// this value.
    /// </summary>
    private const int GrowthDivisor = 256;

    private long _slowStartThresholdBytes = long.MaxValue;
    private long _recoveryStartUs = -1;
    private long _roundStartUs = -1;
    private long _credit;
    private int _acked;
    private int _lost;

    /// <summary>Gets the current congestion window in bytes.</summary>
    public long Bytes { get; private set; } = Math.Clamp(initialBytes, MinBytes, Math.Max(MinBytes, maxBytes));

    private long MaxBytes { get; } = Math.Max(MinBytes, maxBytes);

    /// <summary>
    /// Records an acknowledged packet. The caller must first report the losses detected from the same ACK frame.
    /// </summary>
    /// <param name="bytes">The size of the packet in bytes.</param>
    /// <param name="sentAtUs">The time at which the packet was sent, in microseconds.</param>
    /// <param name="bytesInFlight">The number of bytes in flight before the acknowledgement.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnAcked(int bytes, long sentAtUs, long bytesInFlight, long nowUs)
    {
        if (sentAtUs > _recoveryStartUs)
            _acked++;
        if (sentAtUs > _roundStartUs)
        {
            _roundStartUs = nowUs;
            EndRound(nowUs);
        }
        if (sentAtUs <= _recoveryStartUs || bytesInFlight < Bytes / 2)
            return; // Do not grow the window during loss recovery, or while the sender has too little data to fill it.
        if (Bytes < _slowStartThresholdBytes)
        {
            Bytes = Math.Min(MaxBytes, Bytes + bytes);
            return;
        }
        _credit += bytes * Math.Max(1, MaxBytes / GrowthDivisor);
        Bytes = Math.Min(MaxBytes, Bytes + (_credit / Bytes));
        _credit %= Bytes;
    }

    /// <summary>Records a lost packet. Packets sent before the last window reduction are ignored.</summary>
    public void OnLost(long sentAtUs)
    {
        if (sentAtUs > _recoveryStartUs)
            _lost++;
    }

    /// <summary>Corrects the loss count for packets that were declared lost but were acknowledged later.</summary>
    public void OnSpuriousLoss(int packets) => _lost = Math.Max(0, _lost - packets);

    /// <summary>Resets the window to its minimum after persistent congestion (RFC 9002, section 7.6.2).</summary>
    public void OnPersistentCongestion()
    {
        Bytes = MinBytes;
        _credit = 0;
        _acked = 0;
        _lost = 0;
    }

    private void EndRound(long nowUs)
    {
        var total = _acked + _lost;
        if (total < MinSamplePackets && _lost < EarlyCheckLossCount)
            return;
        if (100 * _lost > LossPercent * total)
        {
            // Reduce the window in proportion to the loss rate, by a factor between 0.5 (NewReno) and 0.7 (CUBIC).
            Bytes = Math.Max(MinBytes, Bytes * Math.Clamp(100 - (100 * _lost / total), 50, 70) / 100);
            _slowStartThresholdBytes = Bytes;
            _recoveryStartUs = nowUs;
            _credit = 0;
        }
        _acked = 0;
        _lost = 0;
    }
}
