using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Kills node processes with SIGKILL and restarts them one at a time while clients keep sending requests.</summary>
[Collection(nameof(SharedCluster))]
public sealed class RollingRestartTests(SharedCluster shared, ITestOutputHelper output)
{
    [Fact]
    public Task Cluster_keeps_serving_while_the_master_is_killed_and_restarted() => RunAsync(victims: [0], clients: 2);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_keeps_serving_while_each_node_is_killed_and_restarted_in_turn() =>
        RunAsync(victims: [0, 1, 2, 3], clients: 8);

    private async Task RunAsync(int[] victims, int clients)
    {
        var cluster = await shared.HealthyAsync();
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var load = new CheckedLoad(cluster.Addresses, keys: 2000, seed, clients, prefix: shared.NewKeyPrefix());
        var result = await load.RunAsync(async () =>
        {
            foreach (var victim in victims)
            {
                await Polling.UntilOperationsAsync(load, 200);
                await cluster.Node(victim).KillAsync();
                await Polling.UntilOperationsAsync(load, 200);
                await cluster.RestartAsync(victim);
                foreach (var liveNode in cluster.RunningNodes.ToArray())
                    await cluster.UntilAsync(liveNode, Settling.AllVote);
            }
        });
        output.WriteLine($"{result}");
        Assert.Equal(0, result.Refused);
        // A write that was in flight on a killed node can end with an unknown outcome, because later writes to the key can evict
        // its deduplication entry before the retry. See at-most-once execution in docs/internals/protocol.md.
        Assert.True(result.Unknown <= 4, $"{result}");
        foreach (var liveNode in cluster.RunningNodes.ToArray())
        {
            await cluster.UntilAsync(liveNode, s => s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0);
        }
    }
}
