using System.Buffers.Binary;
using System.IO.Hashing;

namespace Firecloud.Protocol.Model;

/// <summary>A two-level Merkle tree over the records of one shard, used for anti-entropy as in Dynamo (Merkle 1987).</summary>
/// <remarks>
/// The hash of a leaf is the sum of its records' digests modulo 2^64, so that records can be added or removed in constant time
/// and in any order. The hash detects accidental differences only. It does not resist forgery, because members trust each other.
/// </remarks>
internal sealed class MerkleTree
{
    /// <summary>The number of tree leaves per shard.</summary>
    public const int LeafCount = KeyHash.LeafCount;

    private readonly ulong[] _leaves = new ulong[LeafCount];

    /// <summary>Gets the hash of a leaf.</summary>
    /// <param name="leaf">The leaf index, from 0 to <see cref="LeafCount"/> - 1.</param>
    public ulong this[int leaf] => _leaves[leaf];

    /// <summary>Updates the hash of a leaf after a record was added, replaced or removed.</summary>
    /// <param name="leaf">The index of the leaf that contains the key.</param>
    /// <param name="oldDigest">The digest of the previous record, or 0 if the key had no record.</param>
    /// <param name="newDigest">The digest of the new record, or 0 if the record was removed.</param>
    public void Replace(int leaf, ulong oldDigest, ulong newDigest) => _leaves[leaf] += unchecked(newDigest - oldDigest);

    /// <summary>Sets the hash of a leaf to the value that a durable store has persisted.</summary>
    /// <param name="leaf">The leaf index, from 0 to <see cref="LeafCount"/> - 1.</param>
    /// <param name="hash">The persisted hash of the leaf.</param>
    internal void Restore(int leaf, ulong hash) => _leaves[leaf] = hash;

    /// <summary>Computes the hash that stands for a value and its type in a digest. The hash is never 0.</summary>
    internal static ulong HashValue(ReadOnlySpan<byte> value, ValueKind kind) =>
        XxHash3.HashToUInt64(value, seed: 1 + (long)kind) | 1;

    /// <summary>Computes the digest that a record contributes to the hash of its leaf. The digest is never 0.</summary>
    /// <param name="key">The record's key.</param>
    /// <param name="version">The record's version.</param>
    /// <param name="valueHash">The result of <see cref="HashValue"/>, or 0 if the record has no value.</param>
    /// <param name="expiresAt">
    /// The record's expiration time in Unix milliseconds. It is included in the digest even for a tombstone.
    /// </param>
    internal static ulong ComputeDigest(Key key, RecordVersion version, ulong valueHash, long expiresAt)
    {
        Span<byte> fixedPart = stackalloc byte[56];
        var ballot = version.Ballot;
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart, key.Hash);
        BinaryPrimitives.WriteUInt32LittleEndian(fixedPart[8..], ballot.Epoch);
        BinaryPrimitives.WriteInt32LittleEndian(fixedPart[12..], ballot.Node);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[16..], ballot.Round);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[24..], ballot.Boot);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[32..], version.Sequence);
        BinaryPrimitives.WriteUInt64LittleEndian(fixedPart[40..], valueHash);
        BinaryPrimitives.WriteInt64LittleEndian(fixedPart[48..], expiresAt);
        return XxHash3.HashToUInt64(fixedPart) | 1;
    }
}
