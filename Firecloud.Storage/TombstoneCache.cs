// This class caches a bounded number of tombstones in memory for the tombstone purger.
//
// RocksDB keeps a deletion marker for each purged tombstone until compaction, and a scan must skip every marker. The disk is
// therefore scanned only when the cache runs low and more tombstones may exist. Each scan resumes where the previous scan ended,
// so that each marker is skipped only once per pass.
using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <param name="capacity">The maximum number of tombstones to keep in memory.</param>
internal sealed class TombstoneCache(int capacity)
{
    private readonly Dictionary<Key, (int Shard, RecordVersion Version)> _cached = [];
    private byte[] _nextScanKey = RocksLayout.KeyOf(RocksTable.Tombstone); // The next disk scan starts at this row key.
    private bool _isComplete; // True if the cache contains every tombstone in the store.

    /// <summary>Gets the number of disk scans performed so far.</summary>
    public int Scans { get; private set; }

    /// <summary>
    /// Adds a key's tombstone to the cache or updates its version. If the cache is full, a new tombstone is left for a later disk
    /// scan.
    /// </summary>
    public void Put(int shard, Key key, RecordVersion version)
    {
        if (_cached.ContainsKey(key) || _cached.Count < capacity)
            _cached[key] = (shard, version);
        else
            _isComplete = false;
    }

    /// <summary>Records that a key is no longer a tombstone.</summary>
    public void Remove(Key key) => _cached.Remove(key);

    /// <summary>Returns up to the specified number of tombstones, refilling the cache from disk if necessary.</summary>
    /// <param name="count">The maximum number of tombstones to return.</param>
    /// <param name="unsynced">The tombstones whose current state has not been synced to disk.</param>
    /// <param name="scan">
    /// A function that enumerates the tombstones on disk in order, starting at a row key. The results may include tombstones that
    /// have since been removed.
    /// </param>
    /// <param name="isUnsynced">A function that returns true if the current state of a key has not been synced to disk.</param>
    public IReadOnlyList<(int Shard, Key Key, RecordVersion Version)> Take(
        int count,
        IEnumerable<(int Shard, Key Key, RecordVersion Version)> unsynced,
        Func<byte[], IEnumerable<(byte[] RowKey, int Shard, Key Key, RecordVersion Version)>> scan,
        Func<Key, bool> isUnsynced
    )
    {
        if (!_isComplete && _cached.Count < Math.Min(count, capacity))
        {
            Refill(scan, isUnsynced);
            foreach (var (shard, key, version) in unsynced)
                Put(shard, key, version);
        }
        return [.. _cached.Take(count).Select(t => (t.Value.Shard, t.Key, t.Value.Version))];
    }

    private void Refill(
        Func<byte[], IEnumerable<(byte[] RowKey, int Shard, Key Key, RecordVersion Version)>> scan,
        Func<Key, bool> isUnsynced
    )
    {
        Scans++;
        var (start, from) = (RocksLayout.KeyOf(RocksTable.Tombstone), _nextScanKey);
        foreach (var (begin, end) in (ReadOnlySpan<(byte[], byte[]?)>)[(from, null), (start, from)])
        {
            foreach (var (rowKey, shard, key, version) in scan(begin))
            {
                if (end is not null && rowKey.AsSpan().SequenceCompareTo(end) >= 0)
                    break;
                if (isUnsynced(key))
                    continue;
                if (!_cached.ContainsKey(key) && _cached.Count >= capacity)
                {
                    _nextScanKey = rowKey;
                    return;
                }
                _cached[key] = (shard, version);
            }
        }
        _isComplete = true;
    }
}
