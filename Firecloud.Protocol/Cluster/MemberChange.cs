// Converts an operator's membership command into a target configuration, or explains why the command is rejected. See
// reconfiguration in docs/protocol.md.
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol;

/// <summary>The result of planning a membership command.</summary>
/// <param name="Record">The configuration record to commit, or null if the command is rejected.</param>
/// <param name="Told">
/// The message for the operator, which lists the planned steps or gives the reason for the rejection and a remedy.
/// </param>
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

/// <summary>Validates and plans membership commands. The methods have no side effects.</summary>
internal static class MemberChange
{
    /// <summary>Validates a membership command and returns the configuration record that starts the change.</summary>
    /// <param name="record">The latest committed configuration record.</param>
    /// <param name="request">The operator's membership command.</param>
    /// <param name="whole">A bit mask of the reachable voting members. Bit i represents member i.</param>
    public static PlannedChange Of(ConfigurationRecord record, MemberRequest request, uint whole)
    {
        if (request.Order == MemberOrder.Abort)
        {
            return record.Goal is null
                ? Refused("No membership change is in progress.")
                : new PlannedChange(
                    record with
                    {
                        Goal = null,
                        Revision = record.Revision + 1,
                    },
                    $"The membership change is aborted. The cluster stays at {record.Configuration}."
                );
        }
        if (record.Goal is { } goal)
            return Refused(
                $"A membership change to {Members(goal)} is already in progress. Wait for it to finish, or stop it with 'firecloud member abort'."
            );
        if (request.Order == MemberOrder.RaiseEpoch)
            return RaiseEpoch(record, (uint)request.Number);
        var places = new Places(record.Configuration);
        if (Wrong(places, request) is { } wrong)
            return Refused(wrong);
        if (request.Order == MemberOrder.Move)
            return Move(record, places, request, whole);
        if (places.Votes.Sum() == 0)
            return Refused("The change would leave the cluster without any voting member.");
        var next = record with
        {
            Goal = record.Configuration.With(places.Members, places.Votes, record.Configuration.Epoch),
            Revision = record.Revision + 1,
        };
        return Check(next, whole, request.IsForced);
    }

    /// <summary>Formats the members of a configuration as a comma-separated list of <c>host:port=votes</c>.</summary>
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
            ? Refused($"The cluster is already at epoch {record.Configuration.Epoch}.")
            : new PlannedChange(record.In(epoch), $"epoch {epoch}");

    // An address change needs no intermediate steps, because the votes and stores stay the same. It still starts a new epoch, so
    // that messages exchanged with the old address no longer count.
    private static PlannedChange Move(ConfigurationRecord record, Places places, MemberRequest request, uint whole)
    {
        var next = record.Next(places.Members, places.Votes);
        whole &= ~(1u << places.Of(request.Address));
        return next.Configuration.Votes.IsQuorum(whole)
            ? new PlannedChange(next, $"{next.Configuration}: start {request.Address} with the data directory of {request.Member}")
            : Refused(WhyStuck(record, whole));
    }

    private static string? Wrong(Places places, MemberRequest request)
    {
        var (place, comes) = (places.Of(request.Member), Parse(request.Address));
        if (request.Order != MemberOrder.Add && place < 0)
            return $"{request.Member} is not a member. The members are {string.Join(", ", places.Members.Where(m => m != Member.Nobody))}.";
        if (request.Order is MemberOrder.Add or MemberOrder.Replace or MemberOrder.Move)
        {
            if (comes is null)
                return $"'{request.Address}' is not a valid address. Use host:port with a port from 1 to 65535.";
            if (places.Of(request.Address) >= 0)
                return $"{comes} is already a member.";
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
                    return $"The cluster already has the maximum of {Votes.MaxMembers} members.";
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
                    return $"{request.Member} is already the master.";
                if (master < 0)
                    places.Votes[place] = most + 1;
                else
                    (places.Votes[master], places.Votes[place]) = (places.Votes[place], most);
                return null;
        }
    }

    // Simulates every step of the change, assuming that the reachable members stay reachable and that new members start and
    // recover.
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
            // A new member cannot vote until it has recovered the cluster's state from the other members.
            var comes = New(record.Configuration);
            var spare = Spare(record.Configuration.Votes, whole & ~comes);
            if (spare == 0 && before > 0 && !isForced)
            {
                return Refused(
                    $"In the intermediate configuration {record.Configuration}, the failure of any reachable member would stop the cluster. "
                        + "Restore the unreachable members first, or use --force to continue anyway."
                );
            }
            steps.Add(spare == 0 ? $"{record.Configuration}: cannot tolerate the failure of any voting member" : $"{record.Configuration}: tolerates the failure of {(spare == 1 ? "1 specific member" : $"any one of {spare} reachable members")}");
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
                    return $"{record.Configuration.Members[i]} must receive more votes but is not voting. Start it, or wait until it votes.";
            }
        }
        var votes = record.Configuration.Votes;
        return $"The reachable members have {votes.Of(whole)} votes, but {votes.Quorum} of {votes.Total} are required, not counting the departing member. "
            + "Restore the unreachable members first.";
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
        // Host names are lower-cased, as they are when the settings are parsed.
        return colon > 0 && isPort ? new Member(text[..colon].ToLowerInvariant(), port) : null;
    }

    private sealed class Places(Configuration configuration)
    {
        public List<Member> Members { get; } = [.. configuration.Members];

        public List<int> Votes { get; } = [.. configuration.Members.Select((_, i) => configuration.Votes[i])];

        public int Of(string address) =>
            Members.FindIndex(m =>
                m != Member.Nobody && string.Equals(m.ToString(), address, StringComparison.OrdinalIgnoreCase)
            );

        /// <summary>
        /// Gets a value indicating whether the votes follow the default scheme, in which at most one member has two votes and no
        /// other member has more than one.
        /// </summary>
        public bool IsPlain => Votes.TrueForAll(v => v <= 2) && Votes.Count(v => v == 2) <= 1;

        /// <summary>
        /// Gives the master two votes if the number of voting members is even. With an odd number, every member has one vote,
        /// which tolerates more failures.
        /// </summary>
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
