using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>The parts of a record that a reader needs. A store may return more.</summary>
internal enum RecordParts
{
    /// <summary>The whole record.</summary>
    All,

    /// <summary>The record without its deduplication list and its previous value.</summary>
    HeaderAndValue,

    /// <summary>The same without the bytes of the value. See <see cref="StoredRecord.UnreadBytes"/>.</summary>
    Header,
}

/// <summary>
/// The state of one replica, as described under replica state in docs/internals/protocol.md. Implementations are not thread-safe.
/// </summary>
/// <remarks>
/// Reads see all earlier writes, even those that are not synced yet. <see cref="Replica"/> delays a response until the state that
/// it depends on is synced. The store is opened, synced and closed through <c>IOpenStore</c>.
/// </remarks>
internal interface IRecordStore
{
    /// <summary>Gets or sets the identity of the store. A change becomes durable with the next sync.</summary>
    StoreIdentity Identity { get; set; }

    /// <summary>
    /// Gets or sets the latest committed configuration record, or null if the initial configuration has never changed. A change
    /// becomes durable with the next sync.
    /// </summary>
    ConfigurationRecord? Configuration { get; set; }

    /// <summary>
    /// Gets or sets the crash vector, which holds the latest known incarnation number of each member. The getter is thread-safe.
    /// </summary>
    CrashVector CrashVector { get; set; }

    /// <summary>
    /// Gets the sequence number of the last write batch that was synced to disk, or 0 if the store is not durable. The value
    /// never decreases and can be read from any thread.
    /// </summary>
    ulong SyncedBatch => 0;

    /// <summary>Gets a value indicating whether anything was written since the last sync started.</summary>
    bool IsDirty { get; }

    /// <summary>
    /// Gets a value indicating whether the pending write batch has reached the size limit set by the free disk space. If so, the
    /// caller must start a sync before it stores more records.
    /// </summary>
    bool IsBatchFull => false;

    /// <summary>Gets the number of stored keys, including tombstones.</summary>
    long Count { get; }

    /// <summary>Gets aggregate statistics for all user keys. The cost must not depend on the number of keys.</summary>
    KeyTotals Totals { get; }

    /// <summary>Gets the shares of the databases in <see cref="Totals"/>.</summary>
    DatabaseTotals Databases { get; }

    /// <summary>Gets the summaries of the intervals that have been read recently.</summary>
    BlockIndex Blocks { get; }

    /// <summary>Gets the intervals whose next change is of interest.</summary>
    Observations Observations { get; }

    /// <summary>Returns the number of stored keys of a shard, including tombstones, without reading any record.</summary>
    long GetCount(int shard)
    {
        var count = 0L;
        for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
            count += GetCount(shard, leaf);
        return count;
    }

    /// <summary>Returns the number of keys of a Merkle tree leaf, including tombstones, without reading any record.</summary>
    int GetCount(int shard, int leaf);

    /// <summary>Gets the counts of the stored tombstones.</summary>
    TombstoneCounts Tombstones { get; }

    /// <summary>Returns the record of a key, or <see cref="StoredRecord.None"/> if the key has no record.</summary>
    /// <param name="shard">The shard that contains the key.</param>
    /// <param name="key">The key to look up.</param>
    StoredRecord Get(int shard, Key key);

    /// <summary>Returns the metadata of a key's record without allocating the record or its value.</summary>
    /// <param name="shard">The shard that contains the key.</param>
    /// <param name="key">The key to look up.</param>
    RecordMetadata GetMetadata(int shard, Key key);

    /// <summary>Announces a batch of operations, so that the store can read their records in parallel.</summary>
    void Prefetch(IReadOnlyList<ReplicaItem> items) { }

    /// <summary>Replaces the record of a key, or purges a tombstone that every member has accepted.</summary>
    /// <param name="shard">The shard that contains the key.</param>
    /// <param name="key">The key to write.</param>
    /// <param name="before">
    /// The key's current metadata from <see cref="GetMetadata"/>. The caller passes it in so that the store does not read it
    /// again.
    /// </param>
    /// <param name="after">
    /// The new record, or <see cref="StoredRecord.None"/> to purge a tombstone. The record's ballot must not exceed the shard's
    /// promised ballot.
    /// </param>
    /// <exception cref="InvariantViolationException">
    /// The record's ballot is higher than <see cref="GetPromised"/>, or the call would remove a record that is not a tombstone.
    /// </exception>
    void Replace(int shard, Key key, in RecordMetadata before, in StoredRecord after);

    /// <summary>
    /// Returns the shard's promised ballot, which is the highest ballot seen in a Prepare, Accept or Confirm request or in a
    /// copied record.
    /// </summary>
    /// <param name="shard">The shard index.</param>
    Ballot GetPromised(int shard);

