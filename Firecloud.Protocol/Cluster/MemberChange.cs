// MemberChange.cs - turns what an operator wants into the goal of a configuration, or says why that can't be (protocol.md
// section 9).
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol;

/// <summary>What becomes of an order.</summary>
/// <param name="Record">What is to be decided next; null where it is refused.</param>
/// <param name="Told">For people: the steps, or why not and what to do.</param>
internal readonly record struct PlannedChange(ConfigurationRecord? Record, string Told)
{
    /// <summary>Builds the reply to the operator.</summary>
    /// <param name="isDryRun">True if the change was only planned and not proposed.</param>
    /// <param name="isCommitted">Whether the change was committed; null if the outcome is unknown.</param>
    public AdminReply ToReply(bool isDryRun, bool? isCommitted) =>
        (Record, isCommitted) switch
        {
            (null, _) => new AdminReply(false, Told),
            _ when isDryRun => new AdminReply(true, Told),
            (_, true) => new AdminReply(true, Told) { Committed = Record },
            (_, false) => new AdminReply(
                false,
                "A concurrent membership change was committed first, or the quorum was lost; see firecloud member list. Nothing was changed."
            ),
            _ => new AdminReply(false, "The change may or may not have been committed; see firecloud member list.")
            {
                IsUnknown = true,
            },
        };
}

/// <summary>Checks orders. Pure.</summary>
internal static class MemberChange
{
    /// <summary>What an order leads to.</summary>
    /// <param name="record">What was decided last.</param>
    /// <param name="request">The order.</param>
    /// <param name="whole">Members that answer and vote. Bit i is member i.</param>
    public static PlannedChange Of(ConfigurationRecord record, MemberRequest request, uint whole)
    {
        if (request.Order == MemberOrder.Abort)
        {
            return record.Goal is null
                ? Refused("No change is under way.")
                : new PlannedChange(
                    record with
                    {
                        Goal = null,
                        Revision = record.Revision + 1,
                    },
                    $"Nothing more is changed; the cluster stays at {record.Configuration}."
                );
        }
        if (record.Goal is { } goal)
            return Refused(
                $"A change is under way already, to {Members(goal)}. Wait for its end, or stop it: firecloud member abort."
            );
        if (request.Order == MemberOrder.RaiseEpoch)
            return RaiseEpoch(record, (uint)request.Number);
        var places = new Places(record.Configuration);
        if (Wrong(places, request) is { } wrong)
            return Refused(wrong);
        if (request.Order == MemberOrder.Move)
            return Move(record, places, request, whole);
        if (places.Votes.Sum() == 0)
            return Refused("No member would have a vote.");
        var next = record with
        {
            Goal = record.Configuration.With(places.Members, places.Votes, record.Configuration.Epoch),
            Revision = record.Revision + 1,
        };
        return Check(next, whole, request.IsForced);
    }

    /// <summary>For people: host:port=votes of each member.</summary>
    public static string Members(Configuration configuration) =>
        string.Join(
            ", ",
            configuration
                .Members.Select((m, i) => (Member: m, Votes: configuration.Votes[i]))
                .Where(m => m.Member != Member.Nobody)
                .Select(m => $"{m.Member}={m.Votes}")
        );

    private static PlannedChange RaiseEpoch(ConfigurationRecord record, uint epoch) =>
        epoch <= record.Configuration.Epoch
            ? Refused($"The cluster is at epoch {record.Configuration.Epoch} already.")
            : new PlannedChange(record.In(epoch), $"epoch {epoch}");

    // Votes and memories stay, so there is no way in between: it is the next epoch, as what was said to the old address is over.
    private static PlannedChange Move(ConfigurationRecord record, Places places, MemberRequest request, uint whole)
    {
        var next = record.Next(places.Members, places.Votes);
        whole &= ~(1u << places.Of(request.Address));
        return next.Configuration.Votes.IsQuorum(whole)
            ? new PlannedChange(next, $"{next.Configuration}: {request.Address} is to go on with the folder of {request.Member}")
            : Refused(WhyStuck(record, whole));
    }

    private static string? Wrong(Places places, MemberRequest request)
    {
        var (place, comes) = (places.Of(request.Member), Parse(request.Address));
        if (request.Order != MemberOrder.Add && place < 0)
            return $"{request.Member} is no member; there are {string.Join(", ", places.Members.Where(m => m != Member.Nobody))}.";
        if (request.Order is MemberOrder.Add or MemberOrder.Replace or MemberOrder.Move)
        {
            if (comes is null)
                return $"'{request.Address}' is no address; give host:port, a port from 1 to 65535.";
            if (places.Of(request.Address) >= 0)
                return $"{comes} is a member already.";
        }
        var isPlain = places.IsPlain && request.Number <= 1;
        switch (request.Order)
        {
            case MemberOrder.Replace:
                places.Members[place] = comes!;
                return null;
            case MemberOrder.Move:
                places.Members[place] = comes! with { Since = places.Members[place].Since };
                return null;
            case MemberOrder.Add:
                if (!places.Add(comes!, request.Number))
                    return $"There are {Votes.MaxMembers} members, which is the limit.";
                if (isPlain)
                    places.BreakTies();
                return null;
            case MemberOrder.Remove:
                (places.Members[place], places.Votes[place]) = (Member.Nobody, 0);
                if (isPlain)
                    places.BreakTies();
                return null;
            default:
                var most = places.Votes.Max();
                var master = places.Votes.Count(v => v == most) == 1 ? places.Votes.IndexOf(most) : -1;
                if (master == place)
                    return $"{request.Member} is the master already.";
                if (master < 0)
                    places.Votes[place] = most + 1;
                else
                    (places.Votes[master], places.Votes[place]) = (places.Votes[place], most);
                return null;
        }
    }

