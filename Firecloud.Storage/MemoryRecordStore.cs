using Firecloud.Common.Primitives;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage.Records;

namespace Firecloud.Storage;

/// <summary>
/// Stores records in memory only. All data is lost on restart, and the replica then cannot vote until it has recovered from the
/// other members.
/// </summary>
internal sealed class MemoryRecordStore : IOpenStore
{
    // The approximate memory per key in the record indexes and, for the next constant, in a set of tombstones or expiring keys.
    private const int IndexEntryBytes = 32;
    private const int SetEntryBytes = 96;

    // The writes in flight take a store beyond its limit, which must not consume the whole budget of a small one.
    private const long MinValueBudgetBytes = 4 << 20;

    private readonly RecordHeap _heap = new();
    private readonly List<Snapshot> _snapshots = [];
    private long _snapshotBytes;
    private long _indexBytes;
    private long _largestValueBytes;
    private bool _isFull;

    // Records are indexed by shard and Merkle tree leaf, because anti-entropy requests the keys of one leaf at a time.
    private readonly LeafIndex?[] _records;
    private readonly SortedKeySet _index = new();
    private readonly MerkleTree[] _trees;
    private readonly Ballot[] _promised;
    private readonly RecordVersion[] _purgeWatermarks;
    private readonly SortedKeySet?[] _tombstones; // The keys of the tombstones of each shard.
    private readonly Dictionary<Key, long> _pageBalances = [];
    private readonly SortedKeySet _keysWithGarbage = new();
    private readonly SortedSet<(long At, Key Key)> _expiring = new(Comparer<(long At, Key Key)>.Create(Compare));

    /// <summary>Creates an empty store.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    /// <param name="members">The number of members in the cluster.</param>
    public MemoryRecordStore(int shards, int members)
    {
        _records = new LeafIndex?[shards * MerkleTree.LeafCount];
        _trees = new MerkleTree[shards];
        for (var i = 0; i < shards; i++)
            _trees[i] = new MerkleTree();
        _promised = new Ballot[shards];
        _purgeWatermarks = new RecordVersion[shards];
        _tombstones = new SortedKeySet?[shards];
        Tombstones = new TombstoneCounts(shards);
        CrashVector = new CrashVector(members);
    }

    /// <summary>
    /// Gets a value indicating whether the store allows a record whose ballot is higher than the shard's promised ballot. Tests
    /// set this property to create that invalid state and verify that other components handle it.
    /// </summary>
    internal bool AllowsBallotAbovePromise { get; init; }

    /// <summary>Gets the size of the records and their indexes at which the store reports that it is full, in bytes.</summary>
    public long LimitBytes { get; init; } = 1L << 40;

    // The store tracks its own size, because the .NET heap size reflects a delete only after a full garbage collection.
    private long RecordBytes => _heap.LiveBytes + _indexBytes;

    private long SizeBytes => RecordBytes + _snapshotBytes;

    // Snapshots may use the free memory and another quarter of the limit, so that a full store can still be backed up.
    private long MaxSnapshotBytes => Math.Max(0, LimitBytes - RecordBytes) + LimitBytes / 4;

    /// <summary>Gets the total size of the arrays that hold the records, in bytes. Only tests read this property.</summary>
    internal long HeapBytes => _heap.Bytes;

    /// <inheritdoc/>
    public StoreIdentity Identity { get; set; } = new(0);

    /// <inheritdoc/>
    public string EmptyReason => "kept its records in memory only and was restarted";

    /// <inheritdoc/>
    public ConfigurationRecord? Configuration { get; set; }

    /// <inheritdoc/>
    public CrashVector CrashVector { get; set; }

    /// <inheritdoc/>
    public long Count { get; private set; }

    /// <inheritdoc/>
    public KeyTotals Totals { get; private set; }

    /// <inheritdoc/>
    public DatabaseTotals Databases { get; } = new();

    /// <inheritdoc/>
    public BlockIndex Blocks { get; init; } = new();

    /// <inheritdoc/>
    public Observations Observations { get; } = new();

    /// <inheritdoc/>
    public PageTotals Pages { get; private set; }

    /// <inheritdoc/>
    public TombstoneCounts Tombstones { get; }

