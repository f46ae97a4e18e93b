// Writes are collected in memory and go to disk as one atomic batch per sync, on a dedicated thread. Writes that arrive during a
// sync go into the next batch. Reads check the pending changes first, then the batch that is being synced, and then the disk.
//
// Promises, purge watermarks, the crash vector and the Merkle trees (12 bytes per leaf) are kept in memory, as are recently used
// records. The hash and key count of each leaf are written in the same batch as its records, so that opening the store reads no
// records.
//
// A failed sync makes the store permanently unusable, because RocksDB may or may not have kept the batch.
using System.Runtime.InteropServices;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Actors.Storage;

/// <summary>
/// Stores the state of a replica on disk with RocksDB. A data directory belongs to one member and can be opened by only one
/// process at a time.
/// </summary>
internal sealed class RocksRecordStore : IOpenStore
{
    private readonly RocksFolder _folder;
    private readonly string _name;
    private readonly int _members;
    private readonly int _shards;
    private readonly HashTree[] _trees;
    private readonly int[] _counts; // Holds the number of keys in each Merkle tree leaf of each shard.
    private readonly Ballot[] _promised;
    private readonly EntryVersion[] _dropped;
    private readonly TombstoneList _tombstones;
    // No stored record expires before this time, so that scans can skip the deleted index rows before it.
    private long _expiresFrom = long.MinValue;
    private readonly long _scrubBytesPerSecond;
    private RocksHeader _header;
    private Lives _lives;
    private ConfigurationRecord? _configuration;
    private long _count;
    private RocksChanges _pending = new();
    // Holds the changes of the most recent sync, which may still be in progress.
    private RocksChanges _written = new();
    private readonly RecordCache _cache;
    private readonly SyncThread _thread;
    private Task _sync = Task.CompletedTask;
    private volatile Exception? _failure;
    private volatile bool _exhausted;
    private RocksScrub? _scrub;
    private bool _disposed;

