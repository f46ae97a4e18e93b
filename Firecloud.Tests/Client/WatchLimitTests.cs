using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Tests.Cells;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Logging.Abstractions;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class WatchLimitTests
{
    [Fact]
    public async Task WatchTurns_admit_only_a_few_watches_at_a_time_and_all_of_them_when_they_succeed()
    {
        var (queue, succeeded) = (new WatchTurns(concurrentTurns: 8), new TaskCompletionSource());

        var turns = Enumerable.Range(0, 10_000).Select(_ => queue.WaitAsync(succeeded.Task, default)).ToArray();

        Assert.True(turns[0].IsCompleted);
        Assert.False(turns[^1].IsCompleted);
        succeeded.SetResult();
        await Task.WhenAll(turns).WaitAsync(Polling.Timeout);
    }

    // The node offers longer polls to this many watches.
    [Fact, Trait("Category", "Extended")]
    public async Task Each_of_6000_watches_of_one_client_reports_its_change_and_the_gap_of_a_restart()
    {
        const int Count = 6000;
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.advanced.watch.memory = 64 MiB");
        var options = new FirecloudClientOptions { LoggerFactory = NullLoggerFactory.Instance };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        var onlyChanges = new WatchOptions { OnlyChanges = true };
        var watches = Enumerable
            .Range(0, Count)
            .Select(i => new RecordedWatch(client.WatchKeyAsync($"{i}", onlyChanges)))
            .ToList();
        await UntilAllHaveAsync(WatchEventKind.CaughtUp);

        foreach (var chunk in Enumerable.Range(0, Count).Chunk(500))
            await client.WithTimeout(Polling.Timeout).PutManyAsync(chunk.Select(i => KeyValuePair.Create($"{i}", "x")));
        await UntilAllHaveAsync(WatchEventKind.Set);
        Assert.DoesNotContain(watches.SelectMany(watch => watch.Events), e => e.Kind == WatchEventKind.Deleted);

        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await UntilAllHaveAsync(WatchEventKind.Gap);
        foreach (var watch in watches)
            await watch.DisposeAsync();

        Task UntilAllHaveAsync(WatchEventKind kind) =>
            Polling.UntilAsync(
                () => watches.TrueForAll(watch => watch.Events.Any(e => e.Kind == kind)),
                $"{kind} in all watches"
            );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Refused_watch_starts_when_other_watches_have_ended()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.advanced.watch.memory = 1 MiB");
        var options = new FirecloudClientOptions { LoggerFactory = NullLoggerFactory.Instance };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        var watches = Enumerable.Range(0, 300).Select(i => new RecordedWatch(client.WatchKeyAsync($"{i}"))).ToList();
        await Polling.UntilAsync(() => !client.Watches.Stalled.IsEmpty);

        var refused = watches.FindAll(watch => !watch.Events.Any());
        Assert.InRange(refused.Count, 99, 150); // The client may use half of the memory for 402 watches.
        foreach (var watch in watches.Except(refused))
            await watch.DisposeAsync();

        foreach (var watch in refused)
        {
            await watch.UntilCaughtUpAsync();
            await watch.DisposeAsync();
        }
    }
}
