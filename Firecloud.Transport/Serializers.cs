using System.Runtime.Serialization;
using Akka.Actor;
using Akka.Configuration;
using Akka.Serialization;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Remoting;

namespace Firecloud.Transport;

/// <summary>Serializes a <see cref="Frame"/> as its raw bytes, without a manifest and without copying.</summary>
/// <remarks>
/// Firecloud messages never pass through a general-purpose object serializer. Actors decode frames on their own threads.
/// </remarks>
internal sealed class FrameSerializer(ExtendedActorSystem system) : Serializer(system)
{
    /// <summary>The serializer ID, which must be unique in the actor system. Akka reserves the IDs 0 to 40.</summary>
    public const int SerializerId = TransportConstants.FrameSerializerId;

    /// <inheritdoc/>
    public override int Identifier => SerializerId;

    /// <inheritdoc/>
    public override bool IncludeManifest => false;

    /// <inheritdoc/>
    public override byte[] ToBinary(object obj) => ((Frame)obj).Serialize();

    /// <inheritdoc/>
    public override object FromBinary(byte[] bytes, Type type) => new Frame(bytes);
}

/// <summary>
/// Replaces the serializers that can instantiate arbitrary types from network input. Both serialization and deserialization throw
/// an exception.
/// </summary>
/// <remarks>
/// An application that sends its own messages through this actor system must bind a serializer to those message types.
/// </remarks>
internal sealed class RefusingSerializer(ExtendedActorSystem system) : Serializer(system)
{
    /// <summary>The serializer ID, which must be unique in the actor system. Akka reserves the IDs 0 to 40.</summary>
    public const int SerializerId = 738;

    /// <summary>
    /// Initializes the serializer. Akka calls this overload if the replaced serializer has a configuration section.
    /// </summary>
    /// <param name="system">The actor system.</param>
    /// <param name="settings">The configuration of the replaced serializer, which is ignored.</param>
    public RefusingSerializer(ExtendedActorSystem system, Config settings)
        : this(system) { }

    /// <inheritdoc/>
    public override int Identifier => SerializerId;

    /// <inheritdoc/>
    public override bool IncludeManifest => true;

    /// <inheritdoc/>
    public override byte[] ToBinary(object obj) =>
        throw new SerializationException(
            $"Cannot send a message of type {obj?.GetType()}, because Firecloud disables general-purpose serializers. "
                + "Bind a serializer to the type in akka.actor.serialization-bindings."
        );

    /// <inheritdoc/>
    public override object FromBinary(byte[] bytes, Type type) =>
        throw new SerializationException(
            $"Dropped a received message of type {type}, because Firecloud disables general-purpose serializers."
        );
}
