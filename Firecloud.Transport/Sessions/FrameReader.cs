// This class is not thread-safe. Callers must hold the lock of the PeerLink that owns the session.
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
/// <param name="envelope">The source of the next unused packet number, against which ACK frames are validated.</param>
/// <param name="liveness">The failure detector, which is notified of completed round trips.</param>
/// <param name="counters">The counters of the session.</param>
internal sealed class FrameReader(
    AssociationTable associations,
    SentPackets sent,
    PacketEnvelope envelope,
    FailureDetector liveness,
    SessionCounters counters
)
{
    // The capacity that the list of completed messages may keep. No budget covers the list.
    private const int MaxRetainedCapacity = 1024;

    private readonly AckFrame _ack = new();
    private readonly List<ReadOnlyMemory<byte>> _completed = [];

    /// <summary>Gets whether the peer has closed the session with a BYE frame.</summary>
    public bool IsClosedByPeer { get; private set; }

    /// <summary>Processes all frames of a packet.</summary>
    /// <param name="payload">The decrypted payload of the packet.</param>
    /// <param name="arrivedUs">The time at which the packet reached this machine, in microseconds.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="isAckEliciting">True if the packet contains an ack-eliciting frame.</param>
    public FrameResult Read(ReadOnlySpan<byte> payload, long arrivedUs, long nowUs, out bool isAckEliciting)
    {
        isAckEliciting = false;
        while (!payload.IsEmpty)
        {
            var type = (FrameType)payload[0];
            payload = payload[1..];
            isAckEliciting |= type is not (FrameType.Ack or FrameType.Padding);
            var result = ReadFrame(type, ref payload, arrivedUs, nowUs);
            if (result != FrameResult.Ok)
                return result;
        }
        return FrameResult.Ok;
    }

    private FrameResult ReadFrame(FrameType type, ref ReadOnlySpan<byte> source, long arrivedUs, long nowUs)
    {
        switch (type)
        {
            case FrameType.Ack:
                if (!_ack.TryRead(ref source))
                    return FrameResult.Malformed;
                if (_ack.Largest >= envelope.NextNumber)
                    return FrameResult.Violation; // The peer acknowledged a packet that was never sent.
                if (sent.OnAck(_ack, arrivedUs, nowUs))
                    liveness.OnRoundTrip(hasUnackedPackets: sent.BytesInFlight > 0, nowUs);
                return FrameResult.Ok;
            case FrameType.Padding:
                source = source.TrimStart((byte)FrameType.Padding);
                return FrameResult.Ok;
            case FrameType.Ping:
                return FrameResult.Ok;
            case FrameType.Bye:
                IsClosedByPeer = true;
                return FrameResult.Ok;
            case FrameType.Open:
                if (!Varint.TryRead(ref source, out var opened))
                    return FrameResult.Malformed;
                return associations.OnOpen(opened, nowUs) ? FrameResult.Ok : FrameResult.Violation;
            case FrameType.OpenOk:
                if (!Varint.TryRead(ref source, out var accepted))
                    return FrameResult.Malformed;
                if (associations.Find(accepted) is { } association)
                    AssociationTable.OnAccepted(association);
                return FrameResult.Ok;
            case FrameType.Close:
                return ReadClose(ref source, nowUs);
            case FrameType.Stream:
                return ReadStream(ref source, nowUs);
            default:
                return FrameResult.Malformed;
        }
    }

    private FrameResult ReadClose(ref ReadOnlySpan<byte> source, long nowUs)
    {
        if (!Varint.TryRead(ref source, out var id) || !Varint.TryRead(ref source, out var end) || source.IsEmpty)
        {
            return FrameResult.Malformed;
        }
        var abort = source[0] != 0;
        source = source[1..];
        if (associations.Find(id) is not { } association)
            return FrameResult.Ok;
        association.PeerFinalSize = abort ? association.Receiver.NextOffset : end;
        associations.OnFrameReceived(association, nowUs);
        return FrameResult.Ok;
    }

    private FrameResult ReadStream(ref ReadOnlySpan<byte> source, long nowUs)
    {
        if (
            !Varint.TryRead(ref source, out var id)
            || !Varint.TryRead(ref source, out var offset)
            || !Varint.TryRead(ref source, out var length)
            || length > source.Length
        )
        {
            return FrameResult.Malformed;
        }
        var data = source[..(int)length];
        source = source[(int)length..];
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
        if (_completed.Capacity > MaxRetainedCapacity)
            _completed.Capacity = MaxRetainedCapacity;
        associations.OnFrameReceived(association, nowUs);
        return FrameResult.Ok;
    }
}