    /// <summary>Opens the store in a data directory, or creates a new store.</summary>
    /// <param name="options">The options, which specify the data directory and the member that owns the store.</param>
    /// <exception cref="StoreRefusedException">
    /// The data directory is in use, belongs to another member, or is on a failing disk.
    /// </exception>
    /// <exception cref="DamagedStoreException">Data that is needed to open the store is corrupt or missing.</exception>
    public RocksRecordStore(RocksStoreOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        (_name, _members, _shards) = (options.Folder, Votes.MaxMembers, options.Shards);
        _trees = [.. Enumerable.Range(0, _shards).Select(_ => new HashTree())];
        _counts = new int[_shards * HashTree.Leaves];
        _promised = new Ballot[_shards];
        _dropped = new EntryVersion[_shards];
        _scrubBytesPerSecond = options.ScrubBytesPerSecond;
        _tombstones = new TombstoneList(options.TombstonesHeld);
        _cache = new RecordCache(options.RecordCacheBytes);
        options.Check();
        _folder = RocksFolder.OpenWhole(options);
        try
        {
            _header = _folder.Header;
            WhyEmpty = options.WhyEmpty
                ?? (
                    _header.Identity.ReplacesLost
                        ? $"started with a new store in {_name} after its previous store was lost"
                        : $"started with the empty data directory {_name}"
                );
            _lives = Load();
            _thread = new SyncThread();
        }
        catch
        {
            _folder.Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    public StoreIdentity Identity
    {
        get => Usable(_header).Identity;
        set => _header = Usable(_pending).Header = _header with { Identity = value };
    }

    /// <inheritdoc/>
    public string WhyEmpty { get; }

    /// <inheritdoc/>
    public ulong SyncedBatch => _folder.Batches;

    /// <inheritdoc/>
    public Lives Lives
    {
        get => _lives;
        set => _lives = Usable(_pending).Lives = value;
    }

    /// <inheritdoc/>
    public ConfigurationRecord? Configuration
    {
        get => _configuration;
        set => _configuration = Usable(_pending).Configuration = value;
    }

    /// <inheritdoc/>
    public long Count => Usable(_count);

    /// <inheritdoc/>
    public bool IsDirty => !Usable(_pending).IsEmpty;

    /// <summary>
    /// Gets a value indicating whether the disk is too full to accept new values. The store itself still performs all writes.
    /// This property can be read from any thread.
    /// </summary>
    public bool IsFull => _folder.Space.IsFull;

    /// <summary>
    /// Gets a value indicating whether a sync could fail for lack of disk space, in which case the caller must not write. This
    /// property can be read from any thread.
    /// </summary>
    public bool IsExhausted => _exhausted || _folder.Space.IsExhausted;

    /// <summary>
    /// Gets the number of free bytes on the disk at the most recent check. This property can be read from any thread.
    /// </summary>
    public long FreeBytes => _folder.Space.FreeBytes;

    /// <summary>Gets the number of times that the disk was scanned for tombstones.</summary>
    internal int TombstoneScans => _tombstones.Scans;

    /// <summary>Gets the number of record lookups that were passed to RocksDB.</summary>
    internal long RecordsRead { get; private set; }

    /// <summary>Gets or sets a test hook that runs on the sync thread before each batch is written.</summary>
    internal Action? BeforeWrite { get; set; }

    /// <inheritdoc/>
    /// <exception cref="DamagedStoreException">The stored record is corrupt.</exception>
    public StoredRecord Get(int shard, Key key)
    {
        if (Usable(_cache).TryGet(key, out var stored))
            return stored;
        if (_pending.Records.TryGetValue(key, out var entry) || _written.Records.TryGetValue(key, out entry))
            return entry.Stored;
        var at = RocksLayout.KeyOf(RocksTable.Record, shard, key.Leaf, key.Span);
        stored = _folder.Read(at, _members, _shards, RecordCodec.Read);
        if (stored.Record is null)
            stored = StoredRecord.None;
        RecordsRead++;
        _cache.Set(key, stored);
        return stored;
    }

    /// <inheritdoc/>
    /// <exception cref="DamagedStoreException">The stored record is corrupt.</exception>
    public RecordFacts GetFacts(int shard, Key key) =>
        Usable(_cache).TryGetFacts(key, out var facts) ? facts : RecordFacts.Of(key, Get(shard, key));

    /// <inheritdoc/>
    public void Replace(int shard, Key key, in RecordFacts before, in StoredRecord after)
    {
        Invariant.That(after.Record.Held || before.IsTombstone);
        Invariant.That(after.Record.Version.Ballot <= Usable(_promised)[shard]);
        Change(shard, key, before, after);
    }

    /// <inheritdoc/>
    /// <exception cref="DamagedStoreException">The stored record is corrupt.</exception>
    public void Forget(int shard, Key key)
    {
        var before = GetFacts(shard, key);
        if (before.Held)
            Change(shard, key, before, StoredRecord.None);
    }

    /// <inheritdoc/>
    public Ballot GetPromised(int shard) => Usable(_promised)[shard];

    /// <inheritdoc/>
    public void SetPromised(int shard, Ballot ballot)
    {
        Invariant.That(ballot >= Usable(_promised)[shard]);
        _pending.Promised[shard] = _promised[shard] = ballot;
    }

    /// <inheritdoc/>
    public EntryVersion GetDropped(int shard) => Usable(_dropped)[shard];

    /// <inheritdoc/>
    public void RaiseDropped(int shard, EntryVersion version)
    {
        if (version > Usable(_dropped)[shard])
            _pending.Dropped[shard] = _dropped[shard] = version;
    }

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard) => [.. Enumerable.Range(0, HashTree.Leaves).SelectMany(leaf => Keys(shard, leaf))];

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard, int leaf) => Keys(shard, leaf, null, int.MaxValue);

    /// <inheritdoc/>
    public IReadOnlyList<Key> Keys(int shard, int leaf, Key? after, int most)
    {
        if (Usable(_counts)[At(shard, leaf)] == 0)
            return [];
        var changed = _written
            .Records.Concat(_pending.Records)
            .Where(c => c.Value.Shard == shard && c.Key.Leaf == leaf)
            .GroupBy(c => c.Key, c => c.Value.Stored.Record.Held)
            .ToDictionary(c => c.Key, c => c.Last());
        var from = RocksLayout.KeyOf(RocksTable.Record, shard, leaf, after is { } place ? place.Span : default);
        var onDisk = _folder
            .ScanKeys(RocksLayout.KeyOf(RocksTable.Record, shard, leaf), from)
            .Select(found => new Key(found[RocksLayout.PrefixLength..]))
            .Where(key => key != after && !changed.ContainsKey(key))
            .Take(most);
        var unsynced = changed
            .Where(c => c.Value && (after is null || Key.ByBytes.Compare(c.Key, after.Value) > 0))
            .Select(c => c.Key);
        return [.. onDisk.Concat(unsynced).Order(Key.ByBytes).Take(most)];
    }

    /// <inheritdoc/>
    public ulong LeafHash(int shard, int leaf) => Usable(_trees)[shard][leaf];

    /// <inheritdoc/>
    public IReadOnlyList<(int Shard, Key Key, EntryVersion Version)> Tombstones(int most)
    {
        var unsynced = Usable(_pending)
            .Records.Concat(_written.Records.Where(w => !_pending.Records.ContainsKey(w.Key)))
            .Where(u => u.Value.Stored.Record.IsTombstone)
            .Select(u => (u.Value.Shard, u.Key, u.Value.Stored.Record.Version));
        return _tombstones.Take(most, unsynced, ScanTombstones, key =>
            _pending.Records.ContainsKey(key) || _written.Records.ContainsKey(key)
        );
    }

