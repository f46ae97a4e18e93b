// Filters the messages of a peer before Akka.Remote decodes them.
//
// A client may send Akka's handshake, heartbeat and disassociate messages, and messages to the allowed actor paths with the
// allowed serializers. A member may send to any path, but only with the serializers that nodes use. The filter drops system
// messages (such as a remote watch or stop), other serializers, type names that Akka would load, and messages or handshakes that
// impersonate another peer.
//
// The filter parses Akka's protobuf messages (AkkaProtocolMessage in WireFormats.proto and SelectionEnvelope in
// ContainerFormats.proto) strictly. Unknown and duplicate fields are rejected, so that Akka cannot interpret a message
// differently.
using System.Text;
using Akka.Actor;
using Firecloud.Transport.Addresses;

namespace Firecloud.Transport.Remoting;

/// <summary>The reason why a received message is dropped.</summary>
internal enum MessageError
{
    None,

    // The message is malformed, or uses an actor path, serializer or type that the peer is not allowed to use.
    NotAllowed,

    // The message is an Akka system message (watch, stop or deploy) or an acknowledgement of a system message.
    SystemMessage,
    ForeignSender, // The message claims to come from another peer.
}

/// <summary>Defines the messages that a class of peers, such as clients or members, may send.</summary>
/// <param name="paths">
/// The allowed actor paths without an address, for example /user/service. An empty list allows every path.
/// </param>
/// <param name="serializers">The allowed Akka serializer IDs. An empty list allows every serializer.</param>
/// <param name="manifests">
/// The allowed serializer manifests. Manifests are restricted because Akka may interpret a manifest as a type name and load that
/// type.
/// </param>
internal sealed class MessagePermissions(IEnumerable<string> paths, IEnumerable<int> serializers, IEnumerable<string> manifests)
{
    // Allows for the longest host name.
    private const int MaxRecipientPathBytes = 1024;

    private readonly byte[][] _paths = [.. paths.Select(Encoding.ASCII.GetBytes)];
    private readonly int[] _serializers = [.. serializers];
    private readonly byte[][] _manifests = [.. manifests.Select(Encoding.ASCII.GetBytes)];

    /// <summary>Gets whether the peer may send Akka system messages.</summary>
    public bool AllowsSystemMessages { get; init; }

    /// <summary>Gets whether the peer may send messages whose sender has another peer's address.</summary>
    public bool AllowsForeignSenders { get; init; }

    /// <summary>Gets whether the peer is a client, whose actor paths must be short.</summary>
    public bool IsClient { get; init; }

    /// <summary>Gets whether all messages are allowed, so that no filtering is needed.</summary>
    public bool IsUnrestricted => AllowsSystemMessages && AllowsForeignSenders && _paths.Length == 0 && _serializers.Length == 0;

    /// <summary>Returns true if a payload with the given serializer and manifest is allowed.</summary>
    /// <param name="serializer">The Akka serializer ID.</param>
    /// <param name="manifest">The serializer manifest, or an empty span if there is none.</param>
    public bool AllowsContent(ulong serializer, ReadOnlySpan<byte> manifest)
    {
        if (_serializers.Length == 0)
            return true;
        if (serializer > int.MaxValue || !_serializers.AsSpan().Contains((int)serializer))
            return false;
        return manifest.IsEmpty || IsOneOf(_manifests, manifest);
    }

    /// <summary>
    /// Returns true if a full actor path, such as akka.udp://system@host:1/user/service#12, is an allowed recipient.
    /// </summary>
    public bool AllowsPath(ReadOnlySpan<byte> path)
    {
        if (_paths.Length == 0)
            return true;
        var authority = path.IndexOf("://"u8);
        if (authority < 0 || path.Length > MaxRecipientPathBytes)
            return false;
        path = path[(authority + 3)..];
        var local = path.IndexOf((byte)'/');
        if (local < 0)
            return false;
        path = path[local..];
        var uid = path.IndexOf((byte)'#');
        if (uid >= 0)
            path = path[..uid];
        return IsOneOf(_paths, path);
    }

    private static bool IsOneOf(byte[][] list, ReadOnlySpan<byte> text)
    {
        foreach (var item in list)
        {
            if (text.SequenceEqual(item))
                return true;
        }
        return false;
    }
}

/// <summary>Checks the messages of one peer against that peer's permissions.</summary>
/// <param name="permissions">The permissions of the peer.</param>
/// <param name="peer">The authenticated Akka address of the peer.</param>
internal sealed class MessageGuard(MessagePermissions permissions, Address peer)
{
    // The sequence number that Akka uses for messages that are not system messages.
    private const ulong NoSequence = ulong.MaxValue;

