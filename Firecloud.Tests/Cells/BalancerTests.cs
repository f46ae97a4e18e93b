using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests the decisions of the balancer. Member S of cell C has the address cC:S+1, and all shards start in cell 0.
/// </summary>
public sealed class BalancerTests
{
    private const int ReplaceAfterMs = 1000;
    private const int MoveIntervalMs = 100;
    private static readonly string[] MemberZones = ["a", "b", "b", "c"];

    private readonly HashSet<string> _missedByCell = [];
    private readonly HashSet<string> _missedByAkka = [];
    private readonly List<InventoryNode> _spares = [];
    private BalancerHistory _history = new(ReplaceAfterMs, MoveIntervalMs);
    private ClusterMap _map = CreateMap(cells: 1);
    private Func<NodeStatus, NodeStatus> _change = status => status;
    private long _nowMs;

    [Fact]
    public void Balancer_contacts_no_node_and_reports_nothing_when_the_cluster_is_healthy()
    {
        Assert.Empty(Survey().GetCellsToAsk());
        Assert.Null(Plan().Decision);
    }

    [Fact]
    public void Balancer_reports_that_a_failed_member_cannot_be_replaced_when_there_is_no_spare()
    {
        Fail("c0:2");

        Assert.Contains("cannot be replaced, because there is no spare", Plan().Decision);
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void Member_is_not_replaced_when_only_one_failure_detector_reports_it_unreachable(bool byCell, bool byAkka)
    {
        AddSpare("s:1");
        _missedByCell.UnionWith(byCell ? ["c0:2"] : []);
        _missedByAkka.UnionWith(byAkka ? ["c0:2"] : []);

        Assert.Empty(PlanAfterWaiting().Actions);
    }

    [Fact]
    public void Member_is_replaced_only_after_it_has_been_missing_without_interruption()
    {
        AddSpare("s:1");
        Fail("c0:2");
        Plan();
        _missedByCell.Clear();
        Plan(afterMs: ReplaceAfterMs - 1);
        Fail("c0:2");

        Assert.Contains("replace-after", Plan(afterMs: 1).Decision);
        Assert.Empty(Plan(afterMs: ReplaceAfterMs - 1).Actions);
        Assert.Equal(new MemberRequest(MembershipCommand.Replace, "c0:2", "s:1"), Plan(afterMs: 1).Actions.Single().Command);
    }

    [Theory]
    [InlineData("c0:1", "b", 1000, "zone b would then hold a quorum")]
    [InlineData("c0:4", "a", 1000, "zone a would then hold a quorum")]
    [InlineData("c0:4", "c", 999, "no spare has free disk space")]
    public void Unsuitable_spare_is_refused_with_the_reason(string failed, string zone, long freeBytes, string reason)
    {
        _change = status => status with { Store = status.Store! with { SizeBytes = 500 } };
        AddSpare("s:1", zone, freeBytes);
        Fail(failed);

        var plan = PlanAfterWaiting();
        AddSpare("s:2", "d", 1000);

        Assert.Empty(plan.Actions);
        Assert.Contains(reason, plan.Decision);
        Assert.Equal(new MemberRequest(MembershipCommand.Replace, failed, "s:2"), Plan().Actions.Single().Command);
    }

    [Fact]
    public void Spare_is_never_given_to_two_cells()
    {
        _map = CreateMap(cells: 2);
        AddSpare("s:1");
        Fail("c0:2", "c1:2");

        var plan = PlanAfterWaiting();
        Assert.Contains("there is no spare node", plan.Decision);
        _history.OnCompleted(Assert.Single(plan.Actions), reply: null);
        Assert.Empty(Plan(afterMs: MoveIntervalMs).Actions);

        // A restarted balancer must see that the pending membership change of cell 0 already uses the spare.
        _history = new BalancerHistory(ReplaceAfterMs, MoveIntervalMs);
        _change = status => status.ScaleOut!.Cell == 0 ? status with { Goal = "c0:1=2, s:1=1, c0:3=1, c0:4=1" } : status;
        Assert.Empty(PlanAfterWaiting().Actions);
    }

    [Fact]
    public void Cell_refuses_a_member_of_another_cell()
    {
        _map = CreateMap(cells: 2);
        var record = new ConfigurationRecord(_map.Cells[0].Configuration.WithPlacement(new Placement(0, _map)));

        var change = MemberChange.Plan(record, new MemberRequest(MembershipCommand.Replace, "c0:2", "c1:1"), [0, 2, 3]);

        Assert.Null(change.Record);
        Assert.Contains("already a member of cell 1", change.Message);
    }

    [Theory]
    [InlineData((byte)BalancerMode.DryRun, "dry run")]
    [InlineData((byte)BalancerMode.Paused, "paused")]
    public void Balancer_only_reports_its_plan_unless_it_is_running(byte mode, string text)
    {
        _map = CreateMap(cells: 2) with { Balancer = (1, (BalancerMode)mode) };

        var plan = Plan();

        Assert.Empty(plan.Actions);
        Assert.Contains(text, plan.Decision);
        Assert.Contains("move 128 shards from cell 0 to cell 1", plan.Decision);
    }

    [Fact]
    public void Shards_do_not_move_to_a_cell_that_is_unhealthy_or_too_small()
    {
        _map = CreateMap(cells: 4);
        Fail("c1:3");
        _change = status =>
            status with
            {
                Store = new StoreStatus("disk", "", status.Address == "c2:4" ? 127 : 128, false, []) { SizeBytes = 256 },
            };

        var plan = Plan();

        Assert.Equal(3, ((CellRequest)plan.Actions.Single().Command).Cell);
        Assert.Contains("Cell 1 cannot send or receive shards", plan.Decision);
        Assert.Contains("c2:4 has less free disk space", plan.Decision);
    }

    [Fact]
    public void Cell_that_is_erasing_moved_shards_can_send_shards_but_cannot_receive_any()
    {
        _map = CreateMap(cells: 2);
        List<string> erasing = ["c0:1", "c1:3"];
        var backlog = new Dictionary<string, long> { [Backlog.RecordsToErase.Counter] = 1 };
        _change = status => erasing.Contains(status.Address) ? status with { Counters = backlog } : status;

        var plan = Plan();

        Assert.Empty(plan.Actions);
        Assert.Contains("Cell 1 cannot receive shards until c1:3 has erased", plan.Decision);

        erasing.Remove("c1:3");

        Assert.Equal(1, ((CellRequest)Plan().Actions.Single().Command).Cell);
    }

    [Fact]
    public void Refused_command_is_reported_and_repeated_after_the_move_interval()
    {
        _map = CreateMap(cells: 2);
        _history.OnCompleted(Plan().Actions.Single(), new AdminReply(false, "The reason."));

        var plan = Plan(afterMs: MoveIntervalMs - 1);

        Assert.Empty(plan.Actions);
        Assert.Contains("The reason.", plan.Decision);
        Assert.Single(Plan(afterMs: 1).Actions);
    }

    [Fact]
    public void Balancer_replaces_members_and_drains_cells_in_a_thousand_node_cluster()
    {
        const int Cells = 250;
        _map = CreateMap(Cells, shards: 1000);
        _map = _map with
        {
            Shards =
            [
                .. Enumerable.Range(0, 1000).Select(s => new ShardLocation(s == ClusterMap.PinnedShard ? 0 : s % Cells, 1)),
            ],
        };
        foreach (var cell in _map.Cells.TakeLast(50).ToArray())
            _map = _map.With(cell with { State = CellState.Draining });
        for (var i = 0; i < 20; i++)
        {
            Fail($"c{i}:2");
            AddSpare($"s:{i}");
        }

        var commands = PlanAfterWaiting().Actions.Select(action => action.Command);
        Assert.Equal(20, commands.OfType<MemberRequest>().DistinctBy(request => request.Address).Count());
        _missedByCell.Clear();
        _missedByAkka.Clear();
        for (var round = 0; Plan() is { Decision: not null } plan; round++)
        {
            Assert.InRange(round, 0, 5);
            foreach (var (source, move) in plan.Actions.Select(action => (action.Cell, (CellRequest)action.Command)))
                _map = _map.Seal(move.Shards, move.Cell, (uint)round + 2).Release(source);
        }

        Assert.All(_map.Cells, cell => Assert.Equal(cell.State == CellState.Active ? 5 : 0, _map.GetShards(cell.Id).Count()));
    }

    private static ClusterMap CreateMap(int cells, int shards = 256) =>
        new(
            1,
            [
                .. Enumerable
                    .Range(0, cells)
                    .Select(id => new Cell(
                        id,
                        CellState.Active,
                        new Configuration(
                            [.. Enumerable.Range(1, 4).Select(port => new Member($"c{id}", port))],
                            new Votes([2, 1, 1, 1]),
                            shards
                        )
                    )),
            ],
            [.. Enumerable.Repeat(ShardLocation.Initial, shards)]
        );

    private void AddSpare(string address, string? zone = null, long? freeBytes = null) =>
        _spares.Add(new InventoryNode(address, zone, Spare: true, Reachable: true, freeBytes));

    private void Fail(params string[] members)
    {
        _missedByCell.UnionWith(members);
        _missedByAkka.UnionWith(members);
    }

    private BalancerPlan PlanAfterWaiting()
    {
        Plan();
        return Plan(ReplaceAfterMs);
    }

    private BalancerPlan Plan(long afterMs = 0)
    {
        var survey = Survey();
        _history.Observe(survey, _nowMs += afterMs);
        return new Balancer(survey, _history).Plan();
    }

    private BalancerSurvey Survey()
    {
        var members = _map.LiveCells.SelectMany(cell => cell.Members);
        InventoryNode[] inventory =
        [
            .. members.Select(m => new InventoryNode(
                $"{m}",
                MemberZones[m.Port - 1],
                false,
                !_missedByAkka.Contains($"{m}"),
                null
            )),
            .. _spares,
        ];
        return new BalancerSurvey(
            _map,
            inventory,
            new BalancerSurvey(_map, inventory, []).GetCellsToAsk().SelectMany(GetStatuses)
        );
    }

    private IEnumerable<NodeStatus> GetStatuses(Cell cell)
    {
        MemberStatus[] members =
        [
            .. cell.Members.Select(
                (m, i) => new MemberStatus(i, $"{m}", 1, false, !_missedByCell.Contains($"{m}"), true, false, null, true, 0, null)
            ),
        ];
        var own = new CellStatus(cell.Id, "active", [], [], [], _map.GetShards(cell.Id).Count(), 0, 0);
        return members
            .Where(member => member.Reachable)
            .Select(member =>
                _change(
                    new NodeStatus
                    {
                        Node = member.Node,
                        Address = member.Address,
                        State = "voting",
                        Epoch = 1,
                        Shards = _map.Shards.Count,
                        VotesReachable = 5,
                        VotesNeeded = 3,
                        Serving = true,
                        Members = members,
                        Counters = new Dictionary<string, long>(),
                        Store = new StoreStatus("memory", null, -1, false, []),
                        ScaleOut = new ScaleOutStatus(cell.Id, [own], "running", null, null),
                    }
                )
            );
    }
}
