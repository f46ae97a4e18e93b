// Encodes and decodes a Frame in the protobuf envelope of Akka.Remote (AkkaProtocolMessage, AckAndEnvelopeContainer and
// RemoteEnvelope in WireFormats.proto), so that either endpoint can use Akka.Remote instead of the fast path.
using System.Buffers;
using System.Buffers.Binary;

namespace Firecloud.Transport.Remoting;

/// <summary>A decoded envelope that contains one frame. All properties are slices of the received message.</summary>
internal readonly ref struct FrameEnvelope
{
    /// <summary>
    /// The maximum message size, in bytes, for which a pooled array is used. Larger messages are not pooled because a pooled
    /// array can be twice the requested size.
    /// </summary>
    public const int MostPooled = 32 * 1024;

    private const int SequenceBytes = 1 + sizeof(ulong);

    // The protobuf tags of Akka's fields. Each tag is the field number followed by a 3-bit wire type.
    private const byte Payload = 1 << 3 | 2;
    private const byte Acknowledgement = 1 << 3 | 2;
    private const byte Envelope = 2 << 3 | 2;
    private const byte Recipient = 1 << 3 | 2;
    private const byte Message = 2 << 3 | 2;
    private const byte Sender = 4 << 3 | 2;
    private const byte Sequence = 5 << 3 | 1;
    private const byte Path = 1 << 3 | 2;
    private const byte Content = 1 << 3 | 2;
    private const byte Serializer = 2 << 3;

    private FrameEnvelope(ReadOnlySpan<byte> to, ReadOnlySpan<byte> from, ReadOnlySpan<byte> frame)
    {
        To = to;
        From = from;
        Frame = frame;
    }

    /// <summary>Gets the full path of the recipient actor, including its address.</summary>
    public ReadOnlySpan<byte> To { get; }

    /// <summary>Gets the path of the sender, or an empty span if there is no sender.</summary>
    public ReadOnlySpan<byte> From { get; }

    public ReadOnlySpan<byte> Frame { get; }

    /// <summary>Returns true if a message is addressed to an actor, and false for a control message of Akka.Remote.</summary>
    public static bool IsForActor(ReadOnlySpan<byte> message)
    {
        if (!Take(ref message, Payload, out var payload))
            return false;
        Take(ref payload, Acknowledgement, out _);
        return !payload.IsEmpty && payload[0] == Envelope;
    }

    /// <summary>
    /// Encodes a frame in an envelope. The array is rented from the shared pool if the size is at most <see cref="MostPooled"/>.
    /// </summary>
    public static ArraySegment<byte> Write(ReadOnlySpan<byte> to, ReadOnlySpan<byte> from, ReadOnlySpan<byte> frame)
    {
        var serializer = SizeOf(FrameSerializer.Number);
        var content = SizeOfField(frame.Length) + 1 + serializer;
        var (recipient, sender) = (SizeOfField(to.Length), from.IsEmpty ? 0 : SizeOfField(from.Length));
        var envelope = SizeOfField(recipient) + SizeOfField(content) + (from.IsEmpty ? 0 : SizeOfField(sender)) + SequenceBytes;
        var length = SizeOfField(SizeOfField(envelope));
        var array = length <= MostPooled ? ArrayPool<byte>.Shared.Rent(length) : GC.AllocateUninitializedArray<byte>(length);
        var message = new ArraySegment<byte>(array, 0, length);
        var rest = message.AsSpan();
        Begin(ref rest, Payload, SizeOfField(envelope));
        Begin(ref rest, Envelope, envelope);
        Begin(ref rest, Recipient, recipient);
        Put(ref rest, Path, to);
        Begin(ref rest, Message, content);
        Put(ref rest, Content, frame);
        Begin(ref rest, Serializer, FrameSerializer.Number);
        if (!from.IsEmpty)
        {
            Begin(ref rest, Sender, sender);
            Put(ref rest, Path, from);
        }
        rest[0] = Sequence;
        // This sequence number marks the message as not being a system message.
        BinaryPrimitives.WriteUInt64LittleEndian(rest[1..], ulong.MaxValue);
        return message;
    }

    /// <summary>Decodes a message that contains exactly one frame and no other data.</summary>
    /// <returns>False for any other message, which Akka.Remote must decode instead.</returns>
    public static bool TryRead(ReadOnlySpan<byte> message, out FrameEnvelope read)
    {
        read = default;
        if (!Take(ref message, Payload, out var payload) || !message.IsEmpty)
            return false;
        if (!Take(ref payload, Envelope, out var envelope) || !payload.IsEmpty)
            return false;
        if (!Take(ref envelope, Recipient, out var recipient) || !Take(ref recipient, Path, out var to) || !recipient.IsEmpty)
            return false;
        if (!Take(ref envelope, Message, out var content) || !Take(ref content, Content, out var frame))
            return false;
        if (!TryVarint(ref content, out var key) || key != Serializer || !TryVarint(ref content, out var serializer))
            return false;
        if (serializer != FrameSerializer.Number || !content.IsEmpty)
            return false;
        ReadOnlySpan<byte> from = default;
        if (Take(ref envelope, Sender, out var sender) && (!Take(ref sender, Path, out from) || !sender.IsEmpty))
            return false;
        if (envelope.Length != SequenceBytes || envelope[0] != Sequence)
            return false;
        if (BinaryPrimitives.ReadUInt64LittleEndian(envelope[1..]) != ulong.MaxValue)
            return false;
        read = new FrameEnvelope(to, from, frame);
        return true;
    }

    private static int SizeOf(int number)
    {
        var size = 1;
        for (; number >= 0x80; number >>= 7)
            size++;
        return size;
    }

    private static int SizeOfField(int length) => 1 + SizeOf(length) + length;

    private static void Begin(ref Span<byte> rest, byte key, int number)
    {
        rest[0] = key;
        var at = 1;
        for (; number >= 0x80; number >>= 7)
            rest[at++] = (byte)(number | 0x80);
        rest[at++] = (byte)number;
        rest = rest[at..];
    }

    private static void Put(ref Span<byte> rest, byte key, ReadOnlySpan<byte> bytes)
    {
        Begin(ref rest, key, bytes.Length);
        bytes.CopyTo(rest);
        rest = rest[bytes.Length..];
    }

    // Reads the next length-delimited field if it has the given tag.
    private static bool Take(scoped ref ReadOnlySpan<byte> rest, byte key, out ReadOnlySpan<byte> bytes)
    {
        bytes = default;
        if (rest.IsEmpty || rest[0] != key)
            return false;
        var behind = rest[1..];
        if (!TryVarint(ref behind, out var length) || length > behind.Length)
            return false;
        bytes = behind[..length];
        rest = behind[length..];
        return true;
    }

    private static bool TryVarint(scoped ref ReadOnlySpan<byte> rest, out int value)
    {
        value = 0;
        for (var i = 0; i < 4 && i < rest.Length; i++)
        {
            value |= (rest[i] & 0x7F) << (7 * i);
            if (rest[i] >= 0x80)
                continue;
            rest = rest[(i + 1)..];
            return true;
        }
        return false;
    }
}
