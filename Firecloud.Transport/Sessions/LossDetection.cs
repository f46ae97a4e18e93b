// Tracks packets in flight, processes acknowledgements, detects losses and schedules probes (RFC 9002, section 6).
//
// This code does no I/O and reads no clock. The caller passes in the time in microseconds and supplies the lists that receive
// acknowledged and lost packets.
using Firecloud.Common.Primitives;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>
/// Describes a sent frame so that the frame can be retransmitted if its packet is lost. This is a struct because every packet
/// holds a list of these records.
/// </summary>
internal readonly record struct FrameRecord(FrameType Type, long Id, Association? Association, long Offset, int Length);

/// <summary>An ack-eliciting packet in flight. Each session pools its instances.</summary>
internal sealed class SentPacket
{
    public long Number { get; set; }
    public long SentAtUs { get; set; }
    public int Bytes { get; set; }
    public List<FrameRecord> Frames { get; } = [];

    /// <summary>
    /// Gets the bytes that count as in flight. A path MTU probe is likely to be lost, and must not block a small window.
    /// </summary>
    public int WindowBytes => IsMtuProbe ? 0 : Bytes;

    /// <summary>Gets or sets whether the session's earlier packets cannot explain a long round trip of this packet.</summary>
    public bool MeasuresBaseRtt { get; set; }

    /// <summary>
    /// Gets or sets whether the packet is a path MTU probe, which only tests whether the path supports its size.
    /// </summary>
    public bool IsMtuProbe { get; set; }

    /// <summary>
    /// Gets or sets whether a probe timeout has already queued the packet's frames for retransmission. If so, the frames are not
    /// queued again when the packet is declared lost.
    /// </summary>
    public bool IsRequeued { get; set; }

    /// <summary>Gets or sets the paths over which the packet was sent.</summary>
    public PathSelection Paths { get; set; }

    /// <summary>
    /// Gets or sets whether the packet was acknowledged or declared lost and can be removed from the list of sent packets.
    /// </summary>
    public bool IsResolved { get; set; }
}

internal sealed class LossDetection(RttEstimator rtt, long maxAckDelayUs, long initialProbeUs, long minProbeUs, long maxProbeUs)
{
    private readonly ReorderingThresholds _reordering = new();

    // Sorted by packet number. The entries before index _head are no longer in use.
    private readonly List<SentPacket> _sent = [];
    private int _head;
    private long _waitingSinceUs;

    /// <summary>
    /// Gets the pool of reusable packets. Acknowledged and lost packets may already be in this pool, so the caller must finish
    /// processing them before building the next packet.
    /// </summary>
    public Stack<SentPacket> Pool { get; } = new();

    public long LargestAcked { get; private set; } = -1;

    public long BytesInFlight { get; private set; }

    public int PacketsInFlight { get; private set; }

    /// <summary>Gets the number of probe timeouts since the last acknowledgement.</summary>
    public int ProbeCount { get; private set; }

    /// <summary>
    /// Gets the time, in microseconds, at which the next packet in flight will exceed the time threshold and be declared lost, or
    /// long.MaxValue if there is no such packet.
    /// </summary>
    public long LossTimeUs { get; private set; } = long.MaxValue;

    /// <summary>
    /// Gets the probe timeout (PTO) in microseconds, which doubles with each probe. Unlike in RFC 9002, section 6.2.1, sending
    /// another packet does not restart the timer. Otherwise, a steady stream of lost packets would postpone the probe forever.
    /// The maximum limits only the doubling, because a timeout below the RTT would retransmit packets that wait in a queue.
    /// </summary>
    public long ProbeTimeoutUs =>
        Math.Max(FirstProbeTimeoutUs, Math.Min(maxProbeUs, FirstProbeTimeoutUs << Math.Min(ProbeCount, 16)));

    /// <summary>
    /// Gets the time at which the loss detection timer must fire, in microseconds, or long.MaxValue if no packet is in flight.
    /// </summary>
    public long DeadlineUs => PacketsInFlight == 0 ? long.MaxValue : Math.Min(LossTimeUs, _waitingSinceUs + ProbeTimeoutUs);

    private long FirstProbeTimeoutUs =>
        Math.Max(minProbeUs, rtt.HasSample ? rtt.UpperBoundUs + maxAckDelayUs : Math.Min(initialProbeUs, maxProbeUs));

    /// <summary>
    /// Returns the number of consecutive probe packets whose acknowledgement is overdue. A probe may travel through two relays,
    /// so its deadline is two round-trip times later than that of a regular packet.
    /// </summary>
    public int CountFailedProbes(long nowUs) =>
        ProbeCount > 0 && nowUs - _waitingSinceUs < FirstProbeTimeoutUs + (2 * rtt.SmoothedUs) ? ProbeCount - 1 : ProbeCount;

    public void OnSent(SentPacket packet)
    {
        Invariant.That(_sent.Count == _head || _sent[^1].Number < packet.Number);
        _sent.Add(packet);
        if (PacketsInFlight == 0)
            _waitingSinceUs = packet.SentAtUs;
        BytesInFlight += packet.WindowBytes;
        PacketsInFlight++;
    }

