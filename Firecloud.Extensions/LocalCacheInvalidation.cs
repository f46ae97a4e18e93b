using Firecloud.Client;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Extensions;

/// <summary>
/// Evicts entries from the in-memory cache when another instance changes them in the distributed cache. HybridCache keeps local
/// copies under the same keys, and would otherwise serve the copies until their local expiration.
/// </summary>
internal sealed class LocalCacheInvalidation(FirecloudClient client, IMemoryCache memory, string prefix) : BackgroundService
{
    private readonly MemoryCache _memory =
        memory as MemoryCache
        ?? throw new InvalidOperationException(
            $"AddFirecloudCacheInvalidation cannot clear a {memory.GetType()} after missed changes. Use a MemoryCache."
        );

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // Clear the local cache while the watch is stalled, because other instances may change entries without this instance
        // being notified.
        var options = new WatchOptions { OnlyChanges = true, OnStall = _ => _memory.Clear() };
        await foreach (var told in client.WatchAsync(prefix, options, stoppingToken))
        {
            if (told.Key.Bytes is not null)
                _memory.Remove(told.Key.Text[prefix.Length..]);
            else if (told.Kind == WatchEventKind.Current)
                // Clear the local cache, because entries may have changed before the watch was established or during a gap.
                _memory.Clear();
        }
    }
}
