// Anti-entropy messages. A replica compares its Merkle trees with those of another replica, fetches the records that it lacks,
// and asks shard owners to rewrite records that it cannot copy (see "Anti-entropy" in docs/internals/protocol.md).
//
// The encoders are in Wire/. Fields may only be appended, to keep the wire format compatible.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Starts an anti-entropy comparison by sending the Merkle root hashes of all shards to another replica.</summary>
/// <param name="From">The member index of the requesting replica.</param>
/// <param name="Nonce">The ID of the request, which the response echoes.</param>
/// <param name="Hashes">The Merkle root hashes, indexed by shard.</param>
internal sealed record TreeRequest(int From, ulong Nonce, IReadOnlyList<ulong> Hashes);

/// <summary>The leaf hashes of one shard's Merkle tree.</summary>
/// <param name="Shard">The shard index.</param>
/// <param name="Hashes">The hashes, indexed by leaf.</param>
internal readonly record struct ShardLeaves(int Shard, IReadOnlyList<ulong> Hashes);

/// <summary>Reports how many shards differ between two replicas, and contains the leaf hashes of some of those shards.</summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="DifferingShardCount">The number of shards whose root hashes differ.</param>
/// <param name="Shards">The leaf hashes of a limited number of the differing shards.</param>
internal sealed record TreeResponse(int From, ulong Nonce, int DifferingShardCount, IReadOnlyList<ShardLeaves> Shards);

/// <summary>Requests the keys and versions that a replica stores in the given Merkle tree leaves.</summary>
/// <param name="From">The member index of the requesting replica.</param>
/// <param name="Nonce">The ID of the request.</param>
/// <param name="Leaves">The requested leaves, as pairs of shard index and leaf index.</param>
internal sealed record VersionsRequest(int From, ulong Nonce, IReadOnlyList<(int Shard, int Leaf)> Leaves);

/// <summary>A key with the version and the digest of its record.</summary>
/// <param name="Key">The key of the record.</param>
/// <param name="Version">The version of the record.</param>
/// <param name="Digest">A hash of the record's version and value.</param>
/// <param name="IsTombstone">True if the record marks the key as deleted.</param>
internal sealed record KeyVersion(Key Key, RecordVersion Version, ulong Digest, bool IsTombstone = false);

/// <summary>
/// Contains the keys and versions in the requested Merkle tree leaves, up to a limit on size and time. The response to the next
/// request for an unfinished leaf continues that leaf.
/// </summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="Versions">The stored keys with their versions.</param>
internal sealed record VersionsResponse(int From, ulong Nonce, IReadOnlyList<KeyVersion> Versions);

/// <summary>Requests the records of the given keys from another replica.</summary>
/// <param name="From">The member index of the requesting replica.</param>
/// <param name="Nonce">The ID of the request.</param>
/// <param name="Keys">The keys whose records are requested.</param>
internal sealed record RecordsRequest(int From, ulong Nonce, IReadOnlyList<Key> Keys);

/// <summary>Contains the requested records that exist, truncated at a limit on size and number.</summary>
/// <param name="From">The member index of the responding replica.</param>
/// <param name="Nonce">The nonce of the request.</param>
/// <param name="Records">
/// The requested records. The receiver marks them as copies. Unlike records stored by an Accept request, copies do not count
/// towards a quorum.
/// </param>
internal sealed record RecordsResponse(int From, ulong Nonce, IReadOnlyList<KeyedRecord> Records);

/// <summary>Asks a shard owner to rewrite the listed keys under new versions, so that all replicas store them again.</summary>
/// <param name="From">The member index of the requesting replica.</param>
/// <param name="TooOld">
/// The keys that are missing on the replica and too old to copy. The replica has purged a tombstone of the same or a higher
/// version, so a copy could resurrect a deleted key.
/// </param>
/// <param name="Tombstones">
/// The keys whose tombstones the replica still stores, although they are old enough to have been purged.
/// </param>
internal sealed record RefreshRequest(int From, IReadOnlyList<Key> TooOld, IReadOnlyList<Key> Tombstones)
{
    /// <summary>
    /// Gets the keys whose values expired some time ago according to the replica's clock. The owner checks each expiration
    /// against its own clock.
    /// </summary>
    public IReadOnlyList<Key> Expired { get; init; } = [];

    /// <summary>Gets the kind of scan that found these keys. That scan waits for the <see cref="RefreshResponse"/>.</summary>
    public RefreshScan Scan { get; init; } = RefreshScan.TooOld;

    /// <summary>Gets the ID of the batch, which the response echoes.</summary>
    public ulong Id { get; init; }

    /// <summary>Gets a value indicating whether more keys were waiting when the batch was full.</summary>
    public bool HasMore { get; init; }
}

/// <summary>The background scans with which a replica finds keys that their shard owners must rewrite.</summary>
internal enum RefreshScan : byte
{
    /// <summary>Reports the keys whose records anti-entropy could not copy.</summary>
    TooOld = 1,

    /// <summary>Reports each key with an expired value or overdue lock once, for the shards that this node owns.</summary>
    NewlyDue = 2,

    /// <summary>Repeatedly reports the expired values and overdue locks that remain, even in other nodes' shards.</summary>
    StillDue = 3,

    /// <summary>Reports each key with an expired value or overdue lock once, for shards that are leaving the cell.</summary>
    Sealed = 4,

    /// <summary>Repeatedly reports the tombstones that have outlasted the purge delay.</summary>
    Tombstones = 5,
}

/// <summary>Notifies a replica that an owner has finished with the keys of a <see cref="RefreshRequest"/>.</summary>
/// <param name="From">The member index of the owner.</param>
/// <param name="Id">The ID of the batch.</param>
/// <param name="HasWritten">True if any of the keys has received a new record.</param>
/// <param name="BatchFactor">The size of the next batch, as a multiple of the normal size.</param>
internal sealed record RefreshResponse(int From, ulong Id, bool HasWritten, int BatchFactor)
{
    public const int MaxBatchFactor = 16;
}
