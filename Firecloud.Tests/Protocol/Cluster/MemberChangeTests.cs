using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

/// <summary>
/// Tests membership commands and the reconfiguration steps that they produce. See the reconfiguration section of
/// docs/internals/protocol.md.
/// </summary>
public class MemberChangeTests
{
    private static readonly ConfigurationRecord FourMembers = new(
        new Configuration([.. "abcd".Select(c => new Member($"{c}", 1))], new Votes([2, 1, 1, 1]), 8)
    );

    [Fact]
    public void Cluster_tolerates_one_failure_while_it_is_resized_between_three_and_four_members()
    {
        var threeMembers = new ConfigurationRecord(
            new Configuration([new Member("a", 1), new Member("b", 1), new Member("c", 1)], new Votes([1, 1, 1]), 1)
        );
        var add = MemberChange.Plan(threeMembers, new MemberRequest(MembershipCommand.Add, "", "d:1", 1), [0, 1, 2]).Record!;
        var remove = MemberChange.Plan(FourMembers, new MemberRequest(MembershipCommand.Remove, "d:1", ""), [0, 1, 2, 3]).Record!;
        foreach (var requested in (ConfigurationRecord[])[add, remove])
        {
            var reReplications = 0;
            for (var record = requested; record.Goal is not null; )
            {
                var step = ConfigurationPlan.PlanNextStep(record, [0, 1, 2, 3]);
                if (step.RequiresReReplication)
                {
                    reReplications++;
                    Assert.All(Enumerable.Range(0, 4), i =>
                        Assert.True(record.Configuration.Votes.IsQuorum(MemberSet.FirstN(4).Without(i)))
                    );
                }
                record = step.RequiresReReplication ? record with { Unsettled = [] } : step.Record!;
            }
            Assert.True(reReplications > 0);
        }
    }

