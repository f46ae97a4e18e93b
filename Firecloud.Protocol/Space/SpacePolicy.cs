// The thresholds apply in the order of the table under "Space" in docs/internals/protocol.md. The last one, at which a store is
// full and opens its reserve, belongs to the store itself.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Space;

/// <summary>The measurements of a store on which the decisions about its space depend.</summary>
/// <param name="Disk">The free space.</param>
/// <param name="SizeBytes">The size of the store's files, or of its records in memory.</param>
/// <param name="CapacityBytes">The size at which the store is full.</param>
/// <param name="CacheMarginBytes">See <see cref="SpacePolicy.GetCacheMarginBytes"/>. It is 0 without caches.</param>
internal sealed record SpaceReport(DiskSpaceStatus Disk, long SizeBytes, long CapacityBytes, long CacheMarginBytes)
{
    /// <summary>Gets the report of a store that has not been measured.</summary>
    public static SpaceReport None { get; } = new(DiskSpaceStatus.NoDisk with { HeadroomBytes = long.MaxValue }, 0, 0, 0);

    /// <summary>Gets the part of the capacity that new values cannot use.</summary>
    public long UsedBytes => Math.Max(0, CapacityBytes - Disk.HeadroomBytes);

    public bool IsOnDisk { get; init; }

    public long Records { get; init; }

    /// <summary>Gets the number of B-tree pages that no root refers to.</summary>
    public long GarbagePages { get; init; }
}

/// <summary>Decides when a node evicts, collects garbage, compacts, warns, and stops cache writes and backups.</summary>
internal static class SpacePolicy
{
    // Eviction counts a garbage page as free space, so it assumes a small page. Garbage collection must start in time, so it
    // assumes a full one.
    private const int SmallPageBytes = 3000;
    private const int FullPageBytes = 4096;

    // A record has metadata and index entries. Its key is stored in the record and in up to three indexes.
    private const int RecordOverheadBytes = 256;
    private const int KeyCopies = 4;

    private const long InMemoryMarginBytes = 8 << 20;

    // Two write buffers can await a flush, and the temporary output of one compaction can be as large as eight.
    private const int MarginWriteBuffers = 10;

    // A few flushes fill this space, whatever the capacity of the disk.
    private const long LowDiskBytes = 256 << 20;

    // Less garbage than this, or than a twentieth of a small store, is not worth the failure of a backup.
    private const long MinCancellationBytes = 16 << 20;

    /// <summary>Estimates the size of a key's record without its value.</summary>
    public static long GetOverheadBytes(Key key) => RecordOverheadBytes + (KeyCopies * key.Length);

    /// <summary>Returns the overhead that a write adds by creating a key, which is negative if it deletes the key.</summary>
    public static long GetAddedOverheadBytes(Key key, byte[]? before, byte[]? after) =>
        (after is null ? 0 : GetOverheadBytes(key)) - (before is null ? 0 : GetOverheadBytes(key));

    /// <summary>
    /// Returns the part of a store's capacity that caches must leave free for other keys. This margin also absorbs the writes
    /// that are in flight when the caches reach their limit and, on a disk, their flush and a compaction.
    /// </summary>
    public static long GetCacheMarginBytes(long capacityBytes, bool isOnDisk, long writeBufferBytes)
    {
        var inFlightBytes = isOnDisk
            ? Math.Min(MarginWriteBuffers * writeBufferBytes, capacityBytes / 2)
            : Math.Min(InMemoryMarginBytes, capacityBytes / 3);
        return Math.Max(capacityBytes / 25, inFlightBytes);
    }

    /// <summary>Returns the space that is free for caches, including the garbage that the store will reclaim.</summary>
    public static long GetCacheFreeBytes(SpaceReport report) =>
        report.Disk.SettledHeadroomBytes
        + report.Disk.ReclaimableBytes
        + (report.GarbagePages * SmallPageBytes)
        - report.CacheMarginBytes;

