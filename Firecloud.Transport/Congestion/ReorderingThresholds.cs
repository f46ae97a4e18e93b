// Adapts the loss detection thresholds to packet reordering. The thresholds start at the values of RFC 9002, section 6.1, and
// grow whenever a packet that was declared lost is acknowledged later. Sections 6.1.1 and 6.1.2 permit this, and RACK does the
// same (RFC 8985, section 6.2, step 4). The thresholds are reset after a period without spurious losses.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Congestion;

internal sealed class ReorderingThresholds
{
    /// <summary>The initial packet reordering threshold (kPacketThreshold in RFC 9002).</summary>
    public const int MinPacketThreshold = 3;

    /// <summary>
    /// The maximum packet reordering threshold. If reordering exceeds this number of packets, losses are detected by time only,
    /// as in RACK.
    /// </summary>
    public const int MaxPacketThreshold = 64;

    /// <summary>
    /// The initial time after which an unacknowledged packet can be declared lost, in units of RTT / 8 (kTimeThreshold in
    /// RFC 9002). The threshold can grow to two RTTs.
    /// </summary>
    public const int MinTimeThresholdEighths = 9;
    public const int MaxTimeThresholdEighths = 16;

    /// <summary>
    /// The reordering thresholds return to their initial values after this many packets are acknowledged without a spurious loss.
    /// </summary>
    public const int ResetAfterPackets = 4_096;

    /// <summary>
    /// The number of recently lost packets that are remembered in order to detect spurious losses. Forgetting a lost packet
    /// affects only performance.
    /// </summary>
    private const int HistorySize = 32;

    // A ring buffer of lost packet numbers, in which -1 marks an empty entry.
    private readonly long[] _lost = new long[HistorySize];
    private int _next;
    private int _count;
    private int _ackedSinceSpuriousLoss;

    public ReorderingThresholds() => _lost.AsSpan().Fill(-1);

    /// <summary>
    /// Gets the packet reordering threshold. Packet N is declared lost when packet N + threshold, or any later packet, is
    /// acknowledged.
    /// </summary>
    public int PacketThreshold { get; private set; } = MinPacketThreshold;

    /// <summary>
    /// Gets the time threshold for loss detection, in units of RTT / 8. A packet older than this is declared lost if a packet
    /// sent after it has been acknowledged.
    /// </summary>
    public int TimeThresholdEighths { get; private set; } = MinTimeThresholdEighths;

    public void OnLost(long number)
    {
        if (_lost[_next] < 0)
            _count++;
        _lost[_next] = number;
        _next = (_next + 1) % HistorySize;
    }

    /// <summary>Detects spurious losses in an ACK frame and adjusts the thresholds.</summary>
    /// <param name="ack">The received ACK frame.</param>
    /// <param name="acked">The number of newly acknowledged packets, excluding packets that were declared lost.</param>
    /// <returns>
    /// The number of spurious losses, which are packets that the frame acknowledges after they were declared lost.
    /// </returns>
    public int OnAck(AckFrame ack, int acked)
    {
        var spuriousLosses = 0;
        for (var i = 0; i < HistorySize && _count > 0; i++)
        {
            if (_lost[i] < 0 || !Contains(ack.Ranges, _lost[i]))
                continue;
            var distance = ack.Largest - _lost[i] + 1;
            PacketThreshold = distance > MaxPacketThreshold ? int.MaxValue : Math.Max(PacketThreshold, (int)distance);
            TimeThresholdEighths = Math.Min(MaxTimeThresholdEighths, TimeThresholdEighths + 2);
            _lost[i] = -1;
            _count--;
            spuriousLosses++;
        }
        _ackedSinceSpuriousLoss = spuriousLosses > 0 ? 0 : _ackedSinceSpuriousLoss + acked;
        if (_ackedSinceSpuriousLoss > ResetAfterPackets)
        {
            PacketThreshold = MinPacketThreshold;
            TimeThresholdEighths = MinTimeThresholdEighths;
            _ackedSinceSpuriousLoss = 0;
        }
        return spuriousLosses;
    }

    private static bool Contains(ReadOnlySpan<Span64> ranges, long number)
    {
        foreach (var range in ranges)
        {
            if (number >= range.Start)
                return number < range.End; // The ranges are sorted in descending order, so no later range can match.
        }
        return false;
    }
}
