namespace Firecloud.Common.Runtime;

/// <summary>
/// Divides the memory of a node among its queues and caches, so that all of them can be full at the same time. Every default
/// limit that depends on the size of the machine comes from this class. All sizes are in bytes.
/// </summary>
/// <remarks>
/// Fixed sizes are reserved first. The rest is divided by weight, and most shares have an upper limit.
/// </remarks>
internal sealed class MemoryPlan
{
    /// <summary>The smallest heap with which a node survives a heavy load.</summary>
    public const long MinHeapBytes = 160 * MiB;

    /// <summary>
    /// The planned memory of a client connection: its objects, and the buffers that are too small to be charged.
    /// </summary>
    public const int BytesPerConnection = 32 << 10;

    private const long MiB = 1 << 20;
    private const long MinTotalBytes = 256 * MiB;

    // The objects of an idle node, its tables of fixed size, and the connections that are reserved for logins.
    private const long IdleHeapBytes = 24 * MiB;

    // The number of links to plan for, assuming a cell of four members.
    private const int Links = 3;

    private const int HeapParts = 89;
    private const int RedisParts = 12;
    private const int CollectorParts = 10;
    private const int MaxCacheScale = 8;

    private readonly long _partBytes;

    /// <param name="availableBytes">The memory that .NET reports at startup.</param>
    /// <param name="isHeapLimited">True if that is a limit of the heap, which .NET sets to 75% of a container.</param>
    /// <param name="isOnDisk">False if the records are stored on the heap.</param>
    public MemoryPlan(long availableBytes, bool isHeapLimited, bool isOnDisk)
    {
        TotalBytes = Math.Max(MinTotalBytes, isHeapLimited ? availableBytes / 3 * 4 : availableBytes);
        // The runtime needs less in a small container, where the kernel evicts rarely used pages of code. RocksDB adds its
        // own code, and the buffers in which it copies large values.
        var extraBytes = (TotalBytes - MinTotalBytes) / 16 * (isOnDisk ? 9 : 6);
        RuntimeBytes = Math.Min((isOnDisk ? 199 : 160) * MiB, (56 * MiB) + extraBytes);
        BlockCacheBytes = Math.Max(8 * MiB, (availableBytes - (192 * MiB)) / 8);
        WriteBufferBytes = Math.Clamp(availableBytes / 48, MiB, 32 * MiB);
        RecordBytes = Math.Max(16 * MiB, (availableBytes / 2) - (48 * MiB));
        var commitBytes = Math.Clamp((availableBytes - (256 * MiB)) / 32, MiB, 16 * MiB);
        // A commit crosses a link as one record, and again as the writes of its keys.
        LinkBytes = Math.Clamp(availableBytes / 32, 2 * commitBytes, 64 * MiB);
        SessionBytes = Math.Min(availableBytes / 10, 256 * MiB);
        // A machine reports slightly less than its nominal memory, so the result is rounded.
        CacheScale = (int)Math.Clamp(Math.Round(availableBytes / (8192.0 * MiB)), 1, MaxCacheScale);
        // RocksDB has two write buffers, and about as much as a third one for flushes and compactions.
        var fixedNativeBytes = RuntimeBytes + (isOnDisk ? BlockCacheBytes + (3 * WriteBufferBytes) : 0);
        var fixedHeapBytes = IdleHeapBytes + (isOnDisk ? 0 : RecordBytes) + (Links * LinkBytes) + SessionBytes;
        _partBytes = Math.Min(
            (TotalBytes - fixedNativeBytes - fixedHeapBytes) / (HeapParts + RedisParts),
            (availableBytes - fixedHeapBytes) / HeapParts
        );
        CommitBytes = Math.Min(commitBytes, RedisBytes / 2);
        // RedisBytes is also reserved outside the heap, because scripts can use that much while the heap is full.
        NativeBytes = fixedNativeBytes + RedisBytes;
        HeapBytes = Math.Min(availableBytes, Math.Max(MinHeapBytes, TotalBytes - NativeBytes));
        PlannedHeapBytes =
            fixedHeapBytes
            + ConnectionBytes
            + RedisBytes
            + HttpBytes
            + FrameBytes
            + (GatewayBytes / 2)
            + ReplyBytes
            + OwnerBytes
            + (OwnerBytes / 4 * CacheScale)
            + WatchBytes
            + SnapshotBytes
            + PublishBytes
            + PageBytes
            + GuessBytes
            + (CollectorParts * _partBytes);
    }

    /// <summary>Gets the memory that .NET reported when the process started.</summary>
    public static long AvailableBytes { get; } = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;

    /// <summary>Gets a value indicating whether a container or <c>DOTNET_GCHeapHardLimit</c> limits the heap.</summary>
    public static bool IsHeapLimited { get; } = GC.GetConfigurationVariables().GetValueOrDefault("GCHeapHardLimit") is > 0L;

