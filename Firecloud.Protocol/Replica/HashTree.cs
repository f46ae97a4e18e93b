using System.Buffers.Binary;
using System.IO.Hashing;

namespace Firecloud.Protocol;

/// <summary>
/// A two-level hash tree over one shard's records: shard, leaves, keys (Merkle 1987, as in Dynamo's anti-entropy).
/// </summary>
/// <remarks>
/// A leaf's hash is the sum of its records' digests, modulo 2^64: a record is added or taken away in constant time, in any order.
/// It finds accidents, not forgers: members trust each other.
/// </remarks>
internal sealed class HashTree
{
    /// <summary>Leaves of a shard.</summary>
    public const int Leaves = 64;

    private readonly ulong[] _leaves = new ulong[Leaves];

    /// <summary>The hash of one leaf.</summary>
    /// <param name="leaf">0 to <see cref="Leaves"/> - 1.</param>
    public ulong this[int leaf] => _leaves[leaf];

    /// <summary>A record took the place of another.</summary>
    /// <param name="leaf">The leaf of the key.</param>
    /// <param name="before">The digest of the record before; 0 where there was none.</param>
    /// <param name="after">The digest of the record now; 0 where it was dropped.</param>
    public void Replace(int leaf, ulong before, ulong after) => _leaves[leaf] += unchecked(after - before);

    /// <summary>Sets a leaf's hash to what a durable store has kept of it.</summary>
    /// <param name="leaf">0 to <see cref="Leaves"/> - 1.</param>
    /// <param name="hash">The hash as it was read from this tree.</param>
    internal void Restore(int leaf, ulong hash) => _leaves[leaf] = hash;

    /// <summary>One hash for a whole shard.</summary>
    /// <param name="store">The replica's store.</param>
    /// <param name="shard">The shard.</param>
    public static ulong ShardHash(IRecordStore store, int shard)
    {
        var hash = 0UL;
        for (var leaf = 0; leaf < Leaves; leaf++)
            hash = unchecked(hash * 0x9E3779B97F4A7C15 + store.LeafHash(shard, leaf));
        return hash;
    }

    /// <summary>A record's part of its leaf's hash: never 0.</summary>
    /// <param name="key">The key.</param>
    /// <param name="version">The record's version.</param>
    /// <param name="value">Its value; empty in a tombstone.</param>
    /// <param name="isTombstone">It has none.</param>
    /// <param name="expiresAt">As the record says it, also in a tombstone.</param>
    internal static ulong DigestOf(Key key, EntryVersion version, ReadOnlySpan<byte> value, bool isTombstone, long expiresAt)
    {
        Span<byte> fixedPart = stackalloc byte[56];
        var ballot = version.Ballot;
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart, key.Hash);
        BinaryPrimitives.WriteUInt32LittleEndian(fixedPart[8..], ballot.Epoch);
        BinaryPrimitives.WriteInt32LittleEndian(fixedPart[12..], ballot.Node);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[16..], ballot.Round);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[24..], ballot.Boot);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[32..], version.Sequence);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[40..], isTombstone ? 0 : XxHash3.HashToUInt64(value, 1) | 1);
        BinaryPrimitives.WriteInt64LittleEndian(fixedPart[48..], expiresAt);
        return XxHash3.HashToUInt64(fixedPart) | 1;
    }
}
