using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>A planned move of shards from one cell to another.</summary>
/// <param name="Source">The number of the cell that serves the shards.</param>
/// <param name="Target">The number of the cell that receives the shards.</param>
/// <param name="Shards">The shards to move.</param>
internal sealed record ShardMove(int Source, int Target, IReadOnlyList<int> Shards);

/// <summary>Plans the moves that give every active cell the same number of shards. The methods have no side effects.</summary>
internal static class ShardBalance
{
    /// <summary>
    /// Returns the moves that can start now. Each cell takes part in at most one move, and each move is as large as possible,
    /// because every move briefly interrupts both cells. No planned move has to be undone by a later one.
    /// </summary>
    /// <param name="map">The newest known map.</param>
    /// <param name="isHealthy">A function that returns true if the cell with the given number may take part in a move.</param>
    public static IReadOnlyList<ShardMove> Plan(ClusterMap map, Func<int, bool> isHealthy)
    {
        var surpluses = GetSurpluses(map).Where(cell => !map.IsMoving(cell.Key) && isHealthy(cell.Key)).ToArray();
        var sources = surpluses.Where(cell => cell.Value > 0).OrderByDescending(cell => cell.Value);
        var targets = surpluses.Where(cell => cell.Value < 0).OrderBy(cell => cell.Value);
        return
        [
            .. sources.Zip(targets, (source, target) =>
                new ShardMove(
                    source.Key,
                    target.Key,
                    [
                        .. map.GetShards(source.Key)
                            .Where(shard => shard != ClusterMap.PinnedShard)
                            .TakeLast(Math.Min(source.Value, -target.Value)),
                    ]
                )
            ),
        ];
    }

    /// <summary>
    /// Returns each cell's shard count minus its fair share. The result is negative for a cell with too few shards.
    /// </summary>
    public static IReadOnlyDictionary<int, int> GetSurpluses(ClusterMap map)
    {
        var surpluses = map.LiveCells.ToDictionary(cell => cell.Id, cell => map.GetShards(cell.Id).Count());
        // If the shards do not divide evenly, the cells that already have the most keep the extra ones, so that fewer shards
        // move.
        var active = map.Cells.Where(c => c.State == CellState.Active).OrderByDescending(c => surpluses[c.Id]).ToArray();
        for (var i = 0; i < active.Length; i++)
            surpluses[active[i].Id] -= (map.Shards.Count / active.Length) + (i < map.Shards.Count % active.Length ? 1 : 0);
        return surpluses;
    }
}
