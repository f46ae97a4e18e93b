using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>
/// Stores records in memory only. All data is lost on restart, and the replica then cannot vote until it has recovered from the
/// other members.
/// </summary>
internal sealed class MemoryRecordStore : IOpenStore
{
    private readonly RecordHeap _heap = new();
    // Records are indexed by shard and Merkle tree leaf, because anti-entropy requests the keys of one leaf at a time.
    private readonly LeafIndex?[] _records;
    private readonly HashTree[] _trees;
    private readonly Ballot[] _promised;
    private readonly EntryVersion[] _dropped;
    private readonly Dictionary<Key, int> _tombstones = []; // Maps the key of each tombstone to its shard.
    private readonly SortedSet<(long At, Key Key)> _expiring = new(Comparer<(long At, Key Key)>.Create(Compare));

    /// <summary>Creates an empty store.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    /// <param name="members">The number of members in the cluster.</param>
    public MemoryRecordStore(int shards, int members)
    {
        _records = new LeafIndex?[shards * HashTree.Leaves];
        _trees = new HashTree[shards];
        for (var i = 0; i < shards; i++)
            _trees[i] = new HashTree();
        _promised = new Ballot[shards];
        _dropped = new EntryVersion[shards];
        Lives = new Lives(members);
    }

    /// <summary>
    /// Gets a value indicating whether a record's ballot may exceed its shard's promise. Tests set this property to exercise the
    /// redundant checks of that invariant.
    /// </summary>
    internal bool MayOutrankPromises { get; init; }

    /// <summary>Gets the total size of the arrays that hold the records, in bytes. Only tests read this property.</summary>
    internal long HeapBytes => _heap.Bytes;

    /// <inheritdoc/>
    public StoreIdentity Identity { get; set; } = new(0);

    /// <inheritdoc/>
    public string WhyEmpty => "kept its records in memory only and was restarted";

    /// <inheritdoc/>
    public ConfigurationRecord? Configuration { get; set; }

    /// <inheritdoc/>
    public Lives Lives { get; set; }

    /// <inheritdoc/>
    public long Count { get; private set; }

    /// <inheritdoc/>
    public bool IsDirty => false;

    /// <inheritdoc/>
    public StoredRecord Get(int shard, Key key) =>
        PlaceOf(shard, key) is var place and > 0 ? _heap.Read(place) : StoredRecord.None;

    /// <inheritdoc/>
    public RecordFacts GetFacts(int shard, Key key) =>
        PlaceOf(shard, key) is var place and > 0 ? _heap.FactsAt(place, key) : default;

    /// <inheritdoc/>
    public void Replace(int shard, Key key, in RecordFacts before, in StoredRecord after)
    {
        Invariant.That(MayOutrankPromises || after.Record.Version.Ballot <= _promised[shard]);
        Invariant.That(after.Record.Held || before.IsTombstone);
        Change(shard, key, before, after);
    }

    /// <inheritdoc/>
    public void Forget(int shard, Key key) => Change(shard, key, GetFacts(shard, key), StoredRecord.None);

    /// <inheritdoc/>
    public Ballot GetPromised(int shard) => _promised[shard];

    /// <inheritdoc/>
    public void SetPromised(int shard, Ballot ballot)
    {
        Invariant.That(ballot >= _promised[shard]);
        _promised[shard] = ballot;
    }

    /// <inheritdoc/>
    public EntryVersion GetDropped(int shard) => _dropped[shard];

