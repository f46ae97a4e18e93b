using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;

namespace Firecloud.Tests.Cells;

/// <summary>Creates the maps and configuration records of a cluster with four shards and four members per cell.</summary>
internal static class SampleMaps
{
    public const int Shards = StoreFixture.Shards;
    public const ulong ClusterId = 7;

    public static readonly int PinnedShard = ConfigurationRecord.Key.Shard(Shards);

    /// <summary>The shard that the tests move.</summary>
    public static readonly int MovedShard = (PinnedShard + 1) % Shards;

    public static readonly Key MovedKey = GetKeys(MovedShard).First();

    public static IEnumerable<Key> GetKeys(int shard) =>
        Enumerable.Range(0, int.MaxValue).Select(StoreFixture.KeyOf).Where(key => key.Shard(Shards) == shard);

    public static Member[] GetMembers(int cell) => [.. Enumerable.Range(1, 4).Select(port => new Member($"cell{cell}", port))];

    /// <summary>Creates a map in which cell 0 has all shards.</summary>
    public static ClusterMap CreateMap(int cells = 2, int shards = Shards) =>
        new(
            ClusterId,
            [
                .. Enumerable
                    .Range(0, cells)
                    .Select(id => new Cell(id, CellState.Active, new(GetMembers(id), Make.Votes(), shards))),
            ],
            [.. Enumerable.Repeat(ShardLocation.Initial, shards)]
        );

    /// <summary>
    /// Creates a cluster map in which <see cref="MovedShard"/> started moving from cell 0 to cell 1 in epoch 5.
    /// </summary>
    public static ClusterMap CreateSealedMap() => CreateMap().Seal([MovedShard], target: 1, epoch: 5);

    public static ClusterMap WithState(this ClusterMap map, int cell, CellState state) =>
        map.With(map.FindCell(cell)! with { State = state });

    public static ConfigurationRecord ToRecord(this ClusterMap map, int cell, uint epoch = 1) =>
        new(new Configuration(GetMembers(cell), Make.Votes(), Shards, epoch).WithPlacement(new Placement(cell, map)));

    public static RecordVersion CreateVersion(uint epoch, int node = 0) => new(new Ballot(epoch, 1, node, 1), 1);
}
