// The Record table is sorted by key, so a range read is sequential. The Index table lists the same keys by shard and Merkle tree
// leaf, for anti-entropy. An index row is written in the batch that creates its record and deleted in the batch that
// removes the record, so an overwrite does not touch the index.
using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Space;
using Firecloud.Storage.Records;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>
/// Reads the keys of a RocksDB store in byte order or by Merkle tree leaf, and verifies that the Record and Index tables list the
/// same keys.
/// </summary>
/// <param name="directory">The open data directory, which provides the methods that decode rows.</param>
/// <param name="db">The database.</param>
/// <param name="options">The options of the store.</param>
internal sealed class RocksKeyOrder(RocksDirectory directory, RocksDb db, RocksStoreOptions options)
{
    private const int MinLongRangeRecords = 64;

    private readonly ReadOptions _shortRangeOptions = new();

    // A long range bypasses the block cache, so that it does not evict frequently used blocks.
    private readonly ReadOptions _longRangeOptions = new ReadOptions().SetFillCache(false).SetReadaheadSize(32 << 10);

    // Descending reads use no readahead, because it would only fetch blocks that they have already passed.
    private readonly ReadOptions _longReverseOptions = new ReadOptions().SetFillCache(false);

    private readonly HashSet<StoreSnapshot> _snapshots = [];

    /// <summary>Gets the garbage that no snapshot retains, or null if there is no snapshot.</summary>
    public GarbageTotals? ReplacedBeforeSnapshots => _snapshots.MinBy(snapshot => snapshot.Replaced.Bytes)?.Replaced;

    /// <summary>
    /// Takes a snapshot of the database, including the buffered changes that may not have been written to it yet.
    /// </summary>
    public IStoreSnapshot CreateSnapshot(RocksChanges syncing, RocksChanges pending)
    {
        var snapshot = new StoreSnapshot(this, db.CreateSnapshot(), [.. RocksChanges.Combine(syncing, pending, _ => true)])
        {
            Replaced = directory.Compactor.Replaced,
            HeadroomBytes = directory.Space.HeadroomBytes,
        };
        _snapshots.Add(snapshot);
        return snapshot;
    }

    /// <summary>Releases all snapshots, which must not outlive the database.</summary>
    public void ReleaseSnapshots()
    {
        foreach (var snapshot in _snapshots)
            snapshot.Dispose();
    }

    /// <summary>Releases the snapshots that retain space which the writers will soon need.</summary>
    public void ReleaseCostlySnapshots()
    {
        var headroomBytes = directory.Space.HeadroomBytes;
        foreach (var snapshot in _snapshots)
        {
            // A snapshot retains only one version of a key that is replaced often, so the free space must have shrunk as well.
            var replacedBytes = directory.Compactor.Replaced.Bytes - snapshot.Replaced.Bytes;
            var mayRetainSpace =
                replacedBytes >= directory.Compactor.MinGarbageBytes && headroomBytes <= snapshot.HeadroomBytes / 2;
            if (mayRetainSpace && SpacePolicy.MustRelease(replacedBytes, headroomBytes))
                snapshot.Dispose();
        }
    }

    /// <summary>Enumerates the records of an interval. Only one enumeration may be in progress at a time.</summary>
    /// <param name="interval">The keys to return.</param>
    /// <param name="isReverse">True to enumerate in descending order.</param>
    /// <param name="parts">The parts of each record that the caller needs.</param>
    /// <param name="syncing">The changes of the latest sync, which may be missing from the database.</param>
    /// <param name="pending">The changes since the latest sync started.</param>
    public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(
        KeyInterval interval,
        bool isReverse,
        RecordParts parts,
        RocksChanges syncing,
        RocksChanges pending
    )
    {
        var sign = isReverse ? -1 : 1;
        var changes = new PriorityQueue<StoredRecord, Key>(Comparer<Key>.Create((a, b) => sign * Key.ByBytes.Compare(a, b)));
        changes.EnqueueRange(
            RocksChanges.Combine(syncing, pending, key => interval.Contains(key.Span)).Select(c => (c.Stored, c.Key))
        );
        // The sync in progress may be replacing a value row. The overlay then has the key, so its value is not needed.
        var records = ReadRecords(interval, isReverse, parts, key => RocksChanges.IsSynced(syncing, pending, key));
        return changes.Count == 0 ? records : Overlay(records, changes);
    }

    private static IEnumerable<(Key Key, StoredRecord Stored)> Overlay(
        IEnumerable<(Key Key, StoredRecord Stored)> records,
        PriorityQueue<StoredRecord, Key> changes
    )
    {
        using var onDisk = records.GetEnumerator();
        for (var hasRow = onDisk.MoveNext(); hasRow || changes.Count > 0; )
        {
            var order =
                !changes.TryPeek(out var changed, out var key) ? -1
                : hasRow ? changes.Comparer.Compare(onDisk.Current.Key, key)
                : 1;
            if (order >= 0)
                changes.Dequeue();
            if (order < 0 || changed.Record.Exists)
                yield return order < 0 ? onDisk.Current : (key, changed);
            if (order <= 0)
                hasRow = onDisk.MoveNext();
        }
    }

