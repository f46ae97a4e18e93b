using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// Tests membership commands and the reconfiguration steps that they produce. See the reconfiguration section of
/// docs/protocol.md.
/// </summary>
public class MemberChangeTests
{
    private static readonly ConfigurationRecord Four = new(
        new Configuration([.. "abcd".Select(c => new Member($"{c}", 1))], new Votes([2, 1, 1, 1]), 8)
    );

    [Fact]
    public void From_three_to_four_and_back_any_one_member_may_fail_while_keys_are_swept()
    {
        var three = new ConfigurationRecord(
            new Configuration([new Member("a", 1), new Member("b", 1), new Member("c", 1)], new Votes([1, 1, 1]), 1)
        );
        var add = MemberChange.Of(three, new MemberRequest(MemberOrder.Add, "", "d:1", 1), 0b0111).Record!;
        var remove = MemberChange.Of(Four, new MemberRequest(MemberOrder.Remove, "d:1", ""), 0b1111).Record!;
        foreach (var ordered in (ConfigurationRecord[])[add, remove])
        {
            var sweeps = 0;
            for (var record = ordered; record.Goal is not null; )
            {
                var step = ConfigurationPlan.Next(record, 0b1111);
                if (step.MustSweep)
                {
                    sweeps++;
                    Assert.All(Enumerable.Range(0, 4), i =>
                        Assert.True(record.Configuration.Votes.IsQuorum(~(1u << i) & 0b1111))
                    );
                }
                record = step.MustSweep ? record with { Unsettled = [] } : step.Record!;
            }
            Assert.True(sweeps > 0);
        }
    }

    [Fact]
    public void While_the_master_moves_the_half_with_both_masters_has_a_quorum()
    {
        var record = MemberChange.Of(Four, new MemberRequest(MemberOrder.MoveMaster, "c:1", ""), 0b1111).Record!;
        var steps = 0;
        for (; record.Goal is not null; steps++)
        {
            Assert.True(record.Configuration.Votes.IsQuorum(0b0101));
            var step = ConfigurationPlan.Next(record, 0b1111);
            record = step.MustSweep ? record with { Unsettled = [] } : step.Record!;
        }
        Assert.InRange(steps, 3, 5);
    }

    [Theory]
    [InlineData(MemberOrder.Replace, "d:1", "e:1", 0b0111u, "a:1=2, b:1=1, c:1=1, e:1=1")]
    [InlineData(MemberOrder.Replace, "a:1", "e:1", 0b1110u, "e:1=2, b:1=1, c:1=1, d:1=1")] // The master has failed.
    [InlineData(MemberOrder.Add, "", "e:1", 0b1111u, "a:1=1, b:1=1, c:1=1, d:1=1, e:1=1")]
    [InlineData(MemberOrder.Remove, "b:1", "", 0b1111u, "a:1=1, c:1=1, d:1=1")]
    [InlineData(MemberOrder.MoveMaster, "c:1", "", 0b1111u, "a:1=1, b:1=1, c:1=2, d:1=1")]
    [InlineData(MemberOrder.MoveMaster, "c:1", "", 0b1110u, "a:1=1, b:1=1, c:1=2, d:1=1")] // The master has failed.
    public void An_order_comes_to_its_end_by_steps_that_meet(object order, string member, string address, uint whole, string end)
    {
        var (record, told) = MemberChange.Of(Four, new MemberRequest((MemberOrder)order, member, address, 1), whole);
        Assert.True(record is not null, told);
        // The vote assignments that may have chosen a write since the last re-replication.
        var chosenBy = new List<Votes> { Four.Configuration.Votes };
        while (record.IsUnderWay)
        {
            var step = ConfigurationPlan.Next(record, whole);
            if (step.MustSweep)
            {
                chosenBy = [record.Configuration.Votes];
                record = record with { Unsettled = [] };
                continue;
            }
            Assert.NotNull(step.Record);
            record = step.Record;
            Assert.All(chosenBy, earlier => Assert.True(record.Configuration.Votes.Meets(earlier), $"{record.Configuration}"));
            Assert.True(record.Configuration.Votes.IsQuorum(whole & ~Newcomers(record.Configuration)), $"{record.Configuration}");
            chosenBy.Add(record.Configuration.Votes);
            whole |= Newcomers(record.Configuration);
        }
        Assert.Equal(end, MemberChange.Members(record.Configuration));
    }

