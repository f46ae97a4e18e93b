using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class NewcomersTests
{
    private static readonly Votes Votes = Make.Configuration().Votes;
    private readonly Newcomers _newcomers = new();

    [Fact]
    public void Who_returns_is_new_for_a_while()
    {
        Assert.Equal(0u, Look(0b1111, 0));
        Assert.Equal(0u, Look(0b1111, Newcomers.NewMs));
        Assert.Equal(0u, Look(0b1110, 10_000));
        Assert.Equal(0b0001u, Look(0b1111, 11_000));
        Assert.Equal(0b0001u, Look(0b1111, 11_000 + Newcomers.NewMs - 1));
        Assert.Equal(0u, Look(0b1111, 11_000 + Newcomers.NewMs));
    }

    [Fact]
    public void Nobody_is_new_where_all_have_just_started()
    {
        Assert.Equal(0u, Look(0b0010, 0));
        Assert.Equal(0u, Look(0b1110, 100));
        Assert.Equal(0u, Look(0b1111, 200)); // The master starts last.
        Assert.Equal(0u, Look(0b1111, Newcomers.NewMs + 100));
    }

    [Fact]
    public void Who_is_needed_is_new_no_more()
    {
        Look(0b1110, 0);
        Assert.Equal(0b0001u, Look(0b1111, 5000));
        Assert.Equal(0u, Look(0b1111, 5100, suspected: 0b0010));
        Assert.Equal(0u, Look(0b1111, 5200));
    }

    private uint Look(uint usable, long nowMs, uint suspected = 0) => _newcomers.Among(usable, suspected, Votes, nowMs);
}