    /// <summary>Returns one page of the keys of a Merkle tree leaf, in byte order.</summary>
    public List<Key> GetKeys(int shard, int leaf, Key? after, int maxCount, RocksChanges syncing, RocksChanges pending)
    {
        var keys = new List<Key>();
        var from = RocksLayout.KeyOf(RocksTable.Index, shard, leaf, after is { } afterKey ? afterKey.Span : default);
        foreach (var rowKey in directory.ScanKeys(RocksLayout.KeyOf(RocksTable.Index, shard, leaf), from))
        {
            if (keys.Count == maxCount)
                break;
            var key = new Key(rowKey[RocksLayout.PrefixLength..]);
            if (key != after && RocksChanges.IsSynced(syncing, pending, key))
                keys.Add(key);
        }
        var syncedKeys = keys.Count;
        foreach (var (key, stored) in RocksChanges.Combine(syncing, pending, IsRequested))
        {
            if (stored.Record.Exists)
                keys.Add(key);
        }
        if (keys.Count == syncedKeys)
            return keys;
        keys.Sort(Key.ByBytes);
        return keys[..Math.Min(keys.Count, maxCount)];

        bool IsRequested(Key key) =>
            key.Leaf == leaf
            && key.Shard(options.Shards) == shard
            && (after is null || Key.ByBytes.Compare(key, after.Value) > 0);
    }

    /// <summary>Checks that a key has both a record and an index row, or neither. Any thread may call this method.</summary>
    /// <exception cref="StoreCorruptedException">Only one of the two rows exists.</exception>
    public void Verify(Key key)
    {
        var indexRow = RocksLayout.KeyOf(RocksTable.Index, key.Shard(options.Shards), key.Leaf, key.Span);
        var recordRow = RocksLayout.RecordKey(key.Span);
        try
        {
            using var snapshot = db.CreateSnapshot();
            var atSnapshot = new ReadOptions().SetSnapshot(snapshot);
            var hasRecord = db.HasKey(recordRow, readOptions: atSnapshot);
            var isConsistent = hasRecord == db.HasKey(indexRow, readOptions: atSnapshot);
            GC.KeepAlive(atSnapshot); // The finalizer frees the native options.
            if (!isConsistent)
                throw CreateMismatch(key, hasRecord);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.FromReadError($"The key index in {options.DataDirectory}", e);
        }
    }

    /// <summary>Creates the exception for a key that has a record but no index row, or vice versa.</summary>
    private StoreCorruptedException CreateMismatch(Key key, bool hasRecord) =>
        new(
            $"The key index in {options.DataDirectory} is corrupt. The key \"{Encoding.UTF8.GetString(key.Span)}\" ({Convert.ToHexString(key.Span)}) "
                + (hasRecord ? "has a record but no index row." : "has an index row but no record.")
        );

    // Most ranges are short, so the options for long ranges apply only after the first records.
    private IEnumerable<(Key Key, StoredRecord Stored)> ReadRecords(
        KeyInterval interval,
        bool isReverse,
        RecordParts parts,
        Func<Key, bool> isCurrent,
        ReadOptions? atSnapshot = null
    )
    {
        var read = RecordRow.GetReader(parts);
        var count = 0L;
        for (var rest = interval; rest is { IsEmpty: false }; )
        {
            using var iterator = Seek(rest, isReverse, atSnapshot ?? GetOptions(isReverse, isLong: count > 0));
            rest = null;
            while (rest is null && iterator.Valid())
            {
                var rowKey = iterator.GetKeySpan();
                var row = directory.Parse(rowKey, iterator.GetValueSpan(), Votes.MaxMembers, options.Shards, read);
                var key = new Key(rowKey[1..].ToArray());
                if (++count == MinLongRangeRecords)
                    rest = interval.After(key.Span, isReverse);
                var needsValue = row.Value is not null && parts != RecordParts.Header && isCurrent(key);
                yield return (key, needsValue ? directory.Values.Load(key, row, atSnapshot) : row.Stored);
                if (isReverse)
                    iterator.Prev();
                else
                    iterator.Next();
            }
            RocksErrors.ThrowIfTruncated(iterator, () => $"A record of the range {interval} in {options.DataDirectory}");
        }
    }

    private ReadOptions GetOptions(bool isReverse, bool isLong) =>
        !isLong ? _shortRangeOptions
        : isReverse ? _longReverseOptions
        : _longRangeOptions;

    private Iterator Seek(KeyInterval interval, bool isReverse, ReadOptions readOptions)
    {
        // The bounds keep RocksDB from stepping over the deletion markers of purged keys outside the interval.
        readOptions
            .SetIterateLowerBound(RocksLayout.RecordKey(interval.Start))
            .SetIterateUpperBound(interval.End is null ? [(byte)RocksTable.Record + 1] : RocksLayout.RecordKey(interval.End));
        var iterator = db.NewIterator(readOptions: readOptions);
        return isReverse ? iterator.SeekToLast() : iterator.SeekToFirst();
    }

    private sealed class StoreSnapshot(RocksKeyOrder keys, Snapshot snapshot, (Key Key, StoredRecord Stored)[] unsynced)
        : IStoreSnapshot
    {
        private readonly ReadOptions _options = new ReadOptions().SetFillCache(false).SetSnapshot(snapshot);

        // The store's garbage and headroom when the snapshot was taken.
        public GarbageTotals Replaced { get; init; }

        public long HeadroomBytes { get; init; }

        public bool IsDisposed => !keys._snapshots.Contains(this);

        public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(KeyInterval interval, int maxCount)
        {
            ObjectDisposedException.ThrowIf(IsDisposed, this);
            var changes = unsynced.Where(c => interval.Contains(c.Key.Span)).Select(c => (c.Stored, c.Key));
            return Overlay(
                    keys.ReadRecords(interval, isReverse: false, RecordParts.All, _ => true, _options),
                    new(changes, Key.ByBytes)
                )
                .Take(maxCount);
        }

        public void Dispose()
        {
            if (keys._snapshots.Remove(this))
                snapshot.Dispose();
        }
    }
}
