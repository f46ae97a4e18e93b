using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Watches;

/// <summary>Runs watches. <see cref="IFirecloudClient.WatchAsync"/> describes the guarantees.</summary>
internal static class FirecloudWatches
{
    public static IAsyncEnumerable<WatchEvent> WatchPrefixAsync(
        StoreOperations store,
        string prefix,
        WatchOptions? options,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(prefix);
        store.ThrowIfClosed();
        return RunAsync(store, new WatchRequest(StoreKey.FromString(prefix).Bytes, 0, 0, null), options, cancellationToken);
    }

    public static IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreOperations store,
        StoreKey key,
        WatchOptions? options,
        CancellationToken cancellationToken
    ) =>
        key.ValidationError is { } error
            ? throw new ArgumentException(error, nameof(key))
            : RunAsync(store, new WatchRequest(key.Bytes, 0, 0, null) { IsExactKey = true }, options, cancellationToken);

    public static async IAsyncEnumerable<WatchEvent> RunAsync(
        StoreOperations store,
        WatchRequest watchRequest,
        WatchOptions? options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // When the enumeration ends, for example because OnStall throws, this linked token cancels any request that is still in
        // flight.
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        WatchEventStream? reader = null;
        try
        {
            reader = await ConnectAsync(store, watchRequest, options ?? new WatchOptions(), stop.Token).ConfigureAwait(false);
            await foreach (var next in reader.ReadEventsAsync().ConfigureAwait(false))
                yield return next;
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
            reader?.Dispose();
        }
    }

    private static async Task<WatchEventStream> ConnectAsync(
        StoreOperations store,
        WatchRequest request,
        WatchOptions options,
        CancellationToken stop
    )
    {
        request = request with { Filter = options.Scope?.GetWatchFilter(request.Prefix) ?? [] };
        var resumeAfter = WatchTokens.Parse(request, options.ResumeAfter);
        var monitor = new StallMonitor(store, request, options.OnStall);
        var seeds = new NodeFailover(store, cell: 0, WatchReads.AttemptTimeout);
        await monitor.WaitAsync(seeds.ConnectAsync(request, stop), () => seeds.LastError).ConfigureAwait(false);
        var coverage = new WatchCoverage(WatchedShards.GetKey(request), store.Nodes.Map, resumeAfter)
        {
            OnlyChanges = options.OnlyChanges,
        };
        return new WatchEventStream(store, request, options, coverage, monitor, stop);
    }
}
