// RocksDB frees the space of a replaced record only when a compaction merges it with its successor, and it starts compactions
// only when new data fills a level. Deletes and the rows that refer to large values are too small for that.
using System.Diagnostics;
using Firecloud.Protocol.Space;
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
    // BottommostLevelCompaction::kForceOptimized. The last level is compacted too, because obsolete rows may have reached it
    // while a snapshot kept them alive.
    private const byte IncludeLastLevel = 3;

    // Unless disk space is low, the interval between compactions is at least this multiple of the last compaction's duration. The
    // throttle is needed because the garbage estimate includes data that RocksDB has already dropped, such as old versions of a
    // hot key.
    private const int IntervalFactor = 5;

    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(5);

    private long _replacedBytes;
    private long _replacedBlobBytes;
    private GarbageTotals _compacted; // The garbage that the started compactions cover.
    private long _expectedBytes; // The garbage that the running compaction covers.
    private long _errors;
    private bool _wasFull;
    private bool _hasUncountedGarbage;
    private Stopwatch? _sinceCompaction;
    private Task _compaction = Task.CompletedTask;
    private TimeSpan _duration; // Valid when the compaction has completed.

    public GarbageTotals Replaced => new(Interlocked.Read(ref _replacedBytes), Interlocked.Read(ref _replacedBlobBytes));

    /// <summary>Gets the size of the garbage that no completed compaction has processed, in bytes.</summary>
    public long ReclaimableBytes => Replaced.Bytes - _compacted.Bytes + _expectedBytes;

    /// <summary>Gets the amount of garbage below which neither a compaction nor the end of a snapshot helps, in bytes.</summary>
    public long MinGarbageBytes => options.WriteBufferBytes / 2;

    /// <summary>Counts the records that a synced batch has replaced. Any thread may call this method.</summary>
    public void OnSynced(RocksChanges changes, long keptBytes)
    {
        Interlocked.Add(ref _replacedBytes, changes.GarbageBytes - keptBytes);
        Interlocked.Add(ref _replacedBlobBytes, changes.BlobGarbageBytes - keptBytes);
    }

    /// <summary>Starts a compaction if one is due.</summary>
    /// <param name="headroomBytes">The part of the free space that new values may use.</param>
    public void Poll(long headroomBytes)
    {
        var reclaimable = directory.Keys.ReplacedBeforeSnapshots ?? Replaced;
        var garbageBytes = reclaimable.Bytes - _compacted.Bytes;
        var isFull = directory.Space.IsFull;
        var errors = directory.BackgroundErrors;
        // A disk that becomes full may hold garbage from before a restart, and a failed compaction leaves its garbage behind.
        _hasUncountedGarbage = isFull && (_hasUncountedGarbage || !_wasFull || errors != _errors);
        _wasFull = isFull;
        _errors = errors;
        if (_compaction.IsCompleted)
        {
            _expectedBytes = 0;
            var isDue = _hasUncountedGarbage && !(_sinceCompaction?.Elapsed < RetryInterval);
            // Each compaction copies only the oldest blob files, so reclaiming randomly evicted values takes several compactions.
            var totalBytes = garbageBytes + directory.Blobs.CollectableBytes;
            if (isDue || IsShortOfSpace(totalBytes, headroomBytes) || FreesMoreThanItWrites(reclaimable))
                Start(reclaimable);
        }
        else if (isFull && garbageBytes >= Math.Max(MinGarbageBytes, _expectedBytes))
        {
            // A compaction ignores the deletes that follow its start, and can take hours. The new one replaces it.
            Start(reclaimable);
        }
    }

    /// <summary>Cancels a running compaction and waits for it to end, so that the database can be closed.</summary>
    public void Dispose()
    {
        if (_compaction.IsCompleted)
            return;
        Native.Instance.rocksdb_disable_manual_compaction(db.Handle);
        _compaction.Wait();
    }

    private bool IsShortOfSpace(long garbageBytes, long headroomBytes)
    {
        if (garbageBytes < MinGarbageBytes)
            return false;
        var sizeBytes = directory.GetSize().SizeBytes;
        var mayRest = !SpacePolicy.IsLow(headroomBytes, sizeBytes + headroomBytes, isOnDisk: true);
        var isResting = mayRest && _sinceCompaction?.Elapsed < IntervalFactor * _duration;
        return !isResting && SpacePolicy.MustCompact(garbageBytes, headroomBytes, sizeBytes);
    }

    private bool FreesMoreThanItWrites(GarbageTotals reclaimable)
    {
        var blobBytes = reclaimable.BlobBytes - _compacted.BlobBytes;
        if (blobBytes < BlobCollector.MinGarbageBytes || _sinceCompaction?.Elapsed < options.IdleFlushDelay)
            return false;
        return directory.GetNumericProperty("rocksdb.live-sst-files-size") <= blobBytes;
    }

    private void Start(GarbageTotals reclaimable)
    {
        _expectedBytes += reclaimable.Bytes - _compacted.Bytes;
        _compacted = reclaimable;
        _hasUncountedGarbage = false;
        _sinceCompaction = Stopwatch.StartNew();
        var previous = _compaction;
        _compaction = Task.Factory.StartNew(
            () => Compact(previous),
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
    }

    // RocksDB works in steps of at most MaxCompactionBytes, and deletes the inputs of each step before it starts the next.
    private void Compact(Task previous)
    {
        var startedAt = Stopwatch.GetTimestamp();
        var native = Native.Instance;
        // RocksDB counts these calls, so they cannot undo the one in Dispose.
        native.rocksdb_disable_manual_compaction(db.Handle);
        previous.Wait();
        native.rocksdb_enable_manual_compaction(db.Handle);
        var compactOptions = native.rocksdb_compactoptions_create();
        native.rocksdb_compactoptions_set_bottommost_level_compaction(compactOptions, IncludeLastLevel);
        native.rocksdb_compact_range_opt(db.Handle, compactOptions, nint.Zero, nuint.Zero, nint.Zero, nuint.Zero);
        native.rocksdb_compactoptions_destroy(compactOptions);
        _duration = Stopwatch.GetElapsedTime(startedAt);
    }
}
