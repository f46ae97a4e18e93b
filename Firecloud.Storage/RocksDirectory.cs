// This class opens the RocksDB database in a data directory, verifies that it belongs to this member, and performs all reads.
// Every read is checked here, so that corrupt data is reported with its location and is never mistaken for a missing key.
using System.Diagnostics;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage.Records;
using RocksDbSharp;

namespace Firecloud.Storage;

internal sealed class RocksDirectory : IDisposable
{
    private readonly string _directory;
    private readonly SyncMarker _syncMarker;
    private readonly RocksDb _db;
    private readonly WriteOptions _syncWriteOptions;
    private readonly ReadOptions _uncachedReadOptions;
    private readonly RocksBatch _batch;
    private readonly bool _isReadOnly;
    private readonly long _writeBufferBytes;
    private readonly TimeSpan _idleFlushDelay;
    private readonly Stopwatch _sinceFlush = Stopwatch.StartNew();
    private readonly Lock _writeGate = new(); // Makes a database write and its update of _trackedKeys atomic.
    private List<Key>? _trackedKeys;
    private long _bufferedBytes; // An estimate of the bytes written since the write buffer was last flushed.
    private ulong _lastSyncedBatch;
    private long _garbageBytes; // An estimate of the bytes of records that were replaced since the last flush.
    private long _settledCapacityBytes;

    public RocksDirectory(RocksStoreOptions options, bool isReadOnly = false)
    {
        RocksLibrary.Load();
        _syncWriteOptions = new WriteOptions().SetSync(true);
        _uncachedReadOptions = new ReadOptions().SetFillCache(false).SetVerifyChecksums(true);
        _isReadOnly = isReadOnly;
        _batch = new RocksBatch(Votes.MaxMembers, options.Shards);
        Leaves = new LeafJournal(options.Shards, options.LeafRows, options.LeavesPerRow);
        _directory = options.DataDirectory;
        _writeBufferBytes = options.EffectiveWriteBufferBytes;
        _idleFlushDelay = options.IdleFlushDelay;
        StoreFormat.Check(options);
        var syncMarker = StoreDirectory.Prepare(_directory, isReadOnly);
        try
        {
            options = options.FitToDisk(DiskSpace.GetTotalBytes(_directory));
            var tuning = RocksTuning.CreateOptions(options, createIfMissing: !isReadOnly && syncMarker is { Number: 0 });
            _db = isReadOnly ? RocksDb.OpenReadOnly(tuning, _directory, false) : RocksDb.Open(tuning, _directory);
            Keys = new RocksKeyOrder(this, _db, options);
            Values = new RocksValues(this, _db, options.Shards);
            Blobs = new BlobCollector(this, _db);
            Compactor = new GarbageCompactor(this, _db, options);
            _syncMarker = RequireSyncMarker(syncMarker);
            Header = CheckHeader(options);
            ThrowIfTruncated();
            if (isReadOnly)
                return;
            // Opening the database has changed nothing that an earlier version cannot read, and the directory is now known to
            // belong to this member.
            StoreFormat.Mark(_directory);
            Space = new DiskSpace(_directory, options.ReserveBytes, _writeBufferBytes, options.ParallelCompactionBytes);
            if (_syncMarker.Number < LastSyncedBatch)
                // Update the last synced batch in the marker file, because opening the database has made all batches replayed
                // from the write-ahead log durable.
                _syncMarker.Write(LastSyncedBatch);
        }
        catch (Exception e)
        {
            _db?.Dispose();
            syncMarker?.Dispose();
            _batch.Dispose();
            if (e is RocksDbException or IOException or UnauthorizedAccessException)
                throw RocksErrors.FromOpenError(_directory, e);
            throw;
        }
    }

    /// <summary>
    /// Opens a data directory. A store whose recovery was interrupted is replaced with an empty store, because it may still
    /// contain keys that the other members have since deleted and purged.
    /// </summary>
    public static RocksDirectory OpenDiscardingIncomplete(RocksStoreOptions options)
    {
        var directory = new RocksDirectory(options);
        if (directory.Header.Identity.IsRecovering)
        {
            directory.Dispose();
            StoreDirectory.MoveIncompleteAside(options.DataDirectory);
            directory = new RocksDirectory(options);
        }
        StoreDirectory.DeleteIncomplete(options.DataDirectory);
        return directory;
    }

