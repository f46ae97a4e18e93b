using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>
/// Finds keys whose value has expired or whose transaction lock is overdue. The search covers the Expiry table and the unsynced
/// changes.
/// </summary>
/// <remarks>
/// RocksDB keeps a marker for each deleted row until a compaction, and an iterator must step over every marker. The start of the
/// table consists almost entirely of markers. To avoid rescanning them, the index caches the live rows that it has read.
/// </remarks>
/// <param name="shards">The number of shards.</param>
/// <param name="maxCachedRows">The maximum number of rows in memory.</param>
internal sealed class RocksExpiryIndex(int shards, int maxCachedRows)
{
    private static readonly Comparer<byte[]> Order = Comparer<byte[]>.Create((a, b) => a.AsSpan().SequenceCompareTo(b));
    private static readonly byte[] TableStart = RocksLayout.ExpiryKey(long.MinValue);

    private readonly SortedSet<byte[]> _cached = new(Order); // The live Expiry table rows that sort before _unread.
    private byte[] _unread = TableStart;

    /// <summary>Gets the number of times that the index has read the table.</summary>
    public int Scans { get; private set; }

    /// <summary>Updates the cached rows when a key's <see cref="Record.DueAt"/> time changes.</summary>
    public void OnReplaced(Key key, long before, long after)
    {
        if (before == after)
            return;
        if (GetCachedRow(before, key) is { } removed)
            _cached.Remove(removed);
        if (GetCachedRow(after, key) is { } added)
            _cached.Add(added);
        Trim();
    }

    /// <inheritdoc cref="Protocol.Replicas.IRecordStore.GetDueKeys" path="/summary"/>
    public List<(long At, Key Key)> GetDueKeys(
        RocksDirectory directory,
        RocksChanges syncing,
        RocksChanges pending,
        long untilMs,
        int maxCount,
        (long At, Key Key)? after
    )
    {
        byte[] start = after is var (at, last) ? [.. GetRow(at, last), 0] : TableStart;
        var end = RocksLayout.ExpiryKey(untilMs, shard: int.MaxValue);
        if (Order.Compare(start, end) >= 0)
            return [];
        var rows = _cached.GetViewBetween(start, end).Take(maxCount).ToList();
        if (rows.Count < maxCount && Order.Compare(_unread, end) < 0)
        {
            var isContiguous = Order.Compare(start, _unread) <= 0;
            var read = Read(directory, syncing, pending, new(isContiguous ? _unread : start, end), maxCount - rows.Count);
            rows.AddRange(read);
            if (isContiguous)
            {
                _cached.UnionWith(read);
                _unread = rows.Count < maxCount ? end : [.. read[^1], 0];
                Trim();
            }
        }
        return rows.ConvertAll(row => (RocksLayout.ExpiryTimeOf(row), GetKey(row)));
    }

    private List<byte[]> Read(
        RocksDirectory directory,
        RocksChanges syncing,
        RocksChanges pending,
        KeyInterval rows,
        int maxCount
    )
    {
        Scans++;
        var found = new List<byte[]>();
        var untilMs = RocksLayout.ExpiryTimeOf(rows.End);
        foreach (var (row, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Expiry), rows.Start, rows.End))
        {
            directory.VerifyChecksum(row, value);
            var key = GetKey(row);
            if (RocksChanges.IsSynced(syncing, pending, key))
                found.Add(row);
            if (found.Count == maxCount)
                break;
        }
        foreach (var (key, stored) in RocksChanges.Combine(syncing, pending, _ => true))
        {
            if (
                stored.Record.DueAt is not 0 and var time
                && time <= untilMs
                && GetRow(time, key) is var row
                && rows.Contains(row)
            )
                found.Add(row);
        }
        return [.. found.Order(Order).Take(maxCount)];
    }

    private void Trim()
    {
        while (_cached.Count > maxCachedRows)
        {
            _unread = _cached.Max!;
            _cached.Remove(_unread);
        }
    }

    // Compares the time before building the row key, so that writing a value with a future expiration does not allocate.
    private byte[]? GetCachedRow(long time, Key key) =>
        time != 0 && time <= RocksLayout.ExpiryTimeOf(_unread) && GetRow(time, key) is var row && Order.Compare(row, _unread) < 0
            ? row
            : null;

    private static Key GetKey(byte[] row) => new(row[RocksLayout.ExpiryPrefixLength..]);

    private byte[] GetRow(long time, Key key) => RocksLayout.ExpiryKey(time, key.Shard(shards), key.Leaf, key.Span);
}