    /// <summary>Returns the size of the cache entries to evict, which is not positive if there is enough space.</summary>
    /// <param name="report">The report of the evicting member.</param>
    /// <param name="availableBytes">The size of the cache entries plus the space that is free for them.</param>
    /// <param name="freeBytes">The space that is free for caches.</param>
    public static long GetEvictionBytes(SpaceReport report, long availableBytes, long freeBytes)
    {
        var cacheCapacityBytes = Math.Clamp(availableBytes, 0, report.CapacityBytes - report.CacheMarginBytes);
        // A disk needs more free space, because it keeps deleted data until a compaction.
        return (cacheCapacityBytes / (report.IsOnDisk ? 3 : 5)) - freeBytes;
    }

    /// <summary>Returns true if a store may need an eviction, depending on the size of its caches.</summary>
    public static bool IsShortOfCacheSpace(SpaceReport report) =>
        report.CacheMarginBytes > 0 && GetEvictionBytes(report, long.MaxValue, GetCacheFreeBytes(report)) > 0;

    /// <summary>Returns true if a store has reached its cache margin.</summary>
    public static bool IsFullForCaches(DiskSpaceStatus disk, long cacheMarginBytes) =>
        // The output of a running compaction is temporary, so it may occupy most of the margin.
        disk.HeadroomBytes + Math.Min(disk.CompactionOutputBytes, cacheMarginBytes * 3 / 4)
        < cacheMarginBytes;

    /// <summary>Returns true if the operator should add capacity. Compactions then run without a pause.</summary>
    public static bool IsLow(long headroomBytes, long capacityBytes, bool isOnDisk) =>
        headroomBytes < Math.Max(capacityBytes / 10, isOnDisk ? Math.Min(LowDiskBytes, capacityBytes / 4) : 0);

    /// <summary>Returns true if the whole store should be compacted to reclaim its garbage.</summary>
    public static bool MustCompact(long garbageBytes, long headroomBytes, long sizeBytes) =>
        // Automatic compactions keep the garbage well below a quarter of the data, so more headroom than that needs no help.
        garbageBytes >= headroomBytes
        && headroomBytes < sizeBytes / 4;

    /// <summary>Returns the size of the obsolete values that blob files may keep.</summary>
    public static long GetToleratedBlobGarbageBytes(long liveBytes, long headroomBytes) =>
        // Garbage may grow to the size of the live values, at which point the oldest files contain little else. A disk with
        // little free space tolerates less garbage, at the cost of more copying.
        Math.Clamp(headroomBytes / 2, liveBytes / 20, liveBytes);

    /// <summary>
    /// Returns true if garbage must be released at any cost, even if a backup needs it. The margin leaves time to reclaim the
    /// space before the store is full.
    /// </summary>
    public static bool MustRelease(long garbageBytes, long headroomBytes) => garbageBytes / 4 > headroomBytes;

    /// <summary>Returns true if all garbage pages must be collected, even in collections that have few of them.</summary>
    /// <param name="report">The report of the collecting member.</param>
    /// <param name="headroomBytes">The space that remains for the writers of the cell.</param>
    public static bool MustReleasePages(SpaceReport report, long headroomBytes) =>
        MustRelease(GetGarbagePageBytes(report), headroomBytes);

    /// <summary>Returns true if backups must fail, so that the garbage pages that they retain can be collected.</summary>
    /// <inheritdoc cref="MustReleasePages"/>
    public static bool MustCancelBackups(SpaceReport report, long headroomBytes) =>
        MustReleasePages(report, headroomBytes)
        && GetGarbagePageBytes(report) >= Math.Min(MinCancellationBytes, report.SizeBytes / 20);

    /// <summary>Returns true if garbage pages take so much of the space for caches that their collection must not wait.</summary>
    public static bool DelaysCaches(SpaceReport report) =>
        report.CacheMarginBytes > 0 && GetGarbagePageBytes(report) > GetCacheFreeBytes(report) / 8;

    private static long GetGarbagePageBytes(SpaceReport report) =>
        report.GarbagePages * Math.Max(FullPageBytes, report.SizeBytes / Math.Max(1, report.Records));
}
