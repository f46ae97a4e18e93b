namespace Firecloud.Protocol.Watch;

/// <summary>The limits for the watches on one node.</summary>
/// <param name="MaxBufferedBytes">The maximum total size of the key states that are buffered for watchers, in bytes.</param>
internal sealed record WatchLimits(long MaxBufferedBytes)
{
    /// <summary>The memory of a channel without its prefix and its buffered states, in bytes.</summary>
    public const int BytesPerChannel = 512;

    /// <summary>The memory of a waiting request, including its resume token and the address of its sender, in bytes.</summary>
    public const int BytesPerRequest = 1280;

    // The node itself is the client of a watch for Redis subscribers, which takes this much additional memory.
    private const int BytesPerRedisPrefix = 10 << 10;
    private const int MinRedisPrefixes = 512;
    private const long MaxBufferShareBytes = 32 << 20;
    private const int MaxWatchCount = 2_000_000; // The memory of all channels must fit into an int.

    /// <summary>Gets the maximum length of a prefix in bytes, which equals the maximum key length.</summary>
    public int MaxPrefixBytes { get; init; } = 1024;

    /// <summary>
    /// Gets the number of watches that fit into memory. Each has one waiting request, and at most one channel of its own.
    /// </summary>
    public int MaxWatches { get; init; } = 16 * 1024;

    /// <summary>Gets the maximum number of channels with a filter, each of which is compared with every changed key.</summary>
    public int MaxFilteredChannels { get; init; } = 1024;

    /// <summary>Gets the maximum number of keys and prefixes that the node watches for its Redis clients.</summary>
    public int MaxRedisPrefixes { get; init; } = MinRedisPrefixes;

    /// <summary>
    /// Gets the maximum number of changed keys that are waiting to be read. If the limit is exceeded, watchers are notified that
    /// they may have missed changes.
    /// </summary>
    public int MaxPendingKeys { get; init; } = 128 * 1024;

    /// <summary>Gets the maximum number of concurrent reads of changed keys.</summary>
    public int MaxConcurrentReads { get; init; } = 512;

    /// <summary>Divides a node's memory for watches among the buffered states, the Redis clients and the watches.</summary>
    public static WatchLimits ForMemory(long bytes)
    {
        var bufferBytes = Math.Min(bytes / 4, MaxBufferShareBytes);
        var redisBytes = bytes / 16;
        var watches = (bytes - bufferBytes - redisBytes) / (BytesPerChannel + BytesPerRequest);
        return new WatchLimits(bufferBytes)
        {
            MaxWatches = (int)Math.Min(watches, MaxWatchCount),
            MaxRedisPrefixes = (int)Math.Clamp(redisBytes / BytesPerRedisPrefix, MinRedisPrefixes, MaxWatchCount),
        };
    }
}
