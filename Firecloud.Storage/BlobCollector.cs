// A blob file is deleted only after all of its values have been overwritten, deleted or copied to a newer file. By default, every
// RocksDB compaction copies the live values of the oldest quarter of the files, even if they contain no garbage. This class
// enables the copying only while there is too much garbage, and limits it to an amount that fits on the disk.
//
// RocksDB counts a value as garbage only after a compaction has merged its row with the row that replaced it. These rows are too
// small to trigger a compaction, so this class also starts one after many large values were replaced.
using System.Diagnostics;
using System.Globalization;
using System.Numerics;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Decides when RocksDB reclaims the space of obsolete values in blob files.</summary>
/// <param name="directory">The directory that reports the sizes of the files.</param>
/// <param name="db">The database.</param>
/// <param name="compactionInterval">The minimum time between two compactions that this class starts.</param>
internal sealed class BlobCollector(RocksDirectory directory, RocksDb db, TimeSpan compactionInterval) : IDisposable
{
    // Less garbage than this is never worth a compaction.
    private const long MinGarbageBytes = 16 << 20;

    // BottommostLevelCompaction::kForceOptimized. The last level is compacted too, because obsolete rows may have reached it
    // while a snapshot kept them alive.
    private const byte IncludeLastLevel = 3;

    private double _ageCutoff;
    private long _replacedBytes; // The size of the large values that were replaced since the last compaction started.
    private Stopwatch? _sinceCompaction;
    private Task _compaction = Task.CompletedTask;

    /// <summary>
    /// Returns the fraction of the blob files, starting with the oldest, whose live values should be copied to new files. The
    /// result is 0 or a power of two, so that it rarely changes.
    /// </summary>
    /// <param name="fileCount">The number of blob files.</param>
    /// <param name="totalBytes">The size of all blob files.</param>
    /// <param name="garbageBytes">The size of the obsolete values in these files.</param>
    /// <param name="freeBytes">The free space on the disk.</param>
    /// <param name="isCollecting">True if the previous result was not 0.</param>
    public static double GetAgeCutoff(long fileCount, long totalBytes, long garbageBytes, long freeBytes, bool isCollecting)
    {
        // Garbage may grow to the size of the live values, at which point the oldest files contain little else. A disk with
        // little free space tolerates less garbage, at the cost of more copying.
        var liveBytes = Math.Max(0, totalBytes - garbageBytes);
        var toleratedBytes = Math.Clamp(freeBytes / 2, liveBytes / 20, liveBytes);
        if (garbageBytes <= Math.Max(MinGarbageBytes, isCollecting ? toleratedBytes * 7 / 8 : toleratedBytes))
            return 0;
        // The copies are written before the old files are deleted. RocksDB applies the fraction to the number of files and rounds
        // down, so assume that the oldest files are full, and select at least one file.
        var filesThatFit = Math.Max(1, freeBytes / 2 / RocksTuning.BlobFileBytes);
        var parts = BitOperations.RoundUpToPowerOf2((ulong)Math.Max(4, (fileCount / (filesThatFit + 1)) + 1));
        return 1.0 / Math.Min(parts, 1ul << BitOperations.Log2((ulong)fileCount));
    }

    /// <summary>Records the size of the large values that a synced batch has replaced. Any thread may call this method.</summary>
    public void OnReplaced(long bytes) => Interlocked.Add(ref _replacedBytes, bytes);

    /// <summary>Starts or stops the garbage collection.</summary>
    public void Poll()
    {
        CompactIfMuchWasReplaced();
        var garbageBytes = directory.GetNumericProperty("rocksdb.live-blob-file-garbage-size");
        var cutoff =
            garbageBytes == 0
                ? 0
                : GetAgeCutoff(
                    directory.GetNumericProperty("rocksdb.num-blob-files"),
                    directory.GetNumericProperty("rocksdb.live-blob-file-size"),
                    garbageBytes,
                    directory.Space.FreeBytes,
                    isCollecting: _ageCutoff > 0
                );
        if (cutoff == _ageCutoff)
            return;
        try
        {
            db.SetOptions([new("blob_garbage_collection_age_cutoff", cutoff.ToString("R", CultureInfo.InvariantCulture))]);
            _ageCutoff = cutoff;
        }
        catch (RocksDbException)
        {
            // The next call retries. If the disk has failed, the next write reports it.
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

    // A compaction rewrites all table files, so start one only if it reclaims more than their size and the new files fit on disk.
    private void CompactIfMuchWasReplaced()
    {
        var replacedBytes = Interlocked.Read(ref _replacedBytes);
        if (replacedBytes < MinGarbageBytes || !_compaction.IsCompleted || _sinceCompaction?.Elapsed < compactionInterval)
            return;
        if (directory.GetNumericProperty("rocksdb.live-sst-files-size") > Math.Min(replacedBytes, directory.Space.FreeBytes / 4))
            return;
        // Do not reset the counter while a snapshot keeps the replaced values alive, because they will need another compaction.
        if (!directory.Keys.HasSnapshots)
            OnReplaced(-replacedBytes);
        _sinceCompaction = Stopwatch.StartNew();
        _compaction = Task.Factory.StartNew(
            Compact,
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
    }

    private void Compact()
    {
        var native = Native.Instance;
        var options = native.rocksdb_compactoptions_create();
        native.rocksdb_compactoptions_set_bottommost_level_compaction(options, IncludeLastLevel);
        native.rocksdb_compact_range_opt(db.Handle, options, nint.Zero, nuint.Zero, nint.Zero, nuint.Zero);
        native.rocksdb_compactoptions_destroy(options);
    }
}
