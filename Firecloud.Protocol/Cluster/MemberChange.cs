// Converts an operator's membership command into a target configuration, or explains why the command is rejected. See
// reconfiguration in docs/internals/protocol.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>The result of planning a membership command.</summary>
/// <param name="Record">The configuration record to commit, or null if the command is rejected.</param>
/// <param name="Message">
/// The message for the operator. It lists the planned steps, or explains why the command was rejected.
/// </param>
internal readonly record struct PlannedChange(ConfigurationRecord? Record, string Message)
{
    /// <summary>Builds the reply to the operator.</summary>
    /// <param name="isDryRun">True if the change was only planned and not proposed.</param>
    /// <param name="outcome">The outcome of the proposal.</param>
    public AdminReply ToReply(bool isDryRun, ChangeOutcome outcome) =>
        (Record, outcome) switch
        {
            (null, _) => new AdminReply(false, Message),
            _ when isDryRun => new AdminReply(true, Message),
            (_, ChangeOutcome.Committed) => new AdminReply(true, Message) { Committed = Record },
            (_, ChangeOutcome.Refused) => new AdminReply(
                false,
                "A concurrent membership change was committed first, or the quorum was lost; see firecloud member list. Nothing was changed."
            )
            {
                IsRetryable = true,
            },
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
    /// <param name="activeMembers">The reachable voting members.</param>
    public static PlannedChange Plan(ConfigurationRecord record, MemberRequest request, MemberSet activeMembers)
    {
        if (request.Command == MembershipCommand.Abort)
        {
            return record.Goal is null
                ? Reject("No membership change is in progress.")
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
            return Reject(
                $"A membership change to {FormatMembers(goal)} is already in progress. Wait for it to finish, or stop it with 'firecloud member abort'."
            );
        if (request.Command == MembershipCommand.RaiseEpoch)
            return PlanEpochIncrease(record, (uint)request.Number);
        var slots = new MemberSlots(record.Configuration);
        if (slots.IndexOf(request.Member) < 0 && FindCell(record, request.Member) is { } owner)
            return Reject($"{request.Member} is a member of cell {owner.Id}. Send the command to a member of that cell.");
        if (ApplyCommand(slots, request) is { } error)
            return Reject(error);
        if (FindCell(record, request.Address) is { } cell)
            return Reject($"{request.Address} is already a member of cell {cell.Id}. Use a spare node.");
        if (request.Command == MembershipCommand.Move)
            return PlanAddressChange(record, slots, request, activeMembers);
        if (slots.Votes.Sum() == 0)
            return Reject("The change would leave the cluster without any voting member.");
        var next = record with
        {
            Goal = record.Configuration.With(slots.Members, slots.Votes, record.Configuration.Epoch),
            Revision = record.Revision + 1,
        };
        if (
            request is { Command: MembershipCommand.Remove, IsForced: false }
            && next.Goal is { } remaining
            && ToleratesAnyFailure(next.Configuration.Votes)
            && !ToleratesAnyFailure(remaining.Votes)
        )
            return Reject(
                $"Without {request.Member}, the failure of one member could stop the cluster. "
                    + "Replace the member instead, or use --force to continue anyway."
            );
        return SimulateChange(next, activeMembers, request.IsForced);
    }

    /// <summary>Formats the members of a configuration as a comma-separated list of <c>host:port=votes</c>.</summary>
    public static string FormatMembers(Configuration configuration) =>
        string.Join(
            ", ",
            configuration
                .Members.Select((m, i) => (Member: m, Votes: configuration.Votes[i]))
                .Where(m => m.Member != Member.Vacant)
                .Select(m => $"{m.Member}={m.Votes}")
        );

    private static PlannedChange PlanEpochIncrease(ConfigurationRecord record, uint epoch) =>
        epoch <= record.Configuration.Epoch
            ? Reject(
                $"The cluster is already at epoch {record.Configuration.Epoch}. The requested epoch ({epoch}) must be higher."
            )
            : new PlannedChange(record.WithEpoch(epoch), $"epoch {epoch}");

    // An address change needs no intermediate steps, because the votes and stores stay the same. It still starts a new epoch, so
    // that messages exchanged with the old address no longer count.
    private static PlannedChange PlanAddressChange(
        ConfigurationRecord record,
        MemberSlots slots,
        MemberRequest request,
        MemberSet activeMembers
    )
    {
        var next = record.Next(slots.Members, slots.Votes);
        activeMembers = activeMembers.Without(slots.IndexOf(request.Address));
        return next.Configuration.Votes.IsQuorum(activeMembers)
            ? new PlannedChange(
                next,
                $"{next.Configuration}: start {request.Address} with the data directory of {request.Member}"
            )
            : Reject(DescribeBlockedChange(record, activeMembers));
    }

    private static string? ApplyCommand(MemberSlots slots, MemberRequest request)
    {
        var slot = slots.IndexOf(request.Member);
        var joining = ParseAddress(request.Address);
        if (request.Command != MembershipCommand.Add && slot < 0)
            return $"{request.Member} is not a member. The members are {string.Join(", ", slots.Members.Where(m => m != Member.Vacant))}.";
        if (request.Command is MembershipCommand.Add or MembershipCommand.Replace or MembershipCommand.Move)
        {
            if (joining is null)
                return $"'{request.Address}' is not a valid address. Use host:port with a port from 1 to 65535.";
            if (slots.IndexOf(request.Address) >= 0)
                return $"{joining} is already a member.";
        }
        var hasDefaultVotes = slots.HasDefaultVotes && request.Number <= 1;
        switch (request.Command)
        {
            case MembershipCommand.Replace:
                slots.Members[slot] = joining!;
                return null;
            case MembershipCommand.Move:
                slots.Members[slot] = joining! with { JoinedInEpoch = slots.Members[slot].JoinedInEpoch };
                return null;
            case MembershipCommand.Add:
                if (!slots.TryAdd(joining!, request.Number))
                    return $"The cluster already has the maximum of {Votes.MaxMembers} members.";
                if (hasDefaultVotes)
                    slots.AssignTieBreakerVote();
                return null;
            case MembershipCommand.Remove:
                slots.Members[slot] = Member.Vacant;
                slots.Votes[slot] = 0;
                if (hasDefaultVotes)
                    slots.AssignTieBreakerVote();
                return null;
            default:
                var maxVotes = slots.Votes.Max();
                var master = slots.Votes.Count(v => v == maxVotes) == 1 ? slots.Votes.IndexOf(maxVotes) : -1;
                if (master == slot)
                    return $"{request.Member} is already the master.";
                if (master < 0)
                {
                    slots.Votes[slot] = maxVotes + 1;
                }
                else
                {
                    slots.Votes[master] = slots.Votes[slot];
                    slots.Votes[slot] = maxVotes;
                }
                return null;
        }
    }

    // Simulates every step of the change, assuming that the reachable members stay reachable and that new members start and
    // recover.
    private static PlannedChange SimulateChange(ConfigurationRecord requested, MemberSet activeMembers, bool isForced)
    {
        var steps = new List<string>();
        var initialSpareCount = CountSpareMembers(requested.Configuration.Votes, activeMembers);
        var isEveryMemberActive = (requested.Configuration.Votes.AllMembers - activeMembers).IsEmpty;
        var record = requested;
        while (record.Goal is not null)
        {
            var step = ConfigurationPlan.PlanNextStep(record, activeMembers);
            if (step.RequiresReReplication)
                record = record with { Unsettled = [] };
            if (step.Record is null && !step.RequiresReReplication)
                return Reject(DescribeBlockedChange(record, activeMembers));
            if (step.Record is null)
                continue;
            record = step.Record;
            if (record.Goal is null)
                break;
            // A new member cannot vote until it has recovered the cluster's state from the other members.
            var joining = GetJoiningMembers(record.Configuration);
            var spareCount = CountSpareMembers(record.Configuration.Votes, activeMembers - joining);
            if (spareCount == 0 && initialSpareCount > 0 && !isForced)
            {
                var remedy = isEveryMemberActive
                    ? "Move the master to another member or add a member"
                    : "Restore the unreachable members";
                return Reject(
                    $"In the intermediate configuration {record.Configuration}, the failure of any reachable member would stop the cluster. "
                        + $"{remedy} first, or use --force to continue anyway."
                );
            }
            steps.Add(DescribeStep(record.Configuration, activeMembers - joining));
            activeMembers |= joining;
        }
        return new PlannedChange(requested, string.Join("\n", steps));
    }

    private static string DescribeStep(Configuration configuration, MemberSet voting)
    {
        var required = configuration.Members.Where((_, member) => !configuration.Votes.IsQuorum(voting.Without(member))).ToList();
        return required.Count == 0
            ? $"{configuration}: tolerates the failure of any one member"
            : $"{configuration}: loses its quorum if {string.Join(" or ", required)} fails";
    }

    private static string DescribeBlockedChange(ConfigurationRecord record, MemberSet activeMembers)
    {
        if (record.Goal is { } goal)
        {
            for (var i = 0; i < record.Configuration.Members.Count; i++)
            {
                if (!activeMembers.Contains(i) && record.Configuration.Votes[i] < goal.Votes[i])
                    return $"{record.Configuration.Members[i]} would gain votes in this change, but is unreachable or not voting. Start it, or wait until it has recovered.";
            }
        }
        var votes = record.Configuration.Votes;
        return $"The change would lose the quorum, which is {votes.Quorum} of {votes.Total} votes. The reachable members, including any departing member, hold {votes.CountVotes(activeMembers)}. "
            + "Restore the unreachable members first.";
    }

    private static MemberSet GetJoiningMembers(Configuration configuration) =>
        [
            .. MemberSet
                .FirstN(configuration.Members.Count)
                .Where(i => configuration.Members[i].JoinedInEpoch == configuration.Epoch),
        ];

    private static bool ToleratesAnyFailure(Votes votes) =>
        votes.AllMembers.All(member => votes.IsQuorum(votes.AllMembers.Without(member)));

    private static int CountSpareMembers(Votes votes, MemberSet activeMembers) =>
        activeMembers.Count(m => votes[m] > 0 && votes.IsQuorum(activeMembers.Without(m)));

    private static PlannedChange Reject(string reason) => new(null, $"{reason} Nothing was changed.");

    private static Cell? FindCell(ConfigurationRecord record, string address) =>
        record.Configuration.Placement.HasOtherCells && ParseAddress(address) is { } node
            ? record.Configuration.Placement.Map.FindCell(node)
            : null;

    private static Member? ParseAddress(string text)
    {
        var colon = text.LastIndexOf(':');
        var isValidPort = int.TryParse(text.AsSpan(colon + 1), out var port) && port is >= 1 and <= 65535;
        // Host names are lower-cased, as they are when the settings are parsed.
        return colon > 0 && isValidPort ? new Member(text[..colon].ToLowerInvariant(), port) : null;
    }

    private sealed class MemberSlots(Configuration configuration)
    {
        public List<Member> Members { get; } = [.. configuration.Members];

        public List<int> Votes { get; } = [.. configuration.Members.Select((_, i) => configuration.Votes[i])];

        public int IndexOf(string address) =>
            Members.FindIndex(m =>
                m != Member.Vacant && string.Equals(m.ToString(), address, StringComparison.OrdinalIgnoreCase)
            );

        /// <summary>
        /// Gets a value indicating whether the votes follow the default scheme: each member has at most one vote, except for one
        /// optional tie-breaking member (the master) with two.
        /// </summary>
        public bool HasDefaultVotes => Votes.TrueForAll(v => v <= 2) && Votes.Count(v => v == 2) <= 1;

        /// <summary>
        /// Gives the master two votes if the number of voting members is even, so that it can break a tie. Otherwise, the master
        /// gets one vote.
        /// </summary>
        public void AssignTieBreakerVote()
        {
            var master = Votes.IndexOf(2) is >= 0 and var currentMaster ? currentMaster : Votes.FindIndex(v => v > 0);
            if (master >= 0)
                Votes[master] = Votes.Count(v => v > 0) % 2 == 0 ? 2 : 1;
        }

        public bool TryAdd(Member member, int votes)
        {
            var vacantSlot = Members.IndexOf(Member.Vacant);
            if (vacantSlot < 0 && Members.Count == Firecloud.Protocol.Model.Votes.MaxMembers)
                return false;
            if (vacantSlot < 0)
            {
                vacantSlot = Members.Count;
                Members.Add(member);
                Votes.Add(0);
            }
            Members[vacantSlot] = member;
            Votes[vacantSlot] = votes;
            return true;
        }
    }
}
