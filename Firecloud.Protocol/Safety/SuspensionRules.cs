using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for a cell that has lost state. See "Losing state" in docs/internals/cells.md.</summary>
internal class SuspensionRules
{
    /// <summary>
    /// Returns true if newly bootstrapped members replace a lost cell 0 instead of forming a new cluster. Mutation tests cover
    /// this rule with the mutant BootstrapOverLostCell.
    /// </summary>
    public virtual bool ReplacesLostCell(ulong declaredClusterId) => declaredClusterId != 0;

    /// <summary>
    /// Returns true if a forced recovery may have lost the record of a shard move. This is possible even if the map lists no
    /// other cell, because the list of cells may be outdated too. Mutation tests cover this rule with the mutant
    /// ServeAfterForcedRecovery.
    /// </summary>
    public virtual bool MayHaveForgottenMove(Placement placement, ulong declaredClusterId) =>
        declaredClusterId != 0 || placement.OtherCells.Any();

    /// <summary>
    /// Returns the epoch in which a cell resumes after losing its state. Based on the other cells' cluster maps, it is higher
    /// than any epoch in which the cell may have assigned versions. Mutation tests cover this rule with the mutant
    /// ResumeInNextEpoch.
    /// </summary>
    public virtual uint GetResumeEpoch(uint current, ClusterMap map) =>
        map.Shards.Select(shard => shard.LastEpoch)
            .Concat(map.Cells.Select(cell => cell.Configuration.Epoch))
            .Append(current)
            .Max() + Epochs.ForcedRecoveryJump;
}
