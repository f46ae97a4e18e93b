namespace Firecloud.Protocol.Messages;

/// <summary>Reports that a member's store has little space left for caches. The report repeats until there is more.</summary>
/// <param name="From">The index of the member.</param>
/// <param name="FreeBytes">The space for caches, including the garbage that the store will reclaim. It can be negative.</param>
/// <param name="IsFull">True if the caches must not grow until the store has reclaimed space.</param>
internal sealed record CacheSpace(int From, long FreeBytes, bool IsFull)
{
    /// <summary>The first protocol version that has this message.</summary>
    public const byte FirstVersion = 11;
}

/// <summary>Replaces a <see cref="CacheSpace"/> of a full store in the previous protocol version.</summary>
/// <param name="From">The index of the member.</param>
internal sealed record CachesFull(int From)
{
    /// <summary>The first protocol version that has this message.</summary>
    public const byte FirstVersion = 10;
}

/// <summary>Reports when cache entries were last used.</summary>
/// <param name="Buckets">Buckets of the sender's recency table, each with the time since its last use in milliseconds.</param>
internal sealed record RecentUse(IReadOnlyList<(int Index, long AgeMs)> Buckets)
{
    /// <summary>The first protocol version that has this message.</summary>
    public const byte FirstVersion = 11;

    /// <summary>The number of buckets in a recency table.</summary>
    public const int BucketCount = 1 << 20;
}
