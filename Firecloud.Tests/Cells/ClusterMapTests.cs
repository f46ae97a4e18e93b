using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests how cluster maps are merged and encoded, and how a cell derives its shard roles and its epoch from a map.
/// </summary>
public sealed class ClusterMapTests
{
    private static readonly Codec Codec = new(4, Shards);

    [Fact]
    public void Merge_is_idempotent_commutative_and_associative()
    {
        var initial = CreateMap();
        var released = CreateSealedMap().Release(source: 0);
        var replaced = initial.ToRecord(1).Next([.. GetMembers(1)[..3], new Member("new", 1)], [2, 1, 1, 1]);
        ClusterMap[] maps =
        [
            initial,
            CreateMap(cells: 3),
            CreateSealedMap(),
            released,
            released.Seal([MovedShard], target: 0, epoch: 6),
            initial.Seal([(MovedShard + 1) % Shards], target: 1, epoch: 9),
            initial.WithState(1, CellState.Draining),
            initial with
            {
                Balancer = (1, BalancerMode.Paused),
            },
            replaced.Configuration.Placement.Map,
        ];

        foreach (var (a, b) in maps.SelectMany(a => maps.Select(b => (a, b))))
        {
            var merged = a.Merge(b);
            Assert.Same(merged, merged.Merge(a).Merge(b).Merge(merged));
            Assert.Equal(Encode(merged), Encode(b.Merge(a)));
            Assert.Equal(Encode(merged).SequenceEqual(Encode(a)), a.Includes(b));
            Assert.All(maps, c => Assert.Equal(Encode(merged.Merge(c)), Encode(a.Merge(b.Merge(c)))));
        }
    }

    [Fact]
    public void Roles_and_arrival_epochs_follow_a_shard_to_another_cell_and_back()
    {
        var there = CreateSealedMap().Release(source: 0);
        var back = there.Seal([MovedShard], target: 0, epoch: 8);

        var roles = new[] { CreateMap(), CreateSealedMap(), there, back, back.Release(source: 1) }.Select(map =>
            $"{Describe(new Placement(0, map))}, {Describe(new Placement(1, map))}"
        );

        Assert.Equal(
            [
                "Serving 0, Absent 0",
                "Exporting 0, Importing 5",
                "Absent 0, Serving 5",
                "Importing 8, Exporting 5",
                "Serving 8, Absent 0",
            ],
            roles
        );

        static string Describe(Placement cell) => $"{cell.GetRole(MovedShard)} {cell.GetArrivalEpoch(MovedShard)}";
    }

    [Fact]
    public void Every_cell_serves_its_configuration_key_but_only_cell_0_serves_the_rest_of_that_shard()
    {
        var cell = new Placement(1, CreateMap());

        Assert.True(cell.Serves(ConfigurationRecord.Key, PinnedShard) && cell.Stores(PinnedShard));
        Assert.False(cell.Serves(GetKeys(PinnedShard).First(), PinnedShard) || cell.Stores(MovedShard));
    }

    [Theory]
    [InlineData(0, 4, 5, 0)] // Cell 0 is the source of the shard move.
    [InlineData(1, 1, 5, 0)] // The target cell skips ahead to the epoch in which the move started.
    [InlineData(1, 9, 10, 0)]
    [InlineData(2, 1, 1, 1)] // The move does not involve this cell.
    public void MapChange_starts_an_epoch_only_if_a_shard_role_changes(int cell, uint epoch, uint nextEpoch, uint nextRevision)
    {
        var map = CreateMap(cells: 3);

        var next = MapChange.Apply(map.ToRecord(cell, epoch), map.Merge(CreateSealedMap()));

        Assert.Equal((nextEpoch, nextRevision), (next.Configuration.Epoch, next.Revision));
        Assert.Empty(next.Unsettled);
    }

    [Fact]
    public void MapChange_supersedes_a_membership_change_that_was_lost_in_a_forced_recovery()
    {
        var record = CreateMap().ToRecord(1);
        var forgotten = record.Next([.. GetMembers(1)[..3], new Member("new", 1)], [2, 1, 1, 1]).Configuration.Placement.Map;

        var map = MapChange.Apply(record.WithEpoch(1025), forgotten).Configuration.Placement.Map;

        Assert.Equal(GetMembers(1), map.Merge(forgotten).FindCell(1)!.Members);
    }

    [Fact]
    public void Decoder_rejects_inconsistent_maps()
    {
        var map = CreateMap();
        ClusterMap[] invalid =
        [
            map with
            {
                Cells = [],
            },
            map with
            {
                Cells = [map.Cells[1]],
            },
            map with
            {
                Cells = [map.Cells[0], map.Cells[1], map.Cells[1]],
            },
            map with
            {
                Cells = [map.Cells[0], CreateMap(cells: 3).Cells[2], map.Cells[1]],
            },
            map with
            {
                Shards = [],
            },
            map.WithState(0, CellState.Removed),
            map.Seal([PinnedShard], target: 1, epoch: 5),
            map.Seal([MovedShard], target: 2, epoch: 5),
            map.Seal([MovedShard], target: 0, epoch: 5),
            map.Seal([MovedShard], target: 1, epoch: 0).Release(source: 0),
            CreateSealedMap().Release(source: 0).Seal([MovedShard], target: 0, epoch: 5),
        ];

        Assert.All(invalid, each => Assert.Throws<MalformedBytesException>(() => Codec.Decode(Encode(each, cell: 1))));
    }

    [Fact]
    public void Record_with_the_ballot_of_a_larger_cell_is_valid_only_in_a_cluster_with_a_map()
    {
        var pulled = Make.BlindWriteRecord(CreateVersion(epoch: 1, node: 7), "v");
        var decoded = CellCodec.DecodePulled(CellCodec.EncodePulled(pulled, CreateVersion(1, node: 6)))!.Value;
        var record = decoded.Record.WithVersion(CreateVersion(epoch: 5));
        var accept = new ReplicaItem(ReplicaOperation.Accept, 2, MovedShard, record.Version.Ballot, MovedKey, record);
        var request = new ReplicaRequest(0, 5, 1, [accept]);
        var codec = new Codec(4, Shards, epoch: 5) { AllowsForeignBallots = true };

        var bytes = codec.Encode(request);

        Assert.Equal((pulled.Version, CreateVersion(1, node: 6)), (record.Modified, decoded.PurgeWatermark));
        Assert.Equal(MessageText.Format(request), MessageText.Format(codec.Decode(bytes)));
        Assert.Throws<MalformedBytesException>(() => new Codec(4, Shards, epoch: 5).Decode(bytes));
    }

    private static byte[] Encode(ClusterMap map, int cell = 0) => Codec.Encode(new MapUpdate(new Placement(cell, map), false));
}
