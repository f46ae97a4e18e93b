// Messages for scanning all keys page by page. The scanner requests pages from every member and evaluates each key like a quorum
// read (see "Reads and writes" in docs/internals/protocol.md).
//
// The encoders are in Wire/. Fields may only be appended, to keep the wire format compatible.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>The order in which a scan reads the keys.</summary>
internal enum ScanOrder
{
    /// <summary>Sorts keys by their bytes. A store reads its records sequentially in this order.</summary>
    Key,

    /// <summary>
    /// Sorts keys by shard, then by Merkle tree leaf, then by their bytes. This order costs a random read per key, but a leaf
    /// index is a compact cursor.
    /// </summary>
    Leaf,
}

/// <summary>
/// A position in a scan. In <see cref="ScanOrder.Key"/> order, the shard and the leaf are 0 at every position except the end.
/// </summary>
/// <param name="Shard">The shard index. A value equal to the shard count denotes the end of the scan.</param>
/// <param name="Leaf">The index of the leaf in the shard's Merkle tree.</param>
/// <param name="Key">The key, or null for the position before the first key of the leaf.</param>
internal readonly record struct ScanPosition(int Shard, int Leaf, Key? Key) : IComparable<ScanPosition>
{
    /// <summary>Returns the position of a key in a scan.</summary>
    /// <param name="key">The key to locate.</param>
    /// <param name="order">The order of the scan.</param>
    /// <param name="shards">The number of shards in the cluster.</param>
    public static ScanPosition ForKey(Key key, ScanOrder order, int shards) =>
        order == ScanOrder.Key ? new(0, 0, key) : new(key.Shard(shards), key.Leaf, key);

    /// <summary>Returns the position that follows all keys in either order.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    public static ScanPosition End(int shards) => new(shards, 0, null);

    /// <summary>Returns the position before the first key of the next leaf.</summary>
    public ScanPosition NextLeaf() => Leaf + 1 < MerkleTree.LeafCount ? new(Shard, Leaf + 1, null) : new(Shard + 1, 0, null);

    /// <inheritdoc/>
    public int CompareTo(ScanPosition other)
    {
        var order = Shard.CompareTo(other.Shard);
        if (order == 0)
            order = Leaf.CompareTo(other.Leaf);
        if (order != 0)
            return order;
        if (Key is not { } thisKey)
            return other.Key is null ? 0 : -1;
        return other.Key is { } otherKey ? thisKey.Span.SequenceCompareTo(otherKey.Span) : 1;
    }

    /// <summary>Returns the position in the format shard.leaf.key.</summary>
    public override string ToString() => $"{Shard}.{Leaf}.{Key}";

    /// <summary>Returns true if the left position precedes the right position.</summary>
    public static bool operator <(ScanPosition left, ScanPosition right) => left.CompareTo(right) < 0;

    /// <summary>Returns true if the left position follows the right position.</summary>
    public static bool operator >(ScanPosition left, ScanPosition right) => left.CompareTo(right) > 0;

    /// <summary>Returns true if the left position precedes or equals the right position.</summary>
    public static bool operator <=(ScanPosition left, ScanPosition right) => left.CompareTo(right) <= 0;

    /// <summary>Returns true if the left position follows or equals the right position.</summary>
    public static bool operator >=(ScanPosition left, ScanPosition right) => left.CompareTo(right) >= 0;
}

/// <summary>Requests the next page of records from one member.</summary>
/// <param name="Epoch">The epoch of the configuration that the scanner uses to count votes.</param>
/// <param name="Nonce">The ID of the request, which the response echoes.</param>
/// <param name="After">The position after which the page starts.</param>
/// <param name="WithValues">True to include the values, or false to return only versions.</param>
/// <param name="Order">The order of the scan, which determines the meaning of its positions.</param>
internal sealed record ScanRequest(uint Epoch, ulong Nonce, ScanPosition After, bool WithValues, ScanOrder Order = ScanOrder.Key);

/// <summary>
/// A page of a scan. The page is a point-in-time snapshot of all records that one member stores between two positions.
/// </summary>
/// <param name="From">The index of the responding member.</param>
/// <param name="Epoch">The epoch of the responder's configuration.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="CrashVector">
/// The responder's crash vector, which contains the latest known incarnation number of each member.
/// </param>
/// <param name="After">The exclusive start position of the page, copied from the request.</param>
/// <param name="UpTo">
/// The inclusive end position of the page. The page contains every key that the member stores up to this position, starting after
/// the requested position.
/// </param>
/// <param name="Entries">The stored records in scan order, including tombstones.</param>
internal sealed record ScanResponse(
    int From,
    uint Epoch,
    ulong Nonce,
    CrashVector CrashVector,
    ScanPosition After,
    ScanPosition UpTo,
    IReadOnlyList<ScanEntry> Entries
)
{
    /// <summary>Gets the number of records that the member stores, including tombstones, for progress estimates.</summary>
    public long RecordCount { get; init; }
}

/// <summary>The record of one key in a scan page.</summary>
/// <param name="Key">The key of the record.</param>
/// <param name="Version">The version of the record.</param>
/// <param name="Modified">
/// The version of the last write that a client requested. Internal rewrites do not change this version.
/// </param>
/// <param name="IsUnaccepted">
/// True if the record was copied from another replica instead of being stored by an Accept request. Such a record does not count
/// towards a quorum.
/// </param>
/// <param name="IsTombstone">True if the record marks the key as deleted.</param>
/// <param name="ExpiresAt">The expiration time of the value in Unix milliseconds, or 0 if the value never expires.</param>
/// <param name="Value">The value, or null if the record is a tombstone or values were not requested.</param>
internal readonly record struct ScanEntry(
    Key Key,
    RecordVersion Version,
    RecordVersion Modified,
    bool IsUnaccepted,
    bool IsTombstone,
    long ExpiresAt,
    byte[]? Value
)
{
    /// <summary>Gets the duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</summary>
    public long LeaseMs { get; init; }

    /// <summary>Gets the data type of the value, which is known even if the value was not requested.</summary>
    public ValueKind ValueKind { get; init; }
}
