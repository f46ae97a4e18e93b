using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that the cluster keeps serving when node processes are killed and restarted.</summary>
[Collection(nameof(SharedCluster))]
public sealed class FailureTests(SharedCluster shared)
{
    [Fact]
    public Task Live_nodes_serve_after_a_non_master_node_is_killed() => KillNodeAndAssertServingAsync(victim: 3);

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(1)]
    [InlineData(2)]
    public Task Live_nodes_serve_after_node_1_or_node_2_is_killed(int victim) => KillNodeAndAssertServingAsync(victim);

    private async Task KillNodeAndAssertServingAsync(int victim)
    {
        var cluster = await shared.HealthyAsync();
        await cluster.PutAtAsync(victim, "before", "kept");
        await cluster.Node(victim).KillAsync();
        await AssertAllLiveNodesServeAsync(cluster);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Node_that_lost_its_state_votes_again_after_recovering_from_its_peers()
    {
        var cluster = await shared.HealthyAsync();
        await cluster.PutAtAsync(2, "before", "kept");
        await cluster.Node(2).KillAsync();
        // Wait until the other nodes report node 2 as unreachable. Otherwise, the stale "voting" status of the killed process
        // could be mistaken for the status of the restarted process.
        await cluster.UntilUnreachableAsync(2);
        cluster.Start(2);
        await cluster.UntilSettledAsync();
        Assert.Contains("Recovery is complete: ", cluster.Node(2).Log, StringComparison.Ordinal);

        // Verify that the vote of the recovered node counts. Without the master, a quorum needs all three remaining nodes.
        await cluster.Node(0).KillAsync();
        await cluster.UntilUnreachableAsync(0);
        await AssertAllLiveNodesServeAsync(cluster);
    }

    internal static async Task AssertAllLiveNodesServeAsync(ProcessCluster cluster)
    {
        foreach (var node in cluster.RunningNodes.ToArray())
        {
            await cluster.AssertAtAsync(node, "before", "kept");
            await cluster.PutAtAsync(node, $"at {node}", $"v{node}");
            foreach (var other in cluster.RunningNodes)
                await cluster.AssertAtAsync(other, $"at {node}", $"v{node}");
        }
        await cluster.Client.PutAsync("client", "v");
        var get = await cluster.RunAsync("get", "client", "--node", cluster.Addresses[cluster.RunningNodes.Last()]);
        Assert.True(get is { ExitCode: 0, Output: "v\n" }, $"{get}");
    }
}
