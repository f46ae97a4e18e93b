using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Watch;
using Xunit;

namespace Firecloud.Tests.Protocol.Watch;

public class UserPrefixQuotaTests
{
    private const long RetentionMs = UserPrefixQuota.ReleaseDelayMs;
    private static readonly Requester Ann = new("ann", null, IsTrusted: false);
    private static readonly Requester Bob = new("bob", null, IsTrusted: false);

    private readonly UserPrefixQuota _quota = new(capacity: 4);

    [Fact]
    public void Released_key_prefix_counts_against_the_watch_quota_until_the_retention_period_ends()
    {
        Assert.Null(_quota.Acquire(Ann, ["a", "b"], 0));
        _quota.Release(Ann, ["a", "b"], 0);
        Assert.NotNull(_quota.Acquire(Ann, ["c"], RetentionMs - 1));
        Assert.Null(_quota.Acquire(Ann, ["c", "d"], RetentionMs));
    }

    [Fact]
    public void Watched_prefix_uses_one_unit_of_a_user_quota_while_any_connection_of_that_user_watches_it()
    {
        Assert.Null(_quota.Acquire(Ann, ["a", "b"], 0));
        Assert.Null(_quota.Acquire(Ann, ["a", "b"], 0));
        _quota.Release(Ann, ["a", "b"], 0);
        Assert.NotNull(_quota.Acquire(Ann, ["c"], RetentionMs));
    }

    [Fact]
    public void Prefix_watched_by_two_users_counts_only_against_the_user_that_still_watches_it()
    {
        Assert.Null(_quota.Acquire(Bob, ["a"], 0));
        Assert.Null(_quota.Acquire(Ann, ["a"], 0));
        _quota.Release(Bob, ["a"], 0);
        Assert.NotNull(_quota.Acquire(Ann, ["b", "c"], RetentionMs));
        Assert.Null(_quota.Acquire(Bob, ["b", "c"], RetentionMs));
    }
}
