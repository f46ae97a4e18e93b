// RocksDB frees the space of a replaced record only when a compaction merges it with its successor, and it starts compactions
// only when new data fills a level. Deletes and the rows that refer to large values are too small for that.
using System.Diagnostics;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>The estimated size of the records that a store has replaced since it was opened.</summary>
/// <param name="Bytes">The size of all such records.</param>
/// <param name="BlobBytes">The size of their values in blob files.</param>
internal readonly record struct GarbageTotals(long Bytes, long BlobBytes);

/// <summary>Compacts the whole database if space is short, or if that frees more than it writes.</summary>
/// <param name="directory">The directory that reports the sizes of the files.</param>
/// <param name="db">The database.</param>
/// <param name="options">The options of the store.</param>
internal sealed class GarbageCompactor(RocksDirectory directory, RocksDb db, RocksStoreOptions options) : IDisposable
{
    private const long MinBlobGarbageBytes = 16 << 20;

    // BottommostLevelCompaction::kForceOptimized. The last level is compacted too, because obsolete rows may have reached it
    // while a snapshot kept them alive.
    private const byte IncludeLastLevel = 3;

    private long _replacedBytes;
    private long _replacedBlobBytes;
    private GarbageTotals _compacted; // The garbage that the started compactions cover.
    private long _expectedBytes; // The garbage that the running compaction covers.
    private bool _wasFull;
    private Stopwatch? _sinceCompaction;
    private Task _compaction = Task.CompletedTask;

    public GarbageTotals Replaced => new(Interlocked.Read(ref _replacedBytes), Interlocked.Read(ref _replacedBlobBytes));

    /// <summary>Gets the amount of garbage below which neither a compaction nor the end of a snapshot helps, in bytes.</summary>
    public long MinGarbageBytes => options.WriteBufferBytes / 2;

    /// <summary>Counts the records that a synced batch has replaced. Any thread may call this method.</summary>
    public void OnSynced(RocksChanges changes)
    {
        Interlocked.Add(ref _replacedBytes, changes.GarbageBytes);
        Interlocked.Add(ref _replacedBlobBytes, changes.BlobGarbageBytes);
    }

    /// <summary>Starts a compaction if one is due.</summary>
    public void Poll()
    {
        var reclaimable = directory.Keys.ReplacedBeforeSnapshots ?? Replaced;
        var garbageBytes = reclaimable.Bytes - _compacted.Bytes;
        // The garbage from before a restart is unknown, so a full disk always gets one compaction.
        var hasBecomeFull = directory.Space.IsFull && !_wasFull;
        _wasFull = directory.Space.IsFull;
        if (_compaction.IsCompleted)
        {
            _expectedBytes = 0;
            if (hasBecomeFull || IsShortOfSpace(garbageBytes) || FreesMoreThanItWrites(reclaimable))
                Start(reclaimable);
        }
        else if (_wasFull && garbageBytes >= Math.Max(MinGarbageBytes, _expectedBytes))
        {
            // A compaction ignores the deletes that follow its start, and can take hours.
            Cancel();
            Native.Instance.rocksdb_enable_manual_compaction(db.Handle);
            Start(reclaimable);
        }
    }

    /// <summary>Cancels a running compaction and waits for it to end, so that the database can be closed.</summary>
    public void Dispose()
    {
        if (!_compaction.IsCompleted)
            Cancel();
    }

    // Automatic compactions keep the garbage well below a quarter of the data, so more headroom than that needs no help.
    private bool IsShortOfSpace(long garbageBytes)
    {
        var headroomBytes = directory.Space.HeadroomBytes;
        return garbageBytes >= Math.Max(MinGarbageBytes, headroomBytes) && headroomBytes < directory.GetSize().SizeBytes / 4;
    }

    private bool FreesMoreThanItWrites(GarbageTotals reclaimable)
    {
        var blobBytes = reclaimable.BlobBytes - _compacted.BlobBytes;
        if (blobBytes < MinBlobGarbageBytes || _sinceCompaction?.Elapsed < options.IdleFlushDelay)
            return false;
        return directory.GetNumericProperty("rocksdb.live-sst-files-size") <= blobBytes;
    }

    private void Start(GarbageTotals reclaimable)
    {
        _expectedBytes += reclaimable.Bytes - _compacted.Bytes;
        _compacted = reclaimable;
        _sinceCompaction = Stopwatch.StartNew();
        _compaction = Task.Factory.StartNew(
            Compact,
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
    }

    private void Cancel()
    {
        Native.Instance.rocksdb_disable_manual_compaction(db.Handle);
        _compaction.Wait();
    }

    // RocksDB works in steps of at most MaxCompactionBytes, and deletes the inputs of each step before it starts the next.
    private void Compact()
    {
        var native = Native.Instance;
        var compactOptions = native.rocksdb_compactoptions_create();
        native.rocksdb_compactoptions_set_bottommost_level_compaction(compactOptions, IncludeLastLevel);
        native.rocksdb_compact_range_opt(db.Handle, compactOptions, nint.Zero, nuint.Zero, nint.Zero, nuint.Zero);
        native.rocksdb_compactoptions_destroy(compactOptions);
    }
}