    /// <summary>Checks whether a store can be opened, without writing to its directory.</summary>
    /// <returns>The stored membership and the store's identity, or null if the node would start with an empty store.</returns>
    /// <exception cref="StoreRefusedException">The node would refuse to start with this data directory.</exception>
    /// <exception cref="StoreCorruptedException">The store is corrupt, and the node would move it aside at startup.</exception>
    public static (ConfigurationRecord? Record, StoreIdentity Identity)? Inspect(RocksStoreOptions options)
    {
        if (!StoreDirectory.HasDatabase(options.DataDirectory))
        {
            StoreFormat.CheckMarkers(options.DataDirectory);
            if (Path.Exists(options.DataDirectory))
                StoreDirectory.Prepare(options.DataDirectory, isReadOnly: true)?.Dispose();
            return null;
        }
        using var directory = new RocksDirectory(options, isReadOnly: true);
        if (directory.Header.Identity.IsRecovering)
            return null;
        var key = RocksLayout.KeyOf(RocksTable.Configuration);
        return (directory.Read(key, Votes.MaxMembers, options.Shards, ConfigurationCodec.Read), directory.Header.Identity);
    }

    public RocksHeader Header { get; }

    // This property stays null when Inspect opens the store read-only. That is safe, because Inspect never uses it.
    public DiskSpace Space { get; } = null!;

    public LeafJournal Leaves { get; }

    public RocksKeyOrder Keys { get; }

    public RocksValues Values { get; }

    public BlobCollector Blobs { get; }

    public GarbageCompactor Compactor { get; }

    /// <inheritdoc cref="IOpenStore.BackgroundErrors"/>
    public long BackgroundErrors => GetNumericProperty("rocksdb.background-errors");

    /// <summary>Gets a value indicating whether any write buffer is waiting to be flushed.</summary>
    public bool IsFlushPending => GetProperty("rocksdb.num-immutable-mem-table") is not (null or "0");

    /// <summary>Gets the number of the most recently synced batch. This property can be read from any thread.</summary>
    public ulong LastSyncedBatch
    {
        get => Volatile.Read(ref _lastSyncedBatch);
        private set => Volatile.Write(ref _lastSyncedBatch, value);
    }

    /// <summary>
    /// Permanently stops all flushes and compactions, and fails any write that is waiting for them. On a full disk, such a write
    /// would otherwise block forever.
    /// </summary>
    public void CancelBackgroundWork() => Native.Instance.rocksdb_cancel_all_background_work(_db.Handle, 0);

    public void Dispose()
    {
        Compactor.Dispose();
        _db.Dispose();
        _syncMarker.Dispose();
        _batch.Dispose();
    }

    /// <summary>Writes a batch atomically. The batch is durable when the method returns.</summary>
    public void Write(RocksChanges changes)
    {
        _batch.Clear();
        var keptBytes = changes.WriteTo(_batch, Values);
        Leaves.WriteChanges(changes.Leaves, _batch);
        _batch.Put(RocksLayout.KeyOf(RocksTable.Batch), RocksLayout.Batch(LastSyncedBatch + 1));
        var size = _batch.Size;
        Space?.Refresh(size);
        lock (_writeGate)
        {
            _db.Write(_batch.Batch, _syncWriteOptions);
            if (_trackedKeys is not null)
                changes.AddCreatedOrRemovedKeys(_trackedKeys);
        }
        _syncMarker.Write(++LastSyncedBatch);
        Compactor.OnSynced(changes, keptBytes);
        FlushIfMuchGarbage(size, changes.GarbageBytes - keptBytes);
    }

    /// <inheritdoc cref="SyncMarker.ProbeDisk"/>
    public void ProbeDisk() => _syncMarker.ProbeDisk();

    public string? GetProperty(string name) => _db.GetProperty(name);

    public long GetNumericProperty(string name) =>
        long.TryParse(GetProperty(name), CultureInfo.InvariantCulture, out var number) ? number : 0;

    /// <summary>Returns the total size of all table and blob files, and the number of bytes that await compaction.</summary>
    public (long SizeBytes, long PendingCompactionBytes) GetSize() =>
        (
            GetNumericProperty("rocksdb.total-sst-files-size") + GetNumericProperty("rocksdb.total-blob-file-size"),
            GetNumericProperty("rocksdb.estimate-pending-compaction-bytes")
        );

    private long BufferedBytes => GetNumericProperty("rocksdb.cur-size-all-mem-tables");

    private bool IsCompacting => GetNumericProperty("rocksdb.num-running-compactions") > 0;

