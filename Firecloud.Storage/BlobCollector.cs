// A blob file is deleted only after all of its values have been overwritten, deleted or copied to a newer file. By default, every
// RocksDB compaction copies the live values of the oldest quarter of the files, even if they contain no garbage. This class
// enables the copying only while there is too much garbage, and limits it to an amount that fits on the disk.
using System.Numerics;

namespace Firecloud.Storage;

/// <summary>Decides when RocksDB reclaims the space of obsolete values in blob files.</summary>
internal static class BlobCollector
{
    // Less garbage than this is never worth a compaction.
    private const long MinGarbageBytes = 16 << 20;

    /// <summary>
    /// Returns the fraction of the blob files, starting with the oldest, whose live values should be copied to new files. The
    /// result is 0 or a power of two up to 1/4, so that it rarely changes.
    /// </summary>
    /// <param name="totalBytes">The size of all blob files.</param>
    /// <param name="garbageBytes">The size of the obsolete values in these files.</param>
    /// <param name="freeBytes">The free space on the disk.</param>
    /// <param name="isCollecting">True if the previous result was not 0.</param>
    public static double GetAgeCutoff(long totalBytes, long garbageBytes, long freeBytes, bool isCollecting)
    {
        // Garbage may grow to the size of the live values, at which point the oldest files contain little else. A disk with
        // little free space tolerates less garbage, at the cost of more copying.
        var liveBytes = Math.Max(0, totalBytes - garbageBytes);
        var toleratedBytes = Math.Clamp(freeBytes / 2, liveBytes / 20, liveBytes);
        if (garbageBytes <= Math.Max(MinGarbageBytes, isCollecting ? toleratedBytes * 7 / 8 : toleratedBytes))
            return 0;
        // The copies are written before the old files are deleted.
        var parts = Math.Max(4, (2 * totalBytes / Math.Max(freeBytes, 64 << 20)) + 1);
        return 1.0 / BitOperations.RoundUpToPowerOf2((ulong)parts);
    }
}
