using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage;

/// <summary>
/// Collects the changes between two syncs, keeping only the latest value of each item. An instance is not modified after its sync
/// has started.
/// </summary>
internal sealed class RocksChanges
{
    /// <summary>An empty change set, which must not be modified.</summary>
    public static readonly RocksChanges None = new();

    // A dictionary with capacity for more records than this is discarded instead of reused. The limit is high enough for the
    // large batches that occur when records are streamed in bulk.
    private const int MaxReusedCapacity = 10_000;

    /// <summary>A pending change to the record of a key.</summary>
    /// <param name="Shard">The shard that contains the key.</param>
    /// <param name="Stored">The new record. If the record does not exist, the key is deleted from the store.</param>
    /// <param name="WasTombstone">
    /// True if this change or another pending change replaced a tombstone. The key's row in the Tombstone table may then need to
    /// be deleted.
    /// </param>
    /// <param name="PreviousExpiry">
    /// The expiration time of the value before these changes, or 0 if that value had no expiration. The time identifies the row
    /// to delete from the Expiry table.
    /// </param>
    /// <param name="HadRecord">True if the key had a record before these changes.</param>
    public readonly record struct Entry(int Shard, StoredRecord Stored, bool WasTombstone, long PreviousExpiry, bool HadRecord)
    {
        /// <summary>Gets a value indicating whether the value before these changes may have rows in the Value table.</summary>
        public bool MayHaveChunks { get; init; }

        /// <summary>Gets a value indicating whether the key's row in the Index table must be added or deleted.</summary>
        public bool ChangesIndex => HadRecord != Stored.Record.Exists;
    }

    public Dictionary<Key, Entry> Records { get; private init; } = [];

    /// <summary>Gets the new state of each changed Merkle tree leaf, keyed by its <see cref="LeafJournal"/> index.</summary>
    public Dictionary<int, LeafState> Leaves { get; private init; } = [];

    public Dictionary<int, Ballot> Promised { get; } = [];

    public Dictionary<int, RecordVersion> PurgeWatermarks { get; } = [];

    /// <summary>Gets or sets the store's key totals after these changes, or null if no record has changed.</summary>
    public KeyTotals? Totals { get; set; }

    /// <summary>Gets or sets <see cref="Totals"/> for each database, or null if all keys are in database 0.</summary>
    public KeyTotals[]? Databases { get; set; }

    /// <summary>
    /// Gets or sets the store's B-tree page counts after these changes, or null if the changes affect no page count.
    /// </summary>
    public PageTotals? Pages { get; set; }

    /// <summary>Gets each collection's number of stored minus referenced B-tree pages, before and after these changes.</summary>
    public Dictionary<Key, (long Before, long After)> PageBalances { get; private init; } = [];

    public CrashVector? CrashVector { get; set; }

    public ConfigurationRecord? Configuration { get; set; }

    public RocksHeader? Header { get; set; }

    /// <summary>Gets or sets the approximate size of <see cref="Records"/>, in bytes.</summary>
    public long RecordBytes { get; set; }

    /// <summary>Gets or sets the approximate size of the records that were replaced or removed, in bytes.</summary>
    public long GarbageBytes { get; set; }

    /// <summary>
    /// Gets or sets the part of <see cref="GarbageBytes"/> that belongs to values large enough for a blob file.
    /// </summary>
    public long BlobGarbageBytes { get; set; }

    /// <summary>Estimates the number of bytes that a record occupies on disk.</summary>
    public static long EstimateBytes(Key key, in RecordMetadata record) => 100 + key.Length + record.ValueBytes;

    /// <summary>Enumerates the latest change of each selected key in two consecutive change sets.</summary>
    public static IEnumerable<(Key Key, StoredRecord Stored)> Combine(
        RocksChanges older,
        RocksChanges newer,
        Func<Key, bool> filter
    )
    {
        foreach (var (key, entry) in newer.Records)
        {
            if (filter(key))
                yield return (key, entry.Stored);
        }
        foreach (var (key, entry) in older.Records)
        {
            if (filter(key) && !newer.Records.ContainsKey(key))
                yield return (key, entry.Stored);
        }
    }

    /// <summary>
    /// Returns an empty change set for use after this one has been synced. The dictionaries are reused unless they have grown
    /// large.
    /// </summary>
    public RocksChanges Recycle()
    {
        if (Records.Capacity > MaxReusedCapacity)
            return new RocksChanges();
        Records.Clear();
        Leaves.Clear();
        PageBalances.Clear();
        return new RocksChanges
        {
            Records = Records,
            Leaves = Leaves,
            PageBalances = PageBalances,
        };
    }

    public bool IsEmpty =>
        Records.Count == 0
        && Promised.Count == 0
        && PurgeWatermarks.Count == 0
        && CrashVector is null
        && Configuration is null
        && Header is null;

