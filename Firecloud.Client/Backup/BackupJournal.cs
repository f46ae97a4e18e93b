using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Backup;

/// <summary>The newest write of each key among the transactions that committed while a backup scanned the keys.</summary>
/// <param name="backupId">The ID under which the backup is registered.</param>
/// <param name="limits">The size limits of the cluster.</param>
internal sealed class BackupJournal(Guid backupId, SizeLimits limits)
{
    private readonly Dictionary<Key, TransactionWrite> _writes = [];
    private readonly List<TransactionWrite> _starting = [];
    private readonly List<CommitRecord> _stopping = [];

    public bool IsEmpty => _writes.Count == 0;

    /// <summary>Adds the writes in the value of a commit slot, if the commit was kept for this backup.</summary>
    public void Add(byte[] slotValue)
    {
        if (CommitRecord.Decode(slotValue) is not { Leader: null } commit)
            return;
        var state = RunningBackup.Find(commit.Backups, backupId).State;
        if (state == BackupState.Starting)
            _starting.AddRange(commit.Writes);
        else if (state == BackupState.Stopping)
            _stopping.Add(commit);
        else if (state == BackupState.Recording)
            Include(commit.Writes);
    }

    /// <summary>Returns the write that replaces the scanned value of each key. Call it after all slots have been added.</summary>
    public IEnumerable<TransactionWrite> Complete()
    {
        IncludePredecessors();
        // The scan has seen these commits, so an older recorded write must not undo a part of one.
        Include(_starting.Where(write => _writes.ContainsKey(write.Key)));
        // A backup omits reserved keys. Clients write the slots, so a key may also be one that a restore would refuse.
        return _writes.Values.Where(write => limits.Validate(write.Key.Span, valueLength: 0) is null);
    }

    /// <summary>Returns the scanned records, in which the journal's writes have replaced, added and removed keys.</summary>
    /// <param name="scanned">The records in ascending key order, which is also the order of the result.</param>
    public IEnumerable<BackupRecord> ApplyTo(IEnumerable<BackupRecord> scanned)
    {
        var pending = Complete().Where(write => write.Value is not null).Select(BackupRecord.From).ToList();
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

    private void Include(IEnumerable<TransactionWrite> writes)
    {
        foreach (var write in writes)
        {
            if (!_writes.TryGetValue(write.Key, out var other) || write.Version > other.Version)
                _writes[write.Key] = write;
        }
    }

    // Includes each stopping commit that wrote a key before an included commit used it, together with the states that it read.
    private void IncludePredecessors()
    {
        var records = _stopping.GroupBy(commit => commit.JournalId).ToDictionary(group => group.Key);
        var writers = _stopping
            .Where(commit => commit.Attempt != 0)
            .SelectMany(commit => commit.Writes, (commit, write) => (write.Key, write.Version, commit.JournalId))
            .OrderBy(writer => writer.Version)
            .GroupBy(writer => writer.Key, writer => (writer.Version, writer.JournalId))
            .ToDictionary(group => group.Key, group => new Queue<(RecordVersion Version, ulong JournalId)>(group));
        var keys = new Stack<Key>(writers.Keys.Where(_writes.ContainsKey));
        while (keys.TryPop(out var key))
        {
            while (writers[key].TryPeek(out var oldest) && oldest.Version < _writes[key].Version)
            {
                if (!records.Remove(writers[key].Dequeue().JournalId, out var transaction))
                    continue;
                var writes = transaction.SelectMany(record => record.Writes).ToList();
                Include(writes);
                foreach (var write in writes.Where(write => writers.ContainsKey(write.Key)))
                    keys.Push(write.Key);
            }
        }
    }
}
