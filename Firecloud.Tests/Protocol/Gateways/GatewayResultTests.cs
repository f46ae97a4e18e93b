// Tests which result a gateway returns for an operation: done, refused (definitely not applied) or unknown. See
// docs/internals/protocol.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Gateways;

public class GatewayResultTests
{
    private static readonly Operation CompareAndSet = Operation.CompareAndSet(Make.Bytes("x"), Make.Bytes("y"));

    private readonly GatewayHarness _bench = new();

    [Fact]
    public void Gateway_copies_the_fields_of_a_Done_reply_into_the_result()
    {
        var call = _bench.Submit(Operation.Increment(1));
        var sent = _bench.TakeSingleRequest();
        _bench.Gateway.OnReply(
            0,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = 1,
                Status = ReplyStatus.Done,
                Outcome = Outcome.Applied,
                Number = 5,
                Value = [1],
                ValueKnown = true,
                VisibleVersion = Make.Version(2, 2),
                IsOutcomeRecorded = true,
            }
        );
        var result = GatewayHarness.GetResult(call);
        Assert.Equal(
            (ResultKind.Done, 5L, true, Make.Version(2, 2)),
            (result.Kind, result.Number, result.ValueKnown, result.Version)
        );
        Assert.Equal([1], result.Value!);
        Assert.Equal(0, _bench.Gateway.Queue.Count);
    }

    [Fact]
    public void Gateway_completes_a_retried_request_when_the_first_attempt_succeeds_late()
    {
        _bench.AnnounceBallot();
        var call = _bench.Submit(Make.Put("v"));
        var first = _bench.TakeSingleRequest();
        _bench.AdvanceTime(1100);
        _bench.TakeSingleRequest();
        _bench.ReplyDone(first);
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_returns_a_failed_compare_and_set_immediately_if_only_one_attempt_was_sent()
    {
        var call = _bench.Submit(CompareAndSet);
        _bench.ReplyDone(_bench.TakeSingleRequest(), Outcome.NotMatched, isOutcomeRecorded: false);
        Assert.Equal(
            (ResultKind.Done, Outcome.NotMatched),
            (GatewayHarness.GetResult(call).Kind, GatewayHarness.GetResult(call).Outcome)
        );
    }

    // After a retry, one attempt may report a failed compare-and-set while the other attempt can still succeed. The gateway
    // therefore waits for a failure that the owner has stored on the replicas. Mutation tests cover this rule with the mutant
    // TrustUnrecordedFailedCondition.
    [Fact]
    public void Gateway_reports_a_retried_compare_and_set_as_failed_only_once_the_failure_is_replicated()
    {
        _bench.AnnounceBallot();
        var call = _bench.Submit(CompareAndSet);
        var first = _bench.TakeSingleRequest();
        _bench.AdvanceTime(1100);
        var second = _bench.TakeSingleRequest();
        _bench.ReplyDone(first, Outcome.NotMatched, isOutcomeRecorded: false);
        _bench.ReplyDone(second, Outcome.NotMatched, isOutcomeRecorded: false);
        Assert.False(call.Task.IsCompleted);
        _bench.ReplyDone(second, Outcome.NotMatched, isOutcomeRecorded: true);
        Assert.Equal(Outcome.NotMatched, GatewayHarness.GetResult(call).Outcome);
    }

    [Theory]
    [InlineData(ReplyStatus.Deposed)]
    [InlineData(ReplyStatus.Unknown)]
    public void Gateway_returns_Unknown_for_a_write_that_may_have_been_applied(object statusValue)
    {
        var status = (ReplyStatus)statusValue;
        _bench.AnnounceBallot();
        var call = _bench.Submit(Make.Put("v"), timeoutMs: 300);
        _bench.Reply(_bench.TakeSingleRequest(), status);
        _bench.AdvanceTime(300);
        GatewayHarness.AssertUnknown(call);
    }

    [Fact]
    public void Timed_out_request_has_an_unknown_outcome_only_if_it_is_a_write_that_is_still_in_flight()
    {
        var sent = _bench.Submit(Make.Put("v"), timeoutMs: 400);
        _bench.TakeSingleRequest();
        var rejected = _bench.Submit(Make.Put("v"), timeoutMs: 400);
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.NotReady);
        var get = _bench.Submit(Operation.Get, timeoutMs: 400);
        _bench.AdvanceTime(399);
        Assert.False(sent.Task.IsCompleted || get.Task.IsCompleted);
        foreach (var resent in _bench.TakeAllRequests().Where(s => s.Request.Id.Number == 2))
            _bench.Reply(resent, ReplyStatus.NotReady);
        _bench.AdvanceTime(1);
        GatewayHarness.AssertUnknown(sent);
        GatewayHarness.AssertRefused(rejected, RefusalCode.TimedOut);
        GatewayHarness.AssertRefused(get, RefusalCode.TimedOut);
        Assert.Contains("within 400 ms", GatewayHarness.GetResult(get).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Cancel_returns_Unknown_for_a_sent_write_and_Refused_for_a_get()
    {
        var put = _bench.Submit(Make.Put("v"));
        var get = _bench.Submit(Operation.Get);
        _bench.Gateway.Cancel(put);
        _bench.Gateway.Cancel(get);
        GatewayHarness.AssertUnknown(put);
        GatewayHarness.AssertRefused(get, RefusalCode.Cancelled);
        Assert.Equal(0, _bench.Gateway.Queue.Count);
        // Cancelling a completed call does not affect an identical pending call.
        var other = _bench.Submit(Make.Put("v"));
        _bench.Gateway.Cancel(put);
        Assert.False(other.Task.IsCompleted);
    }

    [Fact]
    public void Gateway_completes_all_pending_calls_when_it_is_closed()
    {
        var put = _bench.Submit(Make.Put("v"));
        var get = _bench.Submit(Operation.Get);
        _bench.Gateway.Close("The client was closed.");
        GatewayHarness.AssertUnknown(put);
        GatewayHarness.AssertRefused(get, RefusalCode.NotReady);
    }

    [Fact]
    public void Gateway_refuses_calls_beyond_the_pending_limit_as_Busy()
    {
        var bench = new GatewayHarness(limits: GatewayHarness.Limits with { MaxPending = 2 });
        bench.Submit(Make.Put("v"));
        bench.Submit(Make.Put("v"));
        var third = bench.Submit(Make.Put("v"));
        GatewayHarness.AssertRefused(third, RefusalCode.Busy);
        Assert.Contains(
            "firecloud.advanced.gateway.max-pending",
            GatewayHarness.GetResult(third).Message,
            StringComparison.Ordinal
        );
        Assert.Equal(2, bench.TakeAllRequests().Count);
    }

    [Fact]
    public void Node_without_a_quorum_refuses_a_request_immediately_and_reports_the_vote_counts()
    {
        var bench = new GatewayHarness(self: 0);
        bench.Gateway.SetReachable([0]);
        bench.AdvanceTime(1000);
        var call = bench.Submit(Make.Put("v"));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 2);
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
        Assert.Equal((2, 3), (GatewayHarness.GetResult(call).VotesReachable, GatewayHarness.GetResult(call).VotesNeeded));
        Assert.Contains("only 2 of the 3 required votes", GatewayHarness.GetResult(call).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Node_that_can_reach_a_quorum_tries_another_coordinator_after_a_NoQuorum_reply()
    {
        var bench = new GatewayHarness(self: 1);
        bench.AdvanceTime(1000);
        var call = bench.Submit(Make.Put("v"));
        var first = bench.TakeSingleRequest();
        bench.Reply(first, ReplyStatus.NoQuorum, votes: 2);
        var second = bench.TakeSingleRequest();
        Assert.NotEqual(first.To, second.To);
        bench.ReplyDone(second);
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_retries_after_a_NoQuorum_reply_if_it_still_sees_a_quorum_of_members()
    {
        var bench = new GatewayHarness(self: 0);
        bench.AdvanceTime(1000);
        var call = bench.Submit(Make.Put("v"));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 2);
        Assert.False(call.Task.IsCompleted);
        bench.AdvanceTime(50);
        bench.ReplyDone(bench.TakeSingleRequest());
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_reports_an_unknown_outcome_when_full_disks_reject_a_retry()
    {
        var bench = new GatewayHarness(self: 0);
        var call = bench.Submit(Make.Put("v"));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.BallotMismatch, ballot: Make.Ballot(1));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.Deposed);
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.DiskFull);
        Assert.Equal(ResultKind.Unknown, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_refuses_with_DiskFull_and_reports_the_votes_of_members_with_free_space()
    {
        var bench = new GatewayHarness(self: 0);
        var call = bench.Submit(Make.Put("v"));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.DiskFull, votes: 2);
        GatewayHarness.AssertRefused(call, RefusalCode.DiskFull);
        Assert.Equal((2, 3), (GatewayHarness.GetResult(call).VotesReachable, GatewayHarness.GetResult(call).VotesNeeded));
        Assert.Matches(
            "Storage is full: the members with free space have only 2 of the 3.*deleted keys.*running backup",
            GatewayHarness.GetResult(call).Message
        );
    }

    [Fact]
    public void Gateway_retries_instead_of_refusing_a_request_when_the_quorum_was_lost_only_recently()
    {
        var bench = new GatewayHarness(self: 0);
        bench.Gateway.SetReachable([0]);
        var call = bench.Submit(Make.Put("v"));
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 2);
        Assert.False(call.Task.IsCompleted);
        bench.AdvanceTime(50);
        var resent = bench.TakeSingleRequest();
        Assert.Equal(1, resent.Request.Attempt);
        bench.Gateway.SetReachable([0, 1, 2, 3]);
        bench.ReplyDone(resent);
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Newly_started_gateway_waits_for_a_quorum_during_the_grace_period()
    {
        var call = _bench.Submit(Operation.Get);
        for (var member = 0; member < 4; member++)
            _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 1);
        Assert.False(call.Task.IsCompleted);
        _bench.AdvanceTime(50);
        _bench.ReplyDone(_bench.TakeSingleRequest());
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_waits_longer_for_a_quorum_under_CPU_starvation()
    {
        var bench = new GatewayHarness(self: 0);
        bench.Gateway.TimeoutMultiplier = 4;
        bench.Gateway.SetReachable([0]);
        var call = bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        var waitedMs = 0;
        for (; waitedMs < 2000 && !call.Task.IsCompleted; waitedMs += 50)
        {
            foreach (var sent in bench.TakeAllRequests())
                bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
            bench.AdvanceTime(50);
        }
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
        Assert.InRange(waitedMs, 1200, 1350);
    }

    [Fact]
    public void Gateway_refuses_a_request_with_NoQuorum_when_the_quorum_stays_unreachable()
    {
        var bench = new GatewayHarness(self: 0);
        bench.Gateway.SetReachable([0]);
        var call = bench.Submit(Make.Put("v"));
        for (var waited = 0; waited < 350 && !call.Task.IsCompleted; waited += 50)
        {
            foreach (var sent in bench.TakeAllRequests())
                bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
            bench.AdvanceTime(50);
        }
        foreach (var sent in bench.TakeAllRequests())
            bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
    }

    [Fact]
    public void Gateway_without_a_quorum_waits_until_the_deadline_if_the_write_may_have_been_applied()
    {
        var bench = new GatewayHarness(self: 0);
        bench.AnnounceBallot();
        var call = bench.Submit(Make.Put("v"), timeoutMs: 2000);
        bench.Reply(bench.TakeSingleRequest(), ReplyStatus.Deposed);
        bench.Gateway.SetReachable([0]);
        bench.AdvanceTime(1000);
        foreach (var sent in bench.TakeAllRequests())
            bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
        Assert.False(call.Task.IsCompleted);
        bench.AdvanceTime(1000);
        GatewayHarness.AssertUnknown(call);
    }

    [Fact]
    public void Client_gateway_tries_every_reachable_coordinator_before_refusing_with_NoQuorum()
    {
        _bench.AdvanceTime(1000);
        var call = _bench.Submit(Make.Put("v"));
        var contacted = new List<int>();
        while (!call.Task.IsCompleted)
        {
            var sent = _bench.TakeSingleRequest();
            contacted.Add(sent.To);
            _bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
        }
        Assert.Equal([0, 1, 2, 3], contacted.Order());
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
    }

    [Fact]
    public void Gateway_keeps_retrying_as_long_as_any_coordinator_reports_a_reachable_quorum()
    {
        _bench.AdvanceTime(1000);
        var call = _bench.Submit(Make.Put("v"));
        for (var i = 0; i < 4; i++)
            _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: i == 2 ? 3 : 2);
        Assert.False(call.Task.IsCompleted);
        _bench.AdvanceTime(50);
        for (var i = 0; i < 4; i++)
            _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 2);
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
    }

    [Fact]
    public void Client_gateway_refuses_a_write_before_its_timeout_when_the_quorum_stays_unreachable()
    {
        _bench.Gateway.SetReachable([0]);
        var call = _bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        for (var waited = 0; waited < 500 && !call.Task.IsCompleted; waited += 50)
        {
            foreach (var sent in _bench.TakeAllRequests())
                _bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
            _bench.AdvanceTime(50);
        }
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
    }

    [Fact]
    public void Client_keeps_retrying_for_a_grace_period_when_the_quorum_is_lost_just_after_a_success()
    {
        _bench.AdvanceTime(1000);
        _bench.Submit(Make.Put("u"));
        _bench.ReplyDone(_bench.TakeSingleRequest());
        var call = _bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        for (var waited = 0; waited < 250; waited += 50)
        {
            foreach (var sent in _bench.TakeAllRequests())
                _bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
            Assert.False(call.Task.IsCompleted);
            _bench.AdvanceTime(50);
        }
        for (var waited = 250; waited < 500 && !call.Task.IsCompleted; waited += 50)
        {
            foreach (var sent in _bench.TakeAllRequests())
                _bench.Reply(sent, ReplyStatus.NoQuorum, votes: 2);
            _bench.AdvanceTime(50);
        }
        GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum);
    }

    [Fact]
    public void Client_keeps_retrying_a_possibly_applied_write_when_no_coordinator_has_a_quorum()
    {
        var call = _bench.Submit(Make.Put("v"), timeoutMs: 60_000);
        // The put may have been applied, so the gateway cannot refuse it.
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Deposed);
        for (var i = 0; i < 4; i++)
            _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.NoQuorum, votes: 2);
        Assert.False(call.Task.IsCompleted);
        _bench.AdvanceTime(100);
        _bench.ReplyDone(_bench.TakeSingleRequest());
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Client_gateway_waits_until_the_deadline_for_a_member_to_become_reachable()
    {
        _bench.Gateway.SetReachable([]);
        var call = _bench.Submit(Make.Put("v"), timeoutMs: 1000);
        _bench.AdvanceTime(500);
        Assert.Empty(_bench.TakeAllRequests());
        _bench.Gateway.SetReachable([2]);
        _bench.AdvanceTime(50);
        Assert.Equal((2, 1), (_bench.TakeSingleRequest().To, call.Task.IsCompleted ? 0 : 1));
        var other = new GatewayHarness();
        other.Gateway.SetReachable([]);
        var unsentCall = other.Submit(Make.Put("v"), timeoutMs: 1000);
        other.AdvanceTime(1000);
        GatewayHarness.AssertRefused(unsentCall, RefusalCode.TimedOut);
    }
}
