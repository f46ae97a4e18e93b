using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>
/// What was written between two syncs, each thing once, as it was last. Not changed any more once its sync has begun.
/// </summary>
internal sealed class RocksChanges
{
    private const int MostReused = 1024; // records

    /// <summary>A key's record; not held where it was removed.</summary>
    /// <param name="Shard">The key's shard.</param>
    /// <param name="Stored">The record as it is now.</param>
    /// <param name="WasTombstone">True when it was a tombstone at any time before: its entry in that table goes.</param>
    /// <param name="ExpiredBefore">When the value before all this expired, 0 for never: its entry in that table goes.</param>
    public readonly record struct Entry(int Shard, StoredRecord Stored, bool WasTombstone, long ExpiredBefore);

    public Dictionary<Key, Entry> Records { get; private init; } = [];

    /// <summary>By place: <see cref="LeafJournal"/>.</summary>
    public Dictionary<int, LeafState> Leaves { get; private init; } = [];

    public Dictionary<int, Ballot> Promised { get; } = [];

    public Dictionary<int, EntryVersion> Dropped { get; } = [];

    public Lives? Lives { get; set; }

    public ConfigurationRecord? Configuration { get; set; }

    public RocksHeader? Header { get; set; }

    /// <summary>Bytes of the records that were replaced or removed, about.</summary>
    public long Garbage { get; set; }

    /// <summary>Bytes on disk that a record leaves behind, about.</summary>
    public static long GarbageOf(Key key, in RecordFacts before) => 100 + key.Length + before.ValueBytes;

    /// <summary>One without any changes, once these are synced. It takes over the tables, unless they have grown large.</summary>
    public RocksChanges Emptied()
    {
        if (Records.Capacity > MostReused)
            return new RocksChanges();
        Records.Clear();
        Leaves.Clear();
        return new RocksChanges { Records = Records, Leaves = Leaves };
    }

    public bool IsEmpty =>
        Records.Count == 0
        && Promised.Count == 0
        && Dropped.Count == 0
        && Lives is null
        && Configuration is null
        && Header is null;

    /// <summary>True when nothing here changes the answer to a read of this key.</summary>
    public bool IsSynced(int shard, Key key) => Lives is null && !Dropped.ContainsKey(shard) && !Records.ContainsKey(key);

    /// <summary>True when nothing here changes what a shard has promised.</summary>
    public bool IsPromiseSynced(int shard) => Lives is null && !Promised.ContainsKey(shard);

    /// <summary>Writes all but the leaves.</summary>
    public void FillInto(RocksBatch batch)
    {
        if (Header is { } header)
            batch.Put(RocksLayout.KeyOf(RocksTable.Header), RocksLayout.Header(header));
        if (Lives is not null)
            batch.Put(RocksLayout.KeyOf(RocksTable.Lives), RocksLayout.Lives(Lives));
        if (Configuration is not null)
            batch.Put(RocksLayout.KeyOf(RocksTable.Configuration), RocksLayout.Configuration(Configuration));
        foreach (var (shard, ballot) in Promised)
            batch.Put(RocksLayout.KeyOf(RocksTable.Promised, shard), RocksLayout.Ballot(batch.Members, ballot));
        foreach (var (shard, version) in Dropped)
            batch.Put(RocksLayout.KeyOf(RocksTable.Dropped, shard), RocksLayout.Version(batch.Members, version));
        foreach (var (key, entry) in Records)
            Fill(batch, key, entry);
    }

    private static void Fill(RocksBatch batch, Key key, in Entry entry)
    {
        var record = entry.Stored.Record;
        if (record.Held)
        {
            RecordCodec.Write(batch.Begin(RocksTable.Record, entry.Shard, key.Leaf, key.Span), entry.Stored);
            batch.End();
        }
        else
        {
            batch.Delete(RocksLayout.KeyOf(RocksTable.Record, entry.Shard, key.Leaf, key.Span));
        }
        if (entry.ExpiredBefore != record.Expires)
            FillExpiry(batch, key, entry);
        if (!record.IsTombstone && !entry.WasTombstone)
            return;
        var tombstone = RocksLayout.KeyOf(RocksTable.Tombstone, entry.Shard, key.Leaf, key.Span);
        if (record.IsTombstone)
            batch.Put(tombstone, RocksLayout.Version(batch.Members, record.Version));
        else
            batch.Delete(tombstone);
    }

    private static void FillExpiry(RocksBatch batch, Key key, in Entry entry)
    {
        var time = entry.Stored.Record.Expires;
        if (entry.ExpiredBefore != 0)
            batch.Delete(RocksLayout.ExpiryKey(entry.ExpiredBefore, entry.Shard, key.Leaf, key.Span));
        if (time != 0)
            batch.Put(RocksLayout.ExpiryKey(time, entry.Shard, key.Leaf, key.Span), RocksLayout.Nothing());
    }
}
