// A packet contains a pending acknowledgement, then control frames, and then stream data from the associations in round-robin
// order. Data is sent only if the congestion window or a probe timeout allows it. The lock of the owning link protects this
// class.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>Builds the datagrams of a session, one at a time.</summary>
/// <param name="envelope">The component that adds the header to each packet and encrypts or checksums it.</param>
/// <param name="associations">The association table, which supplies control frames and stream data.</param>
/// <param name="received">The received packet tracker, which supplies acknowledgements.</param>
/// <param name="sent">The tracker of sent packets.</param>
/// <param name="path">The path state, which provides the MTU, the RTT and the loss rate.</param>
/// <param name="failureDetector">The failure detector, which reports whether the peer is reachable.</param>
/// <param name="keepalive">The keep-alive timer.</param>
internal sealed class PacketBuilder(
    PacketEnvelope envelope,
    AssociationTable associations,
    ReceivedPackets received,
    SentPackets sent,
    PathState path,
    FailureDetector failureDetector,
    Keepalive keepalive
)
{
    /// <summary>The minimum free space, in bytes, that a packet must have for a STREAM frame to be added.</summary>
    private const int MinStreamSpaceBytes = FrameWriter.StreamOverhead + 16;

    /// <summary>The number of bytes in flight from which the last packet of a burst is no longer sent twice.</summary>
    private const int MaxDuplicatingFlightBytes = 16 << 10;

    private bool _isDuplicating;
    private int _roundRobinIndex;

    /// <summary>Gets the paths over which the most recently built datagram must be sent.</summary>
    public PathSelection Paths { get; private set; }

    // If the peer is unreachable or the congestion window is full, only probe packets may be sent.
    private bool CanSendData =>
        sent.ProbesLeft > 0
        || (keepalive.IsDue && !failureDetector.Reachable)
        || (failureDetector.Reachable && !sent.IsWindowFull);

    // Path MTU probes are large, so they are sent only on a link that is reachable and in use.
    private bool IsMtuProbeDue =>
        path.Mtu.ProbeSize > 0
        && failureDetector.Reachable
        && associations.AreInUse
        && path.Rtt.HasSample
        && sent.ProbesLeft == 0
        && !sent.IsWindowFull;

    // After two probe timeouts, fall back to the base datagram size, in case the path is dropping large datagrams.
    private int DatagramLimit => sent.ProbeTimeouts < 2 ? path.Mtu.Size : PathMtu.BaseSize;

    private bool HasData =>
        sent.ProbesLeft > 0 || keepalive.IsDue || associations.ControlFrames.Count > 0 || associations.HasData;

    /// <summary>Returns true if <see cref="Build"/> would produce a datagram now.</summary>
    public bool WantsToSend(long nowUs) => received.IsAckDue(nowUs) || (CanSendData && HasData) || IsMtuProbeDue;

    /// <summary>Builds the next datagram.</summary>
    /// <param name="datagram">
    /// The destination buffer, which must hold <see cref="SessionSettings.MaxDatagramBytes"/> bytes and at least
    /// <see cref="PathMtu.BaseSize"/> bytes.
    /// </param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The length of the datagram in bytes, or 0 if there is nothing to send.</returns>
    public int Build(Span<byte> datagram, long nowUs)
    {
        if (!WantsToSend(nowUs))
            return 0;
        var probeSize = IsMtuProbeDue ? path.Mtu.ProbeSize : 0;
        Paths = probeSize > 0 ? PathSelection.Primary : SelectPaths(nowUs);
        var writer = new FrameWriter(envelope.GetPayloadBuffer(datagram, probeSize > 0 ? probeSize : DatagramLimit));
        // Repeat the acknowledgement in packets that use redundant paths, because the previous acknowledgement may have been lost
        // on the primary path.
        if (received.IsAckPending || (Paths is PathSelection.Both or PathSelection.All && received.HasReceivedAny))
            received.WriteAck(ref writer, nowUs);
        if (probeSize > 0)
            WriteMtuProbe(ref writer, nowUs);
        else if (CanSendData && HasData)
            WriteData(ref writer, nowUs);
        if (writer.Length == 0)
            return 0;
        writer.PadTo(Session.MinPayload);
        return envelope.Finish(datagram, writer.Length);
    }

    private PathSelection SelectPaths(long nowUs)
    {
        var fallback = sent.GetPathSelection(nowUs);
        if (CanSendData && (sent.ProbesLeft > 0 || !failureDetector.Reachable))
        {
            return sent.ProbeTimeouts > 1 || fallback == PathSelection.All ? PathSelection.All : PathSelection.Both;
        }
        // Only retransmissions after a timeout use all paths, because duplicating regular traffic would worsen congestion.
        return fallback == PathSelection.All ? PathSelection.Primary : fallback;
    }

    private void WriteData(ref FrameWriter writer, long nowUs)
    {
        var packet = sent.Rent();
        var startLength = writer.Length;
        if (keepalive.IsDue || sent.ProbesLeft > 0)
        {
            writer.WritePing();
            keepalive.OnAckElicitingSent(nowUs);
        }
        while (writer.Remaining >= FrameWriter.MaxControlSize && associations.ControlFrames.TryDequeue(out var frame))
        {
            WriteControl(ref writer, frame, packet);
        }
        if (sent.ProbesLeft > 0 ? sent.ProbesCarryData : failureDetector.Reachable)
            WriteStreams(ref writer, packet);
        sent.UseProbe();
        if (writer.Length == startLength)
        {
            sent.Return(packet);
            return;
        }
        RecordSent(packet, writer.Length, isMtuProbe: false, nowUs);
        DuplicateTailPacket(packet);
    }

    // Sends the last packet of a burst twice if the path has random loss. No later packet would reveal the loss of that packet,
    // so recovery would have to wait for a probe timeout. A congested path gets no copies, because they would add to the
    // congestion.
    private void DuplicateTailPacket(SentPacket packet)
    {
        if (HasData)
            return;
        var isWorthwhile = path.HasRandomLoss && failureDetector.Reachable && sent.BytesInFlight < MaxDuplicatingFlightBytes;
        _isDuplicating = !_isDuplicating && packet.Frames.Count > 0 && isWorthwhile;
        if (_isDuplicating)
            sent.Duplicate(packet);
    }

    // The probe carries no data, because it is likely to be lost and must not delay any message.
    private void WriteMtuProbe(ref FrameWriter writer, long nowUs)
    {
        writer.WritePing();
        writer.PadTo(writer.Length + writer.Remaining);
        RecordSent(sent.Rent(), writer.Length, isMtuProbe: true, nowUs);
    }

    private void RecordSent(SentPacket packet, int payloadLength, bool isMtuProbe, long nowUs)
    {
        packet.Number = envelope.NextNumber;
        packet.SentAtUs = nowUs;
        packet.Paths = Paths;
        packet.IsRequeued = false;
        packet.IsResolved = false;
        packet.Bytes = payloadLength + envelope.Overhead;
        packet.IsMtuProbe = isMtuProbe;
        sent.OnSent(packet);
        if (!isMtuProbe)
            failureDetector.OnAckElicitingSent(nowUs);
    }

    private static void WriteControl(ref FrameWriter writer, in FrameRecord frame, SentPacket packet)
    {
        switch (frame.Type)
        {
            // Do not retransmit the OPEN frame of an association that has been closed in the meantime. A CLOSE frame follows.
            case FrameType.Open when frame.Association is { State: AssociationState.Closed }:
                return;
            case FrameType.Close:
                writer.WriteClose(frame.Id, frame.Offset, abort: frame.Length == 1);
                break;
            default:
                writer.WriteOpen(frame.Type, frame.Id);
                break;
        }
        packet.Frames.Add(frame);
    }

    private void WriteStreams(ref FrameWriter writer, SentPacket packet)
    {
        var all = associations.All;
        for (var i = 0; i < all.Count && writer.Remaining >= MinStreamSpaceBytes; i++)
        {
            var association = all[(_roundRobinIndex + i) % all.Count];
            if (association.State == AssociationState.Opening)
                continue;
            // Each STREAM frame holds one contiguous range, so add frames until no data is left or the datagram is full.
            while (writer.Remaining >= MinStreamSpaceBytes && association.Sender.HasData)
            {
                var count = writer.WriteStream(association.Id, association.Sender, out var offset);
                if (count == 0)
                    break;
                packet.Frames.Add(new FrameRecord(FrameType.Stream, association.Id, association, offset, count));
            }
        }
        if (all.Count > 0)
            _roundRobinIndex = (_roundRobinIndex + 1) % all.Count;
    }
}
