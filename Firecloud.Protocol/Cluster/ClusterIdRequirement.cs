using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Requires <c>firecloud.cluster-id</c> for a change that lets the cluster outlive the stores of its initial members. The
/// settings of those members list only each other, so they would bootstrap a second cluster if they all lost their data.
/// </summary>
/// <param name="ClusterId">The ID of the cluster.</param>
/// <param name="InitialMembers">The number of members with which the cluster was bootstrapped.</param>
/// <param name="Declaring">The members whose settings contain the ID of the cluster.</param>
internal sealed record ClusterIdRequirement(ulong ClusterId, int InitialMembers, MemberSet Declaring)
{
    /// <summary>Returns the planned addition of a cell, or a refusal if a member lacks the setting.</summary>
    public PlannedChange CheckNewCell(PlannedChange planned) =>
        planned.Record?.Configuration is { } next ? Require(planned, next, next.Votes.AllMembers) : planned;

    /// <summary>Returns the planned membership change, or a refusal if it needs the setting and a member lacks it.</summary>
    public PlannedChange CheckMemberChange(PlannedChange planned) =>
        planned.Record is { Configuration: { Placement.Cell: 0 } current, Goal: { } goal }
        && OutlivesInitialMembers(goal.Votes)
        && !OutlivesInitialMembers(current.Votes)
            ? Require(planned, current, current.Votes.AllMembers & goal.Votes.AllMembers)
            : planned;

    // The loss of a single disk must never start an empty cluster, even if the other members have no quorum.
    private bool OutlivesInitialMembers(Votes votes)
    {
        var added = votes.AllMembers - MemberSet.FirstN(InitialMembers);
        return InitialMembers == 1 ? !added.IsEmpty : votes.IsQuorum(added);
    }

    private PlannedChange Require(PlannedChange planned, Configuration configuration, MemberSet members)
    {
        if (members - Declaring is not { IsEmpty: false } missing)
            return planned;
        var id = configuration.Placement.Map.ClusterId is not 0 and var mapId ? mapId : ClusterId;
        return new PlannedChange(
            null,
            $"Add the line firecloud.cluster-id = \"{id:x}\" to the configuration file of every current and new member of "
                + "cell 0, and repeat the command. No restart is needed. Without it, members that lose their data would start a "
                + $"second cluster. Not confirmed by: {string.Join(", ", missing.Select(m => configuration.Members[m]))}. "
                + "Nothing was changed."
        );
    }
}
