using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>Finds the expired keys of a RocksDB store in the Expiry table and in the changes that are not synced yet.</summary>
/// <param name="shards">The number of shards.</param>
internal sealed class RocksExpiryIndex(int shards)
{
    // A lower bound on the expiration times of all stored records. Scans start at this time to skip the deleted rows of the
    // table, and no scan is needed before this time.
    private long _earliestExpiryMs = long.MinValue;

    /// <summary>Notes a record that the store has written.</summary>
    public void OnWritten(Record record)
    {
        if (record.DueAt != 0)
            _earliestExpiryMs = Math.Min(_earliestExpiryMs, record.DueAt);
    }

    /// <inheritdoc cref="Protocol.Replicas.IRecordStore.GetExpiredKeys" path="/summary"/>
    public List<Key> GetExpiredKeys(
        RocksDirectory directory,
        RocksChanges syncing,
        RocksChanges pending,
        long untilMs,
        int maxCount,
        (long At, Key Key)? after
    )
    {
        if (untilMs < _earliestExpiryMs)
            return [];
        var table = RocksLayout.KeyOf(RocksTable.Expiry);
        var firstRow = directory.ScanKeys(table, RocksLayout.ExpiryKey(_earliestExpiryMs)).FirstOrDefault();
        _earliestExpiryMs = firstRow is null ? long.MaxValue : RocksLayout.ExpiryTimeOf(firstRow);
        byte[] start = after is var (at, last) ? [.. GetRow(at, last), 0] : table;
        var rows = new List<byte[]>();
        foreach (
            var (row, value) in firstRow is null ? [] : directory.Scan(table, Compare(start, firstRow) > 0 ? start : firstRow)
        )
        {
            if (RocksLayout.ExpiryTimeOf(row) > untilMs || rows.Count >= maxCount)
                break;
            directory.VerifyChecksum(row, value);
            var key = GetKey(row);
            if (!pending.Records.ContainsKey(key) && !syncing.Records.ContainsKey(key))
                rows.Add(row);
        }
        foreach (var (key, stored) in RocksChanges.Combine(syncing, pending, _ => true))
        {
            OnWritten(stored.Record);
            if (stored.Record.DueAt is not 0 and var time && time <= untilMs)
                rows.Add(GetRow(time, key));
        }
        rows.Sort(Compare);
        return [.. rows.Where(row => Compare(row, start) >= 0).Take(maxCount).Select(GetKey)];
    }

    private static int Compare(byte[] left, byte[] right) => left.AsSpan().SequenceCompareTo(right);

    private static Key GetKey(byte[] row) => new(row[RocksLayout.ExpiryPrefixLength..]);

    private byte[] GetRow(long time, Key key) => RocksLayout.ExpiryKey(time, key.Shard(shards), key.Leaf, key.Span);
}
