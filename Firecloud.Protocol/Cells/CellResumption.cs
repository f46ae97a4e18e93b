using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cells;

/// <summary>Computes the steps with which a suspended cell resumes. See "Losing state" in docs/internals/cells.md.</summary>
internal static class CellResumption
{
    /// <summary>
    /// Returns the configuration record for the next step of resuming a suspended cell. The cell must have exchanged cluster maps
    /// with all other cells in its current epoch.
    /// </summary>
    public static ConfigurationRecord Advance(ConfigurationRecord record, Rules rules)
    {
        var placement = record.Configuration.Placement;
        var epoch = record.Configuration.Epoch;
        return placement switch
        {
            { Status: PlacementStatus.Empty, Incarnation: 0 } => Activate(record, placement.Map, incarnation: 1, epoch + 1),
            { Status: PlacementStatus.Announcing } => Activate(
                record,
                placement.Map.Reclaim(placement.Cell, epoch + 1),
                incarnation: epoch + 1,
                epoch + 1
            ),
            _ => record
                .WithPlacement(placement with { Status = PlacementStatus.Announcing })
                .WithEpoch(rules.Suspension.GetResumeEpoch(epoch, placement.Map)),
        };
    }

    /// <summary>
    /// Returns the configuration record that resumes a suspended cell 0 whose cluster map lists no other cell. Cell 0 reclaims no
    /// shards, because they may belong to a cell that is missing from its map.
    /// </summary>
    public static ConfigurationRecord ResumeAlone(ConfigurationRecord record, Rules rules, long wallMs)
    {
        var map = record.Configuration.Placement.Map;
        // No other cell knows the lost epoch, which the deletions of ranges have raised by at most one per second.
        var epoch = Math.Max(rules.Suspension.GetResumeEpoch(record.Configuration.Epoch, map), Epochs.FromClock(wallMs));
        return Activate(record, map, incarnation: epoch, epoch);
    }

    private static ConfigurationRecord Activate(ConfigurationRecord record, ClusterMap map, uint incarnation, uint epoch)
    {
        var placement = record.Configuration.Placement;
        map = map.With(map.FindCell(placement.Cell)! with { Incarnation = incarnation });
        return record.WithPlacement(placement with { Map = map, Status = PlacementStatus.Active }).WithEpoch(epoch);
    }
}
