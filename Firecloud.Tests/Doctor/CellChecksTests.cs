using Firecloud.Host.Commands.Cluster;
using Firecloud.Host.Doctor;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Server.Web;
using Xunit;

namespace Firecloud.Tests.Doctor;

/// <summary>
/// Tests the doctor command's diagnoses and the progress reports, using fake node statuses for a two-cell cluster.
/// </summary>
public sealed class CellChecksTests
{
    private static readonly CellStatus Zero = CreateCell(0, "a:1", "b:1", "c:1");
    private static readonly CellStatus One = CreateCell(1, "x:1", "y:1", "z:1");
    private static readonly ControlPlaneStatus Control = new("a:2", true, [new("s:1", null, true, true, null)], "y:1", null);
    private static readonly ScaleOutStatus Healthy = new(0, [Zero, One], "running", null, Control) { ClusterId = "c0" };
    private static readonly ScaleOutStatus Empty = Healthy with { Cells = [Zero with { Shards = 4 }, One with { Shards = 0 }] };
    private static readonly ScaleOutStatus NoSpare = Healthy with { ControlPlane = Control with { Nodes = [] } };
    private static readonly ScaleOutStatus Moving = Healthy with
    {
        Cells = [Zero with { Exporting = 2 }, One with { Importing = 2 }],
    };

    private static readonly Dictionary<string, (ScaleOutStatus Map, string Down)> Cases = new()
    {
        ["z:1 The node does not respond"] = (Healthy, "z"),
        ["x:1 No member of cell 1 is serving requests, so its 2 shards"] = (Healthy, "xyz"),
        ["x:1 No member of cell 1 is reachable from a:1, b:1, c:1."] = (
            Healthy with
            {
                Cells = [Zero, One with { Responsive = [] }],
            },
            ""
        ),
        ["x:1 A move of 2 shards in which cell 1 takes part may be stuck"] = (Moving, "xyz"),
        ["x:1 Cell 1 has lost its data."] = (
            Healthy with
            {
                Cells = [Zero, One with { Fault = "Cell 1 has lost its data." }],
            },
            ""
        ),
        ["a:1 The shards are not balanced"] = (Empty, ""),
        ["a:1 The balancer is in the mode 'paused'"] = (Healthy with { Balancer = "paused" }, ""),
        ["a:1 No member has joined the control plane"] = (Healthy with { ControlPlane = null }, ""),
        ["a:1 No node runs the balancer"] = (Healthy with { ControlPlane = Control with { BalancerNode = null } }, ""),
        ["a:1 The cluster has no reachable spare"] = (NoSpare, "z"),
    };

    public static TheoryData<string> Problems { get; } = [.. Cases.Keys];

    [Theory]
    [MemberData(nameof(Problems))]
    public void Doctor_reports_a_problem_of_any_cell(string expected)
    {
        var survey = Survey(Cases[expected].Map, Cases[expected].Down);

        Assert.Contains(ClusterChecks.FindProblems(survey.Nodes, survey.Cells), finding =>
            $"{finding.Address} {finding.Problem}".StartsWith(expected, StringComparison.Ordinal)
        );
    }

    [Fact]
    public void Doctor_reports_nothing_for_healthy_cells_even_during_a_move_or_without_a_spare() =>
        Assert.All([Survey(Healthy), Survey(Moving), Survey(NoSpare)], survey =>
            Assert.Empty(ClusterChecks.FindProblems(survey.Nodes, survey.Cells))
        );

    [Fact]
    public void Survey_ignores_the_map_of_a_node_of_another_cluster()
    {
        var other = CreateCell(0, "q:1");
        var foreign = CreateStatus(Healthy with { Cells = [other] }, other, "q:1") with { Cluster = "other", Epoch = 9 };

        var survey = ClusterSurvey.FromResults(["b:1", "q:1"], [.. Survey(Healthy).Nodes, new("q:1", foreign, 0, 0)]);

        Assert.Equal(2, survey.Cells!.Cells.Count);
        Assert.Equal("q:1", Assert.Single(ClusterChecks.FindFaults(survey.Nodes, survey.Cells)).Address);
    }

    [Theory]
    [InlineData("", "The node is not serving")]
    [InlineData("z", "The node is not responding.")]
    public void Doctor_does_not_advise_removing_a_replacement_node_after_its_cell_loses_all_data(string down, string expected)
    {
        var initial = CreateCell(1, "x:1", "y:1", "replaced:1");
        var nodes = Survey(Healthy, down).Nodes.Select(node => One.Members.Contains(node.Node) ? Wipe(node) : node);

        var survey = ClusterSurvey.FromResults(["b:1"], [.. nodes]);

        var finding = Assert.Single(ClusterChecks.FindFaults(survey.Nodes, survey.Cells), found => found.Address == "z:1");
        Assert.StartsWith(expected, finding.Problem, StringComparison.Ordinal);

        NodeProbeResult Wipe(NodeProbeResult node)
        {
            var cell = node.Node == "z:1" ? One : initial;
            var status = CreateStatus(new ScaleOutStatus(1, [cell], "running", null, null), cell, node.Node);
            return node.Status is null ? node : node with { Status = status with { Cluster = null, Serving = false } };
        }
    }

