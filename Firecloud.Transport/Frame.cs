using System.Buffers;
using System.Runtime.InteropServices;
using System.Runtime.Serialization;
using Akka.Actor;
using Akka.Configuration;
using Akka.Serialization;

namespace Firecloud.Transport;

/// <summary>An encoded message on its way through Akka.Remote. Immutable after it was told.</summary>
/// <param name="Bytes">The message, for who knows its layout.</param>
public sealed record Frame(ReadOnlyMemory<byte> Bytes)
{
    private ReadOnlyMemory<byte> _bytes = Bytes;
    private byte[]? _pooled;
    private volatile bool _isSerialized;

    /// <summary>One that came over the network.</summary>
    /// <param name="bytes">The message.</param>
    /// <param name="pooled">The pool's array that it lies in; null for none.</param>
    internal Frame(ReadOnlyMemory<byte> bytes, byte[]? pooled)
        : this(bytes) => _pooled = pooled;

    /// <summary>The message, for who knows its layout.</summary>
    public ReadOnlyMemory<byte> Bytes
    {
        get => _bytes;
        init => _bytes = value;
    }

    /// <summary>
    /// Its receiver has decoded it. One that came over the network may be empty from now on, and its array takes the next
    /// message. Without this call the garbage collector takes it.
    /// </summary>
    internal void Release()
    {
        if (_pooled is not { } array)
            return;
        (_pooled, _bytes) = (null, default);
        ArrayPool<byte>.Shared.Return(array);
    }

    /// <summary>Whether Akka has serialized this frame.</summary>
    internal bool IsSerialized => _isSerialized;

    internal byte[] Serialize()
    {
        _isSerialized = true;
        var isWhole = MemoryMarshal.TryGetArray(Bytes, out var array) && array.Count == array.Array!.Length;
        return isWhole ? array.Array! : Bytes.ToArray();
    }
}

/// <summary>Carries <see cref="Frame"/>s as they are: no manifest, no copy.</summary>
/// <remarks>
/// No general object serializer ever sees bytes of ours; actors decode frames themselves, on their own threads.
/// </remarks>
public sealed class FrameSerializer(ExtendedActorSystem system) : Serializer(system)
{
    /// <summary>Unique among Akka's serializers; 0 to 40 are Akka's own.</summary>
    public const int Number = 739;

    /// <inheritdoc/>
    public override int Identifier => Number;

    /// <inheritdoc/>
    public override bool IncludeManifest => false;

    /// <inheritdoc/>
    public override byte[] ToBinary(object obj) => ((Frame)obj).Serialize();

    /// <inheritdoc/>
    public override object FromBinary(byte[] bytes, Type type) => new Frame(bytes);
}

/// <summary>Takes the place of serializers that build whatever object the bytes name: refuses both ways.</summary>
/// <remarks>An application that sends messages of its own through this system binds a serializer of its own to them.</remarks>
public sealed class RefusingSerializer(ExtendedActorSystem system) : Serializer(system)
{
    /// <summary>Unique among Akka's serializers; 0 to 40 are Akka's own.</summary>
    public const int Number = 738;

    /// <summary>Called by Akka where the serializer that it replaces had settings.</summary>
    /// <param name="system">The actor system.</param>
    /// <param name="settings">Not used.</param>
    public RefusingSerializer(ExtendedActorSystem system, Config settings)
        : this(system) { }

    /// <inheritdoc/>
    public override int Identifier => Number;

    /// <inheritdoc/>
    public override bool IncludeManifest => true;

    /// <inheritdoc/>
    public override byte[] ToBinary(object obj) =>
        throw new SerializationException(
            $"{obj?.GetType()} has no serializer of its own and is not sent: an ActorSystem with Firecloud has none for any object. "
                + "Bind one to it in akka.actor.serialization-bindings."
        );

    /// <inheritdoc/>
    public override object FromBinary(byte[] bytes, Type type) =>
        throw new SerializationException(
            $"A message as {type} came over the network and is dropped: no general serializer reads such bytes here."
        );
}
