using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Checks that another cell's identity and cluster map are consistent with the local cluster map.</summary>
internal static class CellComparison
{
    /// <summary>Checks the cell number and cluster map that a member has reported against the local cluster map.</summary>
    /// <param name="known">The newest map that the local node knows.</param>
    /// <param name="cell">The cell in which that map lists the member.</param>
    /// <param name="reported">The cell number and cluster map that the member reported, or null if it uses the defaults.</param>
    /// <returns>Whether the member may receive the cell's requests, and the reason why it cannot serve them, if any.</returns>
    public static (bool IsVerified, string? Fault) Compare(ClusterMap known, int cell, Placement? reported)
    {
        if (FindWrongIdentity(known, cell, reported) is { } fault)
            return (false, fault);
        return (reported!.Map.IsOfSameCluster(known), reported.SuspensionReason ?? FindContestedShard(known, cell, reported));
    }

    private static string? FindWrongIdentity(ClusterMap known, int cell, Placement? reported)
    {
        if (reported is not { Map.ClusterId: 0, IsSuspended: true } && reported?.Map.IsOfSameCluster(known) != true)
            return $"The members of cell {cell} run another cluster than {known.ClusterId:x}, so their clients see other data. "
                + "Stop them, and check their data directories, firecloud.advanced.cell and firecloud.cluster-id.";
        if (reported.Cell != cell)
            return $"The members of cell {cell} run as cell {reported.Cell}. Check firecloud.advanced.cell and their stores.";
        // If a cell was declared lost and recreated, its former members can still return with outdated data on their disks.
        var incarnation = known.FindCell(cell)!.Incarnation;
        return !reported.IsSuspended && reported.Incarnation < incarnation
            ? $"Cell {cell} runs incarnation {reported.Incarnation}, which incarnation {incarnation} has superseded. "
                + "Stop its members, because their data is outdated."
            : null;
    }

    private static string? FindContestedShard(ClusterMap known, int cell, Placement reported)
    {
        var merged = known.Merge(reported.Map);
        int[] contested = [.. reported.Map.GetShards(cell).Where(shard => merged.Shards[shard].Cell != cell)];
        return contested is [var first, ..]
            ? $"Cell {cell} and cell {merged.Shards[first].Cell} both claim shard {first} (affected shards: {contested.Length}). "
                + $"Stop the members of cell {cell}, and check whether they were started from old copies of their disks."
            : null;
    }
}
