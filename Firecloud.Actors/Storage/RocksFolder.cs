// This class opens the RocksDB database in a data directory, verifies that it belongs to this member, and performs all reads.
// Every read is checked here, so that corrupt data is reported with its location and is never mistaken for a missing key.
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using RocksDbSharp;

namespace Firecloud.Actors.Storage;

internal sealed class RocksFolder : IDisposable
{
    private readonly string _folder;
    private readonly SyncedMark _mark;
    private readonly RocksDb _db;
    private readonly WriteOptions _toDisk = new WriteOptions().SetSync(true);
    private readonly ReadOptions _pastCache = new ReadOptions().SetFillCache(false).SetVerifyChecksums(true);
    private readonly RocksBatch _batch;
    private readonly bool _isReadOnly;
    private readonly long _writeBuffer;
    private readonly TimeSpan _leftoversAfter;
    private readonly Stopwatch _sinceFlush = Stopwatch.StartNew();
    private long _buffered; // An estimate of the bytes written since the write buffer was last flushed.
    private ulong _batches;
    private long _garbage; // An estimate of the bytes of records that were replaced since the last flush.

    public RocksFolder(RocksStoreOptions options, bool isReadOnly = false)
    {
        _isReadOnly = isReadOnly;
        _batch = new RocksBatch(Votes.MaxMembers, options.Shards);
        Leaves = new LeafJournal(options.Shards, options.LeafRows, options.LeavesPerRow);
        (_folder, _writeBuffer, _leftoversAfter) = (options.Folder, options.OwnWriteBufferBytes, options.FlushLeftoversAfter);
        CheckFormatBeforeOpening(options);
        var mark = StoreFolder.Prepare(_folder, isReadOnly);
        try
        {
            var tuning = RocksTuning.Options(options, mayBeNew: !isReadOnly && mark is { Number: 0 });
            _db = isReadOnly ? RocksDb.OpenReadOnly(tuning, _folder, false) : RocksDb.Open(tuning, _folder);
            _mark = CheckMark(mark);
            Header = CheckHeader(options);
            CheckEnd();
            if (isReadOnly)
                return;
            Space = new DiskSpace(_folder, options.ReserveBytes, _writeBuffer);
            if (_mark.Number < Batches)
                // Opening the database has made all batches that were replayed from the log durable.
                _mark.Write(Batches);
        }
        catch (Exception e)
        {
            _db?.Dispose();
            mark?.Dispose();
            _batch.Dispose();
            if (e is RocksDbException or IOException or UnauthorizedAccessException)
                throw RocksErrors.OfOpening(_folder, e);
            throw;
        }
    }

    /// <summary>
    /// Opens a data directory. If the store's recovery was interrupted, the store is replaced with an empty one, because it may
    /// contain keys whose tombstones the other members have since purged.
    /// </summary>
    public static RocksFolder OpenWhole(RocksStoreOptions options)
    {
        var folder = new RocksFolder(options);
        if (folder.Header.Identity.IsRecovering)
        {
            folder.Dispose();
            StoreFolder.SetUnfinishedAside(options.Folder);
            folder = new RocksFolder(options);
        }
        StoreFolder.DeleteUnfinished(options.Folder);
        return folder;
    }

    /// <summary>Checks whether a store can be opened, without writing to its directory.</summary>
    /// <returns>The stored membership and the store's identity, or null if the node would start with an empty store.</returns>
    /// <exception cref="StoreRefusedException">The node would refuse to start with this data directory.</exception>
    /// <exception cref="DamagedStoreException">The store is corrupt, and the node would move it aside at startup.</exception>
    public static (ConfigurationRecord? Record, StoreIdentity Identity)? Inspect(RocksStoreOptions options)
    {
        options.Check();
        if (!StoreFolder.HasDatabase(options.Folder))
        {
            if (Path.Exists(options.Folder))
                StoreFolder.Prepare(options.Folder, isReadOnly: true)?.Dispose();
            return null;
        }
        using var folder = new RocksFolder(options, isReadOnly: true);
        if (folder.Header.Identity.IsRecovering)
            return null;
        var key = RocksLayout.KeyOf(RocksTable.Configuration);
        return (folder.Read(key, Votes.MaxMembers, options.Shards, ConfigurationCodec.Read), folder.Header.Identity);
    }