    /// <summary>Sets the promised ballot of a shard.</summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="ballot">The new promised ballot, which must not be lower than the current one.</param>
    void SetPromised(int shard, Ballot ballot);

    /// <summary>
    /// Raises the promised ballot of a shard to <paramref name="ballot"/>, unless the promised ballot is already at least as
    /// high.
    /// </summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="ballot">The ballot to promise. A ballot below the current promise has no effect.</param>
    void RaisePromised(int shard, Ballot ballot)
    {
        if (ballot > GetPromised(shard))
            SetPromised(shard, ballot);
    }

    /// <summary>Returns the shard's purge watermark, which is the highest version of any tombstone that was purged.</summary>
    /// <param name="shard">The shard index.</param>
    RecordVersion GetPurgeWatermark(int shard);

    /// <summary>Raises the highest version at which the shard has purged a tombstone. A lower version has no effect.</summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="version">The version of a purged tombstone.</param>
    void RaisePurgeWatermark(int shard, RecordVersion version);

    /// <summary>
    /// Replaces or removes a record without evicting other records from the cache. Unlike <see cref="Replace"/>, this method can
    /// also remove a record that is not a tombstone. Only recovery and <see cref="ShardEraser"/> may do that.
    /// </summary>
    /// <inheritdoc cref="Replace" path="/param"/>
    void ReplaceUncached(int shard, Key key, in RecordMetadata before, in StoredRecord after);

    /// <summary>
    /// Returns one page of the keys in a Merkle tree leaf, in byte order. The cost must not depend on the size of the leaf,
    /// because a client can craft many keys that hash to one leaf.
    /// </summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="leaf">The leaf index, from 0 to <see cref="MerkleTree.LeafCount"/> - 1.</param>
    /// <param name="after">The key after which the page starts, or null to start at the first key.</param>
    /// <param name="maxCount">The maximum number of keys to return.</param>
    IReadOnlyList<Key> GetKeys(int shard, int leaf, Key? after, int maxCount);

    /// <summary>
    /// Enumerates the first records of an interval in key order, including tombstones. The cost must not depend on the number of
    /// keys outside the interval. The store must not change during the enumeration.
    /// </summary>
    /// <param name="interval">The keys to read.</param>
    /// <param name="isReverse">True to start at the end of the interval and read in descending order.</param>
    /// <param name="maxCount">The maximum number of records to return.</param>
    /// <param name="parts">The parts of each record that the caller needs.</param>
    IEnumerable<(Key Key, StoredRecord Stored)> GetRange(
        KeyInterval interval,
        bool isReverse,
        int maxCount,
        RecordParts parts = RecordParts.All
    );

    /// <summary>Takes a snapshot, including unsynced writes. The cost must not depend on the number of keys.</summary>
    IStoreSnapshot CreateSnapshot();

    /// <summary>
    /// Returns the hash of all records in a Merkle tree leaf. Replicas with the same keys, versions and values have the same
    /// hash.
    /// </summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="leaf">The leaf index, from 0 to <see cref="MerkleTree.LeafCount"/> - 1.</param>
    ulong GetLeafHash(int shard, int leaf);

    /// <summary>Returns one page of the tombstones of a shard, in a fixed order that the store chooses.</summary>
    /// <param name="shard">The shard index.</param>
    /// <param name="after">The key after which the page starts, or null to start at the first tombstone.</param>
    /// <param name="maxCount">The maximum number of tombstones to return.</param>
    IReadOnlyList<(Key Key, RecordVersion Version)> GetTombstones(int shard, Key? after, int maxCount);

    /// <summary>Returns the keys whose values have expired or whose locks are overdue by the given time, oldest first.</summary>
    /// <param name="untilMs">The cutoff time, in milliseconds since the Unix epoch.</param>
    /// <param name="maxCount">The maximum number of keys to return.</param>
    /// <param name="after">The <see cref="Record.DueAt"/> time and the key after which the result starts, or null.</param>
    IReadOnlyList<(long At, Key Key)> GetDueKeys(long untilMs, int maxCount, (long At, Key Key)? after = null);

    /// <summary>
    /// Returns true if the key's record is durable, so that it can be sent in a response without waiting for a sync.
    /// </summary>
    /// <param name="shard">The shard that contains the key.</param>
    /// <param name="key">The key to check.</param>
    bool IsSynced(int shard, Key key);

    /// <summary>Returns true if all records of the intervals are durable.</summary>
    bool IsSynced(IReadOnlyList<KeyInterval> intervals);

    /// <summary>
    /// Returns true if the shard's promised ballot is durable, so that it can be sent in a response without waiting for a sync.
    /// </summary>
    /// <param name="shard">The shard index.</param>
    bool IsPromiseSynced(int shard);
}
