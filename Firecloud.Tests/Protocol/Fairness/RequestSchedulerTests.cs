using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Fairness;

public sealed class RequestSchedulerTests
{
    private readonly LargeValueSizes _sizes = new();
    private readonly RequestScheduler<PendingRequest> _scheduler;

    public RequestSchedulerTests() => _scheduler = new(windowBytes: 10_000, reserveBytes: 600, _sizes);

    [Fact]
    public void Each_principal_can_start_small_requests_from_its_reserved_capacity_at_the_in_flight_limit()
    {
        PendingCall[] started = [Call("a", Make.Put(new string('v', 10_000))), Call("b"), Call("c", principal: "other")];
        Assert.All(started, call => Assert.True(_scheduler.TryStart(call)));
        Assert.False(_scheduler.TryStart(Call("d")));
        foreach (var call in started.Concat(started))
            _scheduler.Release(call);
        Assert.True(_scheduler.IsIdle);
    }

    [Fact]
    public void Request_does_not_overtake_a_waiting_request_for_the_same_key()
    {
        var (running, waiting) = (Call("a", Make.Put(new string('v', 10_000))), Call("b", Make.Put(new string('v', 1000))));
        Assert.True(_scheduler.TryStart(running));
        Assert.False(_scheduler.TryStart(waiting));
        _scheduler.Enqueue(waiting);
        Assert.False(_scheduler.TryStart(Call("b")));
        Assert.False(_scheduler.TryStartNext(out _));
        _scheduler.Release(running);
        Assert.True(_scheduler.TryStartNext(out var next));
        Assert.Same(waiting, next);
    }

    [Fact]
    public void Small_request_is_charged_for_the_size_of_the_value_that_it_reads_or_creates()
    {
        _sizes.Set(new Key("large"), 9000);
        Assert.InRange(GetCharge(Call("large")), 9000, 9600);
        Assert.InRange(GetCharge(Call("large", Make.Put("v"))), 1, 600);
        Assert.InRange(GetCharge(Call("new", SetRange(5000))), 5000, 5600);
        Assert.InRange(GetCharge(Call("new", SetRange(int.MaxValue))), 10_000, 10_600);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Request_is_charged_for_the_size_of_a_value_that_a_pending_request_will_create(bool isPut)
    {
        var first = Call("k", isPut ? Make.Put(new string('v', 9000)) : SetRange(9000));
        Assert.True(_scheduler.TryStart(first));
        Assert.InRange(GetCharge(Call("k")), 9000, 9600);
        Assert.InRange(GetCharge(Call("k", Append(1))), 9000, 9600);
        Assert.InRange(GetCharge(Call("other")), 1, 600);
        _scheduler.Release(first);
        Assert.InRange(GetCharge(Call("k")), 1, 600);
        Assert.True(_scheduler.IsIdle);
    }

    [Fact]
    public void Queued_append_is_still_charged_for_a_large_value_after_the_request_that_created_it_has_ended()
    {
        var running = Call("other", SetRange(10_000));
        Assert.True(_scheduler.TryStart(running));
        _scheduler.Enqueue(Call("k", SetRange(10_000)));
        for (var i = 0; i < 3; i++)
            _scheduler.Enqueue(Call("k", Append(1)));
        for (var i = 0; i < 3; i++)
        {
            _scheduler.Release(running);
            Assert.True(_scheduler.TryStartNext(out var next));
            Assert.False(_scheduler.TryStartNext(out _));
            running = (PendingCall)next;
        }
        _scheduler.Release(running);
        _scheduler.Release(Assert.Single(_scheduler.RemoveWaiting(_ => true)));
        Assert.True(_scheduler.IsIdle);
    }

    [Fact]
    public void Pipelined_small_appends_are_charged_for_the_accumulated_value_size()
    {
        var scheduler = new RequestScheduler<PendingRequest>(2 << 20, 0, null);
        var started = Enumerable.Range(0, 1024).Select(_ => Call("k", Append(1000))).Count(call => scheduler.TryStart(call));
        Assert.InRange(started, 60, 80);
    }

    [Fact]
    public void Request_that_cannot_wait_may_exceed_the_reserved_capacity_once_per_principal_up_to_a_total_limit()
    {
        Assert.True(_scheduler.TryStart(Call("full", SetRange(10_000))));
        var first = Call("a", SetRange(10_000), "a");
        Assert.False(_scheduler.TryStart(first));
        Assert.True(_scheduler.TryStart(first, cannotWait: true));
        Assert.False(_scheduler.TryStart(Call("a2", SetRange(10_000), "a"), cannotWait: true));
        Assert.True(_scheduler.TryStart(Call("b", SetRange(10_000), "b"), cannotWait: true));
        Assert.False(_scheduler.TryStart(Call("c", SetRange(10_000), "c"), cannotWait: true));
        _scheduler.Release(first);
        Assert.True(_scheduler.TryStart(Call("c", SetRange(10_000), "c"), cannotWait: true));
    }

    [Fact]
    public void LargeValueSizes_forgets_a_value_when_it_becomes_small()
    {
        Assert.Equal(0, _sizes.Get(Make.Key));
        _sizes.Set(Make.Key, LargeValueSizes.MinBytes);
        Assert.Equal((LargeValueSizes.MinBytes, 0), (_sizes.Get(Make.Key), _sizes.Get(new Key("another"))));
        _sizes.Set(Make.Key, LargeValueSizes.MinBytes - 1, LargeValueSizes.MinBytes);
        Assert.Equal(0, _sizes.Get(Make.Key));
    }

    [Fact]
    public void Release_frees_the_bytes_reserved_for_an_append_even_if_the_request_no_longer_holds_the_operation()
    {
        var scheduler = new RequestScheduler<ForwardedRequest>(windowBytes: 10_000, reserveBytes: 600, _sizes);
        var request = new ForwardedRequest(Flow.Local, Make.Key) { Operation = Append(10) };
        Assert.True(scheduler.TryStart(request));
        request.Operation = Operation.Get;
        scheduler.Release(request);
        Assert.True(scheduler.IsIdle);
    }

    private static Operation SetRange(int offset) =>
        Operation.FromUpdate(new Update { Change = UpdateChange.SetRange, Offset = offset }, [1]);

    private static Operation Append(int bytes) =>
        Operation.FromUpdate(new Update { Change = UpdateChange.Append }, new byte[bytes]);

    private static PendingCall Call(string key, Operation? operation = null, string principal = "user") =>
        new(new Key(key), operation ?? Operation.Get, 5000) { Flow = new Flow(principal) };

    private int GetCharge(PendingCall call)
    {
        Assert.True(_scheduler.TryStart(call));
        var bytes = call.Charge.Bytes;
        _scheduler.Release(call);
        return bytes;
    }

    private sealed record ForwardedRequest(Flow Flow, Key Key) : IScheduledRequest
    {
        public required Operation Operation { get; set; }

        public Charge Charge { get; set; }
    }
}
