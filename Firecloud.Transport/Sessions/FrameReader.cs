// The lock of the owning link protects this class.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

internal enum FrameResult
{
    Ok,
    Malformed, // The rest of the datagram is dropped.
    Violation, // The peer violated the protocol limits, so the session must be closed.
}

/// <summary>Parses the frames of received packets and dispatches them to the components of the session.</summary>
/// <param name="associations">The association table, which receives STREAM and control frames.</param>
/// <param name="sent">The sent packet tracker, which receives ACK frames.</param>
/// <param name="envelope">The packet envelope, which provides the next unused packet number.</param>
/// <param name="liveness">The failure detector, which is notified of completed round trips.</param>
/// <param name="counters">The counters of the session.</param>
internal sealed class FrameReader(
    AssociationTable associations,
    SentPackets sent,
    Envelope envelope,
    Liveness liveness,
    SessionCounters counters
)
{
    private readonly AckFrame _ack = new();
    private readonly List<ReadOnlyMemory<byte>> _completed = [];

    /// <summary>Gets whether the peer has closed the session with a BYE frame.</summary>
    public bool PeerLeft { get; private set; }

    /// <summary>Processes all frames of a packet.</summary>
    /// <param name="payload">The decrypted payload of the packet.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="isEliciting">True if the packet contains an ack-eliciting frame.</param>
    public FrameResult Read(ReadOnlySpan<byte> payload, long nowUs, out bool isEliciting)
    {
        isEliciting = false;
        while (!payload.IsEmpty)
        {
            var type = (FrameType)payload[0];
            payload = payload[1..];
            isEliciting |= type is not (FrameType.Ack or FrameType.Padding);
            var result = ReadOne(type, ref payload, nowUs);
            if (result != FrameResult.Ok)
                return result;
        }
        return FrameResult.Ok;
    }

    private FrameResult ReadOne(FrameType type, ref ReadOnlySpan<byte> from, long nowUs)
    {
        switch (type)
        {
            case FrameType.Ack:
                if (!_ack.TryRead(ref from))
                    return FrameResult.Malformed;
                if (_ack.Largest >= envelope.NextNumber)
                    return FrameResult.Violation; // The peer acknowledged a packet that was never sent.
                if (sent.OnAck(_ack, nowUs))
                    liveness.OnRoundTrip(owesMore: sent.BytesInFlight > 0, nowUs);
                return FrameResult.Ok;
            case FrameType.Padding:
                from = from.TrimStart((byte)FrameType.Padding);
                return FrameResult.Ok;
            case FrameType.Ping:
                return FrameResult.Ok;
            case FrameType.Bye:
                PeerLeft = true;
                return FrameResult.Ok;
            case FrameType.Open:
                if (!Varint.TryRead(ref from, out var opened))
                    return FrameResult.Malformed;
                return associations.OnOpen(opened, nowUs) ? FrameResult.Ok : FrameResult.Violation;
            case FrameType.OpenOk:
                if (!Varint.TryRead(ref from, out var accepted))
                    return FrameResult.Malformed;
                if (associations.Find(accepted) is { } association)
                    AssociationTable.OnAccepted(association);
                return FrameResult.Ok;
            case FrameType.Close:
                return ReadClose(ref from, nowUs);
            case FrameType.Stream:
                return ReadStream(ref from, nowUs);
            default:
                return FrameResult.Malformed;
        }
    }

    private FrameResult ReadClose(ref ReadOnlySpan<byte> from, long nowUs)
    {
        if (!Varint.TryRead(ref from, out var id) || !Varint.TryRead(ref from, out var end) || from.IsEmpty)
        {
            return FrameResult.Malformed;
        }
        var atOnce = from[0] != 0;
        from = from[1..];
        if (associations.Find(id) is not { } association)
            return FrameResult.Ok;
        association.PeerEnd = atOnce ? association.Receiver.Next : end;
        associations.OnUsed(association, nowUs);
        return FrameResult.Ok;
    }

    private FrameResult ReadStream(ref ReadOnlySpan<byte> from, long nowUs)
    {
        if (
            !Varint.TryRead(ref from, out var id)
            || !Varint.TryRead(ref from, out var offset)
            || !Varint.TryRead(ref from, out var length)
            || length > from.Length
        )
        {
            return FrameResult.Malformed;
        }
        var data = from[..(int)length];
        from = from[(int)length..];
        if (associations.Find(id) is not { } association)
            return FrameResult.Ok; // Ignore late data for an association that is already closed.
        // Stream data implies that the peer accepted the association, even if its OPEN_OK frame was lost or reordered.
        AssociationTable.OnAccepted(association);
        if (!association.Receiver.TryReceive(offset, data, _completed))
            return FrameResult.Violation;
        counters.MessagesIn += _completed.Count;
        if (association.State == AssociationState.Open)
        {
            foreach (var message in _completed)
                association.Sink?.Deliver(message);
        }
        _completed.Clear();
        associations.OnUsed(association, nowUs);
        return FrameResult.Ok;
    }
}