    /// <summary>Returns the part of the reserve that writes may still use.</summary>
    public ReserveBudget MeasureBudget() =>
        Space.IsFull ? Space.MeasureBudget(GetSize().SizeBytes, BufferedBytes, IsCompacting) : ReserveBudget.Unlimited;

    /// <summary>Enumerates the sizes of the blob files, oldest first.</summary>
    public IEnumerable<long> GetBlobFileSizes()
    {
        // The names are ascending numbers. A compaction can delete a file at any time.
        var files = new DirectoryInfo(_directory).EnumerateFiles("*.blob").OrderBy(file => file.Name.Length);
        foreach (var file in files.ThenBy(file => file.Name, StringComparer.Ordinal))
            yield return file.Exists ? file.Length : 0;
    }

    /// <summary>Returns the status with the headroom changes that the next flush and the running compaction will cause.</summary>
    public DiskSpaceStatus MeasurePendingChanges(DiskSpaceStatus space)
    {
        var capacityBytes = GetSize().SizeBytes + space.HeadroomBytes;
        _settledCapacityBytes = Math.Max(capacityBytes, IsCompacting ? _settledCapacityBytes : 0);
        return space with { CompactionOutputBytes = _settledCapacityBytes - capacityBytes, BufferedBytes = BufferedBytes };
    }

    /// <summary>
    /// Returns an upper bound for the size of the next compaction of level 0, in bytes. RocksDB cannot split that compaction,
    /// because the files of level 0 overlap.
    /// </summary>
    public long GetLevel0CompactionBytes()
    {
        // After two header lines, each line holds a level, its number of files and its size in MiB.
        var levels = GetProperty("rocksdb.levelstats")!.Split('\n')[2..];
        return GetBytes(0) is > 0 and var bytes ? bytes + GetBytes(GetNumericProperty("rocksdb.base-level")) : 0;

        long GetBytes(long level) =>
            long.Parse(levels[level].AsSpan(levels[level].LastIndexOf(' ')), CultureInfo.InvariantCulture) << 20;
    }

    /// <summary>Starts flushing the write buffer to a table file without waiting for the flush to complete.</summary>
    public void Flush()
    {
        if (IsFlushPending)
            return;
        var options = new FlushOptions().SetWaitForFlush(false);
        // Without this option, the call would block until the flush could run without stalling writes.
        Native.Instance.rocksdb_flushoptions_set_allow_write_stall(options.Handle, 1);
        _db.Flush(options);
        _bufferedBytes = 0;
        _garbageBytes = 0;
        _sinceFlush.Restart();
    }

    /// <summary>
    /// Starts a memtable flush to reclaim the disk space of deleted or overwritten data. The flush is skipped if that data is
    /// less than one eighth of the write buffer size, or if another flush ran recently. Do not call this method while a batch is
    /// being written.
    /// </summary>
    /// <remarks>A full disk also flushes small buffers, because a buffered write counts twice against the reserve.</remarks>
    public void FlushToReclaimSpace()
    {
        var hasIdleGarbage = _garbageBytes >= _writeBufferBytes / 8 && _sinceFlush.Elapsed >= _idleFlushDelay;
        if (hasIdleGarbage || (Space.IsFull && _bufferedBytes >= _writeBufferBytes / 4))
            Flush();
    }

    // Flushes early if buffered writes have made a large amount of data obsolete. Deletes take little space in the write buffer,
    // so waiting for the buffer to fill would leave the deleted data on disk for a long time.
    private void FlushIfMuchGarbage(long writtenBytes, long garbageBytes)
    {
        _bufferedBytes += writtenBytes;
        _garbageBytes += garbageBytes;
        if (_bufferedBytes >= _writeBufferBytes)
        {
            // RocksDB flushes a full write buffer automatically, so restart the counts of buffered and obsolete bytes.
            _bufferedBytes = 0;
            _garbageBytes = 0;
        }
        if (_garbageBytes >= 2 * _writeBufferBytes)
            Flush();
    }

    /// <summary>Reads and decodes the value of a key, or returns the default value if the key does not exist.</summary>
    public T? Read<T>(byte[] key, int members, int shards, ByteParser<T> read)
    {
        try
        {
            return _db.Get(key) is { } value ? Parse(key, value, members, shards, read) : default;
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.FromReadError(DescribeRow(key), e);
        }
    }

