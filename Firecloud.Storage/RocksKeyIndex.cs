// The Index table has one row for every record, including tombstones, and sorts the rows by key. A row is written in the batch
// that creates its record and deleted in the batch that removes the record, so an overwrite does not touch the table.
using System.Text;
using Firecloud.Protocol.Model;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Reads and verifies the ordered key index of a RocksDB store.</summary>
/// <param name="db">The database.</param>
/// <param name="shards">The number of shards.</param>
/// <param name="directory">The data directory, for error messages.</param>
internal sealed class RocksKeyIndex(RocksDb db, int shards, string directory)
{
    private readonly ReadOptions _boundedReadOptions = new();
    private readonly ReadOptions _uncachedReadOptions = new ReadOptions().SetFillCache(false);

    /// <summary>Returns the first keys of an interval. Only the thread that uses the store may call this method.</summary>
    /// <param name="interval">The keys to return.</param>
    /// <param name="isReverse">True to return the last keys in descending order.</param>
    /// <param name="maxCount">The maximum number of keys to return.</param>
    /// <param name="unsynced">The changes that may be missing from the database, from oldest to newest.</param>
    public List<Key> GetKeys(KeyInterval interval, bool isReverse, int maxCount, params ReadOnlySpan<RocksChanges> unsynced)
    {
        var changed = new Dictionary<Key, bool>();
        foreach (var changes in unsynced)
        {
            foreach (var (key, entry) in changes.Records)
            {
                if (entry.ChangesIndex && interval.Contains(key.Span))
                    changed[key] = entry.Stored.Record.Exists;
            }
        }
        var keys = ReadKeys(interval, isReverse, maxCount, changed);
        if (changed.Count == 0)
            return keys;
        var all = keys.Concat(changed.Where(c => c.Value).Select(c => c.Key));
        return [.. (isReverse ? all.OrderDescending(Key.ByBytes) : all.Order(Key.ByBytes)).Take(maxCount)];
    }

    /// <summary>Checks that a record has an index row, or that an index row has a record. Any thread may call this.</summary>
    /// <param name="rowKey">The key of a row of any table.</param>
    /// <returns>True if the row belongs to one of these two tables, in which case the check has read another row.</returns>
    /// <exception cref="StoreCorruptedException">Only one of the two rows exists.</exception>
    public bool Verify(byte[] rowKey)
    {
        var table = (RocksTable)rowKey[0];
        if (table is not (RocksTable.Record or RocksTable.Index))
            return false;
        var key = new Key(rowKey[(table == RocksTable.Record ? RocksLayout.PrefixLength : 1)..]);
        var indexRow = RocksLayout.IndexKey(key.Span);
        var recordRow = RocksLayout.KeyOf(RocksTable.Record, key.Shard(shards), key.Leaf, key.Span);
        try
        {
            if (db.HasKey(table == RocksTable.Record ? indexRow : recordRow, readOptions: _uncachedReadOptions))
                return true;
            // The key may have been purged since the caller read its row, so compare both rows at one point in time.
            using var snapshot = db.CreateSnapshot();
            var options = new ReadOptions().SetSnapshot(snapshot);
            var hasRecord = db.HasKey(recordRow, readOptions: options);
            var isConsistent = hasRecord == db.HasKey(indexRow, readOptions: options);
            GC.KeepAlive(options); // The finalizer frees the native options.
            return isConsistent ? true : throw CreateMismatch(key, hasRecord);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.FromReadError($"The key index in {directory}", e);
        }
    }

    /// <summary>Creates the exception for a key that has only one of a record and an index row.</summary>
    public StoreCorruptedException CreateMismatch(Key key, bool hasRecord) =>
        new(
            $"The key index in {directory} is corrupt. The key \"{Encoding.UTF8.GetString(key.Span)}\" ({Convert.ToHexString(key.Span)}) "
                + (hasRecord ? "has a record but no index row." : "has an index row but no record.")
        );

    private List<Key> ReadKeys(KeyInterval interval, bool isReverse, int maxCount, Dictionary<Key, bool> excluded)
    {
        var keys = new List<Key>();
        if (interval.IsEmpty)
            return keys;
        // The bounds keep RocksDB from stepping over the deletion markers of purged keys outside the interval.
        _boundedReadOptions
            .SetIterateLowerBound(RocksLayout.IndexKey(interval.Start))
            .SetIterateUpperBound(interval.End is null ? [(byte)RocksTable.Index + 1] : RocksLayout.IndexKey(interval.End));
        using var iterator = db.NewIterator(readOptions: _boundedReadOptions);
        _ = isReverse ? iterator.SeekToLast() : iterator.SeekToFirst();
        for (; keys.Count < maxCount && iterator.Valid(); _ = isReverse ? iterator.Prev() : iterator.Next())
        {
            var key = new Key(iterator.GetKeySpan()[1..].ToArray());
            if (excluded.Count == 0 || !excluded.ContainsKey(key))
                keys.Add(key);
        }
        RocksErrors.ThrowIfTruncated(iterator, () => $"The key index in {directory}");
        return keys;
    }
}
