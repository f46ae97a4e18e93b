using Firecloud.Host.Commands.Cluster;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Web;
using Microsoft.AspNetCore.Http;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class ChangeTrackerTests
{
    private static readonly MemberRequest AddRequest = new(MembershipCommand.Add, "", "b:1", 1);

    private static readonly PlannedChange Planned = MemberChange.Plan(
        new ConfigurationRecord(new Configuration([new Member("a", 1)], new Votes([1]), 1)),
        AddRequest,
        activeMembers: [0]
    );

    [Theory]
    [InlineData("Pending", 1, "a:1=1", null, null, true)] // The node has not received the membership command yet.
    [InlineData("Pending", 2, "a:1=1, b:1=0", "a:1=2, b:1=1", "step", true)]
    [InlineData("Pending", 4, "a:1=2, b:1=1", null, "sweep", true)]
    [InlineData("Pending", 4, "a:1=2, b:1=1", null, null, false)] // The new member does not vote yet.
    [InlineData("Completed", 4, "a:1=2, b:1=1", null, null, true)]
    [InlineData("Completed", 4, "a:1=2, b:1=1", "a:1=1, b:1=2", "step", true)] // The next membership change has already started.
    [InlineData("Abandoned", 2, "a:1=1, b:1=0", null, null, true)]
    [InlineData("Abandoned", 2, "a:1=1, b:1=0", "a:1=1", "step", true)]
    public void ChangeTracker_derives_the_progress_of_a_membership_change_from_the_node_status(
        string expected,
        uint epoch,
        string members,
        string? goal,
        string? change,
        bool isVoting
    )
    {
        var status = CreateStatus("voting") with
        {
            Epoch = epoch,
            Goal = goal,
            Change = change,
            Members =
            [
                .. members
                    .Split(", ")
                    .Select((m, i) => new MemberStatus(i, m[..3], m[4] - '0', false, true, isVoting, false, null, true, 0, null)),
            ],
        };
        Assert.Equal(expected, $"{ChangeTracker.GetMembershipProgress(AddRequest, Planned.Record!, status).State}");
    }

    [Theory]
    [InlineData("Pending", "a:1", "recovering")]
    [InlineData("Pending", "b:1", "voting")]
    [InlineData("Completed", "a:1", "voting")]
    [InlineData("Abandoned", "a:1", "failed")]
    public void ChangeTracker_reports_a_recovery_as_complete_only_when_the_node_reaches_the_voting_state(
        string expected,
        string node,
        string state
    ) => Assert.Equal(expected, $"{ChangeTracker.GetRecoveryProgress(node, CreateStatus(state)).State}");

    [Theory]
    [InlineData(true, "Refused", 200)]
    [InlineData(false, "Committed", 202)]
    [InlineData(false, "Refused", 409)]
    [InlineData(false, "Unknown", 504)]
    public async Task MemberEndpoint_maps_every_outcome_to_its_status_code(bool isDryRun, string outcome, int expected)
    {
        var reply = Planned.ToReply(isDryRun, Enum.Parse<ChangeOutcome>(outcome));
        Assert.Equal(outcome == "Unknown", reply.IsUnknown);
        var context = new DefaultHttpContext();
        await MemberEndpoints.WriteReplyAsync(context, reply);
        Assert.Equal(expected, context.Response.StatusCode);
    }

    private static NodeStatus CreateStatus(string state) =>
        new()
        {
            Node = 0,
            Address = "a:1",
            State = state,
            Epoch = 1,
            Shards = 1,
            VotesReachable = 1,
            VotesNeeded = 1,
            Serving = true,
            Members = [],
            Counters = new Dictionary<string, long>(),
        };
}
