using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public class ReachabilityViewTests
{
    private const int TimeoutMs = 2000;

    private readonly ReachabilityView _node = new(memberCount: 4, self: 1, TimeoutMs);
    private readonly ReachabilityView _client = new(memberCount: 4, self: -1, TimeoutMs);

    [Fact]
    public void No_remote_member_is_initially_reachable() =>
        Assert.Equal((MemberSet.Of(1), MemberSet.Empty), (_node.Reachable, _client.Reachable));

    [Fact]
    public void Member_becomes_reachable_only_after_it_responds()
    {
        _node.SetLinkState(2, true);
        _node.OnRequestSent(2, 0);
        Assert.False(_node.IsReachable(2));
        Assert.True(_node.OnResponseReceived(2));
        Assert.True(_node.IsReachable(2));
    }

    [Fact]
    public void Response_makes_a_member_reachable_while_the_link_state_is_unknown()
    {
        Assert.True(_client.OnResponseReceived(3));
        Assert.Equal(MemberSet.Of(3), _client.Reachable);
    }

    [Fact]
    public void Member_stays_unreachable_after_a_link_failure_despite_a_late_response()
    {
        _node.OnResponseReceived(2);
        _node.SetLinkState(2, false);
        Assert.False(_node.IsReachable(2));
        Assert.False(_node.OnResponseReceived(2));
        Assert.False(_node.IsReachable(2));
        _node.SetLinkState(2, true);
        Assert.True(_node.OnResponseReceived(2));
        Assert.True(_node.IsReachable(2));
    }

    [Fact]
    public void Member_suspected_of_failure_still_counts_as_reachable()
    {
        _node.OnResponseReceived(2);
        _node.SetSuspected(2, true);
        Assert.Equal((MemberSet.Of(1, 2), MemberSet.Of(2)), (_node.Reachable, _node.Suspected));
        _node.SetSuspected(2, false);
        Assert.Equal(MemberSet.Empty, _node.Suspected);
    }

    [Fact]
    public void Unreachable_member_is_not_reported_as_suspected()
    {
        _node.SetSuspected(2, true);
        Assert.Equal(MemberSet.Empty, _node.Suspected);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Member_is_no_longer_suspected_of_failure_after_its_link_is_reestablished(bool isLinkUp)
    {
        _node.OnResponseReceived(2);
        _node.SetSuspected(2, true);
        _node.SetLinkState(2, isLinkUp);
        _node.SetLinkState(2, true);
        _node.OnResponseReceived(2);
        Assert.Equal(MemberSet.Empty, _node.Suspected);
    }

    [Fact]
    public void Member_becomes_unreachable_after_a_request_timeout_even_if_its_link_is_up()
    {
        _node.OnResponseReceived(2);
        _node.OnRequestSent(2, 100);
        _node.OnRequestSent(2, 1900); // A second request does not extend the timeout.
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(100 + TimeoutMs - 1));
        Assert.True(_node.IsReachable(2));
        Assert.Equal(MemberSet.Of(2), _node.TakeUnresponsive(100 + TimeoutMs));
        Assert.False(_node.IsReachable(2));
    }

    [Theory]
    [InlineData(0, 1, TimeoutMs)]
    [InlineData(5000, 1, 5000 + TimeoutMs)]
    [InlineData(0, 4, 4 * TimeoutMs)]
    public void ReachabilityView_extends_the_response_timeout_under_scheduling_delays(int lateMs, int multiplier, int expectedMs)
    {
        _node.SetLinkState(2, true);
        _node.OnTick(0, intervalMs: 200, multiplier);
        _node.OnRequestSent(2, 0);
        _node.OnTick(200 + lateMs, intervalMs: 200, multiplier);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(expectedMs - 1));
        Assert.Equal(MemberSet.Of(2), _node.TakeUnresponsive(expectedMs));
    }

    [Fact]
    public void Unresponsive_member_is_reported_again_only_after_another_full_timeout()
    {
        _node.SetLinkState(2, true);
        _node.OnRequestSent(2, 0);
        Assert.Equal(MemberSet.Of(2), _node.TakeUnresponsive(TimeoutMs));
        _node.OnRequestSent(2, TimeoutMs + 200);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(2 * TimeoutMs));
        Assert.Equal(MemberSet.Of(2), _node.TakeUnresponsive(2 * TimeoutMs + 200));
    }

    [Fact]
    public void Response_from_a_member_cancels_the_timeouts_of_all_earlier_requests_to_that_member()
    {
        _node.SetLinkState(2, true);
        _node.OnRequestSent(2, 0);
        _node.OnResponseReceived(2);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(10 * TimeoutMs));
        _node.OnRequestSent(2, 10 * TimeoutMs);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(11 * TimeoutMs - 1));
    }

    [Fact]
    public void Request_timeout_is_ignored_for_a_member_whose_link_is_down_or_in_an_unknown_state()
    {
        _node.OnRequestSent(0, 0); // The state of the link to member 0 is still unknown.
        _node.SetLinkState(2, false);
        _node.OnRequestSent(2, 0);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(10 * TimeoutMs));
    }

    [Fact]
    public void Unresponsive_member_detection_ignores_requests_sent_before_the_link_came_up()
    {
        _node.OnRequestSent(2, 0);
        _node.SetLinkState(2, true);
        _node.OnRequestSent(2, 5000);
        Assert.Equal(MemberSet.Empty, _node.TakeUnresponsive(5000 + TimeoutMs - 1));
    }

    [Fact]
    public void Response_timeout_starts_when_the_congestion_of_the_link_ends()
    {
        _client.SetLinkState(1, true);
        _client.SetLinkState(2, true);
        _client.OnRequestSent(1, 0);
        _client.OnCongested([1, 2], 5000);
        Assert.Equal(MemberSet.Empty, _client.TakeUnresponsive(5000 + TimeoutMs - 1));
        Assert.Equal(MemberSet.Of(1), _client.TakeUnresponsive(5000 + TimeoutMs));
    }

    [Fact]
    public void Two_peers_use_different_timeouts_so_that_they_do_not_reset_their_session_simultaneously()
    {
        var other = new ReachabilityView(memberCount: 4, self: 2, TimeoutMs);
        foreach (var (view, member) in new[] { (_node, 2), (other, 1), (_client, 1) })
        {
            view.SetLinkState(member, true);
            view.OnRequestSent(member, 0);
        }
        Assert.Equal(
            (MemberSet.Of(2), MemberSet.Of(1)),
            (_node.TakeUnresponsive(TimeoutMs), _client.TakeUnresponsive(TimeoutMs))
        );
        Assert.Equal(MemberSet.Empty, other.TakeUnresponsive(TimeoutMs * 3 / 2 - 1));
        Assert.Equal(MemberSet.Of(1), other.TakeUnresponsive(TimeoutMs * 3 / 2));
    }
}
