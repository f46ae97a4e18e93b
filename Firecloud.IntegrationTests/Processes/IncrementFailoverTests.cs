using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that every successful increment is applied exactly once, even when nodes are killed.</summary>
[Collection(nameof(SharedDiskCluster))]
[Trait("Category", "Extended")]
public sealed class IncrementFailoverTests(SharedDiskCluster shared)
{
    private const int Clients = 16;

    // This test uses a long timeout so that a busy machine does not cause refused requests. The soak test below checks that
    // failover takes less than a second.
    [Fact]
    public Task Increments_are_applied_once_when_a_shard_owner_is_killed() =>
        RunAsync(increments: 1000, kills: 1, TimeSpan.FromSeconds(15));

    [Fact]
    [Trait("Category", "Soak")]
    public Task Increments_are_applied_once_while_shard_owners_are_killed_one_at_a_time()
    {
        var setting = Environment.GetEnvironmentVariable("FIRECLOUD_INCREMENTS") ?? "8000";
        var increments = int.Parse(setting, System.Globalization.CultureInfo.InvariantCulture);
        return RunAsync(increments, kills: Math.Max(1, increments / 2000), TimeSpan.FromSeconds(1));
    }

    private async Task RunAsync(int increments, int kills, TimeSpan timeout)
    {
        var cluster = await shared.HealthyAsync();
        var prefix = shared.NewKeyPrefix();
        var (remaining, done, refused, unknown) = (0, 0, 0, 0);
        var clients = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => FirecloudClient.ConnectAsync(cluster.Addresses)));
        for (var kill = 0; kill < kills; kill++)
        {
            // In each round, kill a node after a quarter of the increments, and restart the node after half of the increments.
            var perRound = increments / kills;
            remaining = perRound;
            var counting = Task.WhenAll(
                Enumerable.Range(0, Clients).Select(i => Task.Run(() => CountAsync(clients[i / 4], $"{prefix}counter {i % 4}")))
            );
            await Polling.UntilAsync(() => Volatile.Read(ref remaining) < perRound * 3 / 4, "The increments make no progress.");
            await cluster.Node(kill % 4).KillAsync();
            await Polling.UntilAsync(() => Volatile.Read(ref remaining) < perRound / 2, "The increments stopped after the kill.");
            await shared.HealthyAsync();
            await counting;
        }
        foreach (var client in clients)
            await client.DisposeAsync();
        var counted = 0L;
        for (var i = 0; i < 4; i++)
            counted += long.Parse(
                (await cluster.Client.GetAsync($"{prefix}counter {i}"))!.Text,
                System.Globalization.CultureInfo.InvariantCulture
            );
        Assert.InRange(counted, done, done + unknown);
        Assert.True(refused == 0 && unknown < 100, $"{done} done, {refused} refused, {unknown} unknown");

        async Task CountAsync(FirecloudClient client, string key)
        {
            while (Interlocked.Decrement(ref remaining) >= 0)
            {
                switch (await client.WithTimeout(timeout).IncrementAsync(key).AsResult())
                {
                    case Done<long>:
                        Interlocked.Increment(ref done);
                        break;
                    case Refused<long>:
                        Interlocked.Increment(ref refused);
                        break;
                    default:
                        Interlocked.Increment(ref unknown);
                        break;
                }
            }
        }
    }
}
