// Tests what a gateway sends when it retries a request, and which coordinator it sends the retry to. See at-most-once execution
// in docs/internals/protocol.md.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Gateways;

public class GatewayAttemptTests
{
    private static readonly Ballot OwnerBallot = Make.Ballot(4);

    private readonly GatewayHarness _bench = new();

    [Fact]
    public void Gateway_numbers_requests_sequentially_and_sends_them_to_the_preferred_member()
    {
        for (var i = 1ul; i <= 3; i++)
        {
            _bench.Submit(Make.Put("v"));
            var (to, request) = _bench.TakeSingleRequest();
            Assert.Equal((0, new RequestId(7, i), 1, RequestMode.Any), (to, request.Id, request.Attempt, request.Mode));
        }
    }

    [Fact]
    public void Gateway_resends_a_request_with_the_current_ballot_after_a_ballot_mismatch()
    {
        _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest();
        Assert.True(first.Request.FirstAttemptBallot.IsNone);
        _bench.Reply(first, ReplyStatus.BallotMismatch, OwnerBallot);
        var resent = _bench.TakeSingleRequest();
        Assert.Equal((0, 1, OwnerBallot), (resent.To, resent.Request.Attempt, resent.Request.FirstAttemptBallot));
        // The gateway caches the ballot, so the next request includes the ballot from the start.
        _bench.Submit(Make.Put("v"));
        Assert.Equal(OwnerBallot, _bench.TakeSingleRequest().Request.FirstAttemptBallot);
    }

    [Fact]
    public void Gateway_restarts_a_write_under_a_new_ID_if_its_lost_attempt_had_no_ballot()
    {
        _bench.Submit(Make.Put("v"));
        var lost = _bench.TakeSingleRequest();
        _bench.Gateway.SetReachable([1, 2, 3]);
        var restarted = _bench.TakeSingleRequest();
        Assert.Equal(1, restarted.Request.Attempt);
        Assert.NotEqual(lost.Request.Id, restarted.Request.Id);
        _bench.Reply(lost, ReplyStatus.BallotMismatch, OwnerBallot, from: restarted.To);
        Assert.Empty(_bench.TakeAllRequests());
    }

    [Fact]
    public void Gateway_learns_the_ballot_and_the_highest_chosen_version_from_announcements()
    {
        var chosen = new RecordVersion(OwnerBallot, 9);
        _bench.Gateway.OnAnnouncement(0, new Announcement(0, OwnerBallot, chosen));
        _bench.Gateway.OnAnnouncement(0, new Announcement(0, OwnerBallot, new RecordVersion(OwnerBallot, 8)));
        _bench.Submit(Make.Put("v"));
        var request = _bench.TakeSingleRequest().Request;
        Assert.Equal((OwnerBallot, chosen, chosen), (request.FirstAttemptBallot, request.Floor, _bench.Gateway.GetFloor(0)));
    }

    [Fact]
    public void Gateway_includes_the_last_committed_version_that_it_learned_in_its_next_request()
    {
        _bench.Submit(Make.Put("v"));
        _bench.ReplyDone(_bench.TakeSingleRequest(), chosen: new RecordVersion(OwnerBallot, 3));
        _bench.Submit(Make.Put("v"));
        Assert.Equal(new RecordVersion(OwnerBallot, 3), _bench.TakeSingleRequest().Request.Floor);
    }

    [Fact]
    public void Retry_keeps_the_request_ID_ballot_and_minimum_version_of_the_first_attempt()
    {
        _bench.Gateway.OnAnnouncement(0, new Announcement(0, OwnerBallot, new RecordVersion(OwnerBallot, 1)));
        _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest().Request;
        _bench.Gateway.OnAnnouncement(0, new Announcement(0, Make.Ballot(9), Make.Version(9, 5)));
        _bench.AdvanceTime(1100);
        var second = _bench.TakeSingleRequest();
        Assert.Equal(1, second.To); // The retry avoids the member that did not respond.
        Assert.Equal(
            (first.Id, 2, first.FirstAttemptBallot, first.Floor),
            (second.Request.Id, second.Request.Attempt, second.Request.FirstAttemptBallot, second.Request.Floor)
        );
    }

