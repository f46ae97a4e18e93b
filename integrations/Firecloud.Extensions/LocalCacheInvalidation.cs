using Firecloud.Client;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Extensions;

/// <summary>
/// Evicts entries from the in-memory cache when another instance changes them in the distributed cache. HybridCache keeps local
/// copies under the same keys, and would otherwise serve the copies until their local expiration.
/// </summary>
internal sealed class LocalCacheInvalidation(FirecloudClient client, IMemoryCache memoryCache, string prefix) : BackgroundService
{
    private readonly MemoryCache _memoryCache =
        memoryCache as MemoryCache
        ?? throw new InvalidOperationException(
            $"AddFirecloudCacheInvalidation requires a MemoryCache, because it must be able to clear the cache. The registered cache is a {memoryCache.GetType()}."
        );

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // Clear the local cache while the watch is stalled, because other instances may change entries without this instance
        // being notified.
        var options = new WatchOptions { OnlyChanges = true, OnStall = _ => _memoryCache.Clear() };
        await foreach (var watchEvent in client.WatchAsync(prefix, options, stoppingToken))
        {
            if (watchEvent.Key.Bytes is not null)
                _memoryCache.Remove(watchEvent.Key.Text[prefix.Length..]);
            else if (watchEvent.Kind == WatchEventKind.CaughtUp)
                // Clear the local cache, because entries may have changed before the watch was established or during a gap.
                _memoryCache.Clear();
        }
    }
}
