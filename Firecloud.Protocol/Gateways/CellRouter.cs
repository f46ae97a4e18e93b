using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Selects the cell for each request of a gateway. The cluster map is only a hint, because a cell rejects the keys that it does
/// not serve.
/// </summary>
/// <param name="home">The route to the node's own cell, or to the cell of a client's seed nodes.</param>
/// <param name="createRoute">A function that creates the route to another cell.</param>
internal sealed class CellRouter(CellRoute home, Func<Configuration, CellRoute> createRoute)
{
    private readonly Dictionary<int, CellRoute> _others = [];

    public CellRoute Home => home;

    /// <summary>Gets the newest known cluster map, together with the number of the gateway's home cell.</summary>
    public Placement Placement { get; private set; } = home.Configuration.WithPlacement(null).Placement;

    public bool HasSeveralCells => _others.Count > 0;

    /// <summary>Returns the route to another cell, and creates it if necessary.</summary>
    public CellRoute GetRoute(Cell cell)
    {
        if (!_others.TryGetValue(cell.Id, out var route))
        {
            route = createRoute(cell.Configuration);
            _others[cell.Id] = route;
        }
        return route;
    }

    public void SetPlacement(Placement placement)
    {
        Placement = placement;
        foreach (var removed in placement.Map.Cells.Where(cell => cell.State == CellState.Removed))
            _others.Remove(removed.Id);
        // Raise each moved shard's version floor to the epoch of the move, because the new cell assigns only higher versions.
        // Otherwise, a retry for a key without a record would have an unknown outcome until the gateway sees a write.
        for (var shard = 0; shard < placement.Map.Shards.Count; shard++)
        {
            var location = placement.Map.Shards[shard];
            var route = location.Cell == placement.Cell ? home : _others.GetValueOrDefault(location.Cell);
            if (location.Epoch > 0)
                route?.Shards.RaiseFloor(shard, new RecordVersion(new Ballot(location.Epoch, 0, 0, 0), 0));
        }
    }

    /// <summary>Returns the route to the cell that must receive the next attempt of a request.</summary>
    public CellRoute Select(PendingRequest pending)
    {
        if (!HasSeveralCells || Placement.IsLocal(pending.Key))
            return home;
        return _others.GetValueOrDefault(pending.Cell ?? Placement.Map.Shards[pending.Shard].Cell, home);
    }

    /// <summary>
    /// Returns the number of the cell that stores a key if that cell is remote and has failed, or null otherwise.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="includesSource">True to also consider the cell from which the key's shard is moving.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public int? FindFailedCell(Key key, bool includesSource, long nowMs)
    {
        for (var location = Placement.Map.Locate(key); location is not null; location = includesSource ? location.Source : null)
        {
            if (_others.TryGetValue(location.Cell, out var route) && route.HasFailed(nowMs))
                return location.Cell;
        }
        return null;
    }

    /// <summary>Returns a phrase such as " in cell 1" for an error message, or nothing if the cluster has one cell.</summary>
    public string DescribeCell(string preposition, CellRoute route)
    {
        if (!HasSeveralCells)
            return "";
        if (route == home)
            return $" {preposition} cell {Placement.Cell}";
        return string.Concat(_others.Where(other => other.Value == route).Select(other => $" {preposition} cell {other.Key}"));
    }
}
