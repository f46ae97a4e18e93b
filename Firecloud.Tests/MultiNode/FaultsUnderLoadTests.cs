using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Injects crashes and partitions while concurrent clients run, and checks that the history is linearizable.</summary>
public sealed class FaultsUnderLoadTests(ITestOutputHelper output) : CrashTestKit(output)
{
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public Task No_increment_is_lost_when_a_node_crashes(int victim) =>
        CrashOneAsync(victim, operations: 1200).WaitAsync(Timeout);

    [Fact]
    public Task Cluster_refuses_no_request_during_a_rolling_restart() => RestartEachAsync(rounds: 1, operationsPerRestart: 280);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_refuses_no_request_during_three_rolling_restarts() =>
        RestartEachAsync(rounds: 3, operationsPerRestart: 3000);

    [Fact, Trait("Category", "Extended")]
    public async Task Cluster_refuses_no_request_while_each_node_is_isolated_in_turn()
    {
        await StartClusterAsync(FastAntiEntropy);
        var load = CreateLoad(LiveNodes);

        var result = await load.RunAsync(async () =>
        {
            foreach (var node in LiveNodes)
            {
                int[] others = [.. LiveNodes.Except([node])];
                await load.BurstAsync(140, () => PartitionAsync([node], others));
                await AwaitVotesAsync(node == 0 ? 3 : 4, others);
                await load.BurstAsync(140, () => HealAsync([node], others));
                // Wait before isolating the next node, because losing two nodes at once could break the quorum.
                await AwaitHealthyAsync();
            }
        });

        Assert.True(result is { Done: > 1000, Refused: 0 }, $"{result}");
        await AwaitAllStatusesAsync(s => s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0);
    }

    private async Task RestartEachAsync(int rounds, int operationsPerRestart)
    {
        await StartClusterAsync(WithControlPlane);
        var load = CreateLoad(LiveNodes);

        var result = await load.RunAsync(async () =>
        {
            for (var restart = 0; restart < 4 * rounds; restart++)
            {
                var node = restart % 4;
                await load.BurstAsync(operationsPerRestart, () => CrashAsync(node));
                Start(node);
                await AwaitHealthyAsync();
            }
        });

        Assert.True(result is { Done: > 1000, Refused: 0 }, $"{result}");
    }
}
