using Firecloud.Client;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Extensions;

/// <summary>Watches the keys of a distributed cache and invalidates the local copies of the entries that change.</summary>
/// <param name="client">The client that runs the watch.</param>
/// <param name="prefix">The prefix of the cache keys.</param>
/// <param name="invalidate">Invalidates one key, which is passed without the prefix.</param>
/// <param name="reset">Discards all local copies.</param>
internal sealed class LocalCacheInvalidation(IFirecloudClient client, string prefix, Action<string> invalidate, Action reset)
    : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        try
        {
            await WatchAsync(stoppingToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (stoppingToken.IsCancellationRequested)
        {
            // A host that is disposed without being stopped would log the cancellation as a failure.
        }
    }

    private async Task WatchAsync(CancellationToken stoppingToken)
    {
        // Discard the local copies while the watch is stalled, because other instances may change entries without this instance
        // being notified.
        var options = new WatchOptions { OnlyChanges = true, OnStall = _ => reset() };
        await foreach (var watchEvent in client.WatchAsync(prefix, options, stoppingToken).ConfigureAwait(false))
        {
            if (watchEvent.Kind is WatchEventKind.Set or WatchEventKind.Deleted)
                invalidate(watchEvent.Key.Text[prefix.Length..]);
            else if (watchEvent.Kind == WatchEventKind.CaughtUp)
                reset(); // Entries may have changed before the watch was established or during a gap.
        }
    }
}