    public RocksHeader Header { get; }

    // This property stays null when Inspect opens the store read-only. That is safe, because Inspect never uses it.
    public DiskSpace Space { get; } = null!;

    public LeafJournal Leaves { get; }

    /// <summary>Gets a value indicating whether any write buffer is waiting to be flushed.</summary>
    public bool FlushIsDue => Property("rocksdb.num-immutable-mem-table") is not (null or "0");

    /// <summary>Gets the number of the most recently synced batch. This property can be read from any thread.</summary>
    public ulong Batches
    {
        get => Volatile.Read(ref _batches);
        private set => Volatile.Write(ref _batches, value);
    }

    public void Dispose()
    {
        _db.Dispose();
        _mark.Dispose();
        _batch.Dispose();
    }

    /// <summary>Writes a batch atomically. The batch is durable when the method returns.</summary>
    public void Write(RocksChanges changes)
    {
        _batch.Clear();
        changes.FillInto(_batch);
        Leaves.Fill(changes.Leaves, Batches + 1, _batch);
        _batch.Put(RocksLayout.KeyOf(RocksTable.Batch), RocksLayout.Batch(Batches + 1));
        var size = _batch.Size;
        Space?.Look(size);
        _db.Write(_batch.Batch, _toDisk);
        _mark.Write(++Batches);
        FlushGarbage(size, changes.Garbage);
    }

    public string? Property(string name) => _db.GetProperty(name);

    /// <summary>Returns the total size of all table files and the number of bytes that await compaction.</summary>
    public (long SizeBytes, long ToMergeBytes) Size()
    {
        return (Number("rocksdb.total-sst-files-size"), Number("rocksdb.estimate-pending-compaction-bytes"));

        long Number(string name) => long.TryParse(Property(name), CultureInfo.InvariantCulture, out var number) ? number : 0;
    }

    /// <summary>Starts flushing the write buffer to a table file without waiting for the flush to complete.</summary>
    public void Flush()
    {
        if (FlushIsDue)
            return;
        var options = new FlushOptions().SetWaitForFlush(false);
        // Without this option, the call would block until the flush could run without stalling writes.
        Native.Instance.rocksdb_flushoptions_set_allow_write_stall(options.Handle, 1);
        _db.Flush(options);
        (_buffered, _garbage) = (0, 0);
        _sinceFlush.Restart();
    }

    /// <summary>
    /// Starts a flush if buffered writes have made enough data on disk obsolete and the last flush was long enough ago. This
    /// method must not be called while a batch is being written.
    /// </summary>
    public void FlushLeftovers()
    {
        if (_garbage >= _writeBuffer / 8 && _sinceFlush.Elapsed >= _leftoversAfter)
            Flush();
    }

    // Flushes early if buffered writes have made much data obsolete. Otherwise small deletes would stay in the write buffer until
    // it fills, and the deleted data would stay on disk.
    private void FlushGarbage(long written, long garbage)
    {
        _buffered += written;
        _garbage += garbage;
        if (_buffered >= _writeBuffer)
            // RocksDB flushes automatically at about this point, because the write buffer is full.
            (_buffered, _garbage) = (0, 0);
        if (_garbage >= 2 * _writeBuffer)
            Flush();
    }

    /// <summary>Reads and decodes the value of a key, or returns the default value if the key does not exist.</summary>
    public T? Read<T>(byte[] key, int members, int shards, Reading<T> read)
    {
        try
        {
            return _db.Get(key) is { } value ? Parse(key, value, members, shards, read) : default;
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.OfReading(Place(key), e);
        }
    }

    /// <summary>
    /// Enumerates the entries whose keys start with a prefix, in key order, optionally starting at a given key.
    /// </summary>
    public IEnumerable<(byte[] Key, byte[] Value)> Scan(byte[] prefix, byte[]? from = null) =>
        Walk(prefix, from ?? prefix).Select(at => (at.Key, at.Iterator.Value()));

