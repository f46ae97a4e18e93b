// RocksFolder.cs - a folder with RocksDB in it: opened, checked whose it is, read. Everything that comes out of it passes through
// here, so that what is damaged is named and never taken for something that is not there.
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
    private long _buffered; // bytes written since the buffer was last flushed, as far as known
    private ulong _batches;
    private long _garbage; // and of records that these replaced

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
                _mark.Write(Batches); // what was read from the log is synced by now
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

    /// <summary>Opens a folder. A memory that was not taken over to its end is no memory, as what is in it may have been dropped
    /// everywhere else since: then an empty one is opened in its place.</summary>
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

    /// <summary>Buffers that wait to be flushed.</summary>
    public bool FlushIsDue => Property("rocksdb.num-immutable-mem-table") is not (null or "0");

    /// <summary>The number of the last batch, which is synced. From any thread.</summary>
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

    /// <summary>Writes a batch, whole or not at all; durable when it returns.</summary>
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

    /// <summary>Bytes of all tables, and those that wait to be merged.</summary>
    public (long SizeBytes, long ToMergeBytes) Size()
    {
        return (Number("rocksdb.total-sst-files-size"), Number("rocksdb.estimate-pending-compaction-bytes"));

        long Number(string name) => long.TryParse(Property(name), CultureInfo.InvariantCulture, out var number) ? number : 0;
    }

    /// <summary>Begins to flush what is in memory to a table, and does not wait for it.</summary>
    public void Flush()
    {
        if (FlushIsDue)
            return;
        var options = new FlushOptions().SetWaitForFlush(false);
        Native.Instance.rocksdb_flushoptions_set_allow_write_stall(options.Handle, 1); // or it would wait
        _db.Flush(options);
        (_buffered, _garbage) = (0, 0);
        _sinceFlush.Restart();
    }

    /// <summary>
    /// The same, where something in memory has deleted enough of what is on disk, a while ago. Not while a batch is written.
    /// </summary>
    public void FlushLeftovers()
    {
        if (_garbage >= _writeBuffer / 8 && _sinceFlush.Elapsed >= _leftoversAfter)
            Flush();
    }

    // A few bytes that delete much would stay in memory until other writes fill the buffer, and what they delete would stay on
    // disk.
    private void FlushGarbage(long written, long garbage)
    {
        _buffered += written;
        _garbage += garbage;
        if (_buffered >= _writeBuffer)
            (_buffered, _garbage) = (0, 0); // it flushes by itself about now
        if (_garbage >= 2 * _writeBuffer)
            Flush();
    }

    /// <summary>A value, or null where nothing is stored.</summary>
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

    /// <summary>Keys and values that begin with a prefix, in order; from the first, or from a place on.</summary>
    public IEnumerable<(byte[] Key, byte[] Value)> Scan(byte[] prefix, byte[]? from = null) =>
        Walk(prefix, from ?? prefix).Select(at => (at.Key, at.Iterator.Value()));

    /// <summary>Keys that begin with a prefix, in order, from a place on.</summary>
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
    /// Everything from a place on, in order, past the cache: what is read once must not push out what is needed.
    /// </summary>
    public IEnumerable<(byte[] Key, byte[] Value)> ScanAll(byte[] from)
    {
        using var iterator = _db.NewIterator(readOptions: _pastCache);
        iterator.Seek(from);
        for (; iterator.Valid(); iterator.Next())
            yield return (iterator.Key(), iterator.Value());
        CheckEnd(iterator, from);
    }

    /// <summary>Checks that a value is what was written under its key.</summary>
    public void Check(byte[] key, byte[] value)
    {
        try
        {
            RocksLayout.Open(key, value);
        }
        catch (MalformedBytesException e)
        {
            throw new DamagedStoreException($"{Place(key)} is damaged. {e.Message}", e);
        }
    }

    /// <summary>Reads the rest of a value.</summary>
    /// <exception cref="DamagedStoreException">It is not what was written under its key.</exception>
    /// <exception cref="StoreRefusedException">It is what was written, by a program that this one does not
    /// understand.</exception>
    public T Parse<T>(byte[] key, byte[] value, int members, int shards, Reading<T> read)
    {
        Check(key, value);
        try
        {
            var reader = new ByteReader(value.AsSpan(RocksLayout.SumLength), members, shards);
            var result = read(ref reader);
            return reader.AtEnd ? result : throw new MalformedBytesException("Bytes are left over.");
        }
        catch (MalformedBytesException e)
        {
            throw RocksErrors.OfUnknown(Place(key), e.Message);
        }
    }

    // An iterator that meets a damaged block ends as if there were no more keys; only its status tells.
    private void CheckEnd(Iterator iterator, byte[] prefix)
    {
        try
        {
            Native.Instance.rocksdb_iter_get_error(iterator.Handle);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.OfReading($"{Place(prefix)} and what follows", e);
        }
    }

    private string Place(byte[] key)
    {
        if (key.Length == 0)
            return $"The beginning of {_folder}";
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
            // The read-write open reports the error. Only it can distinguish corruption from concurrent writes by another
            // process, because a read-only handle does not take the directory's lock.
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

    // Every store has the file, so a database without one is another program's, or lost it.
    private SyncedMark CheckMark(SyncedMark? mark)
    {
        if (mark is not null)
            return mark;
        if (_db.Get(RocksLayout.KeyOf(RocksTable.Header)) is null)
        {
            throw new StoreRefusedException(
                $"{_folder} holds a database that is not a store of Firecloud. Name an empty folder."
            );
        }
        throw new DamagedStoreException($"{_folder} lost its file {SyncedMark.Name}: how far it was synced is not known.");
    }

    private void CheckEnd()
    {
        if (_mark.Number <= Batches)
            return;
        throw new DamagedStoreException(
            $"{_folder} lost the end of its log: it ends with batch {Batches}, but batch {_mark.Number} was synced."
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
            throw Refused($"belongs to member {kept.Member}, this is member {mine.Member}.");
        if (kept.Shards != mine.Shards)
            throw Refused($"has {kept.Shards} shards, configured are {mine.Shards}; their number can't change.");
        // Once members have changed, what the cluster decided counts, and not what the settings say.
        var hasChanged = _db.Get(RocksLayout.KeyOf(RocksTable.Configuration)) is not null;
        if (!hasChanged && !kept.Votes.SequenceEqual(mine.Votes))
        {
            throw Refused(
                $"is of a cluster with votes [{string.Join(", ", kept.Votes)}], configured are [{string.Join(", ", mine.Votes)}]; "
                    + "settings don't change them while it holds data: firecloud master move and firecloud member do. A new cluster needs a folder of its own."
            );
        }

        StoreRefusedException Refused(string sentence) => new($"{_folder} {sentence}");
    }

    private RocksHeader Found(RocksHeader mine)
    {
        foreach (var (key, _) in Scan([]))
            throw new DamagedStoreException($"{_folder} has no header, but {Place(key)}.");
        CheckEnd();
        if (!_isReadOnly)
            Write(new RocksChanges { Header = mine });
        return mine;
    }

    /// <summary>Reads one value's rest.</summary>
    public delegate T Reading<out T>(ref ByteReader reader);
}
