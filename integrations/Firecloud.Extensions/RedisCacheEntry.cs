using System.Globalization;
using Firecloud.Client;

namespace Firecloud.Extensions;

/// <summary>An entry of Microsoft.Extensions.Caching.StackExchangeRedis, which stores each entry as a hash.</summary>
/// <param name="Data">The cached data.</param>
/// <param name="AbsoluteExpiration">The time after which a read no longer renews the entry, or null for none.</param>
/// <param name="SlidingExpiration">The time for which a read renews the entry, or null if its expiration is fixed.</param>
internal sealed record RedisCacheEntry(byte[] Data, DateTimeOffset? AbsoluteExpiration, TimeSpan? SlidingExpiration)
{
    private const long MaxSlidingTicks = 366 * TimeSpan.TicksPerDay; // The limit of Expiry.Sliding.

    /// <summary>Returns the entry that a hash holds, or null if the hash has another format or is no longer stored.</summary>
    public static async Task<RedisCacheEntry?> ReadAsync(IFirecloudClient client, string key, Entry hash, CancellationToken token)
    {
        // This check avoids downloading a large hash that cannot be a cache entry.
        if (hash.Count != 3)
            return null;
        try
        {
            return Parse(hash.IsSummary ? await client.HashGetAllAsync(key, token).ConfigureAwait(false) : hash.GetFields());
        }
        catch (FirecloudRefusedException e) when (e.Reason == RefusalReason.WrongType)
        {
            return null; // Another instance has replaced the hash.
        }
    }

    private static RedisCacheEntry? Parse(IReadOnlyDictionary<StoreKey, StoreValue> fields)
    {
        if (!fields.TryGetValue("data", out var data))
            return null;
        if (ParseTicks(fields, "absexp") is not { } absoluteTicks || ParseTicks(fields, "sldexp") is not { } slidingTicks)
            return null;
        return new RedisCacheEntry(
            data.Bytes,
            absoluteTicks > DateTimeOffset.UnixEpoch.Ticks ? new DateTimeOffset(absoluteTicks, TimeSpan.Zero) : null,
            slidingTicks > 0 ? TimeSpan.FromTicks(Math.Min(slidingTicks, MaxSlidingTicks)) : null
        );
    }

    // The value -1 means that the entry has no such expiration.
    private static long? ParseTicks(IReadOnlyDictionary<StoreKey, StoreValue> fields, string name) =>
        fields.TryGetValue(name, out var value)
        && long.TryParse(value.Bytes, CultureInfo.InvariantCulture, out var ticks)
        && ticks <= DateTimeOffset.MaxValue.Ticks
            ? ticks
            : null;
}
