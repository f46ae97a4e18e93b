using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Tests.Cells;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Logging.Abstractions;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class WatchRetriesTests
{
    [Fact]
    public async Task Retries_admit_only_a_few_watches_at_a_time_and_all_of_them_when_they_succeed()
    {
        var (retries, succeeded) = (new WatchRetries(), new TaskCompletionSource());

        var turns = Enumerable.Range(0, 10_000).Select(_ => retries.WaitForTurnAsync(succeeded.Task, default)).ToArray();

        Assert.True(turns[0].IsCompleted);
        Assert.False(turns[^1].IsCompleted);
        succeeded.SetResult();
        await Task.WhenAll(turns).WaitAsync(Polling.Timeout);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Refused_watch_starts_when_other_watches_have_ended()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.advanced.watch.memory = 1 MiB");
        var options = new FirecloudClientOptions { LoggerFactory = NullLoggerFactory.Instance };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        var watches = Enumerable.Range(0, 400).Select(i => new RecordedWatch(client.WatchKeyAsync($"{i}"))).ToList();
        await Polling.UntilAsync(() => !client.Watches.Stalled.IsEmpty);

        var refused = watches.FindAll(watch => !watch.Events.Any());
        Assert.InRange(refused.Count, 400 - 256, 200);
        foreach (var watch in watches.Except(refused))
            await watch.DisposeAsync();

        foreach (var watch in refused)
        {
            await watch.UntilCaughtUpAsync();
            await watch.DisposeAsync();
        }
    }
}