    /// <inheritdoc/>
    public IReadOnlyList<Key> Expired(long untilMs, int most)
    {
        var (keys, first) = (new List<Key>(), untilMs == long.MaxValue ? untilMs : untilMs + 1);
        foreach (
            var (key, entry) in Usable(_pending).Records.Concat(_written.Records.Where(w => !_pending.Records.ContainsKey(w.Key)))
        )
        {
            var time = entry.Stored.Record.Expires;
            if (time == 0 || time > untilMs)
                continue;
            first = Math.Min(first, time);
            if (keys.Count < most)
                keys.Add(key);
        }
        foreach (var (at, value) in _folder.Scan(RocksLayout.KeyOf(RocksTable.Expiry), RocksLayout.ExpiryKey(_expiresFrom)))
        {
            var time = RocksLayout.ExpiryTimeOf(at);
            if (time > untilMs)
                break;
            first = Math.Min(first, time);
            if (keys.Count >= most)
                break;
            _folder.Check(at, value);
            var key = new Key(at[RocksLayout.ExpiryPrefixLength..]);
            if (!_pending.Records.ContainsKey(key) && !_written.Records.ContainsKey(key))
                keys.Add(key);
        }
        _expiresFrom = first;
        return keys;
    }

    /// <inheritdoc/>
    /// <remarks>
    /// This method also flushes buffered deletes, so that the disk space of the deleted values can be reclaimed.
    /// </remarks>
    public StoreRoom Poll()
    {
        Usable(_folder).Space.Look(0);
        // After a flush fails for lack of space, RocksDB blocks all writes until it has retried the flush. The store therefore
        // stays exhausted until no flush is pending.
        _exhausted = _folder.Space.IsExhausted || (_exhausted && _folder.FlushIsDue);
        if (_sync.IsCompleted && !_exhausted)
            _folder.FlushLeftovers();
        return new StoreRoom(IsFull, IsExhausted, FreeBytes);
    }

    /// <inheritdoc/>
    public (long SizeBytes, long ToMergeBytes) Size() => Usable(_folder).Size();

    /// <inheritdoc/>
    public bool IsSynced(int shard, Key key) =>
        Usable(_pending).IsSynced(shard, key) && (_sync.IsCompleted || _written.IsSynced(shard, key));

    /// <inheritdoc/>
    public bool IsPromiseSynced(int shard) =>
        Usable(_pending).IsPromiseSynced(shard) && (_sync.IsCompleted || _written.IsPromiseSynced(shard));

    /// <inheritdoc/>
    public void Abandon(string reason) => StoreFolder.MarkDamaged(_name, reason);

    /// <inheritdoc/>
    /// <exception cref="StoreFailedException">
    /// The batch could not be written. All further operations on the store fail.
    /// </exception>
    /// <exception cref="DamagedStoreException">RocksDB detected corruption. All further operations on the store fail.</exception>
    public ValueTask SyncAsync()
    {
        if (Usable(_pending).IsEmpty)
            return new ValueTask(_sync);
        Invariant.That(_sync.IsCompleted); // Only one sync may be in progress at a time.
        (_written, _pending) = (_pending, _written.Emptied());
        var changes = _written;
        _sync = _thread.Begin(() => Write(changes));
        return new ValueTask(_sync);
    }

    /// <inheritdoc/>
    /// <remarks>
    /// The scrub runs at the configured rate and is disabled if that rate is 0. The <paramref name="failed"/> callback receives
    /// the first <see cref="DamagedStoreException"/> or <see cref="StoreFailedException"/> and must not dispose of the store.
    /// </remarks>
    public void StartScrub(Action<Exception> failed) => StartScrub(failed, roundPause: null);

    /// <summary>
    /// Starts the scrub with a custom pause between passes, so that tests do not have to wait for the default of one hour.
    /// </summary>
    internal RocksScrub? StartScrub(Action<Exception> failed, TimeSpan? roundPause)
    {
        Invariant.That(_scrub is null);
        if (_scrubBytesPerSecond == 0)
            return null;
        return _scrub = new RocksScrub(Usable(_folder), _scrubBytesPerSecond, failed, roundPause);
    }

    /// <summary>Returns the value of a RocksDB property. Tests and benchmarks use this method.</summary>
    internal string? Property(string name) => _folder.Property(name);

    /// <summary>Starts flushing the RocksDB write buffer. Only tests use this method.</summary>
    internal void Flush() => _folder.Flush();

    /// <summary>
    /// Waits for any sync in progress and closes the store. Changes that were not synced are lost, as in a crash.
    /// </summary>
    public void Dispose()
    {
        if (_disposed)
            return;
        _disposed = true;
        _scrub?.Dispose();
        _thread.Dispose();
        _folder.Dispose();
    }

