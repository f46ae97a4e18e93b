using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class UserPrefixesTests
{
    private const long Later = UserPrefixes.CountsOnMs;
    private static readonly Requester Ann = new("ann", null, IsTrusted: false);
    private static readonly Requester Bob = new("bob", null, IsTrusted: false);

    private readonly UserPrefixes _prefixes = new(places: 4);

    [Fact]
    public void Who_changes_prefixes_quickly_gets_no_more_of_them()
    {
        Assert.Null(_prefixes.Take(Ann, ["a", "b"], 0));
        _prefixes.Give(Ann, ["a", "b"], 0);
        Assert.NotNull(_prefixes.Take(Ann, ["c"], Later - 1));
        Assert.Null(_prefixes.Take(Ann, ["c", "d"], Later));
    }

    [Fact]
    public void A_prefix_counts_once_for_all_connections_of_a_user_until_the_last_has_left()
    {
        Assert.Null(_prefixes.Take(Ann, ["a", "b"], 0));
        Assert.Null(_prefixes.Take(Ann, ["a", "b"], 0));
        _prefixes.Give(Ann, ["a", "b"], 0);
        Assert.NotNull(_prefixes.Take(Ann, ["c"], Later));
    }

    [Fact]
    public void Nobody_pays_for_a_prefix_that_another_goes_on_following()
    {
        Assert.Null(_prefixes.Take(Bob, ["a"], 0));
        Assert.Null(_prefixes.Take(Ann, ["a"], 0));
        _prefixes.Give(Bob, ["a"], 0);
        Assert.NotNull(_prefixes.Take(Ann, ["b", "c"], Later));
        Assert.Null(_prefixes.Take(Bob, ["b", "c"], Later));
    }
}
