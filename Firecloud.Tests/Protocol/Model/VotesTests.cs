// Tests that any two quorums intersect, and that invalid vote assignments are rejected with a clear error message.
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class VotesTests
{
    // Every subset of the four members is listed by hand, because a formula could repeat a mistake in the code under test.
    [Theory]
    [InlineData(new int[0], 0, false)]
    [InlineData(new[] { 0 }, 2, false)]
    [InlineData(new[] { 1 }, 1, false)]
    [InlineData(new[] { 0, 1 }, 3, true)]
    [InlineData(new[] { 2 }, 1, false)]
    [InlineData(new[] { 0, 2 }, 3, true)]
    [InlineData(new[] { 1, 2 }, 2, false)]
    [InlineData(new[] { 0, 1, 2 }, 4, true)]
    [InlineData(new[] { 3 }, 1, false)]
    [InlineData(new[] { 0, 3 }, 3, true)]
    [InlineData(new[] { 1, 3 }, 2, false)]
    [InlineData(new[] { 0, 1, 3 }, 4, true)]
    [InlineData(new[] { 2, 3 }, 2, false)]
    [InlineData(new[] { 0, 2, 3 }, 4, true)]
    [InlineData(new[] { 1, 2, 3 }, 3, true)]
    [InlineData(new[] { 0, 1, 2, 3 }, 5, true)]
    public void Quorum_of_four_members_is_the_master_plus_any_member_or_all_three_non_masters(
        int[] members,
        int votes,
        bool quorum
    )
    {
        var table = Make.Votes(2, 1, 1, 1);
        Assert.Equal((votes, quorum), (table.CountVotes([.. members]), table.IsQuorum([.. members])));
        Assert.Equal((5, 3, 0, MemberSet.Of(0, 1, 2, 3)), (table.Total, table.Quorum, table.Master, table.AllMembers));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(1, 1, 1)]
    [InlineData(2, 1, 1, 1)]
    [InlineData(1, 1, 1, 1)]
    [InlineData(1, 1, 1, 1, 1)]
    [InlineData(0, 3, 2, 2)]
    [InlineData(100, 100, 100, 99, 1, 0, 7, 13)]
    public void Any_two_quorums_share_a_member(params int[] votes)
    {
        var table = new Votes(votes);
        foreach (var a in table.AllMembers.GetSubsets())
        {
            foreach (var b in table.AllMembers.GetSubsets())
            {
                if (table.IsQuorum(a) && table.IsQuorum(b))
                    Assert.False((a & b).IsEmpty, $"The quorums {a} and {b} do not intersect.");
            }
        }
        Assert.True(table.IsQuorum(table.AllMembers));
    }

    [Fact]
    public void Only_the_side_with_the_master_has_a_quorum_when_four_members_split_evenly()
    {
        var table = Make.Votes(2, 1, 1, 1);
        foreach (var side in MemberSet.FirstN(4).GetSubsets())
        {
            if (side.Count == 2)
                Assert.Equal(side.Contains(0), table.IsQuorum(side));
        }
    }

    [Fact]
    public void Quorum_survives_the_failure_of_any_single_member()
    {
        var table = Make.Votes(2, 1, 1, 1);
        for (var down = 0; down < 4; down++)
            Assert.True(table.IsQuorum(table.AllMembers.Without(down)));
    }

    [Theory]
    [InlineData(-1, 1, 1)]
    [InlineData(0, 2, 1, 1, 1)]
    [InlineData(1, 1, 2, 1)]
    [InlineData(-1, 2, 2, 1)]
    public void Master_is_the_member_with_more_votes_than_any_other(int master, params int[] votes) =>
        Assert.Equal(master, new Votes(votes).Master);

    [Fact]
    public void Votes_constructor_rejects_an_out_of_range_member_or_vote_count_with_a_descriptive_error()
    {
        AssertRejected("has 0 members, but it must have between 1 and 8");
        AssertRejected("has 9 members, but it must have between 1 and 8", 1, 1, 1, 1, 1, 1, 1, 1, 1);
        AssertRejected("has -1 votes, but the number must be between 0 and 100", 2, -1, 1);
        AssertRejected("has 101 votes, but the number must be between 0 and 100", 101);
        AssertRejected("All members have 0 votes, so no quorum exists. Give at least one", 0, 0, 0);

        static void AssertRejected(string message, params int[] votes)
        {
            var e = Assert.Throws<ArgumentException>(() => new Votes(votes));
            Assert.Contains(message, e.Message, StringComparison.Ordinal);
        }
    }
}