    /// <summary>Enumerates the keys that start with a prefix, in order, starting at a given key.</summary>
    public IEnumerable<byte[]> ScanKeys(byte[] prefix, byte[] from) => Walk(prefix, from).Select(at => at.Key);

    private IEnumerable<(byte[] Key, Iterator Iterator)> Walk(byte[] prefix, byte[] from)
    {
        using var iterator = _db.NewIterator();
        iterator.Seek(from);
        for (; iterator.Valid(); iterator.Next())
        {
            var key = iterator.Key();
            if (!key.AsSpan().StartsWith(prefix))
                yield break;
            yield return (key, iterator);
        }
        CheckEnd(iterator, prefix);
    }

    /// <summary>
    /// Enumerates all entries in key order, starting at a given key. The scan does not fill the block cache, so that it does not
    /// evict frequently used blocks.
    /// </summary>
    public IEnumerable<(byte[] Key, byte[] Value)> ScanAll(byte[] from)
    {
        using var iterator = _db.NewIterator(readOptions: _pastCache);
        iterator.Seek(from);
        for (; iterator.Valid(); iterator.Next())
            yield return (iterator.Key(), iterator.Value());
        CheckEnd(iterator, from);
    }

    /// <summary>Verifies the checksum of a stored value, which also covers its key.</summary>
    public void Check(byte[] key, byte[] value)
    {
        try
        {
            RocksLayout.Open(key, value);
        }
        catch (MalformedBytesException e)
        {
            throw new DamagedStoreException($"{Place(key)} is corrupt. {e.Message}", e);
        }
    }

    /// <summary>Verifies the checksum of a stored value and decodes its payload.</summary>
    /// <exception cref="DamagedStoreException">The checksum does not match.</exception>
    /// <exception cref="StoreRefusedException">
    /// The checksum matches, but the payload has a format that this version cannot decode.
    /// </exception>
    public T Parse<T>(byte[] key, byte[] value, int members, int shards, Reading<T> read)
    {
        Check(key, value);
        try
        {
            var reader = new ByteReader(value.AsSpan(RocksLayout.SumLength), members, shards);
            var result = read(ref reader);
            return reader.AtEnd ? result : throw new MalformedBytesException("The value has unexpected trailing bytes.");
        }
        catch (MalformedBytesException e)
        {
            throw RocksErrors.OfUnknown(Place(key), e.Message);
        }
    }

    // A RocksDB iterator that reaches a corrupt block stops as if there were no more keys, so its status must be checked
    // explicitly.
    private void CheckEnd(Iterator iterator, byte[] prefix)
    {
        try
        {
            Native.Instance.rocksdb_iter_get_error(iterator.Handle);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.OfReading($"{Place(prefix)} or a later row", e);
        }
    }

    private string Place(byte[] key)
    {
        if (key.Length == 0)
            return $"The first row in {_folder}";
        var table = (RocksTable)key[0];
        if (table == RocksTable.Expiry)
            return $"{table} {Convert.ToHexString(key)} in {_folder}";
        var shard = key.Length >= 5 ? $" of shard {RocksLayout.ShardOf(key)}" : "";
        var name = key.AsSpan(Math.Min(key.Length, RocksLayout.PrefixLength));
        return name.IsEmpty
            ? $"{table}{shard} in {_folder}"
            : $"{table}{shard}, key \"{Encoding.UTF8.GetString(name)}\" ({Convert.ToHexString(name)}), in {_folder}";
    }

    // Opening a database for writing rewrites its log and manifest. The format is therefore checked through a read-only handle
    // first, so that an unsupported directory stays byte for byte as the other version of the program left it.
    private void CheckFormatBeforeOpening(RocksStoreOptions options)
    {
        if (!StoreFolder.HasDatabase(_folder))
            return;
        try
        {
            using var db = RocksDb.OpenReadOnly(RocksTuning.Options(options, mayBeNew: false), _folder, false);
            var key = RocksLayout.KeyOf(RocksTable.Header);
            if (db.Get(key) is { } value)
                CheckFormat(RocksLayout.ReadHeader(RocksLayout.Open(key, value)));
        }
        catch (Exception e) when (e is RocksDbException or MalformedBytesException)
        {
            // Leave the error to the read-write open. A read-only handle does not take the directory lock, so it cannot
            // distinguish corruption from concurrent writes by another process.
        }
    }

