using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Testing.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class WarmingUpMembersTests
{
    private static readonly Votes Votes = Make.Configuration().Votes;
    private readonly WarmingUpMembers _warmingUp = new();

    [Fact]
    public void Returning_member_is_reported_as_warming_up_for_a_fixed_period()
    {
        Assert.Equal(0u, GetWarmingUp(0b1111, 0));
        Assert.Equal(0u, GetWarmingUp(0b1111, WarmingUpMembers.WarmUpMs));
        Assert.Equal(0u, GetWarmingUp(0b1110, 10_000));
        Assert.Equal(0b0001u, GetWarmingUp(0b1111, 11_000));
        Assert.Equal(0b0001u, GetWarmingUp(0b1111, 11_000 + WarmingUpMembers.WarmUpMs - 1));
        Assert.Equal(0u, GetWarmingUp(0b1111, 11_000 + WarmingUpMembers.WarmUpMs));
    }

    [Fact]
    public void No_member_is_reported_as_warming_up_when_all_members_start_together()
    {
        Assert.Equal(0u, GetWarmingUp(0b0010, 0));
        Assert.Equal(0u, GetWarmingUp(0b1110, 100));
        Assert.Equal(0u, GetWarmingUp(0b1111, 200)); // The master starts last.
        Assert.Equal(0u, GetWarmingUp(0b1111, WarmingUpMembers.WarmUpMs + 100));
    }

    [Fact]
    public void Warm_up_ends_early_when_the_member_is_needed_for_a_quorum()
    {
        GetWarmingUp(0b1110, 0);
        Assert.Equal(0b0001u, GetWarmingUp(0b1111, 5000));
        Assert.Equal(0u, GetWarmingUp(0b1111, 5100, suspected: 0b0010));
        Assert.Equal(0u, GetWarmingUp(0b1111, 5200));
    }

    private uint GetWarmingUp(uint usable, long nowMs, uint suspected = 0) => _warmingUp.Update(usable, suspected, Votes, nowMs);
}