    /// <inheritdoc/>
    public LargeValueSizes LargeValues { private get; set; } = new();

    public Action<Key, Record>? OnStored { private get; set; }

    /// <inheritdoc/>
    public bool IsDirty => false;

    /// <inheritdoc/>
    public StoredRecord Get(int shard, Key key) =>
        FindAddress(shard, key) is var address and > 0 ? _heap.Read(address) : StoredRecord.None;

    /// <inheritdoc/>
    public RecordMetadata GetMetadata(int shard, Key key) =>
        FindAddress(shard, key) is var address and > 0 ? _heap.MetadataAt(address, key) : default;

    /// <inheritdoc/>
    public void Replace(int shard, Key key, in RecordMetadata before, in StoredRecord after)
    {
        Invariant.That(after.Record.Exists || before.IsTombstone);
        ApplyChange(shard, key, before, after);
    }

    /// <inheritdoc/>
    public void ReplaceUncached(int shard, Key key, in RecordMetadata before, in StoredRecord after) =>
        ApplyChange(shard, key, before, after);

    /// <inheritdoc/>
    public Ballot GetPromised(int shard) => _promised[shard];

    /// <inheritdoc/>
    public void SetPromised(int shard, Ballot ballot)
    {
        Invariant.That(ballot >= _promised[shard]);
        _promised[shard] = ballot;
    }

    /// <inheritdoc/>
    public RecordVersion GetPurgeWatermark(int shard) => _purgeWatermarks[shard];

    /// <inheritdoc/>
    public void RaisePurgeWatermark(int shard, RecordVersion version) =>
        _purgeWatermarks[shard] = RecordVersion.Max(_purgeWatermarks[shard], version);

    /// <inheritdoc/>
    public IReadOnlyList<Key> GetKeys(int shard, int leaf, Key? after, int maxCount) =>
        At(shard, leaf)?.GetKeys(after, maxCount) ?? [];

    /// <inheritdoc/>
    public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(
        KeyInterval interval,
        bool isReverse,
        int maxCount,
        RecordParts parts = RecordParts.All
    ) => _index.Enumerate(interval, isReverse).Take(maxCount).Select(key => (key, Get(key.Shard(_promised.Length), key)));

    /// <inheritdoc/>
    public IStoreSnapshot CreateSnapshot()
    {
        _snapshots.Add(new Snapshot(this));
        return _snapshots[^1];
    }

    /// <inheritdoc/>
    public int GetCount(int shard, int leaf) => At(shard, leaf)?.Count ?? 0;

    /// <inheritdoc/>
    public ulong GetLeafHash(int shard, int leaf) => _trees[shard][leaf];

    /// <inheritdoc/>
    public IReadOnlyList<(Key Key, RecordVersion Version)> GetTombstones(int shard, Key? after, int maxCount)
    {
        var rest = after is { } last ? new KeyInterval([.. last.Span, 0], null) : KeyInterval.All;
        var keys = _tombstones[shard]?.Enumerate(rest, isReverse: false) ?? [];
        return [.. keys.Take(maxCount).Select(key => (key, GetMetadata(shard, key).Version))];
    }

    /// <inheritdoc/>
    public IReadOnlyList<(long At, Key Key)> GetDueKeys(long untilMs, int maxCount, (long At, Key Key)? after = null)
    {
        if (_expiring.Count == 0 || (after is { } last && Compare(last, _expiring.Max) >= 0))
            return [];
        var rest = after is { } start ? _expiring.GetViewBetween(start, _expiring.Max) : _expiring;
        return [.. rest.SkipWhile(e => e == after).TakeWhile(e => e.At <= untilMs).Take(maxCount)];
    }

    /// <inheritdoc/>
    public IEnumerable<(Key Key, long Pages)> GetGarbage(byte[] start) =>
        _keysWithGarbage.Enumerate(new(start, null), isReverse: false).Select(key => (key, _pageBalances[key]));

    /// <inheritdoc/>
    public bool IsSynced(int shard, Key key) => true;

    public bool IsSynced(IReadOnlyList<KeyInterval> intervals) => true;

    public bool IsPromiseSynced(int shard) => true;

