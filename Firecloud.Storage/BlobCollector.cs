// A blob file is deleted only after all of its values have been overwritten, deleted or copied to a newer file. By default, every
// RocksDB compaction copies the live values of the oldest quarter of the files, even if they contain no garbage. This class
// enables the copying only while there is too much garbage, and limits it to an amount that fits on the disk.
using System.Globalization;
using System.Numerics;
using Firecloud.Protocol.Space;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Decides when RocksDB reclaims the space of obsolete values in blob files.</summary>
/// <param name="directory">The directory that reports the sizes of the files.</param>
/// <param name="db">The database.</param>
internal sealed class BlobCollector(RocksDirectory directory, RocksDb db)
{
    /// <summary>The size below which the garbage in blob files is normally not worth a compaction, in bytes.</summary>
    public const long MinGarbageBytes = 16 << 20;

    private double _ageCutoff;
    private long _garbageBytes;

    /// <summary>Gets the size of the obsolete values that compactions are reclaiming, in bytes.</summary>
    public long CollectableBytes => _ageCutoff > 0 ? _garbageBytes : 0;

    /// <summary>
    /// Returns the fraction of the blob files, starting with the oldest, whose live values should be copied to new files. The
    /// result is 0 or a power of two, so that it rarely changes.
    /// </summary>
    /// <param name="fileCount">The number of blob files.</param>
    /// <param name="fileSizes">The size of each blob file, oldest first. It is read only as far as necessary.</param>
    /// <param name="totalBytes">The size of all blob files.</param>
    /// <param name="garbageBytes">The size of the obsolete values in these files.</param>
    /// <param name="freeBytes">The space that the copies may take.</param>
    /// <param name="headroomBytes">The part of the free space that new values may use.</param>
    /// <param name="isCollecting">True if the previous result was not 0.</param>
    /// <param name="isUrgent">True if the reserve has no budget for values, so that no garbage is tolerated.</param>
    public static double GetAgeCutoff(
        long fileCount,
        IEnumerable<long> fileSizes,
        long totalBytes,
        long garbageBytes,
        long freeBytes,
        long headroomBytes,
        bool isCollecting,
        bool isUrgent = false
    )
    {
        var liveBytes = Math.Max(0, totalBytes - garbageBytes);
        var toleratedBytes = isUrgent ? 0 : SpacePolicy.GetToleratedBlobGarbageBytes(liveBytes, headroomBytes);
        // On a small disk, the usual minimum would be enough to keep the store full.
        var minBytes = Math.Min(MinGarbageBytes, Math.Max(headroomBytes, totalBytes / 20));
        if (garbageBytes <= Math.Max(minBytes, isCollecting ? toleratedBytes * 7 / 8 : toleratedBytes))
            return 0;
        // The copies are written before the old files are deleted. RocksDB applies the fraction to the number of files and rounds
        // down, so select at least one file.
        var budgetBytes = freeBytes / 2;
        var filesThatFit = 0;
        foreach (var bytes in fileSizes.Take((int)(fileCount / 4)))
        {
            budgetBytes -= bytes;
            if (budgetBytes < 0)
                break;
            filesThatFit++;
        }
        filesThatFit = Math.Max(1, filesThatFit);
        var parts = BitOperations.RoundUpToPowerOf2((ulong)Math.Max(4, (fileCount / (filesThatFit + 1)) + 1));
        return 1.0 / Math.Min(parts, 1ul << BitOperations.Log2((ulong)fileCount));
    }

    /// <summary>Starts or stops the garbage collection.</summary>
    /// <param name="headroomBytes">The part of the free space that new values may use.</param>
    /// <param name="isUrgent">True if the reserve has no budget for values, so that no garbage is tolerated.</param>
    public void Poll(long headroomBytes, bool isUrgent)
    {
        // On a full disk, assume that every blob file has the maximum size. Fewer files are then rewritten at a time, which
        // leaves more free space for flushes.
        var fileSizes = directory.Space.IsFull
            ? Enumerable.Repeat<long>(RocksTuning.BlobFileBytes, int.MaxValue)
            : directory.GetBlobFileSizes();
        _garbageBytes = directory.GetNumericProperty("rocksdb.live-blob-file-garbage-size");
        var cutoff =
            _garbageBytes == 0
                ? 0
                : GetAgeCutoff(
                    directory.GetNumericProperty("rocksdb.num-blob-files"),
                    fileSizes,
                    directory.GetNumericProperty("rocksdb.live-blob-file-size"),
                    _garbageBytes,
                    GetSpaceForCopies(),
                    headroomBytes,
                    isCollecting: _ageCutoff > 0,
                    isUrgent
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

    // Copies should not make the store full. With little headroom, they may take more, or small files would be collected one by
    // one. They must always fit on the disk, because a failed compaction reclaims nothing.
    private long GetSpaceForCopies()
    {
        var space = directory.Space;
        var wantedBytes = Math.Max(space.HeadroomBytes, 2L * RocksTuning.BlobFileBytes);
        return space.IsFull ? space.FreeBytes : Math.Min(wantedBytes, space.FreeBytes);
    }
}