    /// <summary>Reads the Record row of a key, or returns null if the key has none.</summary>
    public RecordRow? ReadRow(Key key, int shards) =>
        Read(RocksLayout.RecordKey(key.Span), Votes.MaxMembers, shards, RecordRow.GetReader(RecordParts.All))
            is { Stored.Record: not null } row
            ? row
            : null;

    /// <summary>Loads a record into the block cache. Any thread may call this method.</summary>
    public void Prefetch(Key key)
    {
        try
        {
            _db.HasKey(RocksLayout.RecordKey(key.Span));
        }
        catch (RocksDbException)
        {
            // The read that follows reports the error.
        }
    }

    /// <summary>
    /// Enumerates the entries whose keys start with a prefix, in key order, optionally between two given keys.
    /// </summary>
    public IEnumerable<(byte[] Key, byte[] Value)> Scan(byte[] prefix, byte[]? from = null, byte[]? before = null) =>
        Iterate(prefix, from ?? prefix, before).Select(entry => (entry.Key, entry.Iterator.Value()));

    /// <summary>Enumerates the keys that start with a prefix, in order, starting at a given key.</summary>
    public IEnumerable<byte[]> ScanKeys(byte[] prefix, byte[] from) => Iterate(prefix, from).Select(entry => entry.Key);

    private IEnumerable<(byte[] Key, Iterator Iterator)> Iterate(byte[] prefix, byte[] from, byte[]? before = null)
    {
        // The bound keeps RocksDB from stepping over the deletion markers that follow the prefix.
        var options = new ReadOptions();
        if ((before ?? KeyInterval.ForPrefix(prefix).End) is { } end)
            options.SetIterateUpperBound(end);
        try
        {
            using var iterator = _db.NewIterator(readOptions: options);
            for (iterator.Seek(from); iterator.Valid(); iterator.Next())
                yield return (iterator.Key(), iterator);
            ThrowIfTruncated(iterator, prefix);
        }
        finally
        {
            GC.KeepAlive(options); // The finalizer would free the upper bound while the iterator still uses it.
        }
    }

    /// <summary>
    /// Opens an iterator over all rows without filling the block cache, and invokes the callback for each key that was created or
    /// removed since the previous call. The method waits for any write in progress.
    /// </summary>
    public Iterator OpenTrackedIterator(Action<Key> onCreatedOrRemoved)
    {
        lock (_writeGate)
        {
            (_trackedKeys ??= []).ForEach(onCreatedOrRemoved);
            _trackedKeys.Clear();
            return _db.NewIterator(readOptions: _uncachedReadOptions);
        }
    }

    /// <summary>Stops recording created and removed keys until the next call of <see cref="OpenTrackedIterator"/>.</summary>
    public void StopTracking()
    {
        lock (_writeGate)
            _trackedKeys = null;
    }

    /// <summary>Verifies the checksum of a stored value, which also covers its key.</summary>
    public void VerifyChecksum(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        try
        {
            RocksLayout.VerifyChecksum(key, value);
        }
        catch (MalformedBytesException e)
        {
            throw new StoreCorruptedException($"{DescribeRow(key)} is corrupt. {e.Message}", e);
        }
    }

    /// <summary>Verifies the checksum of a stored value and decodes its payload.</summary>
    /// <exception cref="StoreCorruptedException">The checksum does not match.</exception>
    /// <exception cref="StoreRefusedException">
    /// The checksum matches, but the payload has a format that this version cannot decode.
    /// </exception>
    public T Parse<T>(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, int members, int shards, ByteParser<T> read)
    {
        VerifyChecksum(key, value);
        try
        {
            var reader = new ByteReader(value[RocksLayout.ChecksumLength..], members, shards);
            var result = read(ref reader);
            return reader.AtEnd ? result : throw new MalformedBytesException("The value has unexpected trailing bytes.");
        }
        catch (MalformedBytesException e)
        {
            throw RocksErrors.UnknownFormat(DescribeRow(key), e.Message);
        }
    }

    /// <summary>Throws if an iterator that started at the specified prefix has stopped because of an error.</summary>
    public void ThrowIfTruncated(Iterator iterator, byte[] prefix) =>
        RocksErrors.ThrowIfTruncated(iterator, () => $"{DescribeRow(prefix)} or a later row");

