// Simulates clusters of several cells (replica groups) with fixed seeds. MutantTests runs these simulations with injected bugs.
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class MoveSimulationTests
{
    private const int Runs = 400;

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_when_shards_move()
    {
        var moves = 0;
        for (var seed = 0ul; seed < Runs; seed++)
        {
            var result = new Simulation(seed, MoveSwarms.Mixed).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            moves += result.Simulation.Cells!.Invariants.MoveCount;
        }
        Assert.InRange(moves, Runs / 2, int.MaxValue);
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_when_cells_lose_their_state()
    {
        var losses = 0;
        for (var seed = 0ul; seed < Runs / 2; seed++)
        {
            var result = new Simulation(seed, MoveSwarms.Losses).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            losses += result.Simulation.Cells!.Losses.Count;
        }
        Assert.InRange(losses, Runs / 4, int.MaxValue);
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_when_several_cells_log_commits()
    {
        var coverage = new TransactionCoverage();
        for (var seed = 0; seed < Runs / 4; seed++)
        {
            var result = new Simulation((ulong)seed, CellLogSwarms.All[seed % CellLogSwarms.All.Count]).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
            coverage.Add(result.Simulation);
        }
        string[] events = ["logged commits outside cell 0", "pauses with commits", "lost cells"];
        Assert.All(events, name => Assert.InRange(coverage.Counts[name], 10, long.MaxValue));
    }

    [Theory, InlineData(0), InlineData(2)]
    public void Idle_node_or_client_records_the_current_time_when_another_cell_becomes_unreachable(int endpoint)
    {
        const int IdleMs = 10_000;
        int[] votes = [1];
        var cells = new CellOptions { Votes = [votes, votes], DrainsLastCell = true };
        var simulation = new Simulation(
            0,
            new SimOptions
            {
                Shards = 2,
                Clients = 1,
                Cells = cells,
            }
        );
        simulation.Schedule(IdleMs, new SimEvent(EventKind.CellStep, 0, 0, (Action)simulation.Nodes[1].Crash, -1));
        simulation.RunUntil(() => !simulation.Nodes[1].IsUp);

        simulation.ExchangeHeartbeats(simulation.Endpoints[endpoint]);

        var route = simulation.Endpoints[endpoint].Gateway!.Router.GetRoute(simulation.Cells!.Map.Cells[1]);
        Assert.Equal(IdleMs, route.QuorumLostMs);
    }

    [Fact]
    public void Simulation_starts_the_final_operations_only_after_a_stalled_sync_has_completed()
    {
        var control = Enumerable
            .Range(0, Runs)
            .Select(seed => new Simulation((ulong)seed, MoveSwarms.Short).Run().Simulation)
            .First(run => run.Cells!.Operator.IsFinished);
        var (stalled, stallMs) = (new Simulation(control.Seed, control.Swarm), control.NowMs + 1000);
        stalled.Nodes[0].Pause(stallMs);
        stalled.Nodes[0].Resume();
        var result = stalled.Run();
        Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        Assert.InRange(stalled.NowMs, stallMs, long.MaxValue);
    }

    [Fact, Trait("Category", "Extended")]
    public void Simulation_finds_no_violation_when_a_whole_cell_fails()
    {
        for (var seed = 0ul; seed < 200; seed++)
        {
            var result = new Simulation(seed, OutageSwarms.All[(int)seed % 2]).Run();
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    [Fact, Trait("Category", "Extended")]
    public void Cluster_is_balanced_and_needs_no_more_messages_per_operation_when_it_grows_to_100_nodes()
    {
        var (one, three, large) = (ScaleRun.Measure(1), ScaleRun.Measure(3), ScaleRun.Measure(25));
        Assert.Equal(100, large.Nodes);
        Assert.InRange(large.Imbalance, 0, 0.15);
        Assert.InRange(three.MessagesPerOperation / one.MessagesPerOperation, 0.95, 1.05);
        Assert.InRange(large.MessagesPerOperation / one.MessagesPerOperation, 0.95, 1.05);
    }
}
