// A transaction completes when its writes are in the commit log, before their keys have the new records. A replica therefore
// marks a key while one of its log slots has a write that it lacks, and readers get a marked key from the owner. See "Reads" in
// docs/internals/commit-log.md.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Replicas;

/// <summary>Tracks the writes that a replica has in its log slots but may not have stored under their keys.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="shards">The number of shards in the cluster.</param>
/// <param name="random">The source of the gap numbers.</param>
internal sealed class LogMarks(IRecordStore store, int shards, Random random)
{
    /// <summary>The time after which a slot that still has writes is reported to the owner, in milliseconds.</summary>
    public const int ReportAfterMs = 1000;

    private readonly Slot[] _slots = [.. LogSlots.Keys.Select(key => new Slot(key))];

    /// <inheritdoc cref="Messages.ReplicaResponse.GapNumber"/>
    public ulong GapNumber { get; private set; }

    /// <summary>Gets the number of writes that the replica may lack.</summary>
    public int Count { get; private set; }

    /// <summary>Gets the keys of those writes.</summary>
    public IEnumerable<Key> Keys => _slots.SelectMany(slot => slot.Writes.Keys);

    /// <summary>Reads the log slots of a store that has been opened or recovered. Its earlier gaps are unknown.</summary>
    public void Load()
    {
        foreach (var key in LogSlots.Keys)
        {
            if (store.Get(LogSlots.Shard, key).Record is not { Exists: true } record)
                continue;
            OnStored(key, record);
            StartGap();
        }
    }

    /// <summary>Tracks a record that the replica has accepted or copied.</summary>
    public void OnStored(Key key, Record record)
    {
        if (LogSlots.Contains(key))
        {
            Replace(_slots[LogSlots.GetIndex(key)], record);
            return;
        }
        for (var i = 0; i < _slots.Length && Count > 0; i++)
        {
            var writes = _slots[i].Writes;
            if (writes.Count > 0 && writes.TryGetValue(key, out var version) && version <= record.Modified && writes.Remove(key))
                Count--;
        }
    }

    /// <summary>Returns true if the log has a write to a key that is newer than the given stored record.</summary>
    public bool IsMarked(Key key, Record stored)
    {
        for (var i = 0; i < _slots.Length && Count > 0; i++)
        {
            if (_slots[i].Writes.TryGetValue(key, out var version) && stored.Modified < version)
                return true;
        }
        return false;
    }

    /// <summary>Adds an unaccepted placeholder to the records of an interval for each key that may be marked.</summary>
    /// <param name="records">The stored records, in the given order. A placeholder replaces the record of its key.</param>
    /// <param name="interval">The interval.</param>
    /// <param name="order">The order of the records.</param>
    public IEnumerable<(Key Key, StoredRecord Stored)> AddTo(
        IEnumerable<(Key Key, StoredRecord Stored)> records,
        KeyInterval interval,
        RangeOrder order
    )
    {
        if (Count == 0)
            return records;
        var placeholders = _slots
            .SelectMany(slot => slot.Writes)
            .Where(write => order.Contains(interval, write.Key))
            .Select(write => (write.Key, new StoredRecord(new Record { Version = write.Value, Value = [] }, IsUnaccepted: true)));
        return order.Overlay(records, placeholders);
    }

    /// <summary>Returns a slot that has kept its writes for too long, because their owner may have failed, or null.</summary>
    public Key? TakeOverdue(long nowMs)
    {
        foreach (var slot in _slots)
        {
            slot.ReportAtMs ??= slot.IsEmpty ? long.MaxValue : nowMs + ReportAfterMs;
            if (nowMs < slot.ReportAtMs)
                continue;
            slot.ReportAtMs = null;
            return slot.Key;
        }
        return null;
    }

    private void Replace(Slot slot, Record record)
    {
        var writes = LogCodec.DecodeVersions(record.Value);
        // A new owner rewrites each slot, which keeps its marks.
        foreach (var (key, version) in writes)
        {
            if (slot.Writes.Count > 0 && slot.Writes.GetValueOrDefault(key) == version && slot.Writes.Remove(key))
                Count--;
        }
        if (slot.Writes.Any(write => store.GetMetadata(write.Key.Shard(shards), write.Key).Modified < write.Value))
            StartGap();
        Count -= slot.Writes.Count;
        slot.Writes.Clear();
        foreach (var (key, version) in writes)
            slot.Writes[key] = version;
        Count += slot.Writes.Count;
        slot.IsEmpty = writes.Length == 0;
        slot.ReportAtMs = null;
    }

    private void StartGap() => GapNumber = (ulong)random.NextInt64(1, long.MaxValue);

    private sealed class Slot(Key key)
    {
        public Key Key => key;

        // The versions of the slot's writes, without those that the replica has stored since it received the slot.
        public Dictionary<Key, RecordVersion> Writes { get; } = [];

        public bool IsEmpty { get; set; } = true;

        public long? ReportAtMs { get; set; }
    }
}
