// Plans the transition from the current members and votes to the operator's target configuration, one epoch at a time (see
// reconfiguration in docs/internals/protocol.md). Each step is planned from the current state, so the plan tolerates any failure
// between two steps.
//
// A step changes one vote of one member, or the occupant of one member slot, so that the quorums of consecutive configurations
// intersect. The new quorums must also intersect those of every earlier configuration whose keys have not been re-replicated yet.
// Otherwise, the step waits for the re-replication.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>The next action of a membership change.</summary>
/// <param name="Record">The configuration record to commit, or null if the change must wait or there is nothing to do.</param>
/// <param name="RequiresReReplication">
/// True if the values chosen in earlier epochs must first be re-replicated to a quorum of the current epoch.
/// </param>
internal readonly record struct PlannedStep(ConfigurationRecord? Record, bool RequiresReReplication);

/// <summary>Plans the steps of a membership change. The methods have no side effects.</summary>
internal static class ConfigurationPlan
{
    /// <summary>Returns the next step towards the target configuration of <paramref name="record"/>.</summary>
    /// <param name="record">The latest committed configuration record.</param>
    /// <param name="activeMembers">The members that are reachable and are not recovering lost state.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    public static PlannedStep PlanNextStep(ConfigurationRecord record, MemberSet activeMembers, Rules? rules = null)
    {
        if (record.Goal is not { } goal)
            return new PlannedStep(null, RequiresReReplication: record.Unsettled.Count > 0);
        var slotCount = Math.Max(record.Configuration.Members.Count, goal.Members.Count);
        var current = new MemberSlots(record.Configuration, slotCount);
        var target = new MemberSlots(goal, slotCount);
        if (PlanJoin(record, current, target, activeMembers) is { } joinStep)
            return new PlannedStep(joinStep.Record, RequiresReReplication: false);
        for (var i = 0; i < slotCount; i++)
        {
            // A new member receives votes only after it has recovered the cluster's state. Until then, the other members keep
            // their votes.
            if (current.Votes[i] < target.Votes[i] && !activeMembers.Contains(i))
                return default;
        }
        var voteChange = PlanVoteChange(
            record,
            current,
            target,
            activeMembers,
            rules ?? Rules.Protocol,
            out var requiresReReplication
        );
        if (voteChange is not null || requiresReReplication)
            return new PlannedStep(voteChange, requiresReReplication);
        for (var i = 0; i < slotCount; i++)
        {
            if (target.Members[i] != Member.Vacant || current.Members[i] == Member.Vacant || current.Votes[i] != 0)
                continue;
            current.Members[i] = Member.Vacant;
            return new PlannedStep(record.Next(current.Members, current.Votes), RequiresReReplication: false);
        }
        var isGoalReached = current.Votes.SequenceEqual(target.Votes);
        return new PlannedStep(
            isGoalReached ? record with { Goal = null, Revision = record.Revision + 1 } : null,
            RequiresReReplication: false
        );
    }

    // Plans the step that puts a new member into a slot. In a vacant slot, the member starts without votes. If it replaces
    // another member, it inherits that member's votes but cannot use them until it has recovered. The other members must
    // therefore form a quorum on their own.
    private static (ConfigurationRecord? Record, bool)? PlanJoin(
        ConfigurationRecord record,
        in MemberSlots current,
        in MemberSlots target,
        MemberSet activeMembers
    )
    {
        for (var i = 0; i < current.Members.Length; i++)
        {
            if (target.Members[i] == Member.Vacant || target.Members[i].HasSameAddress(current.Members[i]))
                continue;
            if (current.Votes[i] > 0 && !record.Configuration.Votes.IsQuorum(activeMembers.Without(i)))
                return (null, true);
            current.Members[i] = target.Members[i] with { JoinedInEpoch = record.Configuration.Epoch + 1 };
            return (record.Next(current.Members, current.Votes), true);
        }
        return null;
    }

    // Adds or removes one vote, choosing the change that lets the reachable members form the most quorums. If the network splits
    // evenly during the membership change, this choice keeps the half with the tie-breaking member available.
    private static ConfigurationRecord? PlanVoteChange(
        ConfigurationRecord record,
        in MemberSlots current,
        in MemberSlots target,
        MemberSet activeMembers,
        Rules rules,
        out bool requiresReReplication
    )
    {
        ConfigurationRecord? best = null;
        var maxQuorums = -1;
        requiresReReplication = false;
        for (var i = 0; i < current.Votes.Length; i++)
        {
            var change = Math.Sign(target.Votes[i] - current.Votes[i]);
            if (change == 0 || current.Votes.Sum() + change == 0)
                continue;
            int[] votes = [.. current.Votes];
            votes[i] += change;
            var next = record.Next(current.Members, votes);
            if (!next.Configuration.Votes.IsQuorum(activeMembers))
                continue;
            if (!rules.Reconfiguration.CanTransitionTo(record, next.Configuration.Votes))
            {
                requiresReReplication = true;
                continue;
            }
            var quorums = next.Configuration.Votes.CountQuorums(activeMembers);
            if (quorums > maxQuorums)
            {
                best = next;
                maxQuorums = quorums;
            }
        }
        requiresReReplication &= best is null;
        return best;
    }

    private readonly struct MemberSlots
    {
        public MemberSlots(Configuration configuration, int slotCount)
        {
            Members =
            [
                .. Enumerable
                    .Range(0, slotCount)
                    .Select(i => i < configuration.Members.Count ? configuration.Members[i] : Member.Vacant),
            ];
            Votes = [.. Enumerable.Range(0, slotCount).Select(i => configuration.Votes[i])];
        }

        public Member[] Members { get; }

        public int[] Votes { get; }
    }
}
