using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// An encoded message that is sent through Akka.Remote. The bytes must not be modified after the frame is sent.
/// </summary>
/// <param name="Bytes">The encoded message, which is opaque to the transport.</param>
[Experimental("FIRECLOUD001")]
public sealed record Frame(ReadOnlyMemory<byte> Bytes)
{
    private ReadOnlyMemory<byte> _bytes = Bytes;
    private byte[]? _pooled;
    private StrongBox<long>? _backlog;
    private int _backlogBytes;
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
    /// Returns the buffer of a received frame to the pool. Call this method after decoding, and do not read the frame afterwards.
    /// The call is optional unless the frame was added to a backlog, because an unreleased buffer is garbage collected.
    /// </summary>
    internal void Release()
    {
        if (_backlog is { } backlog)
        {
            _backlog = null;
            Interlocked.Add(ref backlog.Value, -_backlogBytes);
        }
        if (_pooled is not { } array)
            return;
        _pooled = null;
        _bytes = default;
        ArrayPool<byte>.Shared.Return(array);
    }

    /// <summary>Returns a copy that takes over the frame's backlog, and does not keep the entire receive buffer alive.</summary>
    internal Frame MoveToCopy()
    {
        var copy = new Frame(_bytes.ToArray()) { _backlog = _backlog, _backlogBytes = _backlogBytes };
        _backlog = null;
        return copy;
    }

    /// <summary>Adds bytes to a thread-safe counter until <see cref="Release"/> is called.</summary>
    internal void AddToBacklog(StrongBox<long> backlog, int bytes)
    {
        _backlog = backlog;
        _backlogBytes = bytes;
        Interlocked.Add(ref backlog.Value, bytes);
    }

    /// <summary>
    /// Gets or sets whether the sender may be a client, because the frame arrived at an actor that clients may access.
    /// </summary>
    internal bool MayBeFromClient { get; set; }

    /// <summary>Gets whether later frames may be delivered before this one. The transport reorders only large frames.</summary>
    internal bool MayBeOvertaken { get; init; }

    /// <summary>Gets whether Akka has serialized this frame.</summary>
    internal bool IsSerialized => _isSerialized;

    internal byte[] Serialize()
    {
        _isSerialized = true;
        var coversEntireArray = MemoryMarshal.TryGetArray(Bytes, out var array) && array.Count == array.Array!.Length;
        return coversEntireArray ? array.Array! : Bytes.ToArray();
    }
}
