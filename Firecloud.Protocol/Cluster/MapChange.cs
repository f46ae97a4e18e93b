using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>Computes the configuration record that stores a new cluster map. See docs/internals/cells.md.</summary>
internal static class MapChange
{
    /// <summary>
    /// Returns the successor of a record. It starts a new epoch if the cell's role for any shard changes, because no response
    /// crosses an epoch. Otherwise, it only increases the revision.
    /// </summary>
    /// <param name="record">The latest committed record of the cell.</param>
    /// <param name="map">The new map, which must include the record's map.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    public static ConfigurationRecord Apply(ConfigurationRecord record, ClusterMap map, Rules? rules = null)
    {
        var configuration = record.Configuration;
        var previous = configuration.Placement ?? new Placement(0, ClusterMap.Create(map.ClusterId, 0, configuration));
        var placement = previous with { Map = map };
        // After a forced recovery, another cell can report members that this cell has forgotten. Its own record overrules them.
        if (map.FindCell(placement.Cell)!.Configuration.Epoch < configuration.Epoch)
            placement = placement.WithMembersOf(configuration);
        var next = record with { Configuration = configuration.WithPlacement(placement), Revision = record.Revision + 1 };
        if (placement.HasSameRoles(previous))
            return next;
        var highestArrival = Enumerable.Range(0, configuration.Shards).Max(placement.GetArrivalEpoch);
        return next.WithEpoch((rules ?? Rules.Protocol).Moves.GetNextEpoch(configuration.Epoch, highestArrival));
    }
}