    /// <summary>Returns the name of a row for an error message.</summary>
    public string DescribeRow(ReadOnlySpan<byte> key)
    {
        if (key.Length == 0)
            return $"The first row in {_directory}";
        var table = (RocksTable)key[0];
        if (table == RocksTable.Expiry)
            return $"{table} {Convert.ToHexString(key)} in {_directory}";
        var hasShard = table is not (RocksTable.Record or RocksTable.Value or RocksTable.Garbage or RocksTable.MissingPages);
        var shard = hasShard && key.Length >= 5 ? $" of shard {RocksLayout.ShardOf(key)}" : "";
        var name = key[Math.Min(key.Length, hasShard ? RocksLayout.PrefixLength : 1)..];
        return name.IsEmpty
            ? $"{table}{shard} in {_directory}"
            : $"{table}{shard}, key \"{Encoding.UTF8.GetString(name)}\" ({Convert.ToHexString(name)}), in {_directory}";
    }

    // Every Firecloud store has a marker file that records the last synced batch. A database without that file either belongs to
    // another program or is corrupt.
    private SyncMarker RequireSyncMarker(SyncMarker? syncMarker)
    {
        if (syncMarker is not null)
            return syncMarker;
        if (_db.Get(RocksLayout.KeyOf(RocksTable.Header)) is null)
        {
            throw new StoreRefusedException(
                $"{_directory} contains a database that is not a Firecloud store. Specify an empty data directory."
            );
        }
        throw new StoreCorruptedException(
            $"The file {SyncMarker.FileName} is missing from {_directory}, so the last synced batch is unknown."
        );
    }

    private void ThrowIfTruncated()
    {
        if (_syncMarker.Number <= LastSyncedBatch)
            return;
        throw new StoreCorruptedException(
            $"The write-ahead log in {_directory} is truncated: it ends with batch {LastSyncedBatch}, but batch {_syncMarker.Number} was synced."
        );
    }

    private RocksHeader CheckHeader(RocksStoreOptions options)
    {
        var key = RocksLayout.KeyOf(RocksTable.Header);
        var expected = new RocksHeader(
            RocksLayout.Format,
            options.Member,
            options.Shards,
            options.Votes,
            new StoreIdentity(NewStoreId()) { ReplacesLostStore = StoreDirectory.GetPreviousStores(_directory).Count > 0 }
        );
        byte[]? value;
        try
        {
            value = _db.Get(key);
            LastSyncedBatch = Read(RocksLayout.KeyOf(RocksTable.Batch), 0, 0, (ref r) => r.ReadFixed64());
            if (value is null)
                return InitializeStore(expected);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.FromReadError($"The header of {_directory}", e);
        }
        VerifyChecksum(key, value);
        RocksHeader header;
        try
        {
            header = RocksLayout.ReadHeader(value.AsSpan(RocksLayout.ChecksumLength));
        }
        catch (MalformedBytesException e)
        {
            throw RocksErrors.UnknownFormat(DescribeRow(key), e.Message);
        }
        CheckHeader(header, expected);
        return header;
    }

    private void CheckHeader(RocksHeader stored, RocksHeader expected)
    {
        StoreFormat.Check(_directory, stored.Format);
        if (stored.Member != expected.Member)
            throw Mismatch($"belongs to member {stored.Member}, but this node is configured as member {expected.Member}.");
        if (stored.Shards != expected.Shards)
            throw Mismatch(
                $"has {stored.Shards} shards, but {expected.Shards} are configured. The number of shards cannot be changed."
            );
        // Compare the configured votes only if the membership has never changed. After a change, the stored configuration takes
        // precedence.
        var hasChanged = _db.Get(RocksLayout.KeyOf(RocksTable.Configuration)) is not null;
        if (!hasChanged && !stored.Votes.SequenceEqual(expected.Votes))
        {
            throw Mismatch(
                $"belongs to a cluster with votes [{string.Join(", ", stored.Votes)}], but [{string.Join(", ", expected.Votes)}] are configured. "
                    + "To change the votes of an existing cluster, use 'firecloud master move' or 'firecloud member'. A new cluster needs its own data directory."
            );
        }

        StoreRefusedException Mismatch(string detail) => new($"{_directory} {detail}");
    }

    private RocksHeader InitializeStore(RocksHeader expected)
    {
        foreach (var (key, _) in Scan([]))
            throw new StoreCorruptedException(
                $"The store in {_directory} has no header, although it contains the row {DescribeRow(key)}."
            );
        ThrowIfTruncated();
        if (!_isReadOnly)
            Write(new RocksChanges { Header = expected });
        return expected;
    }

    // The protocol reserves the store IDs 0 and ulong.MaxValue.
    private static ulong NewStoreId() =>
        Math.Clamp(BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong))), 1, ulong.MaxValue - 1);
}
