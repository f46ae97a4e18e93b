using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests how cells exchange cluster maps, in virtual time. Each member has its own Reconfigurator and MapExchange.
/// </summary>
public sealed class MapExchangeTests
{
    private readonly List<TestCell> _cells = [];
    private long _nowMs;
    private int _sent;
    private int _messagesToLose;

    [Theory]
    [InlineData(0)]
    [InlineData(5)]
    [InlineData(60)]
    public void Map_reaches_the_other_cell_and_the_exchange_stops_although_messages_are_lost(int lost)
    {
        Start(CreateSealedMap(), CreateMap());
        _messagesToLose = lost;

        Run(seconds: 8);
        var sent = _sent;
        Run(seconds: 10);

        Assert.Equal(ShardRole.Importing, _cells[1].Record.Configuration.GetRole(MovedShard));
        Assert.Equal(sent, _sent);
    }

    [Fact]
    public void Map_reaches_the_other_cell_when_both_preferred_members_have_failed()
    {
        Start(CreateSealedMap(), CreateMap());
        _cells.ForEach(cell => cell.Running = [1, 2, 3]);

        Run(seconds: 1);

        Assert.Equal(5u, _cells[1].Record.Configuration.Epoch);
    }

    [Fact]
    public void Recovered_cell_resumes_only_after_it_has_merged_the_maps_of_all_other_cells()
    {
        var map = CreateMap(cells: 3);
        Start(map, map, map.Seal([MovedShard], target: 2, epoch: 5000).Release(source: 0));
        Suspend(0, PlacementStatus.Merging);
        _cells[2].Running = [];

        Run(seconds: 3);
        Assert.Equal(PlacementStatus.Merging, _cells[0].Placement.Status);
        _cells[2].Running = [0, 1, 2, 3];
        Run(seconds: 3);

        Assert.Equal((false, ShardRole.Absent), (_cells[0].Placement.IsSuspended, _cells[0].Placement.GetRole(MovedShard)));
        Assert.InRange(_cells[1].Map.Cells[0].Incarnation, 5000 + Epochs.ForcedRecoveryJump, uint.MaxValue);
    }

    [Fact]
    public void Suspended_cell_receives_a_map_that_the_responding_member_had_not_installed()
    {
        Start(CreateMap(), CreateMap());
        Run(seconds: 1);
        _cells[1].Record = MapChange.Apply(_cells[1].Record, CreateSealedMap().Release(source: 0));

        Suspend(0, PlacementStatus.Merging);
        Run(seconds: 2);

        Assert.Equal((false, ShardRole.Absent), (_cells[0].Placement.IsSuspended, _cells[0].Placement.GetRole(MovedShard)));
    }

    [Fact]
    public void Recovered_cell_overwrites_a_stale_configuration_accepted_by_an_excluded_member()
    {
        Start(CreateMap(), CreateMap());
        Suspend(0, PlacementStatus.Merging);
        _cells[0].Record = CreateMap().ToRecord(0, epoch: 5);

        Run(seconds: 2);

        Assert.InRange(_cells[1].Map.Cells[0].Incarnation, Epochs.ForcedRecoveryJump, uint.MaxValue);
    }