    /// <inheritdoc/>
    public DiskSpaceStatus Poll(long cacheMarginBytes = 0)
    {
        var valueBudgetBytes = Math.Max(LimitBytes / 8, MinValueBudgetBytes);
        // A recovering store must be able to copy all records of the other members, which may have exceeded the limit.
        var limitBytes = Identity.IsComplete ? LimitBytes : LimitBytes + Math.Max(LimitBytes / 2, 2 * valueBudgetBytes);
        // One large value or commit can overshoot the store's limit. The budget must exceed that overshoot.
        valueBudgetBytes = Math.Max(valueBudgetBytes, 2 * _largestValueBytes);
        var valueBytes = LimitBytes + valueBudgetBytes - RecordBytes;
        _isFull = RecordBytes >= (_isFull ? limitBytes - limitBytes / 20 : limitBytes);
        // Never report exhaustion, because memory can always replace a record with one of the same size.
        return new DiskSpaceStatus(_isFull, IsExhausted: false, Math.Max(0, LimitBytes - SizeBytes))
        {
            Budget = _isFull ? ReserveBudget.RoundDown(valueBytes, valueBytes + valueBudgetBytes / 2) : ReserveBudget.Unlimited,
            HeadroomBytes = _isFull ? 0 : Math.Max(0, LimitBytes - RecordBytes),
        };
    }

    /// <inheritdoc/>
    public (long SizeBytes, long PendingCompactionBytes) GetSize() => (SizeBytes, 0);

    /// <inheritdoc/>
    public void StartScrub(BulkStepPacer pacer, Action<Exception> onFailure) { }

    /// <inheritdoc/>
    public void Abandon(string reason) { }

    /// <inheritdoc/>
    public ValueTask SyncAsync() => ValueTask.CompletedTask;

    /// <inheritdoc/>
    public void Dispose() { }

    private void ApplyChange(int shard, Key key, in RecordMetadata before, in StoredRecord after)
    {
        Invariant.That(AllowsBallotAbovePromise || after.Record.Version.Ballot <= _promised[shard]);
        Invariant.That(key.Shard(_promised.Length) == shard);
        foreach (var snapshot in _snapshots)
            snapshot.Preserve(key);
        var leaf = At(shard, key.Leaf) ??= new LeafIndex(_heap);
        var slot = leaf.Find(key);
        Invariant.That(before.Version == (slot < 0 ? RecordVersion.None : _heap.VersionAt(leaf[slot])));
        var metadata = RecordMetadata.From(key, after);
        LargeValues.Set(key, metadata.ValueBytes, before.ValueBytes);
        _largestValueBytes = Math.Max(_largestValueBytes, metadata.ValueBytes);
        LargeValues.Trees.Set(key, after.Record.ValueKind);
        OnStored?.Invoke(key, after.Record);
        Totals = metadata.UpdateTotals(Totals, key, before);
        Databases.OnReplaced(key, before, metadata);
        Blocks.OnReplaced(key, before, metadata);
        Observations.OnReplaced(key);
        Count += (after.Record.Exists ? 1 : 0) - (slot < 0 ? 0 : 1);
        _indexBytes += (after.Record.Exists ? GetIndexBytes(key, metadata) : 0) - (slot < 0 ? 0 : GetIndexBytes(key, before));
        var sortedBytes = leaf.SortedBytes;
        if (after.Record.Exists && slot < 0)
            Add(leaf, key, after);
        else if (after.Record.Exists)
            leaf[slot] = _heap.Put(key, after, leaf[slot]);
        else if (slot >= 0)
            Remove(leaf, slot, key);
        _indexBytes += leaf.SortedBytes - sortedBytes;
        _trees[shard].Replace(key.Leaf, before.Digest, metadata.Digest);
        Tombstones.OnReplaced(shard, before, metadata);
        if (metadata.IsTombstone && !before.IsTombstone)
            (_tombstones[shard] ??= new SortedKeySet()).Add(key.Span);
        else if (before.IsTombstone && !metadata.IsTombstone)
            _tombstones[shard]!.Remove(key.Span);
        if (before.Expires != 0)
            _expiring.Remove((before.Expires, key));
        if (metadata.Expires != 0)
            _expiring.Add((metadata.Expires, key));
        if (PageChange.From(key, before, metadata) is { } change)
            CountPages(change);
        CompactOneSegment();
        // Refusing new values would not bound the snapshots, because deletes and expirations also make them grow.
        while (_snapshots is [var oldest, ..] && _snapshotBytes > MaxSnapshotBytes)
            oldest.Dispose();
    }

