// A packet contains a pending acknowledgement, then control frames, and then stream data from the associations in round-robin
// order. Data is sent only if the congestion window or a probe timeout allows it. The lock of the owning link protects this
// class.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>Builds the datagrams of a session, one at a time.</summary>
/// <param name="envelope">The packet envelope, which adds the header and the packet protection.</param>
/// <param name="associations">The association table, which supplies control frames and stream data.</param>
/// <param name="received">The received packet tracker, which supplies acknowledgements.</param>
/// <param name="sent">The tracker of sent packets.</param>
/// <param name="path">The path state, which provides the MTU, the RTT and the loss rate.</param>
/// <param name="liveness">The failure detector, which reports whether the peer is reachable.</param>
/// <param name="keepalive">The keep-alive timer.</param>
internal sealed class PacketBuilder(
    Envelope envelope,
    AssociationTable associations,
    ReceivedPackets received,
    SentPackets sent,
    PathState path,
    Liveness liveness,
    Keepalive keepalive
)
{
    /// <summary>The minimum free space in a packet, in bytes, for which a STREAM frame is written.</summary>
    private const int MinStreamRoom = FrameWriter.StreamOverhead + 16;

    private bool _isRepeating;
    private int _turn;

    /// <summary>Gets the paths over which the most recently built datagram must be sent.</summary>
    public SentWay Way { get; private set; }

    // If the peer is unreachable or the congestion window is full, only probe packets may be sent.
    private bool MaySendData =>
        sent.ProbesLeft > 0 || (keepalive.IsDue && !liveness.Reachable) || (liveness.Reachable && !sent.FillWindow);

    // Path MTU probes are large, so they are sent only on a link that is reachable and in use.
    private bool IsMtuProbeDue =>
        path.Mtu.ProbeSize > 0
        && liveness.Reachable
        && associations.AreInUse
        && path.Rtt.HasSample
        && sent.ProbesLeft == 0
        && !sent.FillWindow;

    // After two probe timeouts, use the base datagram size, because the path may drop only large datagrams.
    private int DatagramLimit => sent.ProbeTimeouts < 2 ? path.Mtu.Size : PathMtu.Base;

    private bool HasData => sent.ProbesLeft > 0 || keepalive.IsDue || associations.Control.Count > 0 || associations.HaveData;

    /// <summary>Returns true if <see cref="Build"/> would produce a datagram now.</summary>
    public bool WantsToSend(long nowUs) => received.IsAckDue(nowUs) || (MaySendData && HasData) || IsMtuProbeDue;

    /// <summary>Builds the next datagram.</summary>
    /// <param name="datagram">
    /// The destination buffer, which must hold <see cref="SessionSettings.MaxDatagramBytes"/> bytes and at least
    /// <see cref="PathMtu.Base"/> bytes.
    /// </param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The length of the datagram in bytes, or 0 if there is nothing to send.</returns>
    public int Build(Span<byte> datagram, long nowUs)
    {
        if (!WantsToSend(nowUs))
            return 0;
        var probeSize = IsMtuProbeDue ? path.Mtu.ProbeSize : 0;
        Way = probeSize > 0 ? SentWay.Route : NextWay(nowUs);
        var writer = new FrameWriter(envelope.Payload(datagram, probeSize > 0 ? probeSize : DatagramLimit));
        // Repeat the acknowledgement in packets that use redundant paths, because the previous acknowledgement may have been lost
        // on the primary path.
        if (received.IsAckPending || (Way is SentWay.Both or SentWay.All && received.Any))
            received.WriteAck(ref writer, nowUs);
        if (probeSize > 0)
            WriteMtuProbe(ref writer, nowUs);
        else if (MaySendData && HasData)
            WriteData(ref writer, nowUs);
        if (writer.Length == 0)
            return 0;
        writer.PadTo(Session.MinPayload);
        return envelope.Close(datagram, writer.Length);
    }

    private SentWay NextWay(long nowUs)
    {
        var detour = sent.WayAt(nowUs);
        if (MaySendData && (sent.ProbesLeft > 0 || !liveness.Reachable))
        {
            return sent.ProbeTimeouts > 1 || detour == SentWay.All ? SentWay.All : SentWay.Both;
        }
        // Only probe packets use all paths, because duplicating all traffic would worsen congestion.
        return detour == SentWay.All ? SentWay.Route : detour;
    }

    private void WriteData(ref FrameWriter writer, long nowUs)
    {
        var packet = sent.Rent();
        var before = writer.Length;
        if (keepalive.IsDue || sent.ProbesLeft > 0)
        {
            writer.Ping();
            keepalive.OnAsked(nowUs);
        }
        while (writer.Left >= FrameWriter.MaxControlSize && associations.Control.TryDequeue(out var frame))
        {
            WriteControl(ref writer, frame, packet);
        }
        WriteStreams(ref writer, packet);
        sent.UseProbe();
        if (writer.Length == before)
        {
            sent.Return(packet);
            return;
        }
        Note(packet, writer.Length, isMtuProbe: false, nowUs);
        RepeatLastOfBurst(packet);
    }

    // If the last packet of a burst is lost, no later packet reveals the loss, so recovery needs a probe timeout of many round
    // trips. That packet is therefore sent twice on a path with random loss. It is not duplicated on a congested path, where
    // copies would add to the congestion.
    private void RepeatLastOfBurst(SentPacket packet)
    {
        if (HasData)
            return;
        var helps = path.LosesByChance && liveness.Reachable && sent.BytesInFlight < CongestionWindow.LeastBytes;
        _isRepeating = !_isRepeating && packet.Frames.Count > 0 && helps;
        if (_isRepeating)
            sent.Repeat(packet);
    }

    // The probe carries no data, because it is likely to be lost and must not delay any message.
    private void WriteMtuProbe(ref FrameWriter writer, long nowUs)
    {
        writer.Ping();
        writer.PadTo(writer.Length + writer.Left);
        Note(sent.Rent(), writer.Length, isMtuProbe: true, nowUs);
    }

    private void Note(SentPacket packet, int payload, bool isMtuProbe, long nowUs)
    {
        (packet.Number, packet.SentAtUs, packet.Way) = (envelope.NextNumber, nowUs, Way);
        (packet.Requeued, packet.Done) = (false, false);
        (packet.Bytes, packet.IsMtuProbe) = (payload + envelope.Overhead, isMtuProbe);
        sent.OnSent(packet);
        if (!isMtuProbe)
            liveness.OnAsked(nowUs);
    }

    private static void WriteControl(ref FrameWriter writer, in FrameRecord frame, SentPacket packet)
    {
        switch (frame.Type)
        {
            // Do not retransmit the OPEN frame of an association that has been closed in the meantime. A CLOSE frame follows.
            case FrameType.Open when frame.Association is { State: AssociationState.Closed }:
                return;
            case FrameType.Close:
                writer.Close(frame.Id, frame.Offset, atOnce: frame.Length == 1);
                break;
            default:
                writer.Open(frame.Type, frame.Id);
                break;
        }
        packet.Frames.Add(frame);
    }

    private void WriteStreams(ref FrameWriter writer, SentPacket packet)
    {
        var all = associations.All;
        for (var i = 0; i < all.Count && writer.Left >= MinStreamRoom; i++)
        {
            var association = all[(_turn + i) % all.Count];
            if (association.State == AssociationState.Opening)
                continue;
            // The sender returns lost data one range at a time, so loop until it has no more data or the datagram is full.
            while (writer.Left >= MinStreamRoom && association.Sender.HasData)
            {
                var count = writer.Stream(association.Id, association.Sender, out var offset);
                if (count == 0)
                    break;
                packet.Frames.Add(new FrameRecord(FrameType.Stream, association.Id, association, offset, count));
            }
        }
        if (all.Count > 0)
            _turn = (_turn + 1) % all.Count;
    }
}