    /// <inheritdoc/>
    public void RaiseDropped(int shard, EntryVersion version) => _dropped[shard] = EntryVersion.Max(_dropped[shard], version);

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard) => [.. Enumerable.Range(0, HashTree.Leaves).SelectMany(leaf => Keys(shard, leaf))];

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard, int leaf) => [.. KeysOf(shard, leaf)];

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard, int leaf, Key? after, int most)
    {
        if (most == 0)
            return [];
        // A bounded max-heap keeps the smallest keys. Only the keys that are returned are copied, because a leaf may hold a
        // million keys.
        var found = new PriorityQueue<long, long>(
            Comparer<long>.Create((left, right) => _heap.KeyAt(right).SequenceCompareTo(_heap.KeyAt(left)))
        );
        foreach (var place in At(shard, leaf)?.Places ?? [])
        {
            if (after is { } last && _heap.KeyAt(place).SequenceCompareTo(last.Span) <= 0)
                continue;
            if (found.Count < most)
                found.Enqueue(place, place);
            else
                found.EnqueueDequeue(place, place);
        }
        var keys = new Key[found.Count];
        for (var i = keys.Length - 1; i >= 0; i--)
            keys[i] = KeyAt(found.Dequeue());
        return keys;
    }

    /// <inheritdoc/>
    public ulong LeafHash(int shard, int leaf) => _trees[shard][leaf];

    /// <inheritdoc/>
    public IReadOnlyList<(int Shard, Key Key, EntryVersion Version)> Tombstones(int most) =>
        [.. _tombstones.Take(most).Select(t => (t.Value, t.Key, Get(t.Value, t.Key).Record.Version))];

    /// <inheritdoc/>
    public IReadOnlyList<Key> Expired(long untilMs, int most) =>
        [.. _expiring.TakeWhile(e => e.At <= untilMs).Take(most).Select(e => e.Key)];

    /// <inheritdoc/>
    public bool IsSynced(int shard, Key key) => true;

    public bool IsPromiseSynced(int shard) => true;

    /// <inheritdoc/>
    public StoreRoom Poll() => StoreRoom.NoDisk;

    /// <inheritdoc/>
    public void StartScrub(Action<Exception> failed) { }

    /// <inheritdoc/>
    public void Abandon(string reason) { }

    /// <inheritdoc/>
    public ValueTask SyncAsync() => ValueTask.CompletedTask;

    /// <inheritdoc/>
    public void Dispose() { }

    private void Change(int shard, Key key, in RecordFacts before, in StoredRecord after)
    {
        Invariant.That(key.Shard(_promised.Length) == shard);
        var leaf = At(shard, key.Leaf) ??= new LeafIndex(_heap);
        var slot = leaf.Find(key);
        Invariant.That(before.Version == (slot < 0 ? EntryVersion.None : _heap.VersionAt(leaf[slot])));
        var now = RecordFacts.Of(key, after);
        Count += (after.Record.Held ? 1 : 0) - (slot < 0 ? 0 : 1);
        if (after.Record.Held && slot < 0)
            leaf.Add(key, _heap.Put(key, after, 0));
        else if (after.Record.Held)
            leaf[slot] = _heap.Put(key, after, leaf[slot]);
        else if (slot >= 0)
            Remove(leaf, slot);
        _trees[shard].Replace(key.Leaf, before.Digest, now.Digest);
        if (now.IsTombstone)
            _tombstones[key] = shard;
        else if (before.IsTombstone)
            _tombstones.Remove(key);
        if (before.Expires != 0)
            _expiring.Remove((before.Expires, key));
        if (now.Expires != 0)
            _expiring.Add((now.Expires, key));
        Tidy();
    }

    private void Remove(LeafIndex leaf, int slot)
    {
        _heap.Remove(leaf[slot]);
        leaf.RemoveAt(slot);
    }

    // Compacts at most one heap segment per call, so that no write is delayed for long.
    private void Tidy()
    {
        if (_heap.FindSparse() is not (var segment and > 0))
            return;
        foreach (var place in _heap.PlacesIn(segment))
        {
            var key = KeyAt(place);
            var leaf = At(key.Shard(_promised.Length), key.Leaf);
            if (leaf?.Find(key) is { } slot and >= 0 && leaf[slot] == place)
                leaf[slot] = _heap.Move(place);
        }
        _heap.Clear(segment);
    }

    private long PlaceOf(int shard, Key key) =>
        At(shard, key.Leaf) is { } leaf && leaf.Find(key) is var slot and >= 0 ? leaf[slot] : 0;

    private Key KeyAt(long place) => new(_heap.KeyAt(place).ToArray());

    private IEnumerable<Key> KeysOf(int shard, int leaf) => At(shard, leaf)?.Places.Select(KeyAt) ?? [];

    private static int Compare((long At, Key Key) left, (long At, Key Key) right)
    {
        var order = left.At.CompareTo(right.At);
        return order != 0 ? order : left.Key.Span.SequenceCompareTo(right.Key.Span);
    }

    private ref LeafIndex? At(int shard, int leaf) => ref _records[shard * HashTree.Leaves + leaf];
}