    [Fact]
    public void Resumed_cell_cancels_a_shard_move_that_no_other_cell_knew_about()
    {
        Start(CreateMap(), CreateMap());
        Suspend(0, PlacementStatus.Merging);

        Run(seconds: 2);

        Assert.Equal(0, CreateSealedMap().Merge(_cells[1].Map).Shards[MovedShard].Cell);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Forgotten_move_takes_effect_only_if_it_reaches_the_target_before_the_announcement(bool isBefore)
    {
        Start(CreateMap(), CreateMap());
        Suspend(0, PlacementStatus.Merging);
        _cells[0] = new TestCell(CellResumption.Advance(_cells[0].Record, Rules.Protocol));
        ClusterMap[] arrivals = isBefore ? [CreateSealedMap(), _cells[0].Map] : [_cells[0].Map, CreateSealedMap()];
        var expectedCell = isBefore ? 1 : 0;

        Assert.All(arrivals, map => Assert.True(HasResponse(map)));
        Assert.Equal(expectedCell, _cells[1].Map.Shards[MovedShard].Cell);
        Run(seconds: 2);

        Assert.All(_cells, cell => Assert.Equal(expectedCell, cell.Map.Shards[MovedShard].Cell));
    }

    [Fact]
    public void Source_cell_that_restarts_empty_neither_copies_nor_releases_its_moving_shards()
    {
        Start(CreateMap(), CreateSealedMap());
        Suspend(0, PlacementStatus.Empty);

        Run(seconds: 2);

        Assert.True(_cells[0].Placement is { HasLostState: true, IsExporting: true });
        Assert.Null(_cells[0].Members[0].Reconfigurator.ReReplication);
    }

    [Fact]
    public void Source_of_a_move_restarts_its_copy_when_the_target_has_lost_state()
    {
        Start(CreateSealedMap(), CreateSealedMap());
        Run(seconds: 1);
        var source = _cells[0].Members[0].Reconfigurator;
        var first = Assert.IsType<ReReplication>(source.ReReplication);

        Suspend(1, PlacementStatus.Merging);
        Run(seconds: 2);

        Assert.NotSame(first, Assert.IsType<ReReplication>(source.ReReplication));
    }

    [Fact]
    public void Cell_is_suspended_when_it_returns_after_its_loss_was_accepted()
    {
        var map = CreateSealedMap().Release(source: 0);
        Start(map.With(map.Cells[1] with { Incarnation = 2000 }), map);

        Run(seconds: 1);

        Assert.True(_cells[1].Placement.HasLostState);
    }

    [Fact]
    public void New_cell_adopts_only_a_map_that_lists_its_members()
    {
        var initial = ClusterMap.Create(0, 1, CreateMap().Cells[1].Configuration);
        Start(CreateMap(cells: 1), initial);

        Assert.False(HasResponse(CreateMap(cells: 1)));
        Assert.False(HasResponse(CreateMap().With(CreateMap(cells: 3).Cells[2] with { Id = 1 })));
        Assert.True(HasResponse(CreateMap()));
        Assert.Equal(ClusterId, _cells[1].Map.ClusterId);
    }

    [Fact]
    public void Cell_ignores_a_map_from_another_cluster_or_with_a_counter_at_its_maximum()
    {
        var map = CreateMap();
        Start(map, map);
        ClusterMap[] ignored =
        [
            CreateSealedMap() with
            {
                ClusterId = 8,
            },
            CreateMap(shards: 8),
            map.With(CreateMap(cells: 3).Cells[2] with { Id = 0 }),
            map.Seal([MovedShard], target: 1, epoch: uint.MaxValue),
            map.With(map.Cells[1] with { Id = int.MaxValue }),
            map with
            {
                Balancer = (uint.MaxValue, BalancerMode.Paused),
            },
        ];

        Assert.All(ignored, each => Assert.False(HasResponse(each)));
        Assert.Same(map, _cells[1].Map);
    }

    [Fact]
    public void Drained_cell_is_removed_only_after_every_cell_with_data_has_confirmed_the_drain()
    {
        var map = CreateMap(cells: 3).Merge(CreateSealedMap().Release(source: 0));
        Start(map.WithState(2, CellState.Draining), map, map);
        _cells[1].Running = [];

        Run(seconds: 2);
        Assert.Equal(CellState.Draining, _cells[0].Map.Cells[2].State);
        _cells[1].Running = [0, 1, 2, 3];
        Run(seconds: 2);

        Assert.Equal(CellState.Removed, _cells[1].Map.Cells[2].State);
    }

    [Fact]
    public void Draining_cell_is_not_removed_if_another_cell_has_started_moving_a_shard_to_it()
    {
        var map = CreateMap(cells: 3).Merge(CreateSealedMap().Release(source: 0));
        Start(map.WithState(2, CellState.Draining), map.Seal([MovedShard], target: 2, epoch: 6), map);

        Run(seconds: 2);

        Assert.All(_cells, cell =>
            Assert.Equal((CellState.Draining, 2), (cell.Map.Cells[2].State, cell.Map.Shards[MovedShard].Cell))
        );
    }

    private void Start(params ClusterMap[] maps) => _cells.AddRange(maps.Select((map, id) => new TestCell(map.ToRecord(id))));

    private void Suspend(int cell, PlacementStatus status) =>
        _cells[cell] = new TestCell(_cells[cell].Record.WithPlacement(_cells[cell].Placement with { Status = status }));

    private bool HasResponse(ClusterMap map)
    {
        var hasResponse = false;
        _cells[1].Members[0].Exchange.OnUpdate(new MapUpdate(new Placement(0, map), false), _ => hasResponse = true);
        _cells[1].ExecuteRequests();
        return hasResponse;
    }

    private void Run(int seconds)
    {
        for (var end = _nowMs + (1000 * seconds); _nowMs < end; _nowMs += 50)
        {
            foreach (var cell in _cells)
            {
                foreach (var (reconfigurator, exchange) in cell.Running.Select(member => cell.Members[member]))
                {
                    reconfigurator.OnTick(_nowMs, cell.Running);
                    exchange.OnTick(_nowMs);
                    exchange.Outbox.ForEach(message => Deliver(exchange, message.To, message.Update));
                    exchange.Outbox.Clear();
                }
                cell.ExecuteRequests();
            }
        }
    }

    private void Deliver(MapExchange sender, Member to, MapUpdate update)
    {
        var cell = _cells.Find(each => each.Record.Configuration.Members.Contains(to));
        if (IsLost() || cell?.Running.Contains(to.Port - 1) != true)
            return;
        cell.Members[to.Port - 1]
            .Exchange.OnUpdate(update, response =>
            {
                if (!IsLost())
                    sender.OnUpdate(response, _ => Assert.Fail("A response must not cause another response."));
            });
    }

    private bool IsLost() => ++_sent <= _messagesToLose;

    // The members of a cell, and the key that stores their configuration record.
    private sealed class TestCell(ConfigurationRecord initial)
    {
        public (Reconfigurator Reconfigurator, MapExchange Exchange)[] Members { get; } =
        [
            .. Enumerable
                .Range(0, 4)
                .Select(i => new Reconfigurator(i, initial, new Random(i)))
                .Select(r => (r, new MapExchange(r, boot: 1))),
        ];

        public ConfigurationRecord Record { get; set; } = initial;

        public ClusterMap Map => Record.Configuration.Placement!.Map;

        public MemberSet Running { get; set; } = [0, 1, 2, 3];

        public Placement Placement => Record.Configuration.Placement;

        private RecordVersion Version => Make.Version(Record.Configuration.Epoch, Record.Revision + 1);

        public void ExecuteRequests()
        {
            foreach (var (reconfigurator, _) in Members)
            {
                while (reconfigurator.Requests is [var request, ..])
                {
                    reconfigurator.Requests.RemoveAt(0);
                    request.Complete(Execute(request.Operation));
                }
                if (reconfigurator.PendingUpdate is not { } update)
                    continue;
                foreach (var (receiver, _) in Members)
                    receiver.OnConfigurationInstalled(update);
            }
        }

        private OperationResult Execute(Operation operation)
        {
            if (operation.IsGet)
                return new OperationResult(ResultKind.Done) { Value = ConfigurationCodec.Encode(Record), Version = Version };
            if (operation.ExpectedVersion != Version)
                return new OperationResult(ResultKind.Done) { Outcome = Outcome.NotMatched };
            Record = ConfigurationCodec.Decode(operation.Value);
            return new OperationResult(ResultKind.Done) { Outcome = Outcome.Applied };
        }
    }
}
