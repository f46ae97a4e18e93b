using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Backup;

/// <summary>The newest write of each key among the transactions that committed while a backup scanned the keys.</summary>
/// <param name="backupId">The ID under which the backup is registered.</param>
/// <param name="limits">The size limits of the cluster.</param>
internal sealed class BackupJournal(Guid backupId, SizeLimits limits)
{
    private readonly Dictionary<Key, TransactionWrite> _writes = [];

    public bool IsEmpty => _writes.Count == 0;

    /// <summary>Adds the writes in the value of a commit slot, if the commit was recorded for this backup.</summary>
    public void Add(byte[] slotValue)
    {
        if (CommitRecord.Decode(slotValue) is not { } commit || !RunningBackup.HasRecorded(backupId, commit))
            return;
        // A backup omits reserved keys. Clients write the slots, so a key may also be one that a restore would refuse.
        foreach (var write in commit.Writes)
        {
            if (ReservedKeys.Contains(write.Key) || write.Key.Length == 0 || write.Key.Length > limits.MaxKeyBytes)
                continue;
            if (!_writes.TryGetValue(write.Key, out var other) || write.Version > other.Version)
                _writes[write.Key] = write;
        }
    }

    /// <summary>Returns the scanned records, in which the journal's writes have replaced, added and removed keys.</summary>
    /// <param name="scanned">The records in ascending key order, which is also the order of the result.</param>
    public IEnumerable<BackupRecord> ApplyTo(IEnumerable<BackupRecord> scanned)
    {
        var pending = _writes.Values.Where(write => write.Value is not null).Select(BackupRecord.From).ToList();
        pending.Sort(CompareKeys);
        var next = 0;
        foreach (var record in scanned.Where(record => !_writes.ContainsKey(new Key(record.Key))))
        {
            while (next < pending.Count && CompareKeys(pending[next], record) < 0)
                yield return pending[next++];
            yield return record;
        }
        while (next < pending.Count)
            yield return pending[next++];
    }

    private static int CompareKeys(BackupRecord left, BackupRecord right) => left.Key.AsSpan().SequenceCompareTo(right.Key);
}
