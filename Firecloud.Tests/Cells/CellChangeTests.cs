using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>Tests the admin commands that change the cluster map, and the planning of shard moves.</summary>
public sealed class CellChangeTests
{
    [Fact]
    public void Enable_command_creates_the_cluster_map_in_the_same_epoch_and_requires_a_cluster_ID()
    {
        var (record, enable) = (new ConfigurationRecord(Make.Configuration(Shards)), new CellRequest(CellCommand.Enable));

        var next = CellChange.Plan(record, enable, ClusterId).Record!;

        Assert.Equal((1u, 1u, ClusterId), (next.Configuration.Epoch, next.Revision, next.Configuration.Placement!.Map.ClusterId));
        Assert.Null(CellChange.Plan(record, enable, clusterId: 0).Record);
    }

    [Fact]
    public void Adding_a_cell_can_reuse_the_nodes_but_not_the_ID_of_a_removed_cell()
    {
        var map = Execute(CreateMap().WithState(1, CellState.Removed), Add(GetMembers(1)));

        Assert.Equal(2, map.FindCell(GetMembers(1)[0])!.Id);
    }

    [Fact]
    public void SetBalancer_Drain_and_Move_commands_update_the_cluster_map()
    {
        var pause = new CellRequest(CellCommand.SetBalancer) { Mode = BalancerMode.Paused };

        Assert.Equal((1u, BalancerMode.Paused), Execute(CreateMap(), pause).Balancer);
        Assert.Equal(CellState.Draining, Execute(CreateMap(), Drain(1)).Cells[1].State);
        Assert.Equal(new(1, 2, ShardLocation.Initial), Execute(CreateMap(), Move(1, MovedShard, MovedShard)).Shards[MovedShard]);
    }

    [Fact]
    public void Invalid_commands_are_refused_with_the_reason()
    {
        var map = CreateMap();

        AssertRefused(map, Add(GetMembers(2)[..3]), "needs 4 different nodes");
        AssertRefused(map, Add([.. GetMembers(2)[..3], GetMembers(2)[0]]), "needs 4 different nodes");
        AssertRefused(map, Add([.. GetMembers(2)[..3], GetMembers(1)[0]]), "already a member of cell 1");
        AssertRefused(CreateMap(cells: Shards), Add(GetMembers(9)), "another cell would receive none");
        AssertRefused(map, Add(GetMembers(2)), "Send the command to a member of cell 0", cell: 1);
        AssertRefused(CreateMap(cells: 1), Drain(0), "the last cell");
        AssertRefused(map, Drain(0), "cannot be removed");
        AssertRefused(map.WithState(1, CellState.Removed), Drain(1), "Cell 1 does not exist");
        AssertRefused(map, Move(2, MovedShard), "Cell 2 does not exist");
        AssertRefused(map, Move(0, MovedShard), "cannot receive");
        AssertRefused(map.WithState(1, CellState.Draining), Move(1, MovedShard), "cannot receive");
        AssertRefused(CreateSealedMap(), Move(1, (MovedShard + 1) % Shards), "unfinished move");
        AssertRefused(CreateSealedMap(), Move(0, MovedShard), "unfinished move", cell: 1);
        AssertRefused(map, Move(1), "no shards");
        AssertRefused(map.With(map.Cells[1] with { Incarnation = 0 }), Move(1, MovedShard), "has not started");
        AssertRefused(map, new CellRequest(CellCommand.AcceptLoss), "has not lost its data");
        AssertRefused(map, new CellRequest(CellCommand.StartRestore) { Cell = 1 }, "a member of cell 1");
        AssertRefused(map, Move(1, -1), "does not serve shard -1");
        AssertRefused(map, Move(1, Shards), "does not serve shard 4");
        AssertRefused(map, Move(0, MovedShard), "does not serve", cell: 1);
        AssertRefused(map, Move(1, PinnedShard), "cannot move");
    }

    [Theory]
    [InlineData(2, 2)]
    [InlineData(3, 16)]
    [InlineData(25, 256)]
    public void Balance_gives_all_cells_equal_shares_and_moves_each_shard_at_most_once(int cells, int shards)
    {
        var grown = Balance(CreateMap(cells, shards));
        var drained = Balance(grown.WithState(1, CellState.Draining));

        Assert.All(grown.Cells, cell => Assert.InRange(grown.GetShards(cell.Id).Count() - (shards / cells), 0, 1));
        Assert.False(drained.HasData(1));
        Assert.All(ShardBalance.GetSurpluses(drained).Values, surplus => Assert.Equal(0, surplus));
        Assert.Equal(ShardLocation.Initial, drained.Shards[ClusterMap.PinnedShard]);
    }

    [Fact]
    public void Balance_skips_cells_that_are_unhealthy_or_take_part_in_a_move()
    {
        Assert.Equal(2, Assert.Single(ShardBalance.Plan(CreateMap(cells: 3), cell => cell != 1)).Target);
        Assert.Empty(ShardBalance.Plan(CreateMap(cells: 3).Merge(CreateSealedMap()), _ => true));
    }

    [Theory]
    [InlineData("a", "b", "c", "d", null)]
    [InlineData("a", "b", "b", "c", null)]
    [InlineData(null, null, null, null, null)]
    [InlineData("a", "a", "b", "c", "a")]
    [InlineData("a", "b", "b", "b", "b")]
    public void Zone_is_critical_if_the_other_zones_have_no_quorum(
        string? master,
        string? b,
        string? c,
        string? d,
        string? critical
    ) => Assert.Equal(critical, Zones.FindCriticalZone([(master, 2), (b, 1), (c, 1), (d, 1)]));

    private static ClusterMap Balance(ClusterMap map)
    {
        var moved = new HashSet<int>();
        while (ShardBalance.Plan(map, _ => true) is { Count: > 0 } moves)
        {
            Assert.Distinct(moves.SelectMany(move => new[] { move.Source, move.Target }));
            foreach (var move in moves)
            {
                Assert.True(move.Shards.Count > 0 && move.Shards.All(moved.Add));
                map = map.Seal(move.Shards, move.Target, map.Shards.Max(shard => shard.Epoch) + 1).Release(move.Source);
            }
        }
        return map;
    }

    private static CellRequest Add(Member[] members) => new(CellCommand.Add) { Members = members };

    private static CellRequest Drain(int cell) => new(CellCommand.Drain) { Cell = cell };

    private static CellRequest Move(int target, params int[] shards) => new(CellCommand.Move) { Cell = target, Shards = shards };

    private static ClusterMap Execute(ClusterMap map, CellRequest request) =>
        CellChange.Plan(map.ToRecord(0), request, ClusterId).Record!.Configuration.Placement!.Map;

    private static void AssertRefused(ClusterMap map, CellRequest request, string reason, int cell = 0)
    {
        var planned = CellChange.Plan(map.ToRecord(cell), request, ClusterId);
        Assert.Null(planned.Record);
        Assert.Contains(reason, planned.Message, StringComparison.Ordinal);
    }
}
