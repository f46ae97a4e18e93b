using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Selects the cell for each request of a gateway. The map is only a hint, because a cell rejects the keys that it does not
/// serve.
/// </summary>
/// <param name="home">The route to the node's own cell, or to the cell of a client's seed nodes.</param>
/// <param name="createRoute">A function that creates the route to another cell.</param>
internal sealed class CellRouter(CellRoute home, Func<Configuration, CellRoute> createRoute)
{
    private readonly Dictionary<int, CellRoute> _others = [];
    private RecordVersion _minFloor;

    public CellRoute Home => home;

    /// <summary>Gets the number of the home cell and the newest known map, or null if the cluster has no map.</summary>
    public Placement? Placement { get; private set; }

    public bool HasSeveralCells => _others.Count > 0;

    /// <summary>Returns the route to another cell, and creates it if necessary.</summary>
    public CellRoute GetRoute(Cell cell)
    {
        if (_others.TryGetValue(cell.Id, out var route))
            return route;
        route = _others[cell.Id] = createRoute(cell.Configuration);
        route.Shards.RaiseFloors(_minFloor);
        return route;
    }

    public void SetPlacement(Placement placement)
    {
        Placement = placement;
        foreach (var removed in placement.Map.Cells.Where(cell => cell.State == CellState.Removed))
            _others.Remove(removed.Id);
        // A cell assigns only versions above the arrival of a shard. Without this floor, a retry for a key without a record would
        // have an unknown outcome until the gateway has seen a write to the shard.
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
        if (Placement is not { } placement || pending.Key == ConfigurationRecord.Key)
            return home;
        var location = placement.Map.Shards[pending.Shard];
        // A pull whose move has ended goes to the current cell, which rejects it.
        var cell = pending.Operation.Kind == OperationKind.Pull ? (location.Source ?? location).Cell : location.Cell;
        return _others.GetValueOrDefault(cell, home);
    }

    /// <inheritdoc cref="Gateway.RaiseFloors"/>
    public void RaiseFloors(RecordVersion floor)
    {
        _minFloor = RecordVersion.Max(_minFloor, floor);
        foreach (var route in _others.Values.Append(home))
            route.Shards.RaiseFloors(floor);
    }
}
