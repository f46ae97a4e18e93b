// Plans the transition from the current members and votes to the operator's target configuration, one epoch at a time (see
// reconfiguration in docs/protocol.md). Each step is planned from the current state, so the plan tolerates any failure between
// two steps.
//
// A step changes one vote of one member, or the occupant of one member slot, so that the quorums of consecutive configurations
// intersect. A step whose quorums would not intersect those of earlier unsettled configurations must wait until all keys are
// re-replicated.
namespace Firecloud.Protocol;

/// <summary>The next action of a membership change.</summary>
/// <param name="Record">The configuration record to commit, or null if the change must wait or there is nothing to do.</param>
/// <param name="MustSweep">
/// True if the values chosen in earlier epochs must first be re-replicated to a quorum of the current epoch.
/// </param>
internal readonly record struct PlannedStep(ConfigurationRecord? Record, bool MustSweep);

/// <summary>Plans the steps of a membership change. The methods have no side effects.</summary>
internal static class ConfigurationPlan
{
    /// <summary>Returns the next step towards the target configuration of <paramref name="record"/>.</summary>
    /// <param name="record">The latest committed configuration record.</param>
    /// <param name="whole">
    /// A bit mask of the members that are reachable and have a complete store. Bit i represents member i.
    /// </param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    public static PlannedStep Next(ConfigurationRecord record, uint whole, Rules? rules = null)
    {
        if (record.Goal is not { } goal)
            return new PlannedStep(null, MustSweep: record.Unsettled.Count > 0);
        var places = Math.Max(record.Configuration.Members.Count, goal.Members.Count);
        var there = new Places(record.Configuration, places);
        var wanted = new Places(goal, places);
        if (Come(record, there, wanted, whole) is { } comes)
            return new PlannedStep(comes.Record, MustSweep: false);
        for (var i = 0; i < places; i++)
        {
            // A new member receives votes only after it has recovered the cluster's state. Until then, the other members keep
            // their votes.
            if (there.Votes[i] < wanted.Votes[i] && (whole >> i & 1) == 0)
                return default;
        }
        var vote = ChangeVote(record, there, wanted, whole, rules ?? Rules.Protocol, out var mustSweep);
        if (vote is not null || mustSweep)
            return new PlannedStep(vote, mustSweep);
        for (var i = 0; i < places; i++)
        {
            if (wanted.Members[i] != Member.Nobody || there.Members[i] == Member.Nobody || there.Votes[i] != 0)
                continue;
            there.Members[i] = Member.Nobody;
            return new PlannedStep(record.Next(there.Members, there.Votes), MustSweep: false);
        }
        var isThere = there.Votes.SequenceEqual(wanted.Votes);
        return new PlannedStep(isThere ? record with { Goal = null, Revision = record.Revision + 1 } : null, MustSweep: false);
    }

    // A member that joins a vacant slot starts without votes. A replacement inherits the votes of its slot but cannot use them
    // until it has recovered, so the remaining members must form a quorum without that slot.
    private static (ConfigurationRecord? Record, bool)? Come(
        ConfigurationRecord record,
        in Places there,
        in Places wanted,
        uint whole
    )
    {
        for (var i = 0; i < there.Members.Length; i++)
        {
            if (wanted.Members[i] == Member.Nobody || wanted.Members[i].IsAt(there.Members[i]))
                continue;
            if (there.Votes[i] > 0 && !record.Configuration.Votes.IsQuorum(whole & ~(1u << i)))
                return (null, true);
            there.Members[i] = wanted.Members[i] with { Since = record.Configuration.Epoch + 1 };
            return (record.Next(there.Members, there.Votes), true);
        }
        return null;
    }

    // Among the possible vote changes, this method picks the one that leaves the most quorums of reachable members. The master's
    // half of the cluster can therefore also serve in the intermediate configurations.
    private static ConfigurationRecord? ChangeVote(
        ConfigurationRecord record,
        in Places there,
        in Places wanted,
        uint whole,
        Rules rules,
        out bool mustSweep
    )
    {
        var (best, most) = ((ConfigurationRecord?)null, -1);
        mustSweep = false;
        for (var i = 0; i < there.Votes.Length; i++)
        {
            var change = Math.Sign(wanted.Votes[i] - there.Votes[i]);
            if (change == 0 || there.Votes.Sum() + change == 0)
                continue;
            int[] votes = [.. there.Votes];
            votes[i] += change;
            var next = record.Next(there.Members, votes);
            if (!next.Configuration.Votes.IsQuorum(whole))
                continue;
            if (!rules.MayBecome(record, next.Configuration.Votes))
            {
                mustSweep = true;
                continue;
            }
            var quorums = next.Configuration.Votes.Quorums(whole);
            if (quorums > most)
                (best, most) = (next, quorums);
        }
        mustSweep &= best is null;
        return best;
    }

    private readonly struct Places
    {
        public Places(Configuration configuration, int places)
        {
            Members =
            [
                .. Enumerable
                    .Range(0, places)
                    .Select(i => i < configuration.Members.Count ? configuration.Members[i] : Member.Nobody),
            ];
            Votes = [.. Enumerable.Range(0, places).Select(i => configuration.Votes[i])];
        }

        public Member[] Members { get; }

        public int[] Votes { get; }
    }
}
