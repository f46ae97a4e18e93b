// Writes are collected in memory and go to disk as one atomic batch per sync, on a dedicated thread. Writes that arrive during a
// sync go into the next batch. Reads check the pending changes first, then the batch that is being synced, and then the disk.
//
// The protocol's metadata, such as promised ballots, and the Merkle trees (12 bytes per leaf) stay in memory, as do recently used
// records. The hash and key count of each leaf are written in the same batch as its records, so that opening the store reads no
// records.
//
// A failed sync makes the store permanently unusable, because RocksDB may or may not have kept the batch.
using System.Diagnostics;
using System.Runtime.InteropServices;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage.Records;

namespace Firecloud.Storage;

/// <summary>
/// Stores the state of a replica on disk with RocksDB. A data directory belongs to one member and can be opened by only one
/// process at a time.
/// </summary>
internal sealed class RocksRecordStore : IOpenStore
{
    private readonly RocksDirectory _directory;
    private readonly string _directoryPath;
    private readonly int _members;
    private readonly int _shards;
    private readonly MerkleTree[] _trees;
    private readonly int[] _keyCountByLeaf; // Holds the number of keys in each Merkle tree leaf of each shard.
    private readonly Ballot[] _promised;
    private readonly RecordVersion[] _purgeWatermarks;
    private readonly RocksExpiryIndex _expiry;
    private readonly RocksStoreOptions _options;
    private RocksHeader _header;
    private CrashVector _crashVector;
    private ConfigurationRecord? _configuration;
    private long _count;
    private KeyTotals _totals;
    private RocksChanges _pending = new();

    // Holds the changes of the most recent sync, which may still be in progress.
    private RocksChanges _syncing = new();
    private readonly RecordCache _cache;
    private readonly EmptyIntervals _emptyIntervals;
    private readonly SyncThread _syncThread;
    private readonly RecordPrefetcher _prefetcher;
    private Task _syncTask = Task.CompletedTask;
    private volatile Exception? _failure;
    private volatile bool _isExhausted;
    private bool _isProbeRequested;
    private bool _disposed;

