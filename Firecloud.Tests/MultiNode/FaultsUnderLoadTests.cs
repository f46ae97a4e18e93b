using System.Globalization;
using Firecloud.TestSupport.Checker;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Injects crashes and partitions while concurrent clients run, and checks that the history is linearizable.</summary>
public sealed class FaultsUnderLoadTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public Task No_increment_is_lost_when_a_node_crashes(int victim) =>
        CrashOneAsync(victim, operations: 1200, maxLatencyMs: 30_000);

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(0)]
    [InlineData(2)]
    public Task No_increment_is_lost_when_a_node_crashes_during_a_long_run(int victim) =>
        CrashOneAsync(victim, operations: 60_000, maxLatencyMs: 8000);

    [Fact]
    public Task Cluster_refuses_no_request_during_a_rolling_restart() => RestartEachAsync(rounds: 1, operationsPerRestart: 280);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_refuses_no_request_during_three_rolling_restarts() =>
        RestartEachAsync(rounds: 3, operationsPerRestart: 3000);

    [Fact]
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

    private async Task CrashOneAsync(int victim, int operations, int maxLatencyMs)
    {
        await StartClusterAsync();
        // Each node has two clients in its own ActorSystem and two that connect over UDP.
        var load = CreateLoad([.. Enumerable.Range(0, 16).Select(i => i < 8 ? LocalClient(i % 4) : RemoteClient(i % 4))]);
        var doneBeforeCrash = 0;

        var result = await load.RunAsync(() => load.BurstAsync(operations, async () =>
            {
                await CrashAsync(victim);
                doneBeforeCrash = load.History.Count(o => o.Response.Outcome == Outcome.Done);
            }));

        Assert.True(result.Done - doneBeforeCrash > 100, $"{result}; {doneBeforeCrash} operations completed before the crash");
        Assert.True(result.LongestMs < maxLatencyMs, $"{result}");
        var counters = load.History.Where(o => o.Kind == OperationKind.Increment).ToLookup(o => o.Key, o => o.Response);
        Assert.NotEmpty(counters);
        foreach (var counter in counters)
        {
            var done = counter.Where(a => a.Outcome == Outcome.Done).Select(a => a.Number).ToList();
            var stored = TextOf(await ExpectDoneAsync(LiveNodes[0], counter.Key, Firecloud.Protocol.Model.Operation.Get));
            var total = int.Parse(stored ?? "0", CultureInfo.InvariantCulture);
            Assert.Distinct(done);
            Assert.InRange(total, done.Count, done.Count + counter.Count(a => a.Outcome == Outcome.Unknown));
        }
    }
}