    // The whole way, as it goes while those that answer now do, and who comes is there.
    private static PlannedChange Check(ConfigurationRecord ordered, uint whole, bool isForced)
    {
        var steps = new List<string>();
        var before = Spare(ordered.Configuration.Votes, whole);
        var record = ordered;
        while (record.Goal is not null)
        {
            var step = ConfigurationPlan.Next(record, whole);
            if (step.MustSweep)
                record = record with { Unsettled = [] };
            if (step.Record is null && !step.MustSweep)
                return Refused(WhyStuck(record, whole));
            if (step.Record is null)
                continue;
            record = step.Record;
            if (record.Goal is null)
                break;
            // Who is new has no memory until it has taken over that of the others.
            var comes = New(record.Configuration);
            var spare = Spare(record.Configuration.Votes, whole & ~comes);
            if (spare == 0 && before > 0 && !isForced)
            {
                return Refused(
                    $"In between, at {record.Configuration}, no member that answers could fail without stopping the cluster. "
                        + "Bring the silent ones back first, or go on all the same with --force."
                );
            }
            steps.Add($"{record.Configuration}: any one of {spare} members that answer may fail");
            whole |= comes;
        }
        return new PlannedChange(ordered, string.Join("\n", steps));
    }

    private static string WhyStuck(ConfigurationRecord record, uint whole)
    {
        if (record.Goal is { } goal)
        {
            for (var i = 0; i < record.Configuration.Members.Count; i++)
            {
                if ((whole >> i & 1) == 0 && record.Configuration.Votes[i] < goal.Votes[i])
                    return $"{record.Configuration.Members[i]} is to have more votes, and does not vote now. Start it, or wait until it does.";
            }
        }
        var votes = record.Configuration.Votes;
        return $"Members with {votes.Of(whole)} votes answer, {votes.Quorum} of {votes.Total} are needed, and without the member that goes. "
            + "Bring others back first.";
    }

    private static uint New(Configuration configuration)
    {
        var comes = 0u;
        for (var i = 0; i < configuration.Members.Count; i++)
            comes |= configuration.Members[i].Since == configuration.Epoch ? 1u << i : 0;
        return comes;
    }

    private static int Spare(Votes votes, uint whole) =>
        Enumerable
            .Range(0, votes.Members)
            .Count(m => (whole >> m & 1) != 0 && votes[m] > 0 && votes.IsQuorum(whole & ~(1u << m)));

    private static PlannedChange Refused(string why) => new(null, $"{why} Nothing was changed.");

    private static Member? Parse(string text)
    {
        var colon = text.LastIndexOf(':');
        var isPort = int.TryParse(text.AsSpan(colon + 1), out var port) && port is >= 1 and <= 65535;
        return colon > 0 && isPort ? new Member(text[..colon].ToLowerInvariant(), port) : null; // as in settings
    }

    private sealed class Places(Configuration configuration)
    {
        public List<Member> Members { get; } = [.. configuration.Members];

        public List<int> Votes { get; } = [.. configuration.Members.Select((_, i) => configuration.Votes[i])];

        public int Of(string address) =>
            Members.FindIndex(m =>
                m != Member.Nobody && string.Equals(m.ToString(), address, StringComparison.OrdinalIgnoreCase)
            );

        /// <summary>Nobody has more than one vote, but for a master with two.</summary>
        public bool IsPlain => Votes.TrueForAll(v => v <= 2) && Votes.Count(v => v == 2) <= 1;

        /// <summary>Of an even number of members one has two votes. Of an odd one nobody has: then more may fail.</summary>
        public void BreakTies()
        {
            var master = Votes.IndexOf(2) is >= 0 and var two ? two : Votes.FindIndex(v => v > 0);
            if (master >= 0)
                Votes[master] = Votes.Count(v => v > 0) % 2 == 0 ? 2 : 1;
        }

        public bool Add(Member member, int votes)
        {
            var free = Members.IndexOf(Member.Nobody);
            if (free < 0 && Members.Count == Protocol.Votes.MaxMembers)
                return false;
            if (free < 0)
            {
                free = Members.Count;
                Members.Add(member);
                Votes.Add(0);
            }
            (Members[free], Votes[free]) = (member, votes);
            return true;
        }
    }
}