    /// <summary>Opens the store in a data directory, or creates a new store.</summary>
    /// <param name="options">The options, which specify the data directory and the member that owns the store.</param>
    /// <exception cref="StoreRefusedException">
    /// The data directory is in use, belongs to another member, or is on a failing disk.
    /// </exception>
    /// <exception cref="StoreCorruptedException">Data that is needed to open the store is corrupt or missing.</exception>
    public RocksRecordStore(RocksStoreOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        _directoryPath = options.DataDirectory;
        _members = Votes.MaxMembers;
        _shards = options.Shards;
        _trees = [.. Enumerable.Range(0, _shards).Select(_ => new MerkleTree())];
        _expiry = new RocksExpiryIndex(_shards, options.MaxCachedDueKeys);
        _keyCountByLeaf = new int[_shards * MerkleTree.LeafCount];
        _promised = new Ballot[_shards];
        _purgeWatermarks = new RecordVersion[_shards];
        _options = options;
        Tombstones = new TombstoneCounts(_shards);
        _cache = new RecordCache(options.RecordCacheBytes);
        _emptyIntervals = new EmptyIntervals(options.SlowSeek);
        _directory = RocksDirectory.OpenDiscardingIncomplete(options);
        try
        {
            _header = _directory.Header;
            EmptyReason = options.EmptyReason
                ?? (
                    _header.Identity.ReplacesLostStore
                        ? $"started with a new store in {_directoryPath} after its previous store was lost"
                        : $"started with the empty data directory {_directoryPath}"
                );
            _crashVector = Load();
            if (_header.Format != RocksLayout.Format)
                _pending.Header = _header = _header with { Format = RocksLayout.Format };
            _syncThread = new SyncThread();
            _prefetcher = new RecordPrefetcher(_directory.Prefetch);
        }
        catch
        {
            _directory.Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    public StoreIdentity Identity
    {
        get => EnsureUsable(_header).Identity;
        set
        {
            var header = _header with { Identity = value };
            EnsureUsable(_pending).Header = header;
            _header = header;
        }
    }

    /// <inheritdoc/>
    public string EmptyReason { get; }

    /// <inheritdoc/>
    public ulong SyncedBatch => _directory.LastSyncedBatch;

    /// <inheritdoc/>
    public CrashVector CrashVector
    {
        get => _crashVector;
        set
        {
            EnsureUsable(_pending).CrashVector = value;
            _crashVector = value;
        }
    }

    /// <inheritdoc/>
    public ConfigurationRecord? Configuration
    {
        get => _configuration;
        set
        {
            EnsureUsable(_pending).Configuration = value;
            _configuration = value;
        }
    }

    /// <inheritdoc/>
    public long Count => EnsureUsable(_count);

    /// <inheritdoc/>
    public KeyTotals Totals => EnsureUsable(_totals);

    /// <inheritdoc/>
    public DatabaseTotals Databases { get; } = new();

    /// <inheritdoc/>
    public BlockIndex Blocks { get; } = new();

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
    public bool IsDirty => !EnsureUsable(_pending).IsEmpty;

    /// <inheritdoc/>
    public bool IsBatchFull => _pending.RecordBytes >= _directory.Space.MaxBatchBytes;

    /// <summary>
    /// Gets a value indicating whether the disk is too full for new values. The caller must refuse such writes, because the store
    /// does not. This property can be read from any thread.
    /// </summary>
    public bool IsFull => _directory.Space.IsFull;

    /// <summary>
    /// Gets a value indicating whether a sync could fail for lack of disk space, in which case the caller must not write
    /// values. This property can be read from any thread.
    /// </summary>
    public bool IsExhausted => _isExhausted || _directory.Space.IsExhausted;

    /// <summary>
    /// Gets the number of free bytes on the disk at the most recent check. This property can be read from any thread.
    /// </summary>
    public long FreeBytes => _directory.Space.FreeBytes;

    // The changes that may still be missing from the database because their sync is in progress.
    private RocksChanges Syncing => _syncTask.IsCompleted ? RocksChanges.None : _syncing;

    /// <inheritdoc/>
    public long BackgroundErrors => EnsureUsable(_directory).BackgroundErrors;

    /// <summary>Gets the number of times that the disk was scanned for tombstones.</summary>
    internal int TombstoneScans { get; private set; }

    /// <inheritdoc cref="RocksExpiryIndex.Scans"/>
    internal int ExpiryScans => _expiry.Scans;

    /// <summary>Gets the number of record lookups that were passed to RocksDB.</summary>
    internal long RecordsRead { get; private set; }

    /// <summary>Gets the background corruption scan (scrub), or null if it is disabled or has not been created yet.</summary>
    internal RocksScrub? Scrub { get; private set; }

    /// <summary>Gets or sets a test hook that runs on the sync thread before each batch is written.</summary>
    internal Action? BeforeWrite { get; set; }

    /// <inheritdoc/>
    /// <exception cref="StoreCorruptedException">The stored record is corrupt.</exception>
    public StoredRecord Get(int shard, Key key)
    {
        if (EnsureUsable(_cache).TryGet(key, out var stored))
            return stored;
        return FindUnsynced(key) ?? Cache(key, ReadRow(key) is { } row ? _directory.Values.Load(key, row) : StoredRecord.None);
    }

    /// <inheritdoc/>
    /// <exception cref="StoreCorruptedException">The stored record is corrupt.</exception>
    public RecordMetadata GetMetadata(int shard, Key key)
    {
        if (EnsureUsable(_cache).TryGetMetadata(key, out var metadata))
            return metadata;
        if (FindUnsynced(key) is { } unsynced)
            return RecordMetadata.From(key, unsynced);
        var row = ReadRow(key);
        if (row is not { Value: { } value } header)
            return RecordMetadata.From(key, Cache(key, row?.Stored ?? StoredRecord.None));
        metadata = header.GetMetadata(key);
        LargeValues.Set(key, value.Length);
        _cache.SetMetadata(key, metadata);
        return metadata;
    }

    /// <inheritdoc/>
    public void Prefetch(IReadOnlyList<ReplicaItem> items)
    {
        if (!EnsureUsable(_prefetcher).IsWorthwhile)
            return;
        var keys = items.Where(item => item.Operation != ReplicaOperation.Confirm).Select(item => item.Key);
        _prefetcher.Run([.. keys.Where(key => !_cache.TryGetMetadata(key, out _))]);
    }

    /// <inheritdoc/>
    public void Replace(int shard, Key key, in RecordMetadata before, in StoredRecord after)
    {
        Invariant.That(after.Record.Exists || before.IsTombstone);
        _cache.Set(key, after, ApplyChange(shard, key, before, after));
    }

    /// <inheritdoc/>
    public void ReplaceUncached(int shard, Key key, in RecordMetadata before, in StoredRecord after)
    {
        ApplyChange(shard, key, before, after);
        _cache.Remove(key);
    }

    /// <inheritdoc/>
    public Ballot GetPromised(int shard) => EnsureUsable(_promised)[shard];

    /// <inheritdoc/>
    public void SetPromised(int shard, Ballot ballot)
    {
        Invariant.That(ballot >= EnsureUsable(_promised)[shard]);
        _promised[shard] = ballot;
        _pending.Promised[shard] = ballot;
    }

    /// <inheritdoc/>
    public RecordVersion GetPurgeWatermark(int shard) => EnsureUsable(_purgeWatermarks)[shard];

    /// <inheritdoc/>
    public void RaisePurgeWatermark(int shard, RecordVersion version)
    {
        if (version > EnsureUsable(_purgeWatermarks)[shard])
        {
            _purgeWatermarks[shard] = version;
            _pending.PurgeWatermarks[shard] = version;
        }
    }

    /// <inheritdoc/>
    public IReadOnlyList<Key> GetKeys(int shard, int leaf, Key? after, int maxCount) =>
        GetCount(shard, leaf) == 0 ? [] : _directory.Keys.GetKeys(shard, leaf, after, maxCount, Syncing, _pending);

    /// <inheritdoc/>
    /// <remarks>The records are not added to the cache, so that a long scan does not evict frequently used records.</remarks>
    public IEnumerable<(Key Key, StoredRecord Stored)> GetRange(
        KeyInterval interval,
        bool isReverse,
        int maxCount,
        RecordParts parts = RecordParts.All
    )
    {
        var keys = EnsureUsable(_directory).Keys;
        return (isReverse ? Read(interval) : _emptyIntervals.Read(interval, Read)).Take(maxCount);

        IEnumerable<(Key, StoredRecord)> Read(KeyInterval rest) => keys.GetRange(rest, isReverse, parts, Syncing, _pending);
    }

    /// <inheritdoc/>
    public IStoreSnapshot CreateSnapshot() => EnsureUsable(_directory).Keys.CreateSnapshot(_syncing, _pending);

    /// <inheritdoc/>
    public int GetCount(int shard, int leaf) => EnsureUsable(_keyCountByLeaf)[GetLeafIndex(shard, leaf)];

    /// <inheritdoc/>
    public ulong GetLeafHash(int shard, int leaf) => EnsureUsable(_trees)[shard][leaf];

    /// <inheritdoc/>
    public IReadOnlyList<(Key Key, RecordVersion Version)> GetTombstones(int shard, Key? after, int maxCount)
    {
        var prefix = RocksLayout.KeyOf(RocksTable.Tombstone, shard);
        byte[] start = after is { } last ? [.. GetRow(last), 0] : prefix;
        var found = new List<TombstoneRow>();
        foreach (var (key, stored) in RocksChanges.Combine(_syncing, EnsureUsable(_pending), key => key.Shard(_shards) == shard))
        {
            if (stored.Record.IsTombstone && GetRow(key) is var row && row.AsSpan().SequenceCompareTo(start) >= 0)
                found.Add(new TombstoneRow(row, key, stored.Record.Version));
        }
        var onDisk = ScanTombstones(prefix, start);
        found.AddRange(onDisk.Where(t => RocksChanges.IsSynced(_syncing, _pending, t.Key)).Take(maxCount));
        found.Sort((left, right) => left.Row.AsSpan().SequenceCompareTo(right.Row));
        var page = new (Key, RecordVersion)[Math.Min(found.Count, maxCount)];
        for (var i = 0; i < page.Length; i++)
            page[i] = (found[i].Key, found[i].Version);
        return page;

        byte[] GetRow(Key key) => RocksLayout.KeyOf(RocksTable.Tombstone, shard, key.Leaf, key.Span);
    }

    /// <inheritdoc/>
    public IEnumerable<(Key Key, long Pages)> GetGarbage(byte[] start) =>
        EnsureUsable(_directory)
            .Scan(RocksLayout.KeyOf(RocksTable.Garbage), RocksLayout.BalanceKey(start, sign: 1))
            .Select(row => (new Key(row.Key[1..]), _directory.Parse(row.Key, row.Value, _members, _shards, ReadSigned)));

    /// <inheritdoc/>
    public IReadOnlyList<(long At, Key Key)> GetDueKeys(long untilMs, int maxCount, (long At, Key Key)? after = null) =>
        _expiry.GetDueKeys(EnsureUsable(_directory), _syncing, _pending, untilMs, maxCount, after);

    /// <inheritdoc/>
    /// <remarks>
    /// This method also reclaims the disk space of obsolete values: it flushes buffered deletes, starts compactions, and discards
    /// the snapshots that would fill the disk.
    /// </remarks>
    public DiskSpaceStatus Poll(long cacheMarginBytes = 0)
    {
        var space = EnsureUsable(_directory).Space;
        space.ExpectCompaction(_directory.GetLevel0CompactionBytes());
        space.Refresh(0);
        _directory.Keys.ReleaseCostlySnapshots();
        Scrub?.Pace();
        // After a flush fails for lack of space, RocksDB blocks all writes until it has retried the flush. Keep reporting that
        // the disk is out of space until no flush is pending.
        _isExhausted = space.IsExhausted || (_isExhausted && _directory.IsFlushPending);
        if (_syncTask.IsCompleted && !_isExhausted)
            _directory.FlushToReclaimSpace();
        var budget = _isExhausted && _directory.IsFlushPending ? ReserveBudget.ReadOnly : _directory.MeasureBudget();
        var status = new DiskSpaceStatus(IsFull || IsExhausted, IsExhausted, FreeBytes)
        {
            HeadroomBytes = space.HeadroomBytes,
            Budget = budget,
        };
        status = _directory.MeasurePendingChanges(status);
        // Even an exhausted store compacts, because only a compaction reclaims the space of deleted values.
        if (!budget.IsReadOnly)
        {
            var headroomBytes = Math.Max(0, status.SettledHeadroomBytes - cacheMarginBytes);
            _directory.Blobs.Poll(headroomBytes, isUrgent: budget.GetBytes(ReserveTier.Growth) == 0);
            _directory.Compactor.Poll(headroomBytes);
        }
        return status with { ReclaimableBytes = _directory.Compactor.ReclaimableBytes };
    }

    /// <inheritdoc/>
    public (long SizeBytes, long PendingCompactionBytes) GetSize() => EnsureUsable(_directory).GetSize();

    /// <inheritdoc/>
    public bool IsSynced(int shard, Key key) =>
        EnsureUsable(_pending).IsSynced(shard, key) && (_syncTask.IsCompleted || _syncing.IsSynced(shard, key));

    /// <inheritdoc/>
    public bool IsSynced(IReadOnlyList<KeyInterval> intervals) =>
        EnsureUsable(_pending).IsSynced(intervals) && Syncing.IsSynced(intervals);

    /// <inheritdoc/>
    public bool IsPromiseSynced(int shard) =>
        EnsureUsable(_pending).IsPromiseSynced(shard) && (_syncTask.IsCompleted || _syncing.IsPromiseSynced(shard));

    /// <inheritdoc/>
    public void Abandon(string reason) => StoreDirectory.MarkCorrupt(_directoryPath, reason);

    /// <inheritdoc/>
    /// <exception cref="StoreFailedException">
    /// The batch could not be written. All further operations on the store fail.
    /// </exception>
    /// <exception cref="StoreCorruptedException">RocksDB detected corruption. All further operations on the store
    /// fail.</exception>
    public ValueTask SyncAsync()
    {
        if (EnsureUsable(_pending).IsEmpty && !_isProbeRequested)
            return new ValueTask(_syncTask);
        _isProbeRequested = false;
        Invariant.That(_syncTask.IsCompleted); // Only one sync may be in progress at a time.
        var recycled = _syncing.Recycle();
        var changes = _pending;
        if (changes.Totals is not null && !Databases.IsEmpty)
            changes.Databases = Databases.Divide(_totals);
        _syncing = changes;
        _pending = recycled;
        _syncTask = _syncThread.RunAsync(() => Write(changes));
        return new ValueTask(_syncTask);
    }

    /// <inheritdoc/>
    public void RequestDiskProbe() => _isProbeRequested = true;

    /// <inheritdoc/>
    /// <remarks>
    /// The scrub runs at the configured rate and is disabled if that rate is 0. The <paramref name="onFailure"/> callback
    /// receives the first <see cref="StoreCorruptedException"/> or <see cref="StoreFailedException"/> and must not dispose of the
    /// store.
    /// </remarks>
    public void StartScrub(BulkStepPacer pacer, Action<Exception> onFailure)
    {
        if (_options.ScrubBytesPerSecond > 0)
            CreateScrub(pacer).Start(onFailure);
    }

    /// <summary>Creates the scrub without starting its thread, so that a test can run single steps.</summary>
    internal RocksScrub CreateScrub(BulkStepPacer pacer)
    {
        Invariant.That(Scrub is null);
        Scrub = new RocksScrub(EnsureUsable(_directory), _options, LargeValues, pacer);
        return Scrub;
    }

    /// <summary>Returns the value of a RocksDB property. Tests and benchmarks use this method.</summary>
    internal string? GetProperty(string name) => _directory.GetProperty(name);

    /// <summary>Starts flushing the RocksDB write buffer. Only tests use this method.</summary>
    internal void Flush() => _directory.Flush();

    /// <summary>
    /// Waits for any sync in progress and closes the store. If that sync is blocked on a RocksDB flush, it fails. Changes that
    /// were not synced are lost, as in a crash.
    /// </summary>
    public void Dispose()
    {
        if (_disposed)
            return;
        _disposed = true;
        _directory.CancelBackgroundWork();
        Scrub?.Dispose();
        _syncThread.Dispose();
        _prefetcher.Dispose();
        _directory.Keys.ReleaseSnapshots();
        _directory.Dispose();
    }

    /// <summary>
    /// Opens the store in a data directory. If the store is corrupt, its directory is moved aside and an empty store is created
    /// in its place.
    /// </summary>
    /// <param name="options">The options, which specify the data directory and the member that owns the store.</param>
    /// <exception cref="StoreRefusedException">
    /// The data directory cannot be used, or it is corrupt and cannot be moved aside.
    /// </exception>
    public static RocksRecordStore OpenOrRecreate(RocksStoreOptions options)
    {
        try
        {
            return new RocksRecordStore(options);
        }
        catch (StoreCorruptedException e)
        {
            var movedTo = StoreDirectory.MoveAside(options.DataDirectory, e.Message);
            return new RocksRecordStore(
                options with
                {
                    EmptyReason = $"found its store corrupt and moved it aside to {movedTo}: {e.Message}",
                }
            );
        }
    }

    private static RecordVersion ReadVersion(ref ByteReader reader) => reader.ReadVersion();

    private static long ReadSigned(ref ByteReader reader) => reader.ReadSigned();

    private static PageTotals ReadPageTotals(ref ByteReader reader) => new(reader.ReadSigned(), reader.ReadSigned());

    private static int GetLeafIndex(int shard, int leaf) => shard * MerkleTree.LeafCount + leaf;

    private IEnumerable<TombstoneRow> ScanTombstones(byte[] prefix, byte[]? from = null)
    {
        TombstoneScans++;
        foreach (var (rowKey, value) in _directory.Scan(prefix, from))
        {
            var version = _directory.Parse(rowKey, value, _members, _shards, ReadVersion);
            yield return new TombstoneRow(rowKey, new Key(rowKey[RocksLayout.PrefixLength..]), version);
        }
    }

    private StoredRecord? FindUnsynced(Key key) =>
        _pending.Records.TryGetValue(key, out var entry) || _syncing.Records.TryGetValue(key, out entry) ? entry.Stored : null;

    private RecordRow? ReadRow(Key key)
    {
        var startedAt = Stopwatch.GetTimestamp();
        var row = _directory.ReadRow(key, _shards);
        _prefetcher.OnRead(Stopwatch.GetElapsedTime(startedAt));
        RecordsRead++;
        return row;
    }

    private StoredRecord Cache(Key key, in StoredRecord stored)
    {
        LargeValues.Set(key, stored.Record.Value?.Length ?? 0);
        _cache.Set(key, stored);
        return stored;
    }

    private RecordMetadata ApplyChange(int shard, Key key, in RecordMetadata before, in StoredRecord after)
    {
        Invariant.That(after.Record.Version.Ballot <= EnsureUsable(_promised)[shard]);
        Invariant.That(key.Shard(_shards) == shard);
        var leafIndex = GetLeafIndex(shard, key.Leaf);
        var countDelta = (after.Record.Exists ? 1 : 0) - (before.Exists ? 1 : 0);
        _keyCountByLeaf[leafIndex] += countDelta;
        _count += countDelta;
        if (countDelta > 0)
            _emptyIntervals.OnCreated(key);
        var metadata = RecordMetadata.From(key, after);
        _totals = metadata.UpdateTotals(_totals, key, before);
        _pending.Totals = _totals;
        Databases.OnReplaced(key, before, metadata);
        Blocks.OnReplaced(key, before, metadata);
        Observations.OnReplaced(key);
        _trees[shard].Replace(key.Leaf, before.Digest, metadata.Digest);
        LargeValues.Set(key, metadata.ValueBytes, before.ValueBytes);
        LargeValues.Trees.Set(key, after.Record.ValueKind);
        OnStored?.Invoke(key, after.Record);
        ref var entry = ref CollectionsMarshal.GetValueRefOrAddDefault(_pending.Records, key, out var hasPendingEntry);
        var wasTombstone = before.IsTombstone || (hasPendingEntry && entry.WasTombstone);
        entry = hasPendingEntry
            ? entry with
            {
                Stored = after,
                WasTombstone = wasTombstone,
            }
            : new RocksChanges.Entry(shard, after, wasTombstone, before.Expires, before.Exists)
            {
                MayHaveChunks = SeparateValue.IsNeeded(key, before.ValueBytes),
            };
        _expiry.OnReplaced(key, before.Expires, metadata.Expires);
        _pending.Leaves[leafIndex] = new LeafState(_trees[shard][key.Leaf], _keyCountByLeaf[leafIndex]);
        _pending.RecordBytes += hasPendingEntry
            ? metadata.ValueBytes - before.ValueBytes
            : RocksChanges.EstimateBytes(key, metadata);
        if (before.Exists)
            _pending.GarbageBytes += RocksChanges.EstimateBytes(key, before);
        if (before.ValueBytes >= RocksTuning.MinBlobBytes)
            _pending.BlobGarbageBytes += before.ValueBytes;
        Tombstones.OnReplaced(shard, before, metadata);
        if (PageChange.From(key, before, metadata) is { } change)
            CountPages(change);
        return metadata;
    }

    private void CountPages(PageChange change)
    {
        if (!_pending.PageBalances.TryGetValue(change.Key, out var balance))
        {
            var stored = _syncing.PageBalances.TryGetValue(change.Key, out var recent) ? recent.After : Read(1) + Read(-1);
            balance = (stored, stored);
        }
        Pages = Pages.Apply(change, balance.After);
        _pending.Pages = Pages;
        _pending.PageBalances[change.Key] = (balance.Before, balance.After + change.Balance);

        long Read(int sign) => _directory.Read(RocksLayout.BalanceKey(change.Key.Span, sign), _members, _shards, ReadSigned);
    }

    private void Write(RocksChanges changes)
    {
        try
        {
            if (changes.IsEmpty)
            {
                _directory.ProbeDisk();
                return;
            }
            BeforeWrite?.Invoke();
            _directory.Write(changes);
        }
        catch (Exception e)
        {
            _failure = e;
            throw CreateSyncException(e);
        }
    }

    private CrashVector Load()
    {
        foreach (var (key, value) in _directory.Scan(RocksLayout.KeyOf(RocksTable.Promised)))
        {
            var ballot = _directory.Parse(key, value, _members, _shards, (ref r) => r.ReadBallot());
            _promised[RocksLayout.ShardOf(key, _shards)] = ballot;
        }
        foreach (var (key, value) in _directory.Scan(RocksLayout.KeyOf(RocksTable.PurgeWatermark)))
        {
            var version = _directory.Parse(key, value, _members, _shards, ReadVersion);
            _purgeWatermarks[RocksLayout.ShardOf(key, _shards)] = version;
        }
        _directory.Leaves.Load(_directory, _members, _shards);
        for (var leafIndex = 0; leafIndex < _keyCountByLeaf.Length; leafIndex++)
        {
            var leaf = _directory.Leaves.Leaves[leafIndex];
            _trees[leafIndex / MerkleTree.LeafCount].Restore(leafIndex % MerkleTree.LeafCount, leaf.Hash);
            _keyCountByLeaf[leafIndex] = leaf.Count;
            _count += leaf.Count;
        }
        foreach (var (row, _, version) in ScanTombstones(RocksLayout.KeyOf(RocksTable.Tombstone)))
            Tombstones.Add(RocksLayout.ShardOf(row, _shards), version, 1);
        _totals = _directory.Read(RocksLayout.KeyOf(RocksTable.Totals), _members, _shards, KeyTotals.Read);
        LoadDatabases();
        Pages = _directory.Read(RocksLayout.KeyOf(RocksTable.PageTotals), _members, _shards, ReadPageTotals);
        _configuration = _directory.Read(RocksLayout.KeyOf(RocksTable.Configuration), _members, _shards, ConfigurationCodec.Read);
        return _directory.Read(RocksLayout.KeyOf(RocksTable.CrashVector), _members, _shards, RocksLayout.ReadCrashVector)
            ?? new CrashVector(_members);
    }

    // The row is absent or outdated if the numbered databases are empty, or if a version without it has written the store.
    private void LoadDatabases()
    {
        var saved = _directory.Read(RocksLayout.KeyOf(RocksTable.Databases), _members, _shards, KeyTotals.ReadDatabases);
        if (saved?.Aggregate(_totals, KeyTotals.Subtract) == default(KeyTotals))
        {
            Databases.Load(saved!);
            return;
        }
        foreach (var (key, stored) in GetRange(DatabaseKeys.Interval, isReverse: false, int.MaxValue))
            Databases.OnReplaced(key, before: default, RecordMetadata.From(key, stored));
    }

    private T EnsureUsable<T>(T state)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        return _failure is null ? state : throw CreateSyncException(_failure);
    }

    private Exception CreateSyncException(Exception cause)
    {
        var message = $"The store in {_directoryPath} could not be synced and can no longer be used: {cause.Message}";
        return RocksErrors.IsCorruption(cause.Message)
            ? new StoreCorruptedException(message, cause)
            : new StoreFailedException(message, cause);
    }

    private sealed record TombstoneRow(byte[] Row, Key Key, RecordVersion Version);
}
