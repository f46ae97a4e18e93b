// A node identifies a client by the source address of its datagrams, but Akka gives an actor system one fixed address. Behind a
// NAT the two differ, and each node may even see a different source address. The client therefore rewrites its own address in the
// messages that it sends and receives, so that nodes need no special handling for clients behind a NAT.
//
// The field numbers are those of AkkaProtocolMessage in Akka's WireFormats.proto. This class is immutable.
using System.Text;
using Akka.Actor;
using Firecloud.Common.Primitives;
using Google.Protobuf;

namespace Firecloud.Transport.Remoting;

/// <summary>Converts between the address of the local actor system and the address by which one peer knows that system.</summary>
/// <param name="local">The Akka address of the local actor system.</param>
/// <param name="external">The Akka address that the local system claimed in its handshake with the peer.</param>
internal sealed class AddressTranslation(Address local, Address external)
{
    private readonly byte[] _localRoot = Encoding.UTF8.GetBytes($"{local}/");
    private readonly byte[] _externalRoot = Encoding.UTF8.GetBytes($"{external}/");

    private static ReadOnlySpan<int> RecipientPath => [1, 2, 1, 1];

    private static ReadOnlySpan<int> SenderPath => [1, 2, 4, 1];

    private static ReadOnlySpan<int> HandshakeOrigin => [2, 2, 1];

    /// <summary>Converts the path of a local actor to the path that the peer uses.</summary>
    public byte[] ToExternalPath(ReadOnlySpan<byte> path) => ReplaceRoot(path, _localRoot, _externalRoot);

    /// <summary>Converts a path that the peer uses to the path of the local actor.</summary>
    public byte[] ToLocalPath(ReadOnlySpan<byte> path) => ReplaceRoot(path, _externalRoot, _localRoot);

    /// <summary>
    /// Replaces the local address with the external address in an outgoing message's sender path or in an Akka handshake.
    /// </summary>
    public ReadOnlyMemory<byte> TranslateOutgoing(ReadOnlyMemory<byte> message)
    {
        var translated = Replace(message.Span, SenderPath, ToExternalPath) ?? Replace(message.Span, HandshakeOrigin, ToOrigin);
        return translated is null ? message : translated;
    }

    /// <summary>Replaces the external address with the local address in an incoming message's recipient path.</summary>
    public ReadOnlyMemory<byte> TranslateIncoming(ReadOnlyMemory<byte> message) =>
        Replace(message.Span, RecipientPath, ToLocalPath) is { } translated ? translated : message;

    private static byte[] ReplaceRoot(ReadOnlySpan<byte> path, byte[] from, byte[] to) =>
        path.StartsWith(from) ? [.. to, .. path[from.Length..]] : path.ToArray();

    // Returns a copy of a protobuf message in which one nested field is replaced, or null if the message lacks the field.
    private static byte[]? Replace(ReadOnlySpan<byte> message, ReadOnlySpan<int> fields, Func<ReadOnlySpan<byte>, byte[]> replace)
    {
        if (fields.IsEmpty)
            return replace(message);
        var reader = new ProtoReader(message);
        for (var seen = 0u; reader.ReadNext(ref seen); )
        {
            if (reader.Field != fields[0] || !message.Overlaps(reader.Bytes, out var offset))
                continue;
            // Find the start of the field's length prefix, assuming the shortest varint encoding, which Akka always uses. If the
            // preceding byte has its continuation bit set, the prefix is longer than assumed, so give up.
            var start = offset - CodedOutputStream.ComputeLengthSize(reader.Bytes.Length);
            if (message[start - 1] >= 0x80 || Replace(reader.Bytes, fields[1..], replace) is not { } value)
                return null;
            return [.. message[..start], .. EncodeVarint(value.Length), .. value, .. message[(offset + reader.Bytes.Length)..]];
        }
        return null;
    }

    private static byte[] EncodeVarint(int value)
    {
        var bytes = new byte[Leb128.MaxBytes];
        return bytes[..Leb128.Write(bytes, (ulong)value)];
    }

    // Encodes an AddressData message, whose fields are the system, the host, the port and the protocol.
    private byte[] ToOrigin(ReadOnlySpan<byte> origin)
    {
        var reader = new ProtoReader(origin);
        ReadOnlySpan<byte> protocol = [];
        for (var seen = 0u; reader.ReadNext(ref seen); )
        {
            if (reader.Field == 4)
                protocol = reader.Bytes;
        }
        return
        [
            .. EncodeField(1, Encoding.UTF8.GetBytes(external.System)),
            .. EncodeField(2, Encoding.UTF8.GetBytes(external.Host!)),
            3 << 3,
            .. EncodeVarint(external.Port!.Value),
            .. EncodeField(4, protocol),
        ];

        static byte[] EncodeField(int field, ReadOnlySpan<byte> value) =>
            [(byte)(field << 3 | 2), .. EncodeVarint(value.Length), .. value];
    }
}
