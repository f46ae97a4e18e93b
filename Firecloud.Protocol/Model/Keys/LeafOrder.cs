using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Sorts keys by their Merkle tree leaf (a hash bucket) and then by their bytes. The leaves of all shards are numbered
/// consecutively. This order costs a random read per key, but the number of a leaf fits into the cursor of a Redis SCAN.
/// </summary>
/// <remarks>
/// The position of a key is the big-endian number of its leaf, followed by the key. Positions sort by their bytes, so a
/// <see cref="KeyInterval"/> of positions describes a range in this order.
/// </remarks>
internal static class LeafOrder
{
    private const int LeafBytes = sizeof(uint);

    /// <summary>Returns the total number of Merkle tree leaves in the given number of shards.</summary>
    public static long CountLeaves(int shards) => (long)shards * MerkleTree.LeafCount;

    public static int GetShard(long leaf) => (int)(leaf / MerkleTree.LeafCount);

    public static long GetLeaf(Key key, int shards) => CountLeaves(key.Shard(shards)) + key.Leaf;

    public static byte[] GetPosition(Key key, int shards) => CreatePosition(GetLeaf(key, shards), key.Span);

    /// <summary>Returns the interval that covers all keys in a range of Merkle tree leaves. The end is exclusive.</summary>
    public static KeyInterval GetInterval(long first, long end) => new(CreatePosition(first, []), CreatePosition(end, []));

    /// <summary>Returns the range of Merkle tree leaves that an interval overlaps. The end is exclusive.</summary>
    public static (long First, long End) GetLeaves(KeyInterval interval, int shards)
    {
        var end = interval.End is { } bound ? ReadLeaf(bound) + (bound.Length > LeafBytes ? 1 : 0) : long.MaxValue;
        return (ReadLeaf(interval.Start), Math.Min(end, CountLeaves(shards)));
    }

    /// <summary>Returns the key after which an interval starts, or null. The start is then that key plus a zero byte.</summary>
    public static Key? GetPrecedingKey(KeyInterval interval) =>
        interval.Start is { Length: > LeafBytes + 1 } and [.., 0] ? new Key(interval.Start[LeafBytes..^1]) : null;

    /// <summary>Returns the key at which an interval starts, or null if it starts with a whole leaf or follows a key.</summary>
    public static Key? GetFirstKey(KeyInterval interval) =>
        interval.Start is { Length: > LeafBytes } and [.., not 0] ? new Key(interval.Start[LeafBytes..]) : null;

    private static byte[] CreatePosition(long leaf, ReadOnlySpan<byte> key)
    {
        byte[] position = [0, 0, 0, 0, .. key];
        BinaryPrimitives.WriteUInt32BigEndian(position, (uint)leaf);
        return position;
    }

    private static long ReadLeaf(byte[] bound) => BinaryPrimitives.ReadUInt32BigEndian([.. bound, 0, 0, 0, 0]);
}
