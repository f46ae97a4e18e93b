using System.Text;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>
/// A key of the store, which consists of one or more arbitrary bytes. The key wraps its array without copying, so the array must
/// not be modified afterwards.
/// </summary>
internal readonly struct Key : IEquatable<Key>
{
    private readonly byte[]? _bytes;
    private readonly ulong _hash;

    /// <summary>Creates a key that wraps the given array.</summary>
    /// <param name="bytes">
    /// The bytes of the key. The array must not be empty, so callers must validate client input first.
    /// </param>
    public Key(byte[] bytes)
    {
        Invariant.That(bytes.Length > 0);
        _bytes = bytes;
        _hash = KeyHash.Compute(bytes);
    }

    /// <summary>Creates a key from the UTF-8 encoding of a string.</summary>
    /// <param name="text">The text of the key, which must not be empty.</param>
    public Key(string text)
        : this(Encoding.UTF8.GetBytes(text)) { }

    /// <summary>Gets the bytes of the key as a span.</summary>
    public ReadOnlySpan<byte> Span => _bytes;

    /// <summary>Gets the underlying array without copying it.</summary>
    public byte[] Bytes => _bytes ?? [];

    /// <summary>Gets the length of the key, in bytes.</summary>
    public int Length => _bytes?.Length ?? 0;

    /// <summary>
    /// Returns the index of the shard that contains this key. The result is the same on every node for the lifetime of the
    /// cluster.
    /// </summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    public int Shard(int shards) => HashSlots.ToShard(HashSlot, shards);

    /// <summary>Gets the <see cref="HashSlots">hash slot</see>, which selects the shard.</summary>
    public int HashSlot => (int)(_hash >> KeyHash.SlotShift);

    /// <summary>Gets the index of the leaf that contains this key in its shard's Merkle tree.</summary>
    public int Leaf => (int)(_hash >> 8 & (KeyHash.LeafCount - 1));

    /// <summary>Gets the <see cref="KeyHash"/> from which <see cref="Shard"/> and <see cref="Leaf"/> are derived.</summary>
    internal ulong Hash => _hash;

    /// <inheritdoc/>
    public bool Equals(Key other) => _hash == other._hash && Span.SequenceEqual(other.Span);

    /// <inheritdoc/>
    public override bool Equals(object? obj) => obj is Key other && Equals(other);

    /// <inheritdoc/>
    /// <remarks>
    /// The hash code is randomized per process to resist hash flooding. <see cref="Hash"/> is unsuitable here, because an
    /// attacker can predict it.
    /// </remarks>
    public override int GetHashCode() => KeyedHash.Compute(Span);

    /// <summary>Gets a comparer that sorts keys in ascending byte order.</summary>
    internal static IComparer<Key> ByBytes { get; } =
        Comparer<Key>.Create((left, right) => left.Span.SequenceCompareTo(right.Span));

    /// <summary>Returns true if both keys contain the same bytes.</summary>
    public static bool operator ==(Key left, Key right) => left.Equals(right);

    /// <summary>Returns true if the keys contain different bytes.</summary>
    public static bool operator !=(Key left, Key right) => !left.Equals(right);

    /// <summary>Returns the key decoded as UTF-8, for use in logs.</summary>
    public override string ToString() => Encoding.UTF8.GetString(Span);
}
