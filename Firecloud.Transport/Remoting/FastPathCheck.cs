// Verifies that the loaded Akka.Remote encodes and decodes frames as FrameEnvelope does. The envelope is internal to Akka, so any
// release may change it.
using System.Text;
using Akka.Actor;
using Firecloud.Transport.Addresses;

namespace Firecloud.Transport.Remoting;

/// <summary>Verifies, without network traffic, that the transport encodes envelopes exactly as Akka.Remote does.</summary>
/// <param name="system">An actor system whose remoting has started.</param>
/// <param name="codec">The codec to compare with.</param>
internal sealed class FastPathCheck(ExtendedActorSystem system, IAkkaCodec codec)
{
    // 192.0.2.1 is reserved for documentation (RFC 5737), so the recipient is never a local actor.
    private const string RecipientPath = $"akka.{TransportConstants.Scheme}://self-check@192.0.2.1:1/user/recipient#1";

    // True once the codec check has passed in this process. A failure is not cached, because it may affect only one actor system,
    // such as one that is terminating.
    private static volatile bool _hasPassed;

    private readonly FrameFastPath _fastPath = FrameFastPath.For(system);
    private readonly IActorRef _recipient = system.Provider.ResolveActorRef(RecipientPath);

    /// <summary>
    /// Checks the serializer binding of an actor system and Akka's codec. The codec check is skipped if it has already passed in
    /// this process.
    /// </summary>
    /// <returns>A description of the first mismatch, or null if there is none.</returns>
    public static string? Run(ExtendedActorSystem system)
    {
        if (system.Serialization.FindSerializerForType(typeof(Frame)) is not { Identifier: TransportConstants.FrameSerializerId })
            return $"akka.actor.serialization-bindings does not bind {nameof(Frame)} to FrameSerializer";
        if (!_hasPassed && new FastPathCheck(system, new AkkaCodec(system)).FindMismatch() is { } mismatch)
            return mismatch;
        _hasPassed = true;
        return null;
    }

    /// <summary>Compares the transport's message encoding with that of Akka.Remote.</summary>
    /// <returns>A description of the first mismatch, or null if there is none.</returns>
    public string? FindMismatch()
    {
        // Test payload sizes whose protobuf length prefixes take one, two and three bytes.
        foreach (var size in (int[])[1, 200, 20_000])
        {
            var content = new byte[size];
            for (var i = 0; i < size; i++)
                content[i] = (byte)(i + 1);
            foreach (var sender in (IActorRef?[])[null, system.Guardian])
            {
                if ((CheckReceiving(sender, content) ?? CheckSending(sender, content)) is { } mismatch)
                    return mismatch;
            }
        }
        foreach (var control in codec.EncodeControlMessages())
        {
            if (FrameEnvelope.IsForActor(control) || FrameEnvelope.TryRead(control, out _))
                return "the fast path mistakes an Akka.Remote control message, such as a heartbeat, for an actor message";
        }
        return null;
    }

    private string? CheckReceiving(IActorRef? sender, byte[] content)
    {
        var frame = new Frame(content);
        var encoded = codec.Encode(_recipient, sender, frame);
        if (!frame.IsSerialized)
            return "Akka.Remote encodes a frame without calling FrameSerializer";
        var isSame =
            FrameEnvelope.IsForActor(encoded)
            && FrameEnvelope.TryRead(encoded, out var envelope)
            && Encoding.UTF8.GetString(envelope.To) == RecipientPath
            && envelope.From.SequenceEqual(GetPath(sender))
            && envelope.Frame.SequenceEqual(content);
        return isSame ? null : "the fast path cannot read the envelope that Akka.Remote writes";
    }

    private string? CheckSending(IActorRef? sender, byte[] content)
    {
        var decoded = codec.Decode(FrameEnvelope.Write(FrameRef.GetRecipientPath(_recipient), GetPath(sender), content));
        var isSame =
            decoded is { IsSequenced: false, Message: Frame frame }
            && decoded.Recipient.Path.ToSerializationFormat() == RecipientPath
            && Equals(decoded.Sender, sender)
            && frame.Bytes.Span.SequenceEqual(content);
        return isSame ? null : "Akka.Remote misreads the envelope that the fast path writes";
    }

    private ReadOnlySpan<byte> GetPath(IActorRef? sender) => sender is null ? [] : _fastPath.GetPath(sender);
}
