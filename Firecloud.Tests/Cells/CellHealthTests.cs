using Akka.Event;
using Firecloud.Host.Doctor;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.Tests.MultiNode;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests how nodes and the doctor command report a cell that is suspended or whose state contradicts the cluster map.
/// </summary>
public sealed class CellHealthTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public void Cluster_map_comparison_reports_contradictions_but_not_a_map_that_is_merely_newer_or_older()
    {
        var map = SampleMaps.CreateMap(cells: 2);
        var moved = map.Seal([3], target: 1, epoch: 5);

        Assert.Null(CellComparison.Compare(map, 1, new Placement(1, moved)).Fault);
        Assert.Null(CellComparison.Compare(moved, 1, new Placement(1, map)).Fault);
        Assert.Contains("Cell 0 and cell 1 both claim shard 3", CellComparison.Compare(moved, 0, new Placement(0, map)).Fault);
        Assert.Contains("another cluster", CellComparison.Compare(map, 0, new Placement(0, map with { ClusterId = 99 })).Fault);
        Assert.Contains("run as cell 0", CellComparison.Compare(map, 1, new Placement(0, map)).Fault);
        Assert.Contains(
            "incarnation 9",
            CellComparison.Compare(map.With(map.Cells[1] with { Incarnation = 9 }), 1, new Placement(1, map)).Fault
        );
    }

    [Theory, Trait("Category", "Extended")]
    [InlineData(0, "The members of cell 0 run another cluster")]
    [InlineData(1, "Cell 1 has lost its data")]
    public async Task Other_cell_logs_and_diagnoses_a_cell_that_restarts_without_its_state(int cell, string reason)
    {
        await StartClusterAsync(TestCells.FastMoves, spares: 4);
        await Cluster.AddCellAsync(1);
        await Cluster.StartMoveAsync(new ShardMove(0, 1, [(ClusterMap.PinnedShard + 1) % 256]));
        await Cluster.UntilMovesFinishedAsync();
        var (observer, log) = (TestCells.GetNodes(1 - cell)[0], CreateTestProbe());
        Cluster.System(observer).EventStream.Subscribe(log, typeof(Warning));

        await CrashAsync(TestCells.GetNodes(cell));
        foreach (var node in TestCells.GetNodes(cell))
        {
            if (cell == 0)
                Cluster.StartNode(node, "firecloud.cluster-id = \"\"");
            else
                Cluster.StartCellNode(node);
        }

        await log.FishForMessageAsync<Warning>(
            w => $"{w.Message}".Contains($"Cell {cell} is unavailable. {reason}", StringComparison.Ordinal),
            Timeout
        );
        await EventuallyAsync(async () =>
        {
            var statuses = await Task.WhenAll(LiveNodes.Select(node => Cluster.Node(node).StatusAsync(Timeout)));
            foreach (var seed in statuses)
            {
                var survey = ClusterSurvey.FromResults(
                    [seed.Address],
                    [.. statuses.Select(s => new NodeProbeResult(s.Address, s, 0, 0))]
                );
                Assert.Contains(ClusterChecks.FindFaults(survey.Nodes, survey.Cells), f =>
                    f.Problem.StartsWith(reason, StringComparison.Ordinal)
                );
            }
        });
    }
}