    private void CountPages(in PageChange change)
    {
        _pageBalances.Remove(change.Key, out var before);
        var after = before + change.Balance;
        Pages = Pages.Apply(change, before);
        if (after != 0)
            _pageBalances[change.Key] = after;
        if (after > 0 && before <= 0)
            _keysWithGarbage.Add(change.Key.Span);
        else if (after <= 0 && before > 0)
            _keysWithGarbage.Remove(change.Key.Span);
    }

    // The key length counts twice, because the blocks of the sorted index are about half full.
    private static int GetIndexBytes(Key key, in RecordMetadata metadata) =>
        IndexEntryBytes + 2 * key.Length + (metadata.IsTombstone || metadata.Expires != 0 ? SetEntryBytes + key.Length : 0);

    private void Add(LeafIndex leaf, Key key, in StoredRecord stored)
    {
        leaf.Add(key, _heap.Put(key, stored, 0));
        _index.Add(key.Span);
    }

    private void Remove(LeafIndex leaf, int slot, Key key)
    {
        _index.Remove(key.Span);
        var address = leaf[slot];
        leaf.RemoveAt(slot);
        _heap.Remove(address);
    }

    // Compacts at most one heap segment per call, so that no write is delayed for long.
    private void CompactOneSegment()
    {
        if (_heap.FindSparseSegment() is not (var segment and > 0))
            return;
        foreach (var address in _heap.GetAddresses(segment))
        {
            var key = ReadKey(address);
            var leaf = At(key.Shard(_promised.Length), key.Leaf);
            if (leaf?.Find(key) is { } slot and >= 0 && leaf[slot] == address)
                leaf[slot] = _heap.Move(address);
        }
        _heap.Clear(segment);
    }

    private long FindAddress(int shard, Key key) =>
        At(shard, key.Leaf) is { } leaf && leaf.Find(key) is var slot and >= 0 ? leaf[slot] : 0;

    private Key ReadKey(long address) => new(_heap.KeyAt(address).ToArray());

    private static int Compare((long At, Key Key) left, (long At, Key Key) right)
    {
        var order = left.At.CompareTo(right.At);
        return order != 0 ? order : left.Key.Span.SequenceCompareTo(right.Key.Span);
    }

    private ref LeafIndex? At(int shard, int leaf) => ref _records[shard * MerkleTree.LeafCount + leaf];

    // A copy-on-write snapshot. It keeps the previous record of each changed key, and reads all other keys from the live store.
    private sealed class Snapshot(MemoryRecordStore store) : IStoreSnapshot
    {
        private Dictionary<Key, StoredRecord> _previous = [];
        private SortedKeySet _changed = new();
        private long _bytes;

        public bool IsDisposed => !store._snapshots.Contains(this);

        public void Preserve(Key key)
        {
            if (_previous.ContainsKey(key))
                return;
            var stored = Get(key);
            _previous[key] = stored;
            _changed.Add(key.Span);
            var bytes = SetEntryBytes + 3 * key.Length + stored.Record.SizeInBytes;
            _bytes += bytes;
            store._snapshotBytes += bytes;
        }

        public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(KeyInterval interval, int maxCount)
        {
            ObjectDisposedException.ThrowIf(IsDisposed, this);
            return new[] { store._index, _changed }
                .SelectMany(keys => keys.Enumerate(interval, isReverse: false).Take(maxCount))
                .Distinct()
                .Order(Key.ByBytes)
                .Take(maxCount)
                .Select(key => (key, Get(key)));
        }

        public void Dispose()
        {
            if (store._snapshots.Remove(this))
                store._snapshotBytes -= _bytes;
            _previous = [];
            _changed = new(); // The replica may still refer to this object.
        }

        private StoredRecord Get(Key key) =>
            _previous.TryGetValue(key, out var stored) ? stored : store.Get(key.Shard(store._promised.Length), key);
    }
}
