// Encodes and decodes a Frame in the protobuf envelope of Akka.Remote (AkkaProtocolMessage, AckAndEnvelopeContainer and
// RemoteEnvelope in WireFormats.proto), so that either endpoint can use Akka.Remote instead of the fast path.
using System.Buffers;
using System.Buffers.Binary;
using Firecloud.Common.Primitives;
using Firecloud.Transport.Addresses;

namespace Firecloud.Transport.Remoting;

/// <summary>A decoded envelope that contains one frame. All properties are slices of the received message.</summary>
internal readonly ref struct FrameEnvelope
{
    /// <summary>
    /// The maximum message size, in bytes, for which a pooled array is used. Larger messages are not pooled because a pooled
    /// array can be twice the requested size.
    /// </summary>
    public const int MaxPooledBytes = 32 * 1024;

    private const int SequenceBytes = 1 + sizeof(ulong);
    private const byte ShuttingDownCommand = 4; // DISASSOCIATE_SHUTTING_DOWN

    // The protobuf tags of Akka's fields. Each tag is the field number followed by a 3-bit wire type.
    private const byte PayloadTag = 1 << 3 | 2;
    private const byte InstructionTag = 2 << 3 | 2;
    private const byte CommandTag = 1 << 3;
    private const byte AckTag = 1 << 3 | 2;
    private const byte EnvelopeTag = 2 << 3 | 2;
    private const byte RecipientTag = 1 << 3 | 2;
    private const byte MessageTag = 2 << 3 | 2;
    private const byte SenderTag = 4 << 3 | 2;
    private const byte SequenceTag = 5 << 3 | 1;
    private const byte PathTag = 1 << 3 | 2;
    private const byte ContentTag = 1 << 3 | 2;
    private const byte SerializerTag = 2 << 3;

    private FrameEnvelope(ReadOnlySpan<byte> to, bool hasSender, ReadOnlySpan<byte> from, ReadOnlySpan<byte> frame)
    {
        To = to;
        HasSender = hasSender;
        From = from;
        Frame = frame;
    }

    /// <summary>
    /// Gets the control message with which Akka.Remote announces that its actor system is terminating. Without this message, the
    /// peer keeps its actors and buffers for the sender, because the sender might reconnect.
    /// </summary>
    public static byte[] ShutdownNotice => [InstructionTag, 2, CommandTag, ShuttingDownCommand];

    /// <summary>Gets the full path of the recipient actor, including its address.</summary>
    public ReadOnlySpan<byte> To { get; }

    /// <summary>Gets whether the envelope has a sender field. The path in that field can still be empty.</summary>
    public bool HasSender { get; }

    /// <summary>Gets the path of the sender, or an empty span if there is no sender.</summary>
    public ReadOnlySpan<byte> From { get; }

    public ReadOnlySpan<byte> Frame { get; }

    /// <summary>Returns true if a message is addressed to an actor, and false for a control message of Akka.Remote.</summary>
    public static bool IsForActor(ReadOnlySpan<byte> message)
    {
        if (!TryReadField(ref message, PayloadTag, out var payload))
            return false;
        TryReadField(ref payload, AckTag, out _);
        return !payload.IsEmpty && payload[0] == EnvelopeTag;
    }

    /// <summary>
    /// Encodes a frame in an envelope. The array is rented from the shared pool if the size is at most
    /// <see cref="MaxPooledBytes"/>.
    /// </summary>
    public static ArraySegment<byte> Write(ReadOnlySpan<byte> to, ReadOnlySpan<byte> from, ReadOnlySpan<byte> frame)
    {
        var serializer = Leb128.GetSize(TransportConstants.FrameSerializerId);
        var content = SizeOfField(frame.Length) + 1 + serializer;
        var recipient = SizeOfField(to.Length);
        var sender = from.IsEmpty ? 0 : SizeOfField(from.Length);
        var envelope = SizeOfField(recipient) + SizeOfField(content) + (from.IsEmpty ? 0 : SizeOfField(sender)) + SequenceBytes;
        var length = SizeOfField(SizeOfField(envelope));
        var array = length <= MaxPooledBytes ? ArrayPool<byte>.Shared.Rent(length) : GC.AllocateUninitializedArray<byte>(length);
        var message = new ArraySegment<byte>(array, 0, length);
        var rest = message.AsSpan();
        WriteTagAndVarint(ref rest, PayloadTag, SizeOfField(envelope));
        WriteTagAndVarint(ref rest, EnvelopeTag, envelope);
        WriteTagAndVarint(ref rest, RecipientTag, recipient);
        WriteField(ref rest, PathTag, to);
        WriteTagAndVarint(ref rest, MessageTag, content);
        WriteField(ref rest, ContentTag, frame);
        WriteTagAndVarint(ref rest, SerializerTag, TransportConstants.FrameSerializerId);
        if (!from.IsEmpty)
        {
            WriteTagAndVarint(ref rest, SenderTag, sender);
            WriteField(ref rest, PathTag, from);
        }
        rest[0] = SequenceTag;
        // Akka uses ulong.MaxValue as the sequence number of ordinary (non-system) messages.
        BinaryPrimitives.WriteUInt64LittleEndian(rest[1..], ulong.MaxValue);
        return message;
    }

    /// <summary>Decodes a message that contains exactly one frame and no other data.</summary>
    /// <returns>False for any other message, which Akka.Remote must decode instead.</returns>
    public static bool TryRead(ReadOnlySpan<byte> message, out FrameEnvelope result)
    {
        result = default;
        if (!TryReadField(ref message, PayloadTag, out var payload) || !message.IsEmpty)
            return false;
        if (!TryReadField(ref payload, EnvelopeTag, out var envelope) || !payload.IsEmpty)
            return false;
        if (
            !TryReadField(ref envelope, RecipientTag, out var recipient)
            || !TryReadField(ref recipient, PathTag, out var to)
            || !recipient.IsEmpty
        )
            return false;
        if (!TryReadField(ref envelope, MessageTag, out var content) || !TryReadField(ref content, ContentTag, out var frame))
            return false;
        if (!Leb128.TryRead(ref content, out var tag) || tag != SerializerTag || !Leb128.TryRead(ref content, out var serializer))
            return false;
        if (serializer != TransportConstants.FrameSerializerId || !content.IsEmpty)
            return false;
        ReadOnlySpan<byte> from = default;
        var hasSender = TryReadField(ref envelope, SenderTag, out var sender);
        if (hasSender && (!TryReadField(ref sender, PathTag, out from) || !sender.IsEmpty))
            return false;
        if (envelope.Length != SequenceBytes || envelope[0] != SequenceTag)
            return false;
        if (BinaryPrimitives.ReadUInt64LittleEndian(envelope[1..]) != ulong.MaxValue)
            return false;
        result = new FrameEnvelope(to, hasSender, from, frame);
        return true;
    }

    /// <summary>
    /// Decodes the frame in a message that <see cref="MessageGuard"/> has accepted. Unlike <see cref="TryRead"/>, the method
    /// accepts any order of the fields and ignores an acknowledgement.
    /// </summary>
    /// <returns>False if the message contains no frame.</returns>
    public static bool TryReadChecked(ReadOnlySpan<byte> message, out FrameEnvelope result)
    {
        var envelope = GetField(GetField(message, PayloadTag), EnvelopeTag);
        var content = GetField(envelope, MessageTag);
        var from = GetField(GetField(envelope, SenderTag), PathTag);
        var to = GetField(GetField(envelope, RecipientTag), PathTag);
        result = new FrameEnvelope(to, hasSender: !from.IsEmpty, from, GetField(content, ContentTag));
        return ProtoReader.Find(content, SerializerTag >> 3).Number == TransportConstants.FrameSerializerId;
    }

    private static ReadOnlySpan<byte> GetField(ReadOnlySpan<byte> message, byte tag) => ProtoReader.Find(message, tag >> 3).Bytes;

    private static int SizeOfField(int length) => 1 + Leb128.GetSize((ulong)length) + length;

    private static void WriteTagAndVarint(ref Span<byte> rest, byte tag, int number)
    {
        rest[0] = tag;
        rest = rest[(1 + Leb128.Write(rest[1..], (ulong)number))..];
    }

    private static void WriteField(ref Span<byte> rest, byte tag, ReadOnlySpan<byte> bytes)
    {
        WriteTagAndVarint(ref rest, tag, bytes.Length);
        bytes.CopyTo(rest);
        rest = rest[bytes.Length..];
    }

    // Reads the next length-delimited field if it has the given tag.
    private static bool TryReadField(scoped ref ReadOnlySpan<byte> rest, byte tag, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (rest.IsEmpty || rest[0] != tag)
            return false;
        var afterTag = rest[1..];
        if (!Leb128.TryRead(ref afterTag, out var length) || length > (ulong)afterTag.Length)
            return false;
        bytes = afterTag[..(int)length];
        rest = afterTag[bytes.Length..];
        return true;
    }
}
