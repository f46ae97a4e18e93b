// A simulated durable store that loses all unsynced writes in a crash.
//
// The store keeps a journal of all writes and the length of its synced prefix. After a crash, it rebuilds a MemoryRecordStore
// from that prefix. The journal is never truncated otherwise, because simulation runs are short.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimStore(int shards, int members, Rules rules) : IRecordStore
{
    private readonly record struct Entry(int Shard, Key Key, RecordFacts Before, StoredRecord After)
    {
        public Ballot Promised { get; init; }

        public Lives? Lives { get; init; }

        public EntryVersion Dropped { get; init; }

        public bool Forgets { get; init; }

        public ConfigurationRecord? Configuration { get; init; }
    }

    private readonly List<Entry> _journal = [];
    private MemoryRecordStore _store = InMemory(shards, members, rules);
    private int _synced;

    /// <summary>
    /// Creates an in-memory store. The store asserts that no record is above the promised ballot, unless a mutant disables that
    /// rule.
    /// </summary>
    public static MemoryRecordStore InMemory(int shards, int members, Rules rules) =>
        new(shards, members) { MayOutrankPromises = !rules.HearingPromises };

    public StoreIdentity Identity { get; set; } = new(1);

    public Lives Lives
    {
        get => _store.Lives;
        set => Write(new Entry { Lives = value });
    }

    public ConfigurationRecord? Configuration
    {
        get => _store.Configuration;
        set => Write(new Entry { Configuration = value });
    }

    public long Count => _store.Count;

    public bool IsDirty => _synced < _journal.Count;

    /// <summary>Gets the number of journal entries written so far, which a sync that starts now will cover.</summary>
    public int Written => _journal.Count;

    public StoredRecord Get(int shard, Key key) => _store.Get(shard, key);

    public RecordFacts GetFacts(int shard, Key key) => _store.GetFacts(shard, key);

    public void Replace(int shard, Key key, in RecordFacts before, in StoredRecord after) =>
        Write(new Entry(shard, key, before, after));

    public Ballot GetPromised(int shard) => _store.GetPromised(shard);

    public void SetPromised(int shard, Ballot ballot) => Write(new Entry { Shard = shard, Promised = ballot });

    public EntryVersion GetDropped(int shard) => _store.GetDropped(shard);

    public void RaiseDropped(int shard, EntryVersion version)
    {
        if (version > GetDropped(shard))
            Write(new Entry { Shard = shard, Dropped = version });
    }

    public void Forget(int shard, Key key) =>
        Write(
            new Entry
            {
                Shard = shard,
                Key = key,
                Forgets = true,
            }
        );

    public IReadOnlyList<Key> Keys(int shard) => _store.Keys(shard);

    public IReadOnlyList<Key> Keys(int shard, int leaf) => _store.Keys(shard, leaf);

    public IReadOnlyList<Key> Keys(int shard, int leaf, Key? after, int most) => _store.Keys(shard, leaf, after, most);

    public ulong LeafHash(int shard, int leaf) => _store.LeafHash(shard, leaf);

    public IReadOnlyList<(int Shard, Key Key, EntryVersion Version)> Tombstones(int most) => _store.Tombstones(most);

    public IReadOnlyList<Key> Expired(long untilMs, int most) => _store.Expired(untilMs, most);

    public bool IsSynced(int shard, Key key)
    {
        for (var i = _synced; i < _journal.Count; i++)
        {
            var entry = _journal[i];
            if (entry.Lives is not null || (entry.Shard == shard && (entry.Key == key || !entry.Dropped.IsNone)))
                return false;
        }
        return true;
    }

    public bool IsPromiseSynced(int shard)
    {
        for (var i = _synced; i < _journal.Count; i++)
        {
            var entry = _journal[i];
            if (entry.Lives is not null || (entry.Shard == shard && !entry.Promised.IsNone))
                return false;
        }
        return true;
    }

    /// <summary>Marks the first <paramref name="written"/> journal entries as durable.</summary>
    public void Synced(int written) => _synced = Math.Max(_synced, written);

    /// <summary>Simulates a power failure by discarding all unsynced writes.</summary>
    /// <returns>True if any write was lost.</returns>
    public bool Crash()
    {
        if (!IsDirty)
            return false;
        _journal.RemoveRange(_synced, _journal.Count - _synced);
        _store = InMemory(shards, members, rules);
        foreach (var entry in _journal)
            Apply(entry);
        return true;
    }

    private void Write(in Entry entry)
    {
        _journal.Add(entry);
        Apply(entry);
    }

    private void Apply(in Entry entry)
    {
        if (entry.Lives is not null)
            _store.Lives = entry.Lives;
        else if (entry.Configuration is not null)
            _store.Configuration = entry.Configuration;
        else if (!entry.Dropped.IsNone)
            _store.RaiseDropped(entry.Shard, entry.Dropped);
        else if (entry.Forgets)
            _store.Forget(entry.Shard, entry.Key);
        else if (entry.Key.Length == 0)
            _store.SetPromised(entry.Shard, entry.Promised);
        else
            _store.Replace(entry.Shard, entry.Key, entry.Before, entry.After);
    }
}
