using Firecloud.Storage.Records;

namespace Firecloud.Storage;

/// <summary>Specifies the location of a RocksDB store, the member that owns it, and its resource limits.</summary>
/// <remarks>The node validates the ranges when it reads its settings.</remarks>
internal sealed record RocksStoreOptions
{
    /// <summary>Gets the path of the data directory, which is created if it does not exist.</summary>
    public required string DataDirectory { get; init; }

    /// <summary>Gets the index of the member that owns the store.</summary>
    public required int Member { get; init; }

    /// <summary>
    /// Gets the initial votes of each member. The value must not change for an existing store, because quorums of the old and the
    /// new votes might not overlap.
    /// </summary>
    public required IReadOnlyList<int> Votes { get; init; }

    /// <summary>Gets the number of shards in the cluster.</summary>
    public required int Shards { get; init; }

    /// <summary>
    /// Gets the reason that a newly created store reports for having no data (see <see cref="IOpenStore.EmptyReason"/>).
    /// If null, the store reports that its data directory was empty.
    /// </summary>
    internal string? EmptyReason { get; init; }

    /// <summary>
    /// Gets the size of the block cache in bytes, including index and filter blocks. The minimum is 1 MiB. A larger cache reduces
    /// disk reads.
    /// </summary>
    public long BlockCacheBytes { get; init; } = 64L << 20;

    /// <summary>
    /// Gets the size of each of the two write buffers, in bytes. The minimum is 1 MiB. Larger buffers cause fewer compactions but
    /// lengthen the log replay after a crash.
    /// </summary>
    public long WriteBufferBytes { get; init; } = 32L << 20;

    /// <summary>
    /// Gets the write buffer size that this member uses: the configured size, reduced by up to three eighths depending on the
    /// member index. Different sizes keep the members from flushing and compacting at the same time, which would slow down every
    /// quorum.
    /// </summary>
    internal long EffectiveWriteBufferBytes => WriteBufferBytes - WriteBufferBytes / 8 * (Member % 4);

    /// <summary>
    /// Gets the size limit of a compaction below level 0, in bytes. A compaction needs as much free space as it reads.
    /// </summary>
    internal long MaxCompactionBytes => 4 * WriteBufferBytes;

    /// <summary>
    /// Gets the maximum number of compactions that run at a time. RocksDB starts a second one only when the first falls behind.
    /// </summary>
    internal int ParallelCompactions { get; init; } = 1;

    /// <summary>Gets the free space that parallel compactions need in addition to the reserve, in bytes.</summary>
    internal long ParallelCompactionBytes => (ParallelCompactions - 1) * MaxCompactionBytes;

    /// <summary>
    /// Gets the size in bytes of the file that reserves disk space for essential writes when the disk fills up. A larger reserve
    /// lets deletes continue for longer. The minimum is three times the write buffer size, which covers two buffers that await a
    /// flush and the log of a third. The default is at least 128 MiB, and leaves room for a compaction when values have used
    /// their half of it.
    /// </summary>
    public long ReserveBytes
    {
        get => field == 0 ? Math.Max(128L << 20, 6 * WriteBufferBytes) : field;
        init;
    }

    /// <summary>
    /// Gets the rate limit for flushes and compactions, in bytes per second. The value is at least 1 MiB, or 0 for no limit.
    /// Lowering the limit leaves more disk bandwidth for syncs. Writes stall if the limit is below the write rate times the write
    /// amplification.
    /// </summary>
    public long CompactionBytesPerSecond { get; init; } = 64L << 20;

    /// <summary>
    /// Gets the rate at which the background scrub reads the store, in bytes per second. The value is at least 1 MiB, or 0 to
    /// disable the scrub.
    /// </summary>
    public long ScrubBytesPerSecond { get; init; } = 4L << 20;

    /// <summary>Gets the pause between two passes of the scrub.</summary>
    internal TimeSpan ScrubInterval { get; init; } = TimeSpan.FromHours(1);

    /// <summary>
    /// Gets the threshold for a slow seek. If a seek takes at least this long, <see cref="EmptyIntervals"/> caches the empty key
    /// interval that the seek skipped.
    /// </summary>
    internal TimeSpan SlowSeek { get; init; } = TimeSpan.FromMilliseconds(1);

    /// <summary>Gets the size of the <see cref="RecordCache"/>, in bytes. It is allocated at startup.</summary>
    internal int RecordCacheBytes => (int)Math.Clamp(BlockCacheBytes / 32, Math.Min(BlockCacheBytes / 8, 8 << 20), 128 << 20);

    /// <summary>Gets the maximum number of rows that <see cref="RocksExpiryIndex"/> keeps in memory.</summary>
    internal int MaxCachedDueKeys { get; init; } = 10_000;

    /// <summary>
    /// Gets the number of rows in the on-disk ring buffer of Merkle tree updates. The number is part of the storage format and
    /// must never decrease.
    /// </summary>
    internal int LeafRows { get; init; } = 4096;

    /// <summary>
    /// Gets the maximum number of leaves in one row of the on-disk ring buffer of Merkle tree updates. A full row must be smaller
    /// than <see cref="RocksTuning.MinBlobBytes"/>.
    /// </summary>
    internal int LeavesPerRow { get; init; } = 128;

    /// <summary>
    /// Gets how long the store waits after a flush before it flushes buffered deletes, even if the write buffer is not full.
    /// The same delay separates the compactions that <see cref="GarbageCompactor"/> starts for large values.
    /// </summary>
    internal TimeSpan IdleFlushDelay { get; init; } = TimeSpan.FromMinutes(1);

    /// <summary>Returns these options with only as many parallel compactions as fit into one percent of a disk.</summary>
    internal RocksStoreOptions FitToDisk(long diskBytes) =>
        this with
        {
            ParallelCompactions = (int)Math.Min(ParallelCompactions, 1 + (diskBytes / 100 / MaxCompactionBytes)),
        };
}