    /// <summary>Processes an ACK frame.</summary>
    /// <param name="ack">The ACK frame, which must only contain packet numbers that were sent.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="acked">The list that receives the newly acknowledged packets.</param>
    /// <param name="lost">The list that receives the packets declared lost.</param>
    /// <returns>
    /// The number of spurious losses, which are packets that this frame acknowledges after they were declared lost.
    /// </returns>
    public int OnAck(AckFrame ack, long nowUs, List<SentPacket> acked, List<SentPacket> lost)
    {
        var before = acked.Count;
        foreach (var range in ack.Ranges)
        {
            for (var i = IndexOf(range.Start); i < _sent.Count && _sent[i].Number < range.End; i++)
            {
                if (!_sent[i].IsResolved)
                    Resolve(_sent[i], acked);
            }
        }
        LargestAcked = Math.Max(LargestAcked, ack.Largest);
        if (acked.Count > before)
            UpdateRtt(ack, nowUs, acked, before);
        var spurious = _reordering.OnAck(ack, acked.Count - before);
        DetectLost(nowUs, lost);
        Trim();
        return spurious;
    }

    /// <summary>
    /// Marks packets as lost if they exceed the reordering threshold or the time threshold (RFC 9002, section 6.1).
    /// </summary>
    public void DetectLost(long nowUs, List<SentPacket> lost)
    {
        LossTimeUs = long.MaxValue;
        var delayUs = Math.Max(
            _reordering.TimeThresholdEighths * Math.Max(rtt.SmoothedUs, rtt.LatestUs) / 8,
            RttEstimator.GranularityUs
        );
        for (var i = _head; i < _sent.Count && _sent[i].Number < LargestAcked; i++)
        {
            var packet = _sent[i];
            if (packet.IsResolved)
                continue;
            if (packet.Number <= LargestAcked - _reordering.PacketThreshold || packet.SentAtUs + delayUs <= nowUs)
            {
                _reordering.OnLost(packet.Number);
                Resolve(packet, lost);
            }
            else
                LossTimeUs = Math.Min(LossTimeUs, packet.SentAtUs + delayUs);
        }
        Trim();
    }

    /// <summary>Handles a probe timeout by selecting the oldest packets in flight, whose frames the caller retransmits.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="oldest">The list that receives up to <paramref name="count"/> packets. The packets remain in flight.</param>
    /// <param name="count">The maximum number of packets to select.</param>
    public void OnProbeTimeout(long nowUs, List<SentPacket> oldest, int count)
    {
        ProbeCount++;
        _waitingSinceUs = nowUs;
        // Give priority to the packets that were sent after previous probe timeouts. They carry the oldest stream data, which the
        // receiver needs before it can deliver anything else.
        for (var i = _head; i < _sent.Count && oldest.Count < count; i++)
        {
            if (_sent[i] is { IsResolved: false, IsRequeued: false, Paths: PathSelection.Both or PathSelection.All })
                oldest.Add(_sent[i]);
        }
        for (var i = _head; i < _sent.Count && oldest.Count < count; i++)
        {
            if (_sent[i] is { IsResolved: false, IsRequeued: false, Paths: PathSelection.Primary or PathSelection.Secondary })
                oldest.Add(_sent[i]);
        }
    }

    /// <summary>
    /// Declares the oldest packets lost until at most <paramref name="maxInFlight"/> remain in flight, which bounds the memory
    /// used by a dead link.
    /// </summary>
    public void AbandonOldest(int maxInFlight, List<SentPacket> lost)
    {
        for (var i = _head; i < _sent.Count && PacketsInFlight > maxInFlight; i++)
        {
            if (!_sent[i].IsResolved)
                Resolve(_sent[i], lost);
        }
        Trim();
    }

    private void UpdateRtt(AckFrame ack, long nowUs, List<SentPacket> acked, int first)
    {
        ProbeCount = 0;
        _waitingSinceUs = nowUs;
        for (var i = first; i < acked.Count; i++)
        {
            // Take an RTT sample only if the ACK frame's largest packet number is acknowledged for the first time (RFC 9002,
            // section 5.1).
            if (acked[i].Number == ack.Largest)
                rtt.OnSample(nowUs - acked[i].SentAtUs, ack.DelayUs, maxAckDelayUs);
        }
    }

    private void Resolve(SentPacket packet, List<SentPacket> destination)
    {
        packet.IsResolved = true;
        BytesInFlight -= packet.WindowBytes;
        PacketsInFlight--;
        Invariant.That(BytesInFlight >= 0 && PacketsInFlight >= 0);
        destination.Add(packet);
    }

    private void Trim()
    {
        while (_head < _sent.Count && _sent[_head].IsResolved)
            Pool.Push(_sent[_head++]);
        if (_head < 256 && _head < _sent.Count)
            return;
        if (_head * 2 < _sent.Count)
            return;
        _sent.RemoveRange(0, _head);
        _head = 0;
    }

    private int IndexOf(long number)
    {
        var low = _head;
        var high = _sent.Count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (_sent[middle].Number >= number)
                high = middle;
            else
                low = middle + 1;
        }
        return low;
    }
}