    [Fact]
    public void Gateway_retries_a_request_when_the_shard_owner_reports_that_it_lost_ownership()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"));
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Deposed, Make.Ballot(5, node: 1));
        Assert.Equal(2, _bench.TakeSingleRequest().Request.Attempt);
    }

    [Fact]
    public void Gateway_sends_a_redirected_attempt_and_later_requests_to_the_indicated_owner()
    {
        _bench.Submit(Make.Put("v"));
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Redirect, Make.Ballot(5, node: 2));
        var resent = _bench.TakeSingleRequest();
        Assert.Equal((2, 1, RequestMode.AsOwner), (resent.To, resent.Request.Attempt, resent.Request.Mode));
        _bench.Submit(Make.Put("w"));
        Assert.Equal(2, _bench.TakeSingleRequest().To);
    }

    [Fact]
    public void Gateway_breaks_a_redirect_loop_by_requesting_a_takeover()
    {
        _bench.Submit(Make.Put("v"));
        var sent = _bench.TakeSingleRequest();
        for (var hop = 0; hop < 3; hop++)
        {
            _bench.Reply(sent, ReplyStatus.Redirect, Make.Ballot(5, node: sent.To == 2 ? 3 : 2));
            sent = _bench.TakeSingleRequest();
            Assert.False(sent.Request.Mode.HasFlag(RequestMode.MustOwn));
        }
        _bench.Reply(sent, ReplyStatus.Redirect, Make.Ballot(5, node: 1));
        sent = _bench.TakeSingleRequest();
        Assert.Equal((0, 1), (sent.To, sent.Request.Attempt));
        Assert.True(sent.Request.Mode.HasFlag(RequestMode.MustOwn));

        // A further redirect must not force another member to take the shards back.
        _bench.Reply(sent, ReplyStatus.Redirect, Make.Ballot(7, node: 1));
        sent = _bench.TakeSingleRequest();
        Assert.Equal((1, RequestMode.AsOwner), (sent.To, sent.Request.Mode));
    }

    [Fact]
    public void Gateway_requests_a_takeover_when_redirected_to_an_unreachable_owner()
    {
        _bench.Gateway.SetReachable([0, 1, 2]);
        _bench.Submit(Make.Put("v"));
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Redirect, Make.Ballot(5, node: 3));
        var resent = _bench.TakeSingleRequest();
        Assert.Equal(0, resent.To);
        Assert.True(resent.Request.Mode.HasFlag(RequestMode.MustOwn));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Gateway_repeats_a_takeover_request_only_while_the_recipient_is_the_preferred_owner(bool hasMasterReturned)
    {
        _bench.Gateway.SetReachable([1, 2, 3]);
        _bench.Submit(Make.Put("v"));
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Redirect, Make.Ballot(5, node: 0));
        var forced = _bench.TakeSingleRequest();
        if (hasMasterReturned)
            _bench.Gateway.SetReachable([0, 1, 2, 3]);

        _bench.Reply(forced, ReplyStatus.BallotMismatch, Make.Ballot(6, node: 1));

        var resent = _bench.TakeSingleRequest();
        Assert.Equal((1, !hasMasterReturned), (resent.To, resent.Request.Mode.HasFlag(RequestMode.MustOwn)));
    }

    [Fact]
    public void Gateway_delays_the_retry_of_a_large_request_by_its_transfer_time()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Operation.Put(new byte[2 << 20]));
        _bench.TakeSingleRequest();

        _bench.AdvanceTime(2000);
        Assert.Empty(_bench.TakeAllRequests());

        _bench.AdvanceTime(100);
        Assert.Single(_bench.TakeAllRequests());
    }

    [Fact]
    public void Gateway_does_not_retry_over_a_congested_link()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"));
        _bench.Gateway.CongestedMembers = [_bench.TakeSingleRequest().To];

        _bench.AdvanceTime(3000);
        Assert.Empty(_bench.TakeAllRequests());

        _bench.Gateway.CongestedMembers = [];
        _bench.AdvanceTime(1);
        Assert.Single(_bench.TakeAllRequests());
    }

    [Theory, InlineData(0, 0), InlineData(1, 1)]
    public void Gateway_does_not_retry_while_the_owner_completes_earlier_writes(int completed, int retries)
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("first"));
        _bench.Submit(Make.Put("second"));
        var sent = _bench.TakeAllRequests();

        _bench.AdvanceTime(900);
        _bench.ReplyDone(sent[completed]);
        _bench.AdvanceTime(900);

        Assert.Equal(retries, _bench.TakeAllRequests().Count);
    }

    [Fact]
    public void Gateway_retries_on_another_member_immediately_when_the_target_becomes_unreachable()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"));
        _bench.TakeSingleRequest();
        _bench.Gateway.SetReachable([1, 2, 3]);
        var resent = _bench.TakeSingleRequest();
        Assert.Equal(2, resent.Request.Attempt);
        Assert.NotEqual(0, resent.To);
    }

    [Fact]
    public void Gateway_avoids_a_suspected_member_until_the_suspicion_is_cleared()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"));
        Assert.Equal(0, _bench.TakeSingleRequest().To);
        _bench.Gateway.SetReachable([0, 1, 2, 3], suspected: [0]);
        var resent = _bench.TakeSingleRequest();
        Assert.Equal((2, false), (resent.Request.Attempt, resent.To == 0));
        _bench.Submit(Make.Put("w"));
        Assert.Equal(resent.To, _bench.TakeSingleRequest().To);
        _bench.Reply(resent, ReplyStatus.Redirect, Make.Ballot(5, node: 0));
        Assert.NotEqual(0, _bench.TakeSingleRequest().To);
        _bench.Gateway.SetReachable([0, 1, 2, 3]);
        _bench.Submit(Make.Put("x"));
        Assert.Equal(0, _bench.TakeSingleRequest().To);
    }

    [Fact]
    public void Gateway_falls_back_to_a_member_suspected_of_failure_when_the_others_report_no_quorum()
    {
        _bench.AdvanceTime(1000);
        _bench.Gateway.SetReachable([0, 1], suspected: [0]);
        var call = _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest();
        _bench.Reply(first, ReplyStatus.NoQuorum, votes: 2);
        var second = _bench.TakeSingleRequest();
        Assert.Equal((1, 0), (first.To, second.To));
        _bench.ReplyDone(second);
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_still_sends_requests_when_all_members_are_suspected_to_have_failed()
    {
        _bench.Gateway.SetReachable([0, 1, 2, 3], suspected: [0, 1, 2, 3]);
        _bench.Submit(Make.Put("v"));
        Assert.Equal(0, _bench.TakeSingleRequest().To);
    }

    [Fact]
    public void Gateway_keeps_the_minimum_write_version_of_the_first_attempt_across_retries()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"));
        _bench.ReplyDeposed(_bench.TakeSingleRequest(), Make.Version(5, 7));
        var second = _bench.TakeSingleRequest();
        Assert.Equal((2, Make.Version(5, 6)), (second.Request.Attempt, second.Request.Floor));
        _bench.ReplyDeposed(second, Make.Version(6, 3));
        var third = _bench.TakeSingleRequest();
        Assert.Equal((3, Make.Version(5, 6)), (third.Request.Attempt, third.Request.Floor));
    }

    [Fact]
    public void Gateway_doubles_the_attempt_timeout_after_an_attempt_times_out()
    {
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        Assert.Equal(1, _bench.TakeSingleRequest().Request.Attempt);
        _bench.AdvanceTime(1100);
        Assert.Equal(2, _bench.TakeSingleRequest().Request.Attempt);
        _bench.AdvanceTime(1100);
        Assert.Empty(_bench.TakeAllRequests());
        _bench.AdvanceTime(1100);
        Assert.Equal(3, _bench.TakeSingleRequest().Request.Attempt);
    }

    [Fact]
    public void Gateway_doubles_the_attempt_timeout_under_CPU_starvation()
    {
        _bench.Gateway.TimeoutMultiplier = 16;
        _bench.AnnounceBallot();
        _bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        _bench.TakeSingleRequest();
        _bench.AdvanceTime(1900);
        Assert.Empty(_bench.TakeAllRequests());
        _bench.AdvanceTime(200);
        Assert.Equal(2, _bench.TakeSingleRequest().Request.Attempt);
    }

    // A gateway that cannot reach every member lets other members forward its requests to the shard owner. Forwarding can reorder
    // attempts, so a retry must use a higher ballot than the first attempt.
    [Fact]
    public void Gateway_lets_other_members_forward_its_requests_when_it_cannot_reach_every_member()
    {
        _bench.Gateway.SetReachable([0, 1, 2]);
        var call = _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest();
        Assert.Equal(RequestMode.Forward | RequestMode.RequireHigherBallot, first.Request.Mode);
        _bench.Gateway.SetReachable([0, 1, 2, 3]);
        _bench.Reply(first, ReplyStatus.Deposed);
        Assert.Equal(RequestMode.RequireHigherBallot, _bench.TakeSingleRequest().Request.Mode);
        _bench.Submit(Make.Put("w"));
        Assert.Equal(RequestMode.Any, _bench.TakeSingleRequest().Request.Mode);
        Assert.False(call.Task.IsCompleted);
    }

    [Fact]
    public void Get_goes_to_the_local_coordinator_first_and_to_the_shard_owner_only_if_redirected()
    {
        var bench = new GatewayHarness(self: 2);
        bench.Submit(Operation.Get);
        var first = bench.TakeSingleRequest();
        Assert.Equal((2, RequestMode.Any), (first.To, first.Request.Mode));
        bench.Reply(first, ReplyStatus.Redirect);
        var second = bench.TakeSingleRequest();
        Assert.Equal((0, RequestMode.AsOwner, 1), (second.To, second.Request.Mode, second.Request.Attempt));
        bench.Submit(Make.Put("v"));
        Assert.Equal(0, bench.TakeSingleRequest().To);
    }

    [Fact]
    public void Gateway_resends_after_a_backoff_on_a_Busy_or_NotReady_reply()
    {
        foreach (var status in new[] { ReplyStatus.Busy, ReplyStatus.NotReady })
        {
            _bench.Submit(Make.Put("v"));
            _bench.Reply(_bench.TakeSingleRequest(), status);
            Assert.Empty(_bench.TakeAllRequests());
            _bench.AdvanceTime(45);
            var resent = _bench.TakeSingleRequest();
            Assert.Equal((0, 1), (resent.To, resent.Request.Attempt));
            _bench.ReplyDone(resent);
        }
    }

    [Fact]
    public void Gateway_ignores_failure_replies_for_an_earlier_attempt_or_from_another_member()
    {
        _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest();
        _bench.Reply(first, ReplyStatus.Deposed, from: 3);
        Assert.Empty(_bench.TakeAllRequests());
        _bench.AdvanceTime(1100);
        var second = _bench.TakeSingleRequest();
        _bench.Reply(first, ReplyStatus.Deposed);
        _bench.Reply((second.To, first.Request), ReplyStatus.NoQuorum);
        Assert.Empty(_bench.TakeAllRequests());
        Assert.Equal(1, _bench.Gateway.Queue.Count);
    }

    [Fact]
    public void Request_resubmitted_from_another_gateway_is_sent_as_a_retry_with_its_original_ID()
    {
        var call = new PendingCall(Make.Key, Make.Put("v"), 5000) { RetryOf = (new RequestId(50, 60), Make.Version(3, 3)) };
        _bench.Gateway.Submit(call);
        var sent = _bench.TakeSingleRequest().Request;
        Assert.Equal((new RequestId(50, 60), 2, Make.Version(3, 3)), (sent.Id, sent.Attempt, sent.Floor));
        var duplicate = new PendingCall(Make.Key, Make.Put("v"), 5000) { RetryOf = call.RetryOf };
        _bench.Gateway.Submit(duplicate);
        Assert.Equal(ResultKind.Unknown, GatewayHarness.GetResult(duplicate).Kind);
        Assert.Equal(1, _bench.Gateway.Queue.Count);
    }
}
