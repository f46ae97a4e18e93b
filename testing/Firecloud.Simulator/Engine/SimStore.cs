// A simulated durable store that loses all unsynced writes in a crash.
//
// The store keeps a journal of all writes and the length of its synced prefix. After a crash, it rebuilds a MemoryRecordStore
// from that prefix. The journal is never truncated otherwise, because simulation runs are short.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;

namespace Firecloud.Simulator.Engine;

internal sealed class SimStore(int shards, int members, Rules rules) : IRecordStore
{
    private readonly record struct Entry(int Shard, Key Key, RecordMetadata Before, StoredRecord After)
    {
        public Ballot Promised { get; init; }

        public CrashVector? CrashVector { get; init; }

        public RecordVersion PurgeWatermark { get; init; }

        public bool RemovesKey { get; init; }

        public bool OmitsIndexRow { get; init; }

        public ConfigurationRecord? Configuration { get; init; }

        public StoreIdentity? Identity { get; init; }
    }

    private readonly List<Entry> _journal = [];
    private readonly HashSet<Key> _unindexed = []; // The keys that a mutant has left out of the key index.
    private MemoryRecordStore _store = CreateInMemory(shards, members, rules);
    private int _syncedCount;

    /// <summary>
    /// Creates an in-memory store. The store asserts that no record has a higher ballot than its shard's promised ballot, unless
    /// a mutant disables that rule.
    /// </summary>
    public static MemoryRecordStore CreateInMemory(int shards, int members, Rules rules) =>
        new(shards, members) { AllowsBallotAbovePromise = rules.Ballots is CopyWithoutPromise, Blocks = new(blockRecords: 2) };

    public StoreIdentity Identity
    {
        get => _store.Identity;
        set => Write(new Entry { Identity = value });
    }

    /// <summary>Gets the number of synced journal entries, which serves as the number of the last synced batch.</summary>
    public ulong SyncedBatch => (ulong)_syncedCount;

    public CrashVector CrashVector
    {
        get => _store.CrashVector;
        set => Write(new Entry { CrashVector = value });
    }

    public ConfigurationRecord? Configuration
    {
        get => _store.Configuration;
        set => Write(new Entry { Configuration = value });
    }

    public long Count => _store.Count;

    public KeyTotals Totals => _store.Totals;

    public DatabaseTotals Databases => _store.Databases;

    public BlockIndex Blocks => _store.Blocks;

    public Observations Observations => _store.Observations;

    public bool IsDirty => _syncedCount < _journal.Count;

    /// <summary>Gets the number of journal entries written so far. A sync that starts now makes all of them durable.</summary>
    public int WrittenCount => _journal.Count;

    public StoredRecord Get(int shard, Key key) => _store.Get(shard, key);

    public RecordMetadata GetMetadata(int shard, Key key) => _store.GetMetadata(shard, key);

    public void Replace(int shard, Key key, in RecordMetadata before, in StoredRecord after) =>
        Write(new Entry(shard, key, before, after) { OmitsIndexRow = OmitsIndexRow(after) });

    public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(
        KeyInterval interval,
        bool isReverse,
        int maxCount,
        RecordParts parts = RecordParts.All
    ) => _store.GetRange(interval, isReverse, int.MaxValue).Where(row => !_unindexed.Contains(row.Key)).Take(maxCount);

    public IStoreSnapshot CreateSnapshot() => _store.CreateSnapshot();

    public Ballot GetPromised(int shard) => _store.GetPromised(shard);

    public void SetPromised(int shard, Ballot ballot) => Write(new Entry { Shard = shard, Promised = ballot });

    public RecordVersion GetPurgeWatermark(int shard) => _store.GetPurgeWatermark(shard);

    public void RaisePurgeWatermark(int shard, RecordVersion version)
    {
        if (version > GetPurgeWatermark(shard))
            Write(new Entry { Shard = shard, PurgeWatermark = version });
    }

    public void ReplaceUncached(int shard, Key key, in RecordMetadata before, in StoredRecord after) =>
        Write(new Entry(shard, key, before, after) { RemovesKey = !after.Record.Exists, OmitsIndexRow = OmitsIndexRow(after) });

