namespace Firecloud.Protocol.Messages;

/// <summary>
/// Reports that a member is low on cache space. The member resends this message periodically until it has enough space.
/// </summary>
/// <param name="From">The index of the member.</param>
/// <param name="FreeBytes">
/// The free cache space in bytes, including garbage that the store will reclaim. The value can be negative.
/// </param>
/// <param name="IsFull">True if the caches must not grow until the store has reclaimed space.</param>
internal sealed record CacheSpace(int From, long FreeBytes, bool IsFull);

/// <summary>Reports when cache entries were last used.</summary>
/// <param name="Buckets">
/// The hash buckets of the sender's recency table, each with the time since its last access in milliseconds.
/// </param>
internal sealed record RecentUse(IReadOnlyList<(int Index, long AgeMs)> Buckets)
{
    /// <summary>The number of buckets in a recency table.</summary>
    public const int BucketCount = 1 << 20;
}
