using System.Buffers;
using System.Runtime.InteropServices;
using System.Runtime.Serialization;
using Akka.Actor;
using Akka.Configuration;
using Akka.Serialization;

namespace Firecloud.Transport;

/// <summary>
/// An encoded message that is sent through Akka.Remote. The bytes must not be modified after the frame is sent.
/// </summary>
/// <param name="Bytes">The encoded message, which is opaque to the transport.</param>
public sealed record Frame(ReadOnlyMemory<byte> Bytes)
{
    private ReadOnlyMemory<byte> _bytes = Bytes;
    private byte[]? _pooled;
    private volatile bool _isSerialized;

    /// <summary>Creates a frame for a message received from the network.</summary>
    /// <param name="bytes">The encoded message.</param>
    /// <param name="pooled">The pooled array that contains the message, or null if the memory is not pooled.</param>
    internal Frame(ReadOnlyMemory<byte> bytes, byte[]? pooled)
        : this(bytes) => _pooled = pooled;

    /// <summary>Gets the encoded message, which is opaque to the transport.</summary>
    public ReadOnlyMemory<byte> Bytes
    {
        get => _bytes;
        init => _bytes = value;
    }

    /// <summary>
    /// Returns the buffer of a received frame to the pool, after which the frame may be empty. The receiver calls this method
    /// after decoding. Without the call, the buffer is garbage collected.
    /// </summary>
    internal void Release()
    {
        if (_pooled is not { } array)
            return;
        (_pooled, _bytes) = (null, default);
        ArrayPool<byte>.Shared.Return(array);
    }

    /// <summary>Gets whether Akka has serialized this frame.</summary>
    internal bool IsSerialized => _isSerialized;

    internal byte[] Serialize()
    {
        _isSerialized = true;
        var coversEntireArray = MemoryMarshal.TryGetArray(Bytes, out var array) && array.Count == array.Array!.Length;
        return coversEntireArray ? array.Array! : Bytes.ToArray();
    }
}

/// <summary>Serializes a <see cref="Frame"/> as its raw bytes, without a manifest and without copying.</summary>
/// <remarks>
/// Firecloud messages never pass through a general-purpose object serializer. Actors decode frames on their own threads.
/// </remarks>
public sealed class FrameSerializer(ExtendedActorSystem system) : Serializer(system)
{
    /// <summary>The serializer ID, which must be unique in the actor system. Akka reserves the IDs 0 to 40.</summary>
    public const int SerializerId = 739;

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
public sealed class RefusingSerializer(ExtendedActorSystem system) : Serializer(system)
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
