// Calls the internal encoder and decoder of the loaded Akka.Remote by reflection. Only FastPathCheck uses this code.
using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using Akka.Actor;
using Akka.Remote;
using Google.Protobuf;

namespace Firecloud.Transport.Remoting;

/// <summary>A message as Akka.Remote decodes it.</summary>
/// <param name="Recipient">The actor that Akka would deliver the message to.</param>
/// <param name="Sender">The sender, or null if the envelope names none.</param>
/// <param name="Message">The deserialized message.</param>
/// <param name="IsSequenced">Whether the envelope has a sequence number or an acknowledgement of system messages.</param>
internal sealed record DecodedMessage(IActorRef Recipient, IActorRef? Sender, object Message, bool IsSequenced);

/// <summary>Converts between messages and the bytes that Akka.Remote exchanges with a transport.</summary>
internal interface IAkkaCodec
{
    /// <summary>Serializes a message and wraps it in an envelope.</summary>
    byte[] Encode(IActorRef recipient, IActorRef? sender, object message);

    /// <summary>
    /// Encodes Akka.Remote's control messages, which have no recipient actor: a heartbeat and an acknowledgement.
    /// </summary>
    IReadOnlyList<byte[]> EncodeControlMessages();

    /// <summary>Unwraps an envelope and deserializes its message.</summary>
    DecodedMessage Decode(ReadOnlySpan<byte> bytes);
}

/// <summary>
/// Calls the internal codec of the loaded Akka.Remote by reflection. The methods throw if Akka's internal types have changed.
/// </summary>
/// <param name="system">An actor system whose remoting has started.</param>
[UnconditionalSuppressMessage("Trimming", "IL2026", Justification = TrimmingJustification)]
[UnconditionalSuppressMessage("Trimming", "IL2070", Justification = TrimmingJustification)]
[UnconditionalSuppressMessage("Trimming", "IL2072", Justification = TrimmingJustification)]
[UnconditionalSuppressMessage("Trimming", "IL2075", Justification = TrimmingJustification)]
internal sealed class AkkaCodec(ExtendedActorSystem system) : IAkkaCodec
{
    private const string TrimmingJustification = "The package's build file excludes Akka.Remote from trimming.";

    private readonly Type _serializer = GetAkkaType("MessageSerializer");
    private readonly object _codec = Create("Transport.AkkaPduProtobuffCodec", system);

    /// <inheritdoc/>
    public byte[] Encode(IActorRef recipient, IActorRef? sender, object message)
    {
        var payload = Call(_serializer, null, "Serialize", system, system.Provider.SerializationInformation, message);
        return Wrap(CallCodec("ConstructMessage", system.Provider.DefaultAddress, recipient, payload, sender, null, null));
    }

    /// <inheritdoc/>
    public IReadOnlyList<byte[]> EncodeControlMessages()
    {
        var heartbeat = (ByteString)CallCodec("ConstructHeartbeat");
        return [heartbeat.ToByteArray(), Wrap(CallCodec("ConstructPureAck", Create("Ack", Create("SeqNo", 0L))))];
    }

    /// <inheritdoc/>
    public DecodedMessage Decode(ReadOnlySpan<byte> bytes)
    {
        var payload = GetPropertyValue(CallCodec("DecodePdu", ByteString.CopyFrom(bytes)), "Bytes");
        var container = CallCodec("DecodeMessage", payload, system.Provider, system.Provider.DefaultAddress);
        var message = GetPropertyValue(container, "MessageOption")
            ?? throw new InvalidDataException("The envelope that Akka.Remote decoded contains no message.");
        return new DecodedMessage(
            (IActorRef)GetPropertyValue(message, "Recipient")!,
            (IActorRef?)GetPropertyValue(message, "SenderOptional"),
            Call(_serializer, null, "Deserialize", system, GetPropertyValue(message, "SerializedMessage")),
            GetPropertyValue(message, "Seq") is not null || GetPropertyValue(container, "AckOption") is not null
        );
    }

    private byte[] Wrap(object container) => ((ByteString)CallCodec("ConstructPayload", container)).ToByteArray();

    private object CallCodec(string method, params object?[] arguments) => Call(_codec.GetType(), _codec, method, arguments);

    private static Type GetAkkaType(string name) =>
        typeof(RemoteSettings).Assembly.GetType($"Akka.Remote.{name}", throwOnError: true)!;

    private static object Create(string type, object argument) => Activator.CreateInstance(GetAkkaType(type), [argument])!;

    private static object Call(Type type, object? target, string name, params object?[] arguments)
    {
        var method = type.GetMethod(name) ?? throw new MissingMethodException(type.FullName, name);
        return method.Invoke(target, BindingFlags.DoNotWrapExceptions, null, arguments, null)!;
    }

    private static object? GetPropertyValue(object target, string name)
    {
        var property = target.GetType().GetProperty(name) ?? throw new MissingMemberException(target.GetType().FullName, name);
        return property.GetValue(target);
    }
}
