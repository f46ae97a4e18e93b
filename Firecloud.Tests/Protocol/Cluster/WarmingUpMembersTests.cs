using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public class WarmingUpMembersTests
{
    private static readonly Votes Votes = Make.Configuration().Votes;
    private readonly WarmingUpMembers _warmingUp = new();

    [Fact]
    public void Member_that_becomes_reachable_again_is_reported_as_warming_up_for_a_fixed_period()
    {
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], 0));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], WarmingUpMembers.WarmUpMs));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([1, 2, 3], 10_000));
        Assert.Equal(MemberSet.Of(0), GetWarmingUp([0, 1, 2, 3], 11_000));
        Assert.Equal(MemberSet.Of(0), GetWarmingUp([0, 1, 2, 3], 11_000 + WarmingUpMembers.WarmUpMs - 1));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], 11_000 + WarmingUpMembers.WarmUpMs));
    }

    [Fact]
    public void No_member_is_reported_as_warming_up_when_all_members_start_together()
    {
        Assert.Equal(MemberSet.Empty, GetWarmingUp([1], 0));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([1, 2, 3], 100));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], 200)); // The master starts last.
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], WarmingUpMembers.WarmUpMs + 100));
    }

    [Fact]
    public void Warm_up_period_of_a_returning_member_ends_early_when_a_quorum_needs_that_member()
    {
        GetWarmingUp([1, 2, 3], 0);
        Assert.Equal(MemberSet.Of(0), GetWarmingUp([0, 1, 2, 3], 5000));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], 5100, suspected: [1]));
        Assert.Equal(MemberSet.Empty, GetWarmingUp([0, 1, 2, 3], 5200));
    }

    private MemberSet GetWarmingUp(MemberSet usable, long nowMs, MemberSet suspected = default) =>
        _warmingUp.Update(usable, suspected, Votes, nowMs);
}