    /// <summary>
    /// Opens the store in a data directory. If the store is corrupt, its directory is moved aside and an empty store is created
    /// in its place.
    /// </summary>
    /// <param name="options">The options, which specify the data directory and the member that owns the store.</param>
    /// <exception cref="StoreRefusedException">
    /// The data directory cannot be used, or it is corrupt and cannot be moved aside.
    /// </exception>
    public static RocksRecordStore OpenOrBeginAnew(RocksStoreOptions options)
    {
        try
        {
            return new RocksRecordStore(options);
        }
        catch (DamagedStoreException e)
        {
            var aside = StoreFolder.SetAside(options.Folder, e.Message);
            return new RocksRecordStore(
                options with
                {
                    WhyEmpty = $"found its store corrupt and moved it aside to {aside}: {e.Message}",
                }
            );
        }
    }

    private static EntryVersion ReadVersion(ref ByteReader reader) => reader.Version();

    private static int At(int shard, int leaf) => shard * HashTree.Leaves + leaf;

    private IEnumerable<(byte[] At, int Shard, Key Key, EntryVersion Version)> ScanTombstones(byte[] from)
    {
        foreach (var (at, value) in _folder.Scan(RocksLayout.KeyOf(RocksTable.Tombstone), from))
        {
            var version = _folder.Parse(at, value, _members, _shards, ReadVersion);
            yield return (at, RocksLayout.ShardOf(at), new Key(at[RocksLayout.PrefixLength..]), version);
        }
    }

    private void Change(int shard, Key key, in RecordFacts before, in StoredRecord after)
    {
        Invariant.That(key.Shard(_shards) == shard);
        var at = At(shard, key.Leaf);
        var change = (after.Record.Held ? 1 : 0) - (before.Held ? 1 : 0);
        _counts[at] += change;
        _count += change;
        _trees[shard].Replace(key.Leaf, before.Digest, RecordFacts.Of(key, after).Digest);
        ref var entry = ref CollectionsMarshal.GetValueRefOrAddDefault(_pending.Records, key, out var again);
        var wasTombstone = before.IsTombstone || (again && entry.WasTombstone);
        entry = new RocksChanges.Entry(shard, after, wasTombstone, again ? entry.ExpiredBefore : before.Expires);
        if (after.Record.Expires != 0)
            _expiresFrom = Math.Min(_expiresFrom, after.Record.Expires);
        _pending.Leaves[at] = new LeafState(_trees[shard][key.Leaf], _counts[at]);
        if (before.Held)
            _pending.Garbage += RocksChanges.GarbageOf(key, before);
        if (after.Record.IsTombstone)
            _tombstones.Put(shard, key, after.Record.Version);
        else if (wasTombstone)
            _tombstones.Remove(key);
        _cache.Set(key, after);
    }

    private void Write(RocksChanges changes)
    {
        try
        {
            BeforeWrite?.Invoke();
            _folder.Write(changes);
        }
        catch (Exception e)
        {
            _failure = e;
            throw Failed(e);
        }
    }

    private Lives Load()
    {
        foreach (var (key, value) in _folder.Scan(RocksLayout.KeyOf(RocksTable.Promised)))
        {
            var ballot = _folder.Parse(key, value, _members, _shards, (ref r) => r.Ballot());
            _promised[RocksLayout.ShardOf(key, _shards)] = ballot;
        }
        foreach (var (key, value) in _folder.Scan(RocksLayout.KeyOf(RocksTable.Dropped)))
        {
            var version = _folder.Parse(key, value, _members, _shards, ReadVersion);
            _dropped[RocksLayout.ShardOf(key, _shards)] = version;
        }
        _folder.Leaves.Load(_folder, _members, _shards);
        for (var at = 0; at < _counts.Length; at++)
        {
            var leaf = _folder.Leaves.Leaves[at];
            _trees[at / HashTree.Leaves].Restore(at % HashTree.Leaves, leaf.Hash);
            _counts[at] = leaf.Count;
            _count += leaf.Count;
        }
        _configuration = _folder.Read(RocksLayout.KeyOf(RocksTable.Configuration), _members, _shards, ConfigurationCodec.Read);
        return _folder.Read(RocksLayout.KeyOf(RocksTable.Lives), _members, _shards, RocksLayout.ReadLives) ?? new Lives(_members);
    }

    private T Usable<T>(T state)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        return _failure is null ? state : throw Failed(_failure);
    }

    private Exception Failed(Exception cause)
    {
        var sentence = $"The store in {_name} could not be synced and can no longer be used: {cause.Message}";
        return RocksErrors.IsDamage(cause.Message)
            ? new DamagedStoreException(sentence, cause)
            : new StoreFailedException(sentence, cause);
    }
}
