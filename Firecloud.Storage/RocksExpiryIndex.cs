using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>Finds the expired keys of a RocksDB store in the Expiry table and in the changes that are not synced yet.</summary>
internal sealed class RocksExpiryIndex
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
        int maxCount
    )
    {
        if (untilMs < _earliestExpiryMs)
            return [];
        var (keys, earliestExpiry) = (new List<Key>(), long.MaxValue);
        foreach (var (key, stored) in RocksChanges.Combine(syncing, pending, _ => true))
        {
            var time = stored.Record.DueAt;
            if (time == 0)
                continue;
            earliestExpiry = Math.Min(earliestExpiry, time);
            if (time <= untilMs && keys.Count < maxCount)
                keys.Add(key);
        }
        var firstRow = RocksLayout.ExpiryKey(_earliestExpiryMs);
        foreach (var (rowKey, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Expiry), firstRow))
        {
            var time = RocksLayout.ExpiryTimeOf(rowKey);
            earliestExpiry = Math.Min(earliestExpiry, time);
            if (time > untilMs || keys.Count >= maxCount)
                break;
            directory.VerifyChecksum(rowKey, value);
            var key = new Key(rowKey[RocksLayout.ExpiryPrefixLength..]);
            if (!pending.Records.ContainsKey(key) && !syncing.Records.ContainsKey(key))
                keys.Add(key);
        }
        _earliestExpiryMs = earliestExpiry;
        return keys;
    }
}