    // The ID of Akka's serializer for actor selections, which wrap a payload that has its own serializer.
    private const ulong SelectionSerializerId = 6;

    // The limits of a client's sender path without its address. Akka creates objects for each element of the path, and a node
    // keeps them for every pending request.
    private const int MaxClientPathBytes = 128;
    private const int MaxClientPathElements = 8;

    // Akka's cumulative acknowledgement of sequence number -1 (field 1, 8 bytes), which acknowledges no message.
    private static ReadOnlySpan<byte> EmptyAck => [0x09, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];

    private readonly byte[] _root = Encoding.UTF8.GetBytes($"{peer}/");
    private readonly byte[] _system = Encoding.UTF8.GetBytes(peer.System);
    private readonly byte[] _host = Encoding.UTF8.GetBytes(peer.Host ?? "");
    private readonly ulong _port = (ulong)(peer.Port ?? 0);

    /// <summary>Returns a description of a violation, to be appended to the peer's name in a log message.</summary>
    /// <param name="error">The reason why the message was dropped.</param>
    /// <param name="isClient">True if the peer authenticated as a client.</param>
    public static string Describe(MessageError error, bool isClient) =>
        error switch
        {
            MessageError.SystemMessage => "sent an Akka system message (watch or stop), which this node does not accept",
            MessageError.ForeignSender => "sent a message with the sender address of another peer",
            _ when isClient => "authenticated with a client secret but sent a message that only members may send",
            _ => "sent a message with a serializer or type name that is not allowed",
        };