    /// <summary>
    /// Returns true if this set contains no change that affects a read of the key. A read depends on the key's record, the
    /// highest version of a tombstone purged from its shard, and the members' incarnation numbers.
    /// </summary>
    public bool IsSynced(int shard, Key key) =>
        CrashVector is null && !PurgeWatermarks.ContainsKey(shard) && !Records.ContainsKey(key);

    /// <summary>Returns true if these unsynced changes affect neither the intervals nor the crash vector.</summary>
    public bool IsSynced(IReadOnlyList<KeyInterval> intervals) =>
        CrashVector is null && !Records.Keys.Any(key => KeyInterval.AnyContains(intervals, key));

    /// <summary>
    /// Returns true if these unsynced changes affect neither the shard's promised ballot nor any member's incarnation number.
    /// </summary>
    public bool IsPromiseSynced(int shard) => CrashVector is null && !Promised.ContainsKey(shard);

    public void AddCreatedOrRemovedKeys(List<Key> keys)
    {
        foreach (var (key, entry) in Records)
        {
            if (entry.ChangesIndex)
                keys.Add(key);
        }
    }

    /// <summary>Adds all changes except the Merkle tree leaves to a write batch.</summary>
    /// <returns>The size of the chunks that the new values share with the replaced ones, which are no garbage.</returns>
    public long WriteTo(RocksBatch batch, RocksValues values)
    {
        if (Header is { } header)
            batch.Put(RocksLayout.KeyOf(RocksTable.Header), RocksLayout.Header(header));
        if (CrashVector is not null)
            batch.Put(RocksLayout.KeyOf(RocksTable.CrashVector), RocksLayout.CrashVector(CrashVector));
        if (Configuration is not null)
            batch.Put(RocksLayout.KeyOf(RocksTable.Configuration), RocksLayout.Configuration(Configuration));
        if (Totals is { } totals)
            batch.Put(RocksLayout.KeyOf(RocksTable.Totals), RocksLayout.Totals(totals));
        if (Databases is { } databases)
            batch.Put(RocksLayout.KeyOf(RocksTable.Databases), RocksLayout.Totals(databases));
        if (Pages is { } pages)
            batch.Put(RocksLayout.KeyOf(RocksTable.PageTotals), RocksLayout.Signed(pages.Records, pages.Garbage));
        foreach (var (key, (before, after)) in PageBalances)
        {
            if (before != 0 && Math.Sign(before) != Math.Sign(after))
                batch.Delete(RocksLayout.BalanceKey(key.Span, before));
            if (after != 0 && after != before)
                batch.Put(RocksLayout.BalanceKey(key.Span, after), RocksLayout.Signed(after));
        }
        foreach (var (shard, ballot) in Promised)
            batch.Put(RocksLayout.KeyOf(RocksTable.Promised, shard), RocksLayout.Ballot(batch.Members, ballot));
        foreach (var (shard, version) in PurgeWatermarks)
            batch.Put(RocksLayout.KeyOf(RocksTable.PurgeWatermark, shard), RocksLayout.Version(batch.Members, version));
        // Write all records before the rows of other tables, because RocksDB inserts a row into the write buffer without a search
        // if it directly follows the previous row.
        var keptBytes = 0L;
        foreach (var (key, entry) in Records)
            batch.WriteRecord(key, entry.Stored, values.Write(batch, key, entry, ref keptBytes));
        foreach (var (key, entry) in Records)
            WriteSecondaryRows(batch, key, entry);
        return keptBytes;
    }

    private static void WriteSecondaryRows(RocksBatch batch, Key key, in Entry entry)
    {
        var record = entry.Stored.Record;
        if (entry.ChangesIndex)
        {
            batch.BeginEntry(RocksTable.Index, entry.Shard, key.Leaf, key.Span);
            batch.EndEntry(record.Exists);
        }
        if (entry.PreviousExpiry != record.DueAt)
            WriteExpiry(batch, key, entry);
        if (!record.IsTombstone && !entry.WasTombstone)
            return;
        batch.BeginEntry(RocksTable.Tombstone, entry.Shard, key.Leaf, key.Span).WriteVersion(record.Version);
        batch.EndEntry(record.IsTombstone);
    }

    private static void WriteExpiry(RocksBatch batch, Key key, in Entry entry)
    {
        var time = entry.Stored.Record.DueAt;
        if (entry.PreviousExpiry != 0)
            batch.Delete(RocksLayout.ExpiryKey(entry.PreviousExpiry, entry.Shard, key.Leaf, key.Span));
        if (time != 0)
            batch.Put(RocksLayout.ExpiryKey(time, entry.Shard, key.Leaf, key.Span), RocksLayout.EmptyPayload());
    }

    /// <summary>Returns true if neither change set contains the key, so that its rows on disk are current.</summary>
    public static bool IsSynced(RocksChanges syncing, RocksChanges pending, Key key) =>
        !syncing.Records.ContainsKey(key) && !pending.Records.ContainsKey(key);
}
