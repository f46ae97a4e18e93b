using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Compares the identity and the map of another cell with the local map. The result is only a diagnosis.</summary>
internal static class CellComparison
{
    /// <summary>Returns the reason why a responsive member cannot serve its cell's shards, or null if it can.</summary>
    /// <param name="known">The newest map that the local node knows.</param>
    /// <param name="cell">The cell in which that map lists the member.</param>
    /// <param name="reported">The placement that the member has reported, or null for the default placement.</param>
    public static string? FindFault(ClusterMap known, int cell, Placement? reported)
    {
        if (reported is not { Map.ClusterId: 0, IsSuspended: true } && reported?.Map.IsOfSameCluster(known) != true)
            return $"The members of cell {cell} run another cluster than {known.ClusterId:x}, so their clients see other data. "
                + "Stop them, and check their data directories, firecloud.advanced.cell and firecloud.cluster-id.";
        if (reported.Cell != cell)
            return $"The members of cell {cell} run as cell {reported.Cell}. Check firecloud.advanced.cell and their stores.";
        if (reported.SuspensionReason is { } reason)
            return reason;
        var incarnation = known.FindCell(cell)!.Incarnation;
        if (reported.Incarnation < incarnation)
            return $"Cell {cell} runs incarnation {reported.Incarnation}, which incarnation {incarnation} has superseded. "
                + "Stop its members, because their data is outdated.";
        var merged = known.Merge(reported.Map);
        int[] contested = [.. reported.Map.GetShards(cell).Where(shard => merged.Shards[shard].Cell != cell)];
        return contested is [var first, ..]
            ? $"Cell {cell} and cell {merged.Shards[first].Cell} both claim shard {first} (affected shards: {contested.Length}). "
                + $"Stop the members of cell {cell}, and check whether they were started from old copies of their disks."
            : null;
    }
}