    [Theory]
    [InlineData("d:1", "x:1", "x:1 is already a member of cell 1.")]
    [InlineData("x:1", "e:1", "x:1 is a member of cell 1. Send the command to a member of that cell.")]
    public void Plan_rejects_an_address_of_another_cell(string old, string replacement, string reason)
    {
        var other = new Cell(1, CellState.Active, new Configuration([new Member("x", 1)], new Votes([1]), 8));
        var record = MapChange.Apply(FourMembers, ClusterMap.Create(7, 0, FourMembers.Configuration).With(other));

        var plan = MemberChange.Plan(record, new MemberRequest(MembershipCommand.Replace, old, replacement), [0, 1, 2, 3]);

        Assert.Null(plan.Record);
        Assert.StartsWith(reason, plan.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Plan_names_the_member_that_must_not_fail_during_a_replacement()
    {
        var plan = MemberChange.Plan(FourMembers, new MemberRequest(MembershipCommand.Replace, "d:1", "e:1"), [0, 1, 2, 3]);

        Assert.EndsWith(": loses its quorum if a:1 fails", plan.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Reply_is_retryable_only_when_a_valid_change_conflicted_with_a_concurrent_update()
    {
        Assert.True(new PlannedChange(FourMembers, "").ToReply(isDryRun: false, ChangeOutcome.Refused).IsRetryable);
        Assert.False(new PlannedChange(FourMembers, "").ToReply(isDryRun: false, ChangeOutcome.Unknown).IsRetryable);
        Assert.False(new PlannedChange(null, "").ToReply(isDryRun: false, ChangeOutcome.Refused).IsRetryable);
    }

    [Fact]
    public void Old_and_new_master_together_form_a_quorum_at_every_step_of_moving_the_master_role()
    {
        var record = MemberChange
            .Plan(FourMembers, new MemberRequest(MembershipCommand.MoveMaster, "c:1", ""), [0, 1, 2, 3])
            .Record!;
        var steps = 0;
        for (; record.Goal is not null; steps++)
        {
            Assert.True(record.Configuration.Votes.IsQuorum([0, 2]));
            var step = ConfigurationPlan.PlanNextStep(record, [0, 1, 2, 3]);
            record = step.RequiresReReplication ? record with { Unsettled = [] } : step.Record!;
        }
        Assert.InRange(steps, 3, 5);
    }

    [Theory]
    [InlineData(MembershipCommand.Replace, "d:1", "e:1", new[] { 0, 1, 2 }, "a:1=2, b:1=1, c:1=1, e:1=1")]
    [InlineData(MembershipCommand.Replace, "a:1", "e:1", new[] { 1, 2, 3 }, "e:1=2, b:1=1, c:1=1, d:1=1")] // The master has failed.
    [InlineData(MembershipCommand.Add, "", "e:1", new[] { 0, 1, 2, 3 }, "a:1=1, b:1=1, c:1=1, d:1=1, e:1=1")]
    [InlineData(MembershipCommand.Remove, "b:1", "", new[] { 0, 1, 2, 3 }, "a:1=1, c:1=1, d:1=1")]
    [InlineData(MembershipCommand.MoveMaster, "c:1", "", new[] { 0, 1, 2, 3 }, "a:1=1, b:1=1, c:1=2, d:1=1")]
    [InlineData(MembershipCommand.MoveMaster, "c:1", "", new[] { 1, 2, 3 }, "a:1=1, b:1=1, c:1=2, d:1=1")] // The master has failed.
    public void Membership_change_passes_only_through_configurations_whose_quorums_intersect(
        object command,
        string member,
        string address,
        int[] healthy,
        string expectedMembers
    )
    {
        var healthyMembers = MemberSet.Of(healthy);
        var (record, message) = MemberChange.Plan(
            FourMembers,
            new MemberRequest((MembershipCommand)command, member, address, 1),
            healthyMembers
        );
        Assert.True(record is not null, message);
        // Tracks every vote assignment that has been in effect since the data was last re-replicated. The quorums of each new
        // configuration must intersect the quorums of all of them.
        var chosenBy = new List<Votes> { FourMembers.Configuration.Votes };
        while (record.IsChangeInProgress)
        {
            var step = ConfigurationPlan.PlanNextStep(record, healthyMembers);
            if (step.RequiresReReplication)
            {
                chosenBy = [record.Configuration.Votes];
                record = record with { Unsettled = [] };
                continue;
            }
            Assert.NotNull(step.Record);
            record = step.Record;
            Assert.All(chosenBy, earlier =>
                Assert.True(record.Configuration.Votes.QuorumsIntersect(earlier), $"{record.Configuration}")
            );
            Assert.True(
                record.Configuration.Votes.IsQuorum(healthyMembers - GetJoiningMembers(record.Configuration)),
                $"{record.Configuration}"
            );
            chosenBy.Add(record.Configuration.Votes);
            healthyMembers |= GetJoiningMembers(record.Configuration);
        }
        Assert.Equal(expectedMembers, MemberChange.FormatMembers(record.Configuration));
    }

    [Theory]
    [InlineData(
        MembershipCommand.Replace,
        "x:1",
        "e:1",
        new[] { 0, 1, 2, 3 },
        "x:1 is not a member. The members are a:1, b:1, c:1, d:1."
    )]
    [InlineData(MembershipCommand.Replace, "d:1", "b:1", new[] { 0, 1, 2, 3 }, "b:1 is already a member.")]
    [InlineData(MembershipCommand.Move, "d:1", "b:1", new[] { 0, 1, 2, 3 }, "b:1 is already a member.")]
    [InlineData(
        MembershipCommand.Move,
        "a:1",
        "e:1",
        new[] { 0, 1 },
        "which is 3 of 5 votes. The reachable members, including any departing member, hold 1."
    )]
    [InlineData(
        MembershipCommand.Add,
        "",
        "e:0",
        new[] { 0, 1, 2, 3 },
        "'e:0' is not a valid address. Use host:port with a port from 1 to 65535."
    )]
    [InlineData(MembershipCommand.MoveMaster, "a:1", "", new[] { 0, 1, 2, 3 }, "a:1 is already the master.")]
    [InlineData(MembershipCommand.Abort, "", "", new[] { 0, 1, 2, 3 }, "No membership change is in progress.")]
    [InlineData(
        MembershipCommand.Replace,
        "a:1",
        "e:1",
        new[] { 0, 1, 2 },
        "The change would lose the quorum, which is 3 of 5 votes. The reachable members, including any departing member, hold 4."
    )]
    [InlineData(
        MembershipCommand.Remove,
        "b:1",
        "",
        new[] { 0, 1, 2 },
        "the failure of any reachable member would stop the cluster"
    )]
    [InlineData(MembershipCommand.Replace, "a:1", "e:1", new[] { 0, 1, 2, 3 }, "Move the master to another member")]
    public void Invalid_membership_command_is_rejected_with_a_reason(
        object command,
        string member,
        string address,
        int[] healthy,
        string reason
    )
    {
        var (record, message) = MemberChange.Plan(
            FourMembers,
            new MemberRequest((MembershipCommand)command, member, address, 1),
            [.. healthy]
        );
        Assert.Null(record);
        Assert.Contains(reason, message, StringComparison.Ordinal);
        Assert.EndsWith("Nothing was changed.", message, StringComparison.Ordinal);
    }

    [Fact]
    public void Removal_that_leaves_two_members_must_be_forced()
    {
        var three = new ConfigurationRecord(
            new Configuration([.. "abc".Select(c => new Member($"{c}", 1))], new Votes([1, 1, 1]), 1)
        );
        var request = new MemberRequest(MembershipCommand.Remove, "c:1", "");
        Assert.Null(MemberChange.Plan(three, request, [0, 1, 2]).Record);
        Assert.NotNull(MemberChange.Plan(three, request with { IsForced = true }, [0, 1, 2]).Record);
    }

    [Fact]
    public void Second_membership_command_is_rejected_until_the_pending_change_is_aborted()
    {
        var first = MemberChange.Plan(FourMembers, new MemberRequest(MembershipCommand.Add, "", "e:1", 1), [0, 1, 2, 3]).Record!;
        var (rejected, message) = MemberChange.Plan(first, new MemberRequest(MembershipCommand.Remove, "b:1", ""), [0, 1, 2, 3]);
        Assert.Null(rejected);
        Assert.Contains("change to a:1=1, b:1=1, c:1=1, d:1=1, e:1=1 is already in progress", message, StringComparison.Ordinal);
        var aborted = MemberChange.Plan(first, new MemberRequest(MembershipCommand.Abort, "", ""), [0, 1, 2, 3]).Record!;
        Assert.False(aborted.IsChangeInProgress);
        Assert.NotNull(MemberChange.Plan(aborted, new MemberRequest(MembershipCommand.Remove, "b:1", ""), [0, 1, 2, 3]).Record);
    }

    // A member's incarnation number must be higher in each new epoch. It cannot simply be incremented, because the nodes that
    // knew the previous number may have left the cluster.
    [Fact]
    public void New_incarnation_exceeds_all_incarnations_of_earlier_epochs()
    {
        var first = CrashVector.NextIncarnation(0, 1);
        Assert.Equal(1, first);
        for (var count = 0; count < 1000; count++)
            first = CrashVector.NextIncarnation(first, 1);
        Assert.True(CrashVector.NextIncarnation(0, 2) > first);
        Assert.True(CrashVector.NextIncarnation(first, 1) > first);
        Assert.True(CrashVector.NextIncarnation(CrashVector.MaxIncarnation - 1, uint.MaxValue) <= CrashVector.MaxIncarnation);
    }

    private static MemberSet GetJoiningMembers(Configuration configuration)
    {
        var slots = MemberSet.Empty;
        for (var i = 0; i < configuration.Members.Count; i++)
            if (configuration.Members[i].JoinedInEpoch == configuration.Epoch && configuration.Epoch > 1)
                slots = slots.With(i);
        return slots;
    }
}
