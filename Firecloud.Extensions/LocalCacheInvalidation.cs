using Firecloud.Client;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Extensions;

/// <summary>
/// Removes from this process' memory what another instance has changed in the shared cache: HybridCache keeps entries there,
/// under the same keys, for as long as their local expiration says.
/// </summary>
internal sealed class LocalCacheInvalidation(FirecloudClient client, IMemoryCache memory, string prefix) : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        await foreach (var told in client.WatchAsync(prefix, new WatchOptions { OnlyChanges = true }, stoppingToken))
        {
            if (told.Key.Bytes is not null)
                memory.Remove(told.Key.Text[prefix.Length..]);
            else if (told.Kind == WatchEventKind.Current && memory is MemoryCache all)
                all.Clear(); // any may have changed before the watch stood, or in a gap
        }
    }
}
