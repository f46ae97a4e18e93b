using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Simulator;

/// <summary>
/// Tests how many protocol messages an idle cluster sends. Transport and gossip traffic are not simulated, so they are not
/// counted.
/// </summary>
public sealed class IdleClusterTests(ITestOutputHelper output)
{
    private const int TickMs = 250;
    private const int WarmUpSeconds = 10;

    // Long enough for each of 25 cells to resend the cluster map to every other cell once.
    private const int Seconds = 160;

    [Fact, Trait("Category", "Extended")]
    public void Idle_message_rate_per_node_is_about_the_same_with_100_nodes_as_with_16() =>
        Assert.InRange(CountMessagesPerNode(cells: 25), 1, 1.1 * CountMessagesPerNode(cells: 4));

    private long CountMessagesPerNode(int cells)
    {
        var options = new SimOptions
        {
            Cells = new CellOptions { Votes = [.. Enumerable.Repeat<int[]>([2, 1, 1, 1], cells)], StartsSpread = true },
            Shards = 64,
            Clients = 0,
            Fifo = true,
            AllowsReconfiguration = true,
        };
        var simulation = new Simulation(1, options);
        Idle(simulation, WarmUpSeconds);
        var sentBefore = simulation.Network.SentCount;
        Idle(simulation, Seconds);
        var count = (simulation.Network.SentCount - sentBefore) / simulation.NodeCount;
        output.WriteLine($"{simulation.NodeCount} nodes: {count} messages per node in {Seconds} s");
        return count;
    }

    // The simulator skips the ticks of idle nodes, so they are scheduled explicitly.
    private static void Idle(Simulation simulation, int seconds)
    {
        var endMs = simulation.NowMs + (seconds * 1000);
        for (var delayMs = TickMs; delayMs <= seconds * 1000; delayMs += TickMs)
        {
            foreach (var node in simulation.Nodes)
                simulation.Schedule(delayMs, new SimEvent(EventKind.Tick, node.Id, node.Id, null, node.Incarnation));
        }
        simulation.RunUntil(() => simulation.NowMs >= endMs);
    }
}
