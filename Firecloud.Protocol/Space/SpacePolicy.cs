// Defines the free-space thresholds of a store. The "Space" section of docs/internals/protocol.md lists the order in which they
// are reached. The last threshold, at which the store is full and starts to use its reserved space, is implemented in the store
// itself.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Space;

/// <summary>The space usage of a store, which is the input for eviction, compaction and garbage collection decisions.</summary>
/// <param name="Disk">The free space of the store.</param>
/// <param name="SizeBytes">The size of the store's files, or of its records in memory.</param>
/// <param name="CapacityBytes">The size at which the store is full.</param>
/// <param name="CacheMarginBytes">
/// The space that caches must leave free for other keys, or 0 if no caches are configured. See
/// <see cref="SpacePolicy.GetCacheMarginBytes"/>.
/// </param>
internal sealed record SpaceReport(DiskSpaceStatus Disk, long SizeBytes, long CapacityBytes, long CacheMarginBytes)
{
    /// <summary>Gets the placeholder report that is used until the store has been measured.</summary>
    public static SpaceReport None { get; } = new(DiskSpaceStatus.NoDisk with { HeadroomBytes = long.MaxValue }, 0, 0, 0);

    /// <summary>Gets the used bytes of the store's capacity, including the writes that await a flush.</summary>
    public long UsedBytes => Math.Max(0, CapacityBytes - Disk.HeadroomBytes) + Disk.BufferedBytes;

    public bool IsOnDisk { get; init; }

    public long Records { get; init; }

    /// <summary>Gets the number of unreferenced B+-tree pages that are waiting for garbage collection.</summary>
    public long GarbagePages { get; init; }
}

/// <summary>
/// Defines the free-space thresholds for cache eviction, garbage collection, compaction, low-space warnings, and the rejection of
/// cache writes and backups.
/// </summary>
internal static class SpacePolicy
{
    // Conservative estimates of the size of a garbage page. Eviction uses the low estimate, so that it does not overestimate the
    // reclaimable space. Garbage collection uses the high estimate, so that it starts early enough.
    private const int SmallPageBytes = 3000;
    private const int FullPageBytes = 4096;

    // The estimated storage overhead of a record: a fixed size for metadata and index entries, plus one copy of the key in the
    // record and in each of up to three indexes.
    private const int RecordOverheadBytes = 256;
    private const int KeyCopies = 4;

    private const long InMemoryMarginBytes = 8 << 20;

    // The disk space to keep free, measured in write buffers: two for pending flushes and eight for the temporary output of a
    // compaction.
    private const int MarginWriteBuffers = 10;

    // The minimum low-space threshold for a disk. A few write buffer flushes can fill this much space, regardless of the disk's
    // capacity.
    private const long LowDiskBytes = 256 << 20;

    // The minimum amount of reclaimable garbage that justifies canceling a backup. A small store uses 5% of its size instead.
    private const long MinCancellationBytes = 16 << 20;

    /// <summary>Estimates the size of a key's record without its value.</summary>
    public static long GetOverheadBytes(Key key) => RecordOverheadBytes + (KeyCopies * key.Length);

    /// <summary>
    /// Returns the change in storage overhead caused by a write. The result is positive if the write creates the key, negative if
    /// it deletes the key, and otherwise zero.
    /// </summary>
    public static long GetAddedOverheadBytes(Key key, byte[]? before, byte[]? after) =>
        (after is null ? 0 : GetOverheadBytes(key)) - (before is null ? 0 : GetOverheadBytes(key));

    /// <summary>
    /// Returns the number of bytes that caches must leave free for other keys. This margin also absorbs the writes that are in
    /// flight when the caches reach their limit. On a disk, it includes temporary space for flushes and a compaction.
    /// </summary>
    public static long GetCacheMarginBytes(long capacityBytes, bool isOnDisk, long writeBufferBytes)
    {
        var inFlightBytes = isOnDisk
            ? Math.Min(MarginWriteBuffers * writeBufferBytes, capacityBytes / 2)
            : Math.Min(InMemoryMarginBytes, capacityBytes / 3);
        return Math.Max(capacityBytes / 25, inFlightBytes);
    }

    /// <summary>Returns the free cache space in bytes, including garbage that the store will reclaim.</summary>
    public static long GetCacheFreeBytes(SpaceReport report) =>
        report.Disk.SettledHeadroomBytes
        + report.Disk.ReclaimableBytes
        + (report.GarbagePages * SmallPageBytes)
        - report.CacheMarginBytes;

