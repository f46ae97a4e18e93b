// Kills nodes while Redis clients send pipelined commands. Every response must be correct or must report an unknown outcome.
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp;

[Collection(nameof(SharedCluster))]
[Trait("Category", "Extended")]
public sealed class RespLoadTests(SharedCluster shared, ITestOutputHelper output)
{
    [Fact]
    public async Task History_is_linearizable_when_an_in_process_node_crashes_under_pipelined_load()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var load = new PipelinedLoad(node => cluster.IsUp(node) ? cluster.RespPort(node) : 0, 4, seed);
        output.WriteLine(
            await load.RunAsync(async () =>
            {
                await load.WaitForBatchesAsync(200);
                await cluster.CrashAsync(1);
                await load.WaitForBatchesAsync(400);
            })
        );
    }

    [Fact]
    public async Task History_is_linearizable_when_processes_are_killed_under_light_pipelined_load() =>
        await KillProcessesAsync(await shared.HealthyAsync(), shared.RespPorts, isThrottled: true);

    [Fact]
    [Trait("Category", "Soak")]
    public async Task History_is_linearizable_when_processes_are_killed_under_heavy_pipelined_load()
    {
        var ports = FreePorts.Tcp(4);
        await using var cluster = await ProcessCluster.StartAsync(respPorts: ports);
        await KillProcessesAsync(cluster, ports, isThrottled: false);
    }

    private async Task KillProcessesAsync(ProcessCluster cluster, int[] ports, bool isThrottled)
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var load = new PipelinedLoad(node => cluster.RunningNodes.Contains(node) ? ports[node] : 0, 4, seed, isThrottled);
        output.WriteLine(
            await load.RunAsync(async () =>
            {
                await load.WaitForBatchesAsync(200);
                await cluster.Node(2).KillAsync();
                await load.WaitForBatchesAsync(300);
                cluster.Start(2);
                await cluster.UntilAsync(2, Settling.AllVote);
                await load.WaitForBatchesAsync(200);
                // Kill node 0, which is the master and has two votes.
                await cluster.Node(0).KillAsync();
                await load.WaitForBatchesAsync(300);
            })
        );
    }
}