    /// <summary>Checks whether a message from the peer may be passed to Akka, and returns the reason if it may not.</summary>
    /// <param name="message">The message in the Akka.Remote wire format.</param>
    public MessageError Check(ReadOnlySpan<byte> message)
    {
        var fields = new ProtoReader(message);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (!fields.IsBytes)
                return MessageError.NotAllowed;
            var error = fields.Field switch
            {
                1 => CheckContainer(fields.Bytes),
                2 => CheckControl(fields.Bytes),
                _ => MessageError.NotAllowed,
            };
            if (error != MessageError.None)
                return error;
        }
        return AllowIf(fields.AtEnd);
    }

    /// <summary>
    /// Checks a frame envelope that is already decoded. Only the recipient, the serializer and the sender need checking, because
    /// <see cref="FrameEnvelope.TryRead"/> rejects manifests, system messages and additional fields.
    /// </summary>
    /// <param name="envelope">The decoded message.</param>
    public MessageError Check(in FrameEnvelope envelope)
    {
        if (
            !permissions.AllowsPath(envelope.To) || !permissions.AllowsContent(TransportConstants.FrameSerializerId, manifest: [])
        )
            return MessageError.NotAllowed;
        return envelope.HasSender ? CheckSenderPath(envelope.From) : MessageError.None;
    }

    private static MessageError AllowIf(bool isValid) => isValid ? MessageError.None : MessageError.NotAllowed;

    private static MessageError AllowSystemMessageIf(bool isAllowed) =>
        isAllowed ? MessageError.None : MessageError.SystemMessage;

    private MessageError CheckControl(ReadOnlySpan<byte> control)
    {
        var fields = new ProtoReader(control);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            // Field 1 is the command, which may have any value. Field 2 is the handshake information that identifies the peer.
            if (fields.Field == 1 && !fields.IsBytes)
                continue;
            if (fields.Field != 2 || !fields.IsBytes)
                return MessageError.NotAllowed;
            var error = CheckHandshakeInfo(fields.Bytes);
            if (error != MessageError.None)
                return error;
        }
        return AllowIf(fields.AtEnd);
    }

    private MessageError CheckHandshakeInfo(ReadOnlySpan<byte> handshakeInfo)
    {
        var fields = new ProtoReader(handshakeInfo);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (fields.Field is < 1 or > 3)
                return MessageError.NotAllowed;
            if (fields.Field != 1)
                continue;
            if (!fields.IsBytes)
                return MessageError.NotAllowed;
            if (!permissions.AllowsForeignSenders && !IsPeerAddress(fields.Bytes))
                return MessageError.ForeignSender;
        }
        return AllowIf(fields.AtEnd && (seen & 1 << 1) != 0);
    }

    private bool IsPeerAddress(ReadOnlySpan<byte> address)
    {
        var fields = new ProtoReader(address);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            var matches = fields.Field switch
            {
                1 => fields.IsBytes && fields.Bytes.SequenceEqual(_system),
                2 => fields.IsBytes && fields.Bytes.SequenceEqual(_host),
                3 => !fields.IsBytes && fields.Number == _port,
                4 => fields.IsBytes,
                _ => false,
            };
            if (!matches)
                return false;
        }
        return fields.AtEnd && (seen & 0b1110) == 0b1110;
    }

    // Field 1 holds an acknowledgement of system messages, and field 2 holds the message envelope. Acknowledgements are rejected,
    // because an invalid one would make Akka disconnect the peer. The empty acknowledgement is allowed, because peers send it
    // when a session restarts.
    private MessageError CheckContainer(ReadOnlySpan<byte> container)
    {
        var fields = new ProtoReader(container);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (!fields.IsBytes || fields.Field > 2)
                return MessageError.NotAllowed;
            var error =
                fields.Field == 2
                    ? CheckEnvelope(fields.Bytes)
                    : AllowSystemMessageIf(permissions.AllowsSystemMessages || fields.Bytes.SequenceEqual(EmptyAck));
            if (error != MessageError.None)
                return error;
        }
        return AllowIf(fields.AtEnd);
    }

    private MessageError CheckEnvelope(ReadOnlySpan<byte> envelope)
    {
        var fields = new ProtoReader(envelope);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            var error = fields.Field switch
            {
                1 when fields.IsBytes => AllowIf(
                    TryReadActorPath(fields.Bytes, out var recipient) && permissions.AllowsPath(recipient)
                ),
                2 when fields.IsBytes => AllowIf(IsPayloadAllowed(fields.Bytes)),
                4 when fields.IsBytes => CheckSender(fields.Bytes),
                5 when !fields.IsBytes => AllowSystemMessageIf(permissions.AllowsSystemMessages || fields.Number == NoSequence),
                _ => MessageError.NotAllowed,
            };
            if (error != MessageError.None)
                return error;
        }
        // A missing sequence number defaults to 0, which Akka treats as a system message.
        if (!permissions.AllowsSystemMessages && (seen & 1 << 5) == 0)
            return MessageError.SystemMessage;
        return AllowIf(fields.AtEnd && (seen & 0b110) == 0b110);
    }

    private MessageError CheckSender(ReadOnlySpan<byte> sender) =>
        TryReadActorPath(sender, out var path) ? CheckSenderPath(path) : MessageError.NotAllowed;

    private MessageError CheckSenderPath(ReadOnlySpan<byte> path)
    {
        if (permissions.AllowsForeignSenders)
            return MessageError.None;
        if (!path.StartsWith(_root))
            return MessageError.ForeignSender;
        var local = path[_root.Length..];
        return AllowIf(
            !permissions.IsClient || (local.Length <= MaxClientPathBytes && local.Count((byte)'/') < MaxClientPathElements)
        );
    }

    private static bool TryReadActorPath(ReadOnlySpan<byte> reference, out ReadOnlySpan<byte> path)
    {
        path = default;
        var fields = new ProtoReader(reference);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (fields.Field != 1 || !fields.IsBytes)
                return false;
            path = fields.Bytes;
        }
        return fields.AtEnd && seen != 0;
    }

    private bool IsPayloadAllowed(ReadOnlySpan<byte> payload)
    {
        var fields = new ProtoReader(payload);
        var seen = 0u;
        ReadOnlySpan<byte> content = default,
            manifest = default;
        var serializer = 0UL;
        while (fields.ReadNext(ref seen))
        {
            switch (fields.Field)
            {
                case 1 when fields.IsBytes:
                    content = fields.Bytes;
                    break;
                case 2 when !fields.IsBytes:
                    serializer = fields.Number;
                    break;
                case 3 when fields.IsBytes:
                    manifest = fields.Bytes;
                    break;
                default:
                    return false;
            }
        }
        if (!fields.AtEnd || !permissions.AllowsContent(serializer, manifest))
            return false;
        return serializer != SelectionSerializerId || IsSelectionAllowed(content);
    }

    // Field 1 is the payload, which has its own serializer. Field 2 is repeated and holds the elements of the selection path.
    private bool IsSelectionAllowed(ReadOnlySpan<byte> selection)
    {
        var fields = new ProtoReader(selection);
        var payloadCount = 0;
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (!fields.IsBytes || fields.Field > 2)
                return false;
            seen = 0;
            if (fields.Field == 2)
                continue;
            // Reject nested selections, because an attacker could use deep nesting to overflow the stack.
            if (++payloadCount > 1 || !IsNonSelectionPayload(fields.Bytes) || !IsPayloadAllowed(fields.Bytes))
                return false;
        }
        return fields.AtEnd && payloadCount == 1;
    }

    private static bool IsNonSelectionPayload(ReadOnlySpan<byte> payload)
    {
        var fields = new ProtoReader(payload);
        var seen = 0u;
        while (fields.ReadNext(ref seen))
        {
            if (fields.Field == 2 && fields.Number == SelectionSerializerId)
                return false;
        }
        return fields.AtEnd;
    }
}
