using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Protocol.GatewayHarness;

namespace Firecloud.Tests.Protocol.Gateways;

/// <summary>Tests request queueing in a gateway whose in-flight limit admits one request at a time.</summary>
public sealed class GatewayQueueTests
{
    private readonly GatewayHarness _harness = new(limits: Limits with { WindowBytes = 1, MaxPending = 10 });

    [Fact]
    public void Waiting_request_is_refused_without_being_sent_when_its_deadline_is_near()
    {
        var (_, waiting) = (Submit(), Submit(timeoutMs: 1000));
        _harness.TakeSingleRequest();
        _harness.AdvanceTime(500);
        Assert.False(waiting.Task.IsCompleted);
        _harness.AdvanceTime(1);
        AssertRefused(waiting, RefusalCode.Busy);
        Assert.Empty(_harness.TakeAllRequests());
    }

    [Fact]
    public void Waiting_request_never_starts_when_it_is_cancelled_or_its_flow_is_closed()
    {
        var (_, cancelled, closed) = (Submit(), Submit(), Submit());
        _harness.Gateway.Cancel(cancelled);
        closed.Flow.Close();
        _harness.ReplyDone(_harness.TakeSingleRequest());
        AssertRefused(cancelled, RefusalCode.Cancelled);
        AssertRefused(closed, RefusalCode.Cancelled);
        Assert.Empty(_harness.TakeAllRequests());
        Assert.True(_harness.Gateway.Queue.IsIdle);
    }

    [Fact]
    public void Request_that_waits_for_an_unavailable_shard_neither_blocks_others_nor_counts_as_overload()
    {
        var harness = new GatewayHarness(limits: Limits with { WindowBytes = GatewayLimits.DefaultWindowBytes });
        var put = Operation.Put(new byte[100_000]);
        harness.Submit(put);
        harness.Submit(put);
        var first = harness.TakeSingleRequest();
        Assert.False(harness.Gateway.Queue.HasBacklog);

        harness.Reply(first, ReplyStatus.NotReady);
        harness.TakeSingleRequest();

        for (var i = 0; i < 20; i++)
            harness.Submit(put);
        Assert.True(harness.Gateway.Queue.HasBacklog);
    }

    [Fact]
    public void Close_refuses_waiting_requests_and_reports_sent_writes_as_unknown()
    {
        var (sent, waiting) = (Submit(), Submit());
        _harness.Gateway.Close("The node is shutting down.");
        AssertUnknown(sent);
        AssertRefused(waiting, RefusalCode.NotReady);
        Assert.True(_harness.Gateway.Queue.IsIdle);
    }

    [Fact]
    public void Gateway_serves_other_principals_when_one_principal_has_filled_its_queue()
    {
        for (var i = 0; i < 10; i++)
            Submit();
        AssertRefused(Submit(), RefusalCode.Busy);
        var modest = Submit("modest");
        for (var i = 0; i < 3; i++)
            _harness.ReplyDone(_harness.TakeSingleRequest());
        Assert.Equal(ResultKind.Done, GetResult(modest).Kind);
    }

    [Theory, InlineData(999, true), InlineData(1000, false)]
    public void Client_sets_the_NoWait_flag_when_the_remaining_time_is_below_the_attempt_timeout(int timeoutMs, bool expected)
    {
        Submit(timeoutMs: timeoutMs);
        Assert.Equal(expected, _harness.TakeSingleRequest().Request.Mode.HasFlag(RequestMode.NoWait));
    }

    [Fact]
    public void Gateway_refuses_a_request_that_gets_a_Busy_reply_near_its_deadline()
    {
        var call = Submit(timeoutMs: 1000);
        _harness.AdvanceTime(600);
        _harness.Reply(_harness.TakeSingleRequest(), ReplyStatus.Busy);
        AssertRefused(call, RefusalCode.Busy);
    }

    [Fact]
    public void Gateway_retries_the_cache_write_with_the_earliest_deadline_as_soon_as_eviction_frees_space()
    {
        _harness.Gateway.AwaitsEviction = _ => true;
        Submit(timeoutMs: 5000);
        _harness.Reply(_harness.TakeSingleRequest(), ReplyStatus.Busy);
        Submit(timeoutMs: 4000);
        var earliest = _harness.TakeSingleRequest();
        _harness.Reply(earliest, ReplyStatus.Busy);
        _harness.AdvanceTime(1);
        Assert.Empty(_harness.TakeAllRequests());

        _harness.Gateway.AwaitsEviction = _ => false;
        _harness.AdvanceTime(1);

        Assert.Equal(earliest.Request.Id, _harness.TakeSingleRequest().Request.Id);
    }

    [Fact]
    public void Busy_reply_does_not_refuse_a_request_when_an_earlier_attempt_may_have_been_applied()
    {
        _harness.AnnounceBallot();
        var call = Submit(timeoutMs: 1000);
        _harness.Reply(_harness.TakeSingleRequest(), ReplyStatus.Deposed);
        _harness.AdvanceTime(600);
        _harness.Reply(_harness.TakeSingleRequest(), ReplyStatus.Busy);
        _harness.AdvanceTime(400);
        AssertUnknown(call);
    }

    [Fact]
    public void Full_gateway_admits_an_urgent_request()
    {
        // Fill the queue. An urgent request must still be admitted, because it may release a lock that blocks all the others.
        for (var i = 0; i < 10; i++)
            Submit();
        AssertRefused(Submit(), RefusalCode.Busy);
        var urgent = new PendingCall(Make.Key, Make.Put("v"), 5000) { Flow = new Flow("greedy"), IsUrgent = true };
        _harness.Gateway.Submit(urgent);
        Assert.False(urgent.Task.IsCompleted);
    }

    private PendingCall Submit(string principal = "greedy", int timeoutMs = 5000)
    {
        var call = new PendingCall(Make.Key, Make.Put("v"), timeoutMs) { Flow = new Flow(principal) };
        _harness.Gateway.Submit(call);
        return call;
    }
}
