// Loss recovery follows RFC 9002. This class does no I/O, and the lock of the owning link protects it.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>
/// Tracks each sent packet until it is acknowledged or lost, and queues the frames of lost packets for retransmission.
/// </summary>
/// <param name="loss">The loss detection state, which holds the packets in flight.</param>
/// <param name="path">The path state, which is updated on each acknowledgement and loss.</param>
/// <param name="associations">The association table, which retransmits lost frames.</param>
/// <param name="owner">The session owner, which is notified of path MTU black holes.</param>
/// <param name="counters">The counters of the session.</param>
internal sealed class SentPackets(
    LossDetection loss,
    PathState path,
    AssociationTable associations,
    ISessionOwner owner,
    SessionCounters counters
)
{
    private const int MaxIdleProbes = 20;

    /// <summary>
    /// The maximum number of probe packets that are kept in flight while the peer is unreachable. Some must be kept so that their
    /// acknowledgements can be recognized.
    /// </summary>
    private const int MaxUnreachableProbes = 8;

    /// <summary>The number of bytes in flight that is too small to fill a queue, and cheap to send twice.</summary>
    private const int SmallFlightBytes = 4_096;

    private readonly List<SentPacket> _acked = [];
    private readonly List<SentPacket> _lost = [];
    private FallbackPath _fallbackPath = new();

    /// <summary>
    /// Gets the number of probe packets that may be sent even if the congestion window is full or the peer is unreachable. A
    /// probe timeout sets this allowance.
    /// </summary>
    public int ProbesLeft { get; private set; }

    /// <summary>Gets whether the current probe packets may carry stream data.</summary>
    public bool ProbesCarryData { get; private set; }

    public long BytesInFlight => loss.BytesInFlight;

    /// <summary>Gets whether less than half of another full packet would fit into the congestion window.</summary>
    public bool IsWindowFull => loss.BytesInFlight + (path.Mtu.Size / 2) > path.Congestion.WindowBytes;

    public long LargestAcked => loss.LargestAcked;

    /// <summary>Gets the number of probe timeouts since the last acknowledgement.</summary>
    public int ProbeTimeouts => loss.ProbeCount;

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called, in microseconds, or long.MaxValue if no timer is needed.
    /// </summary>
    public long DeadlineUs => loss.DeadlineUs;

    /// <inheritdoc cref="LossDetection.CountFailedProbes"/>
    public int CountFailedProbes(long nowUs) => loss.CountFailedProbes(nowUs);

    /// <summary>Returns the fallback paths while a fallback is active, and the primary path otherwise.</summary>
    public PathSelection GetPathSelection(long nowUs) => _fallbackPath.GetSelection(nowUs);

    /// <summary>
    /// Rents a packet record from the pool. The caller must pass the record to <see cref="OnSent"/> or <see cref="Return"/>.
    /// </summary>
    public SentPacket Rent() => loss.Pool.TryPop(out var pooled) ? pooled : new SentPacket();

    public void Return(SentPacket packet) => loss.Pool.Push(packet);

    /// <summary>Records that an ack-eliciting packet was sent.</summary>
    public void OnSent(SentPacket packet)
    {
        // The session's own packets lengthen a queue gradually, while acknowledgements keep arriving. A delay that causes a probe
        // timeout, or that affects a packet with few predecessors, has another cause.
        packet.MeasuresBaseRtt = loss.ProbeCount > 0 || loss.BytesInFlight < SmallFlightBytes;
        loss.OnSent(packet);
        path.Congestion.OnSent(loss.BytesInFlight, packet.SentAtUs);
        if (packet.IsMtuProbe)
            path.Mtu.OnProbeSent(packet.Bytes);
    }

    /// <summary>Decrements the number of probe packets that may still be sent. Called for each new data packet.</summary>
    public void UseProbe() => ProbesLeft = Math.Max(0, ProbesLeft - 1);

    /// <summary>Processes an ACK frame.</summary>
    /// <param name="ack">The ACK frame, which must only contain packet numbers that were sent.</param>
    /// <param name="arrivedUs">The time at which the frame reached this machine, in microseconds.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>
    /// True if the frame acknowledges at least one packet for the first time, which counts as a completed round trip.
    /// </returns>
    public bool OnAck(AckFrame ack, long arrivedUs, long nowUs)
    {
        var inFlight = loss.BytesInFlight;
        // A late acknowledgement of a packet that was declared lost also proves that the peer is alive.
        var madeProgress = ack.Largest > loss.LargestAcked;
        var spurious = loss.OnAck(ack, nowUs, _acked, _lost);
        MeasureQueue(ack, arrivedUs);
        path.OnSpuriousLoss(spurious);
        counters.SpuriousLosses += spurious;
        _fallbackPath.OnAck(_acked, _lost, nowUs);
        ProcessLost(nowUs);
        foreach (var packet in _acked)
        {
            path.OnAcked(packet, inFlight, nowUs);
            foreach (var frame in packet.Frames)
                associations.OnAcked(frame);
            packet.Frames.Clear();
        }
        madeProgress |= _acked.Count > 0;
        _acked.Clear();
        if (path.Mtu.DetectBlackHole())
            owner.OnBlackHole();
        return madeProgress;
    }

    /// <summary>Runs time-based loss detection and handles an expired probe timeout.</summary>
    /// <param name="reachable">True if the peer is currently reachable.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnTimer(bool reachable, long nowUs)
    {
        if (nowUs >= loss.LossTimeUs)
        {
            loss.DetectLost(nowUs, _lost);
            ProcessLost(nowUs);
        }
        if (nowUs >= loss.DeadlineUs)
            OnProbeTimeout(reachable, nowUs);
    }

    /// <summary>
    /// Marks all in-flight packets as lost when the peer becomes unreachable. Also resets the congestion window and the path MTU,
    /// because the path may change.
    /// </summary>
    public void OnPeerUnreachable(long nowUs)
    {
        path.OnPathChanged();
        loss.AbandonOldest(0, _lost);
        ProcessLost(nowUs);
        path.Congestion.Reset();
    }

    /// <summary>Queues the frames of a packet to be sent a second time without waiting for loss detection.</summary>
    public void Duplicate(SentPacket packet)
    {
        packet.IsRequeued = true;
        counters.DuplicatedTailPackets++;
        Requeue(packet);
    }

    // The sample excludes the time spent in both endpoints, so that a busy processor is not mistaken for a full link.
    private void MeasureQueue(AckFrame ack, long arrivedUs)
    {
        foreach (var packet in _acked)
        {
            var rttUs = arrivedUs - packet.SentAtUs - ack.DelayUs;
            if (packet.Number == ack.Largest && rttUs > 0)
                path.Queue.OnSample(rttUs, packet.MeasuresBaseRtt);
        }
    }

    private void OnProbeTimeout(bool reachable, long nowUs)
    {
        _lost.Clear();
        if (!associations.AreInUse && loss.ProbeCount >= MaxIdleProbes)
        {
            // The session is idle, so stop probing. Otherwise, the final CLOSE frame to a departed peer would be retransmitted
            // forever.
            loss.AbandonOldest(0, _lost);
            foreach (var packet in _lost)
                packet.Frames.Clear();
            _lost.Clear();
            associations.ControlFrames.Clear();
            return;
        }
        // A large flight may merely wait in a queue, which copies over several paths would lengthen. The acknowledgement of an
        // empty probe shows what was really lost. However, probes carry all data while only their paths are known to work.
        var needsAllPaths = _fallbackPath.GetSelection(nowUs) == PathSelection.All;
        var isCheap = loss.BytesInFlight < SmallFlightBytes && !IsWindowFull;
        ProbesCarryData = reachable && (isCheap || needsAllPaths);
        loss.OnProbeTimeout(nowUs, _lost, ProbesCarryData ? 2 : 0);
        foreach (var packet in _lost)
        {
            packet.IsRequeued = true;
            Requeue(packet);
        }
        _lost.Clear();
        ProbesLeft = reachable ? 2 : 1;
        if (reachable)
            return;
        loss.AbandonOldest(MaxUnreachableProbes, _lost);
        ProcessLost(nowUs);
    }

    private void ProcessLost(long nowUs)
    {
        foreach (var packet in _lost)
        {
            path.OnLost(packet, nowUs);
            if (packet.IsMtuProbe)
                continue;
            counters.Lost++;
            if (!packet.IsRequeued)
                Requeue(packet);
            packet.Frames.Clear();
        }
        _lost.Clear();
    }

    private void Requeue(SentPacket packet)
    {
        foreach (var frame in packet.Frames)
        {
            counters.Retransmitted++;
            associations.QueueRetransmission(frame);
        }
    }
}
