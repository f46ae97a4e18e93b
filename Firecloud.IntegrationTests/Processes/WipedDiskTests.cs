using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Kills one node at a time, including the master, and deletes its data directory while clients keep sending requests.
/// </summary>
[Collection(nameof(SharedDiskCluster))]
[Trait("Category", "Extended")]
public sealed class WipedDiskTests(SharedDiskCluster shared, ITestOutputHelper output)
{
    [Fact]
    public Task Cluster_loses_no_writes_when_the_master_disk_is_wiped_under_load() => RunAsync(victims: [0], clients: 2);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_loses_no_writes_when_disks_are_wiped_one_at_a_time_under_load() =>
        RunAsync(victims: [0, 1, 2, 3], clients: 8);

    private async Task RunAsync(int[] victims, int clients)
    {
        var cluster = await shared.HealthyAsync();
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var prefix = shared.NewKeyPrefix();
        var load = new CheckedLoad(cluster.Addresses, keys: 1000, seed, clients, prefix: prefix);
        var result = await load.RunAsync(async () =>
        {
            foreach (var node in victims)
            {
                await Polling.UntilOperationsAsync(load, 200);
                await cluster.Node(node).KillAsync();
                Directory.Delete(cluster.GetDataDirectory(node), recursive: true);
                cluster.Start(node);
                foreach (var liveNode in cluster.RunningNodes.ToArray())
                    await cluster.UntilAsync(liveNode, Settling.AllVote);
                Assert.Contains("started with the empty data directory", cluster.Node(node).Log, StringComparison.Ordinal);
            }
        });
        output.WriteLine($"{result}");
        Assert.Equal(0, result.Refused);
        foreach (var liveNode in cluster.RunningNodes.ToArray())
        {
            await cluster.UntilAsync(liveNode, s => s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0);
        }
        // Restart the whole cluster to verify that the recovered nodes wrote their state to disk.
        await cluster.Client.PutAsync($"{prefix}after", "value");
        await cluster.KillAllAsync();
        await shared.HealthyAsync();
        Assert.Equal("value", (await cluster.Client.GetAsync($"{prefix}after"))?.Text);
    }
}
