using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>Computes the configuration record that stores a new cluster map. See docs/internals/cells.md.</summary>
internal static class MapChange
{
    /// <summary>
    /// Returns the configuration record that stores a new map. If the cell's role for any shard changes, the record starts a new
    /// epoch, which invalidates the responses in flight. Otherwise, only the revision increases.
    /// </summary>
    /// <param name="record">The latest committed record of the cell.</param>
    /// <param name="map">The new cluster map, which must include all changes in the record's current map.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    public static ConfigurationRecord Apply(ConfigurationRecord record, ClusterMap map, Rules? rules = null)
    {
        var previous = record.Configuration.Placement;
        var placement = previous with { Map = map };
        if (previous.IsSupersededBy(map))
            placement = placement with { Status = PlacementStatus.Outdated };
        return Apply(record, placement, rules);
    }

    /// <summary>Returns the configuration record that pauses or resumes the commit log in a new epoch.</summary>
    public static ConfigurationRecord SetLogPaused(ConfigurationRecord record, bool isPaused, Rules? rules = null) =>
        Apply(record, record.Configuration.Placement with { IsLogPaused = isPaused }, rules);

    /// <summary>
    /// Returns the next configuration record, which stores the given placement (the cell's number, status and cluster map).
    /// Changing the status also starts a new epoch.
    /// </summary>
    public static ConfigurationRecord Apply(ConfigurationRecord record, Placement placement, Rules? rules = null)
    {
        var configuration = record.Configuration;
        // After a loss of state, the map can list a newer membership than this cell remembers. The cell then moves to an even
        // later epoch, so that its own membership takes precedence.
        var listedEpoch = placement.Map.FindCell(placement.Cell)!.Configuration.Epoch;
        if (listedEpoch < configuration.Epoch)
            placement = placement.WithMembersOf(configuration);
        var epoch = placement.IsEmptyOrOutdated ? configuration.Epoch : Math.Max(configuration.Epoch, listedEpoch);
        var next = record.WithPlacement(placement) with { Revision = record.Revision + 1 };
        if (epoch == configuration.Epoch && placement.HasSameRoles(configuration.Placement))
            return next;
        var highestArrival = Enumerable.Range(0, configuration.Shards).Max(placement.GetArrivalEpoch);
        return next.WithEpoch((rules ?? Rules.Protocol).Moves.GetNextEpoch(epoch, highestArrival));
    }
}
