// Checks that mixed pipelines are strictly serializable and take effect in the order in which each connection sent them.
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class ProgramOrderTests(ITestOutputHelper output)
{
    // Short timeouts make requests end as refused or unknown while a fault lasts.
    private const string ShortTimeouts = "firecloud { request-timeout = 1 s, advanced.gateway.attempt-timeout = 400 ms }";
    private const string LongTimeout = "firecloud.request-timeout = 60 s";

    private static readonly int[] Nodes = [0, 1, 2, 3];

    // The port of each node, or 0 while the node is down. Another test may reuse the port of a crashed node.
    private readonly int[] _ports = new int[Nodes.Length];

    [Fact]
    public Task Pipelines_take_effect_in_order_when_the_cluster_is_healthy() => RunHealthyAsync(pipelines: 600);

    [Fact, Trait("Category", "Extended")]
    public Task Pipelines_take_effect_in_order_when_nodes_crash() => RunWithFaultAsync(CrashAsync, [2, 0], pipelines: 60);

    [Fact, Trait("Category", "Extended")]
    public Task Pipelines_take_effect_in_order_when_nodes_are_isolated() =>
        RunWithFaultAsync(IsolateAsync, [1, 2, 0], pipelines: 60);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Pipelines_take_effect_in_order_during_a_long_healthy_run() => RunHealthyAsync(pipelines: 20_000);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Pipelines_take_effect_in_order_when_each_node_crashes_repeatedly() =>
        RunWithFaultAsync(CrashAsync, [.. Nodes, .. Nodes, .. Nodes], pipelines: 300);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Pipelines_take_effect_in_order_when_each_node_is_isolated_repeatedly() =>
        RunWithFaultAsync(IsolateAsync, [.. Nodes, .. Nodes, .. Nodes], pipelines: 300);

    private static async Task IsolateAsync(InProcessCluster cluster, MixedPipelineLoad load, int node, int pipelines)
    {
        int[] others = [.. Nodes.Except([node])];
        await load.BurstAsync(pipelines, () => cluster.PartitionAsync([node], others));
        await cluster.UntilUnreachableAsync(node);
        // For even-numbered nodes, let the blocked requests time out before the partition heals. For odd-numbered nodes, heal the
        // partition immediately, so that those requests can still complete.
        if (node % 2 == 0)
            await load.UntilIdleAsync();
        await load.BurstAsync(pipelines, () => cluster.PartitionAsync([node], others, heal: true));
    }

    private async Task CrashAsync(InProcessCluster cluster, MixedPipelineLoad load, int node, int pipelines)
    {
        await load.BurstAsync(pipelines, () =>
        {
            Volatile.Write(ref _ports[node], 0);
            return cluster.CrashAsync(node);
        });
        await load.BurstAsync(pipelines, async () =>
        {
            cluster.StartNode(node);
            Volatile.Write(ref _ports[node], (await cluster.StartRespServerAsync(node)).Address.Port);
        });
    }

    private async Task RunHealthyAsync(int pipelines)
    {
        var result = await RunAsync(LongTimeout, (_, load) => load.BurstAsync(pipelines));

        Assert.True(result is { Refused: 0, Unknown: 0 }, $"{result}");
    }

    private Task<MixedLoadResult> RunWithFaultAsync(
        Func<InProcessCluster, MixedPipelineLoad, int, int, Task> fault,
        int[] victims,
        int pipelines
    ) => RunAsync(ShortTimeouts, async (cluster, load) =>
        {
            foreach (var victim in victims)
            {
                await fault(cluster, load, victim, pipelines);
                foreach (var node in Nodes)
                    await cluster.UntilAsync(node, Settling.AllVote);
            }
        });

    private async Task<MixedLoadResult> RunAsync(string settings, Func<InProcessCluster, MixedPipelineLoad, Task> scenario)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", settings, []);
        foreach (var node in Nodes)
            _ports[node] = cluster.RespPort(node);
        var load = new MixedPipelineLoad(node => Volatile.Read(ref _ports[node]), Nodes.Length, Environment.TickCount);
        var result = await load.RunAsync(() => scenario(cluster, load));
        output.WriteLine($"{result}");
        return result;
    }
}