    public IReadOnlyList<Key> GetKeys(int shard, int leaf, Key? after, int maxCount) =>
        _store.GetKeys(shard, leaf, after, maxCount);

    public int GetCount(int shard, int leaf) => _store.GetCount(shard, leaf);

    public ulong GetLeafHash(int shard, int leaf) => _store.GetLeafHash(shard, leaf);

    public TombstoneCounts Tombstones => _store.Tombstones;

    public IReadOnlyList<(Key Key, RecordVersion Version)> GetTombstones(int shard, Key? after, int maxCount) =>
        _store.GetTombstones(shard, after, maxCount);

    public IReadOnlyList<(long At, Key Key)> GetDueKeys(long untilMs, int maxCount, (long At, Key Key)? after = null) =>
        _store.GetDueKeys(untilMs, maxCount, after);

    public bool IsSynced(int shard, Key key)
    {
        for (var i = _syncedCount; i < _journal.Count; i++)
        {
            var entry = _journal[i];
            if (entry.CrashVector is not null || (entry.Shard == shard && (entry.Key == key || !entry.PurgeWatermark.IsNone)))
                return false;
        }
        return true;
    }

    public bool IsSynced(IReadOnlyList<KeyInterval> intervals) =>
        !_journal
            .Skip(_syncedCount)
            .Any(entry =>
                entry.CrashVector is not null || (entry.Key.Length > 0 && KeyInterval.AnyContains(intervals, entry.Key))
            );

    public bool IsPromiseSynced(int shard)
    {
        for (var i = _syncedCount; i < _journal.Count; i++)
        {
            var entry = _journal[i];
            if (entry.CrashVector is not null || (entry.Shard == shard && !entry.Promised.IsNone))
                return false;
        }
        return true;
    }

    /// <summary>Marks the first <paramref name="written"/> journal entries as durable.</summary>
    public void MarkSynced(int written) => _syncedCount = Math.Max(_syncedCount, written);

    /// <summary>Simulates a power failure by discarding all unsynced writes.</summary>
    /// <returns>True if any write was lost.</returns>
    public bool Crash()
    {
        if (!IsDirty)
            return false;
        _journal.RemoveRange(_syncedCount, _journal.Count - _syncedCount);
        _store = CreateInMemory(shards, members, rules);
        _unindexed.Clear();
        foreach (var entry in _journal)
            Apply(entry);
        return true;
    }

    /// <summary>Replaces the content with a copy that was taken after the given number of journal entries.</summary>
    public void RollBack(int entryCount)
    {
        _syncedCount = entryCount;
        Crash();
    }

    private bool OmitsIndexRow(in StoredRecord stored) =>
        rules.Ranges is CopyWithoutIndexRow && (stored.IsUnaccepted || Identity.IsRecovering);

    private void Write(in Entry entry)
    {
        _journal.Add(entry);
        Apply(entry);
    }

    private void Apply(in Entry entry)
    {
        if (entry.CrashVector is not null)
            _store.CrashVector = entry.CrashVector;
        else if (entry.Identity is not null)
            _store.Identity = entry.Identity;
        else if (entry.Configuration is not null)
            _store.Configuration = entry.Configuration;
        else if (!entry.PurgeWatermark.IsNone)
            _store.RaisePurgeWatermark(entry.Shard, entry.PurgeWatermark);
        else if (entry.RemovesKey)
            _store.ReplaceUncached(entry.Shard, entry.Key, entry.Before, entry.After);
        else if (entry.Key.Length == 0)
            _store.SetPromised(entry.Shard, entry.Promised);
        else
            ApplyReplace(entry);
    }

    // A store indexes a key only on insertion, so a key that a mutant left out of the index stays missing after updates.
    private void ApplyReplace(in Entry entry)
    {
        if (entry.Before.Version.IsNone && entry.OmitsIndexRow)
            _unindexed.Add(entry.Key);
        else if (entry.Before.Version.IsNone)
            _unindexed.Remove(entry.Key);
        _store.Replace(entry.Shard, entry.Key, entry.Before, entry.After);
    }
}
