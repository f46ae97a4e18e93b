using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Runtime;

/// <summary>Converts between messages and frames in one epoch of this node's cluster.</summary>
internal sealed class FrameCodec(Configuration configuration, SharedNodeState shared)
{
    private readonly Codec _codec = new(configuration.Members.Count, configuration.Shards, configuration.Epoch)
    {
        AllowsForeignBallots = configuration.Placement.HasOtherCells,
    };

    private ulong ClusterId => shared.ClusterId;

    public Frame Encode(object message) => Encode(message, ClusterId);

    /// <summary>Encodes a message without the optional fields that are newer than the given protocol version.</summary>
    public Frame EncodeForVersion(object message, byte maxVersion) => Encode(message, ClusterId, maxVersion);

    /// <summary>
    /// Encodes a message without copying the bytes. The frame must be sent before this thread encodes another message.
    /// </summary>
    public OutgoingFrame EncodeToSend(object message, byte maxVersion = byte.MaxValue) =>
        new(_codec.EncodeToSpan(message, ClusterId, maxVersion), MayBeOvertaken(message));

    private Frame Encode(object message, ulong clusterId, byte maxVersion = byte.MaxValue) =>
        new(_codec.EncodeToSpan(message, clusterId, maxVersion).ToArray()) { MayBeOvertaken = MayBeOvertaken(message) };

    // Allow later frames to overtake the messages that can contain a large commit. Gateway requests can also contain one, but
    // must stay in order, because a coordinator drops a batch of requests that arrives out of order.
    private static bool MayBeOvertaken(object message) =>
        message is ReplicaRequest or ReplicaResponse or RecordsResponse or RangeSlice;

    /// <summary>
    /// Encodes a message without a cluster ID, so that any node can decode it regardless of the cluster that it belongs to.
    /// </summary>
    public Frame EncodeWithoutClusterId(object message) => Encode(message, clusterId: 0);

    /// <summary>Returns true if the frame was encoded in a different epoch, in which case its content must be ignored.</summary>
    public bool IsFromOtherEpoch(Frame frame)
    {
        var bytes = frame.Bytes.Span;
        var epoch = Codec.PeekEpoch(bytes);
        // A frame without an epoch is either valid in every epoch or malformed, which the decoder reports.
        return epoch != 0 && !Rules.Protocol.Reconfiguration.MayProcess(Codec.PeekKind(bytes), epoch, configuration.Epoch);
    }

    /// <summary>Decodes a frame. Returns false if the frame is malformed or comes from another cluster or epoch.</summary>
    public bool TryDecode(Frame frame, out object message) => TryDecode(frame, frame.MayBeFromClient, out message);

    /// <summary>Decodes a frame. If it comes from a client, the decoder also limits the number of items.</summary>
    public bool TryDecode(Frame frame, bool isFromClient, out object message)
    {
        message = "";
        var senderClusterId = Codec.PeekClusterId(frame.Bytes.Span);
        if ((senderClusterId != 0 && ClusterId != 0 && senderClusterId != ClusterId) || IsFromOtherEpoch(frame))
            return false;
        try
        {
            message = _codec.Decode(frame.Bytes.Span, isFromClient);
            return true;
        }
        // Decoding changes no state, so a client's frame that does not fit into the heap can be dropped. The client retries.
        catch (Exception e) when (e is MalformedBytesException || (e is OutOfMemoryException && isFromClient))
        {
            shared.LogUndecodableMessage(e.Message);
            return false;
        }
    }
}
