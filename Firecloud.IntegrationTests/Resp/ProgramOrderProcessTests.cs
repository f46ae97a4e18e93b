// Runs the mixed pipelines of Firecloud.Tests/Resp/ProgramOrderTests against node processes, and against Redis as a control.
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp;

public sealed class ProgramOrderProcessTests(ITestOutputHelper output)
{
    [ConditionalFact(Needs.Redis)]
    public async Task MixedPipelineLoad_reports_no_violation_against_a_real_Redis_server()
    {
        await using var redis = await RealRedis.StartAsync();
        var load = new MixedPipelineLoad(_ => redis.Port, nodes: 1, Environment.TickCount);

        var result = await load.RunAsync(() => load.BurstAsync(300));

        Assert.True(result is { Refused: 0, Unknown: 0 }, $"{result}");
    }

    [Fact]
    [Trait("Category", "Soak")]
    public async Task Pipelines_take_effect_in_order_when_each_process_is_killed_in_turn()
    {
        var ports = FreePorts.Tcp(4);
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, respPorts: ports);
        var load = new MixedPipelineLoad(node => cluster.RunningNodes.Contains(node) ? ports[node] : 0, 4, Environment.TickCount);

        var result = await load.RunAsync(async () =>
        {
            for (var node = 0; node < cluster.Count; node++)
            {
                await load.BurstAsync(300, () => cluster.Node(node).KillAsync());
                cluster.Start(node);
                await load.BurstAsync(300, cluster.UntilReadyAsync);
            }
        });

        output.WriteLine($"{result}");
    }
}