    /// <summary>Gets this process's plan for a store on disk.</summary>
    public static MemoryPlan OnDisk { get; } = new(AvailableBytes, IsHeapLimited, isOnDisk: true);

    /// <summary>Gets this process's plan for an in-memory store.</summary>
    public static MemoryPlan InMemory { get; } = new(AvailableBytes, IsHeapLimited, isOnDisk: false);

    /// <summary>Gets the size of the container or machine.</summary>
    public long TotalBytes { get; }

    /// <summary>Gets the memory outside the heap: the runtime, RocksDB and scripts.</summary>
    public long NativeBytes { get; }

    /// <summary>Gets the size to which the heap may grow, including garbage.</summary>
    public long HeapBytes { get; }

    /// <summary>Gets the sum of all limits on the heap, and of the room that the garbage collector needs.</summary>
    public long PlannedHeapBytes { get; }

    /// <summary>Gets the memory for code, stacks and the tables of the garbage collector.</summary>
    public long RuntimeBytes { get; }

    /// <summary>Gets the default of <c>storage.block-cache</c>.</summary>
    public long BlockCacheBytes { get; }

    /// <summary>Gets the default of <c>advanced.storage.write-buffer</c>.</summary>
    public long WriteBufferBytes { get; }

    /// <summary>Gets the default of <c>storage.memory-limit</c>.</summary>
    public long RecordBytes { get; }

    /// <summary>Gets the default of <c>limits.transaction</c>. A queue may exceed its own limit by one such commit.</summary>
    public long CommitBytes { get; }

    /// <summary>Gets the limit for the send queue of one link.</summary>
    public long LinkBytes { get; }

    /// <summary>Gets the default of <c>client-buffers</c>, for the transport sessions of .NET clients.</summary>
    public long SessionBytes { get; }

    /// <summary>Gets the multiplier for the caches on the heap: 1 for each 8 GiB of memory, from 1 to 8.</summary>
    public int CacheScale { get; }

    /// <summary>Gets the memory for the connections of Redis clients.</summary>
    public long ConnectionBytes => 25 * _partBytes;

    /// <summary>Gets the default of <c>resp.memory</c>.</summary>
    public long RedisBytes => GetShare(RedisParts, 256 * MiB);

    /// <summary>Gets the default of <c>http.memory</c>.</summary>
    public long HttpBytes => GetShare(parts: 6, 128 * MiB);

    /// <summary>Gets the limit for the frames of .NET clients, from their arrival until they are decoded.</summary>
    public long FrameBytes => GetShare(parts: 2, 32 * MiB);

    /// <summary>
    /// Gets the default of <c>advanced.gateway.memory</c>. The listeners have already charged their requests, so the plan counts
    /// only the half of it that the waiting requests of .NET clients may use.
    /// </summary>
    public long GatewayBytes => GetShare(parts: 12, 128 * MiB);

    /// <summary>Gets the limit for the replies that .NET clients have not accepted yet.</summary>
    public long ReplyBytes => GetShare(parts: 2, 256 * MiB);

    /// <summary>Gets the default of <c>advanced.coordinator.memory</c>. The cached records take another quarter of it.</summary>
    public long OwnerBytes => GetShare(parts: 8, 256 * MiB);

    /// <summary>Gets the default of <c>advanced.watch.memory</c>, for the watches and their undelivered events.</summary>
    public long WatchBytes => GetShare(parts: 4, 512 * MiB);

    /// <summary>Gets the limit for the snapshots of ranges that are being taken. One may use half of it.</summary>
    public long SnapshotBytes => GetShare(parts: 8, 64 * MiB);

    /// <summary>Gets the limit for the published messages that are kept for unresponsive members.</summary>
    public long PublishBytes => GetShare(parts: 2, 16 * MiB);

    /// <summary>Gets the size of the cache for the pages of collections.</summary>
    public long PageBytes => GetShare(parts: 1.75, 64 * MiB * CacheScale);

    /// <summary>Gets the size of the cache for the values that scripts are likely to read.</summary>
    public long GuessBytes => GetShare(parts: 0.25, 256 * MiB);

    /// <summary>
    /// Lowers an existing limit of the heap to <see cref="HeapBytes"/>, which leaves room for the native memory.
    /// </summary>
    /// <remarks>Call this method only in a process that runs nothing but a node.</remarks>
    public void LimitHeap()
    {
        if (!IsHeapLimited || HeapBytes >= AvailableBytes)
            return;
        AppContext.SetData("GCHeapHardLimit", (ulong)HeapBytes);
        GC.RefreshMemoryLimit();
    }

    private long GetShare(double parts, long maxBytes) => Math.Min((long)(parts * _partBytes), maxBytes);
}
