using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that the cluster keeps serving when node processes are killed and restarted.</summary>
[Collection(nameof(SharedCluster))]
public sealed class FailureTests(SharedCluster shared)
{
    [Fact]
    public Task Live_nodes_serve_after_a_non_master_node_is_killed() => KillAndServeAsync(victim: 3);

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(1)]
    [InlineData(2)]
    public Task With_one_node_killed_every_live_node_serves(int victim) => KillAndServeAsync(victim);

    private async Task KillAndServeAsync(int victim)
    {
        var cluster = await shared.HealthyAsync();
        await cluster.PutAtAsync(victim, "before", "kept");
        await cluster.Node(victim).KillAsync();
        await ServesEverywhereAsync(cluster);
    }

    [Fact]
    public async Task A_node_that_comes_back_without_its_memory_gets_it_from_the_others_and_votes_again()
    {
        var cluster = await shared.HealthyAsync();
        await cluster.PutAtAsync(2, "before", "kept");
        await cluster.Node(2).KillAsync();
        // Without this wait, a stale status of the previous incarnation could be mistaken for the restarted node voting.
        await cluster.UntilSilentAsync(2);
        cluster.Start(2);
        foreach (var node in cluster.Up.ToArray())
            await cluster.UntilAsync(node, s => s.Members.All(m => m is { Reachable: true, Voting: true }));
        Assert.Contains("Recovery is complete: ", cluster.Node(2).Log, StringComparison.Ordinal);

        // Verify that the vote of the recovered node counts. Without the master, a quorum needs all three remaining nodes.
        await cluster.Node(0).KillAsync();
        await cluster.UntilSilentAsync(0);
        await ServesEverywhereAsync(cluster);
    }

    internal static async Task ServesEverywhereAsync(ProcessCluster cluster)
    {
        foreach (var node in cluster.Up.ToArray())
        {
            await cluster.AssertAtAsync(node, "before", "kept");
            await cluster.PutAtAsync(node, $"at {node}", $"v{node}");
            foreach (var other in cluster.Up)
                await cluster.AssertAtAsync(other, $"at {node}", $"v{node}");
        }
        Assert.True((await cluster.Client.PutAsync("client", "v")).IsDone);
        var get = await cluster.RunAsync("get", "client", "--node", cluster.Addresses[cluster.Up.Last()]);
        Assert.True(get is { ExitCode: 0, Output: "v\n" }, $"{get}");
    }
}