    [Fact]
    public void Adding_a_cell_completes_only_when_it_has_its_share_of_the_shards()
    {
        var progress = CreateProgress(isRemoval: false);

        Assert.Equal(ChangeState.Pending, Evaluate(progress, Healthy with { Cells = [Zero with { Shards = 4 }] }).State);
        Assert.Equal(ChangeState.Pending, Evaluate(progress, Empty).State);
        Assert.Contains(
            "Cell 0 has copied 25 %",
            Evaluate(progress, Moving with { ExportProgress = 0.25 }).Detail,
            StringComparison.Ordinal
        );
        Assert.Equal(ChangeState.Pending, Evaluate(progress, Healthy, down: "abc").State);
        Assert.Equal(ChangeState.Completed, Evaluate(progress, Healthy).State);
        Assert.Equal(
            ChangeState.Abandoned,
            Evaluate(progress, Healthy with { Cells = [Zero, One with { State = "draining" }] }).State
        );
    }

    [Fact]
    public void Cell_removal_completes_only_when_cell_0_no_longer_lists_the_cell()
    {
        var removed = Healthy with { Cells = [Zero with { Shards = 4 }] };

        Assert.Equal(ChangeState.Pending, Evaluate(CreateProgress(isRemoval: true), Empty).State);
        Assert.Equal(ChangeState.Pending, Evaluate(CreateProgress(isRemoval: true, revision: 1), removed).State);
        Assert.Equal(ChangeState.Completed, Evaluate(CreateProgress(isRemoval: true), removed).State);
    }

    [Fact]
    public void Cell_removal_is_refused_when_a_cell_with_shards_is_not_serving()
    {
        Assert.StartsWith(
            "No member of cell 1 is serving",
            Survey(Healthy, "xyz").Cells!.CheckRemoval(1),
            StringComparison.Ordinal
        );
        Assert.Null(Survey(Healthy, "z").Cells!.CheckRemoval(1));
        Assert.Null(Survey(Empty, "xyz").Cells!.CheckRemoval(1));
    }

    [Fact]
    public void Progress_report_lists_every_reason_for_a_delay()
    {
        var stuck = Empty with { Balancer = "paused", ControlPlane = Control with { Decision = "It waits." } };

        Assert.Matches(
            "^Cell 1 serves 0 of 4 shards.*Cell 1 is not healthy, because z:1 is not responding.*'paused'.*It waits.$",
            Evaluate(CreateProgress(isRemoval: false), stuck, down: "z").Detail
        );
        Assert.Equal("none of its members is serving requests", Survey(Healthy, "xyz").Cells!.Cells[1].Fault);
        Assert.Empty(Survey(Healthy with { ControlPlane = stuck.ControlPlane }).Cells!.DescribeActivity());
    }

    [Fact]
    public void Status_page_reports_cell_changes_as_events()
    {
        var lost = Empty with
        {
            Cells = [Zero, One with { State = "draining", Shards = 1, Responsive = ["x:1"] }],
            Balancer = "paused",
        };
        var single = Healthy with { Cells = [Zero] };

        Assert.Equal(["Cell 1 was added."], Describe(single, Healthy));
        Assert.Equal(["Cell 1 was removed."], Describe(Healthy, single));
        Assert.Equal(
            [
                "Cell 1 is draining.",
                "Cell 1 now serves 1 shards.",
                "No quorum of cell 1 is reachable.",
                "The mode of the balancer changed to 'paused'.",
            ],
            Describe(Healthy, lost)
        );

        static IEnumerable<string> Describe(ScaleOutStatus before, ScaleOutStatus after) =>
            StatusChanges.Describe(CreateStatus(before, Zero, "a:1"), CreateStatus(after, Zero, "a:1")).Select(e => e.Text);
    }

    [Fact]
    public void Status_page_reports_only_a_restart_and_its_actual_time_after_a_long_polling_gap()
    {
        var before = CreateStatus(Healthy, Zero, "a:1") with { UptimeMs = 900_000 };
        var after = before with { UptimeMs = 40_000, Serving = false };

        var restart = Assert.Single(StatusChanges.GetEvents("a:1", (0, before), (100_000, after)));

        Assert.Equal((60_000, "The node restarted."), (restart.AtMs, restart.Text));
    }

    private static CellProgress CreateProgress(bool isRemoval, uint revision = 0) =>
        new(
            1,
            isRemoval,
            new ConfigurationRecord(new Configuration([new Member("a", 1)], new Votes([1]), 4)) { Revision = revision }
        );

    private static ChangeProgress Evaluate(CellProgress progress, ScaleOutStatus map, string down = "") =>
        progress.Evaluate(Survey(map, down).Cells!);

    private static CellStatus CreateCell(int id, params string[] members) =>
        new(id, "active", members, [.. members.Select(_ => 1)], members, 2, 0, 0);

    // The nodes whose host names appear in the last argument do not respond.
    private static ClusterSurvey Survey(ScaleOutStatus map, string down = "") =>
        ClusterSurvey.FromResults(
            ["b:1"],
            [
                .. map.Cells.SelectMany(
                    cell => cell.Members,
                    (cell, node) =>
                        new NodeProbeResult(
                            node,
                            down.Contains(node[0], StringComparison.Ordinal) ? null : CreateStatus(map, cell, node),
                            0,
                            0
                        )
                ),
            ]
        );

    private static NodeStatus CreateStatus(ScaleOutStatus map, CellStatus cell, string address) =>
        new()
        {
            Node = cell.Members.ToList().IndexOf(address),
            Address = address,
            State = "voting",
            Cluster = $"c{cell.Id}",
            Epoch = 1,
            Shards = 4,
            VotesReachable = 3,
            VotesNeeded = 2,
            Serving = true,
            Members =
            [
                .. cell.Members.Select((m, i) => new MemberStatus(i, m, 1, false, true, true, false, "direct", true, 0, null)),
            ],
            Counters = new Dictionary<string, long>(),
            ScaleOut = map with { Cell = cell.Id },
        };
}