    private void CheckFormat(RocksHeader header)
    {
        if (header.Format == RocksLayout.Format)
            return;
        throw new StoreRefusedException(
            $"The data directory {_folder} has storage format {header.Format}, but this program supports only format "
                + $"{RocksLayout.Format}. Run the version of Firecloud that wrote the directory. Alternatively, move the "
                + "directory aside so that the node recovers from the other members, or restore a backup into a new cluster."
        );
    }

    // Every Firecloud store has a sync marker file. A database without the file either belongs to another program or has lost the
    // file.
    private SyncedMark CheckMark(SyncedMark? mark)
    {
        if (mark is not null)
            return mark;
        if (_db.Get(RocksLayout.KeyOf(RocksTable.Header)) is null)
        {
            throw new StoreRefusedException(
                $"{_folder} contains a database that is not a Firecloud store. Specify an empty data directory."
            );
        }
        throw new DamagedStoreException($"The file {SyncedMark.Name} is missing from {_folder}, so the last synced batch is unknown.");
    }

    private void CheckEnd()
    {
        if (_mark.Number <= Batches)
            return;
        throw new DamagedStoreException(
            $"The write-ahead log in {_folder} is truncated: it ends with batch {Batches}, but batch {_mark.Number} was synced."
        );
    }

    private RocksHeader CheckHeader(RocksStoreOptions options)
    {
        var key = RocksLayout.KeyOf(RocksTable.Header);
        var mine = new RocksHeader(
            RocksLayout.Format,
            options.Member,
            options.Shards,
            options.Votes,
            new StoreIdentity(RandomId.Draw()) { ReplacesLost = StoreFolder.LostBefore(_folder).Count > 0 }
        );
        byte[]? value;
        try
        {
            value = _db.Get(key);
            Batches = Read(RocksLayout.KeyOf(RocksTable.Batch), 0, 0, (ref r) => r.Fixed64());
            if (value is null)
                return Found(mine);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.OfReading($"The header of {_folder}", e);
        }
        Check(key, value);
        RocksHeader header;
        try
        {
            header = RocksLayout.ReadHeader(value.AsSpan(RocksLayout.SumLength));
        }
        catch (MalformedBytesException e)
        {
            throw RocksErrors.OfUnknown(Place(key), e.Message);
        }
        CheckHeader(header, mine);
        return header;
    }

    private void CheckHeader(RocksHeader kept, RocksHeader mine)
    {
        CheckFormat(kept);
        if (kept.Member != mine.Member)
            throw Refused($"belongs to member {kept.Member}, but this node is configured as member {mine.Member}.");
        if (kept.Shards != mine.Shards)
            throw Refused($"has {kept.Shards} shards, but {mine.Shards} are configured. The number of shards cannot be changed.");
        // After a membership change, the stored configuration takes precedence over the votes in the settings.
        var hasChanged = _db.Get(RocksLayout.KeyOf(RocksTable.Configuration)) is not null;
        if (!hasChanged && !kept.Votes.SequenceEqual(mine.Votes))
        {
            throw Refused(
                $"belongs to a cluster with votes [{string.Join(", ", kept.Votes)}], but [{string.Join(", ", mine.Votes)}] are configured. "
                    + "To change the votes of an existing cluster, use 'firecloud master move' or 'firecloud member'. A new cluster needs its own data directory."
            );
        }

        StoreRefusedException Refused(string sentence) => new($"{_folder} {sentence}");
    }

    private RocksHeader Found(RocksHeader mine)
    {
        foreach (var (key, _) in Scan([]))
            throw new DamagedStoreException($"The store in {_folder} has no header, although it contains the row {Place(key)}.");
        CheckEnd();
        if (!_isReadOnly)
            Write(new RocksChanges { Header = mine });
        return mine;
    }

    /// <summary>Decodes the payload of a stored value, which is the part after the checksum.</summary>
    public delegate T Reading<out T>(ref ByteReader reader);
}