    [Theory]
    [InlineData(MemberOrder.Replace, "x:1", "e:1", 0b1111u, "x:1 is not a member. The members are a:1, b:1, c:1, d:1.")]
    [InlineData(MemberOrder.Replace, "d:1", "b:1", 0b1111u, "b:1 is already a member.")]
    [InlineData(MemberOrder.Move, "d:1", "b:1", 0b1111u, "b:1 is already a member.")]
    [InlineData(MemberOrder.Move, "a:1", "e:1", 0b0011u, "The reachable members have 1 votes, but 3 of 5 are required")]
    [InlineData(MemberOrder.Add, "", "e:0", 0b1111u, "'e:0' is not a valid address. Use host:port with a port from 1 to 65535.")]
    [InlineData(MemberOrder.MoveMaster, "a:1", "", 0b1111u, "a:1 is already the master.")]
    [InlineData(MemberOrder.Abort, "", "", 0b1111u, "No membership change is in progress.")]
    [InlineData(
        MemberOrder.Replace,
        "a:1",
        "e:1",
        0b0111u,
        "The reachable members have 4 votes, but 3 of 5 are required, not counting the departing member."
    )]
    [InlineData(MemberOrder.Remove, "b:1", "", 0b0111u, "the failure of any reachable member would stop the cluster")]
    public void What_can_not_be_is_refused_with_the_reason(object order, string member, string address, uint whole, string why)
    {
        var (record, told) = MemberChange.Of(Four, new MemberRequest((MemberOrder)order, member, address, 1), whole);
        Assert.Null(record);
        Assert.Contains(why, told, StringComparison.Ordinal);
        Assert.EndsWith("Nothing was changed.", told, StringComparison.Ordinal);
    }

    [Fact]
    public void A_second_operator_is_refused_until_the_first_change_is_over_or_stopped()
    {
        var first = MemberChange.Of(Four, new MemberRequest(MemberOrder.Add, "", "e:1", 1), 0b1111).Record!;
        var (none, told) = MemberChange.Of(first, new MemberRequest(MemberOrder.Remove, "b:1", ""), 0b1111);
        Assert.Null(none);
        Assert.Contains("change to a:1=1, b:1=1, c:1=1, d:1=1, e:1=1 is already in progress", told, StringComparison.Ordinal);
        var stopped = MemberChange.Of(first, new MemberRequest(MemberOrder.Abort, "", ""), 0b1111).Record!;
        Assert.False(stopped.IsUnderWay);
        Assert.NotNull(MemberChange.Of(stopped, new MemberRequest(MemberOrder.Remove, "b:1", ""), 0b1111).Record);
    }

    // Incarnation numbers must increase across epochs, because the nodes that registered the earlier incarnations may have left
    // the cluster. Mutant: lifetwice.
    [Fact]
    public void A_new_life_is_above_all_lives_of_earlier_epochs()
    {
        var rules = Rules.Protocol;
        var first = rules.LifeAfter(0, 1);
        Assert.Equal(1, first);
        for (var lives = 0; lives < 1000; lives++)
            first = rules.LifeAfter(first, 1);
        Assert.True(rules.LifeAfter(0, 2) > first);
        Assert.True(rules.LifeAfter(first, 1) > first);
        Assert.True(rules.LifeAfter(Lives.Last - 1, uint.MaxValue) <= Lives.Last);
    }

    private static uint Newcomers(Configuration configuration)
    {
        var places = 0u;
        for (var i = 0; i < configuration.Members.Count; i++)
            places |= configuration.Members[i].Since == configuration.Epoch && configuration.Epoch > 1 ? 1u << i : 0;
        return places;
    }
}
