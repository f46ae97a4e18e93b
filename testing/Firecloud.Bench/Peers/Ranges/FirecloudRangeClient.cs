using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Client;

namespace Firecloud.Bench.Peers.Ranges;

/// <summary>Reads ranges from Firecloud through the client library with its default paging.</summary>
internal sealed class FirecloudRangeClient(IBenchmarkStore store, FirecloudClient client) : IRangeClient
{
    public IReadOnlyList<int> PageSizes { get; } = [IRangeClient.NoLimit];

    public Task LoadAsync(int first, int count, CancellationToken stop) =>
        Preloader.FillAsync(store, first, count, PrefixedKeys.Data).WaitAsync(stop);

    public async Task ReadAsync(string prefix, int pageSize, RangeVerifier verifier, CancellationToken stop)
    {
        await foreach (var (key, entry) in client.EntriesAsync(prefix, cancellationToken: stop))
            verifier.Add(key.Bytes, entry.Value.Span);
    }

    public async Task<TimeSpan> WatchAsync(string prefix, RangeVerifier verifier, CancellationToken stop)
    {
        var start = Stopwatch.GetTimestamp();
        await foreach (var change in client.WatchAsync(prefix, cancellationToken: stop))
        {
            if (change.Kind == WatchEventKind.CaughtUp)
                return Stopwatch.GetElapsedTime(start);
            if (change.Entry is { } entry)
                verifier.Add(change.Key.Bytes, entry.Value.Span);
        }
        throw new UnreachableException("A watch runs until it is cancelled.");
    }
}