    /// <summary>Returns the number of bytes to evict. The result is zero or negative if there is enough free space.</summary>
    /// <param name="report">The space usage of the member that performs the eviction.</param>
    /// <param name="availableBytes">The total size of the cache entries plus the free cache space.</param>
    /// <param name="freeBytes">The free cache space, in bytes.</param>
    public static long GetEvictionBytes(SpaceReport report, long availableBytes, long freeBytes)
    {
        var cacheCapacityBytes = Math.Clamp(availableBytes, 0, report.CapacityBytes - report.CacheMarginBytes);
        // Keep a third of the cache capacity free on disk, but only a fifth in memory, because deleted data occupies the disk
        // until it is compacted.
        return (cacheCapacityBytes / (report.IsOnDisk ? 3 : 5)) - freeBytes;
    }

    /// <summary>Returns true if a store's free cache space is low enough that eviction may be necessary.</summary>
    public static bool IsShortOfCacheSpace(SpaceReport report) =>
        report.CacheMarginBytes > 0 && GetEvictionBytes(report, long.MaxValue, GetCacheFreeBytes(report)) > 0;

    /// <summary>Returns true if a store's free space has fallen below the margin that is reserved for non-cache keys.</summary>
    public static bool IsFullForCaches(DiskSpaceStatus disk, long cacheMarginBytes) =>
        // Count the output of a running compaction as free space, up to 75% of the margin, because that usage is temporary.
        disk.HeadroomBytes + Math.Min(disk.CompactionOutputBytes, cacheMarginBytes * 3 / 4)
        < cacheMarginBytes;

    /// <summary>
    /// Returns true if free space is so low that the operator should add capacity. In this state, compactions run without pauses.
    /// </summary>
    public static bool IsLow(long headroomBytes, long capacityBytes, bool isOnDisk) =>
        headroomBytes < Math.Max(capacityBytes / 10, isOnDisk ? Math.Min(LowDiskBytes, capacityBytes / 4) : 0);

    /// <summary>Returns true if the whole store should be compacted to reclaim its garbage.</summary>
    public static bool MustCompact(long garbageBytes, long headroomBytes, long sizeBytes) =>
        // Force a compaction only if the free space is less than a quarter of the data size. Automatic compactions keep the
        // garbage well below that amount.
        garbageBytes >= headroomBytes
        && headroomBytes < sizeBytes / 4;

    /// <summary>Returns the maximum number of bytes of obsolete values that may remain in blob files.</summary>
    public static long GetToleratedBlobGarbageBytes(long liveBytes, long headroomBytes) =>
        // Garbage may grow to the size of the live values, at which point the oldest files contain little else. A disk with
        // little free space tolerates less garbage, at the cost of more copying.
        Math.Clamp(headroomBytes / 2, liveBytes / 20, liveBytes);

    /// <summary>
    /// Returns true if free space is so low that garbage must be reclaimed even if a running backup still needs it. The threshold
    /// leaves time to reclaim the space before the store is full.
    /// </summary>
    public static bool MustRelease(long garbageBytes, long headroomBytes) => garbageBytes / 4 > headroomBytes;

    /// <summary>Returns true if all garbage pages must be collected, even in collections that have few of them.</summary>
    /// <param name="report">The space usage of the member that runs the garbage collection.</param>
    /// <param name="headroomBytes">The space that is still available for writes in the cell, in bytes.</param>
    public static bool MustReleasePages(SpaceReport report, long headroomBytes) =>
        MustRelease(GetGarbagePageBytes(report), headroomBytes);

    /// <summary>Returns true if running backups must be canceled, so that the garbage pages they pin can be collected.</summary>
    /// <inheritdoc cref="MustReleasePages"/>
    public static bool MustCancelBackups(SpaceReport report, long headroomBytes) =>
        MustReleasePages(report, headroomBytes)
        && GetGarbagePageBytes(report) >= Math.Min(MinCancellationBytes, report.SizeBytes / 20);

    /// <summary>Returns true if garbage pages occupy so much cache space that they must be collected immediately.</summary>
    public static bool MustCollectPages(SpaceReport report) =>
        report.CacheMarginBytes > 0 && GetGarbagePageBytes(report) > GetCacheFreeBytes(report) / 8;

    private static long GetGarbagePageBytes(SpaceReport report) =>
        report.GarbagePages * Math.Max(FullPageBytes, report.SizeBytes / Math.Max(1, report.Records));
}
