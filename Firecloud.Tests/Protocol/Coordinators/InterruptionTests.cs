using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>Tests what a coordinator that owns no shard does with writes after a process pause or a loss of the quorum.</summary>
public class InterruptionTests
{
    private const int Self = 2;
    private const int ShortMs = 400;
    private const int LongMs = 1000;

    private static readonly Ballot OwnerBallot = new(1, 1, 0, 100);

    private readonly Coordinator _node;
    private long _nowMs = 100_000;
    private ulong _serial;

    public InterruptionTests()
    {
        var gateway = GatewayHarness.Limits with { AttemptTimeoutMs = 10_000, QuorumGraceMs = 300 };
        var limits = new CoordinatorLimits(gateway, OwnerHarness.ProductionLimits, MaxGateways: 100, FrameSize: 48 * 1024);
        _node = new Coordinator(Make.Configuration(), Self, 102, limits, new Random(1)) { IsReady = true };
        Run(50);
        SetUsable(Make.Configuration().Votes.AllMembers);
        _node.Gateway.OnAnnouncement(0, new Announcement(Make.Key.Shard(Make.Configuration().Shards), OwnerBallot, default));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Delayed_write_states_whether_its_client_has_left(bool hasClosed)
    {
        var client = new Client(this) { HasClosed = hasClosed };
        Run(LongMs);
        Submit(client);
        var expected = new WriteArrival(client.ArrivedUs, LongMs)
        {
            DepartureUs = hasClosed ? client.ArrivedUs : 0,
            Scope = WriteScope.Replaces,
        };
        Assert.Equal(expected, Assert.Single(TakeRequests()).Arrival);
    }

    [Theory]
    [InlineData(LongMs, true, false, false)]
    [InlineData(LongMs, false, true, false)]
    [InlineData(ShortMs, true, true, false)]
    public void Pause_stops_a_write_only_if_it_was_long_and_given_up(int pauseMs, bool hasClosed, bool hasWaited, bool isRefused)
    {
        var client = new Client(this) { HasClosed = hasClosed, HasWaited = hasWaited };
        Pause(pauseMs);

        var call = Submit(client);

        Assert.Equal(isRefused ? 0 : 1, TakeRequests().Count);
        Assert.Equal(isRefused, call.Task.IsCompleted && GatewayHarness.GetResult(call).Kind == ResultKind.Refused);
    }

    [Fact]
    public void Long_pause_stops_a_write_that_its_client_has_given_up() =>
        Pause_stops_a_write_only_if_it_was_long_and_given_up(LongMs, hasClosed: true, hasWaited: true, isRefused: true);

    [Theory]
    [InlineData(LongMs, false)]
    [InlineData(ShortMs, true)]
    public void Change_of_the_owner_stops_no_write_that_is_recent_or_whose_client_never_waited(int delayMs, bool hasWaited)
    {
        var client = new Client(this) { HasClosed = true, HasWaited = hasWaited };
        Run(delayMs);
        _node.Gateway.OnAnnouncement(1, new Announcement(0, new Ballot(1, 2, 1, 101), default));
        Submit(client);
        Assert.Single(TakeRequests());
    }

    [Fact]
    public void Change_of_the_owner_stops_an_overdue_write_that_its_client_has_given_up()
    {
        var client = new Client(this) { HasClosed = true };
        Run(LongMs);
        _node.Gateway.OnAnnouncement(1, new Announcement(0, new Ballot(1, 2, 1, 101), default));
        Assert.Equal(ResultKind.Refused, GatewayHarness.GetResult(Submit(client)).Kind);
    }

    [Fact]
    public void Failure_of_the_owner_stops_an_overdue_write_that_its_client_has_given_up()
    {
        var client = new Client(this) { HasClosed = true };
        Run(LongMs);
        SetUsable([1, 2, 3]);
        Assert.Equal(ResultKind.Refused, GatewayHarness.GetResult(Submit(client)).Kind);
    }

    [Theory]
    [InlineData(ShortMs)]
    [InlineData(LongMs)]
    public void Only_a_conflict_overtakes_the_write_of_a_client_that_may_not_have_waited(int pauseMs)
    {
        var client = new Client(this) { HasClosed = true, IsEstimate = true };
        Pause(pauseMs);
        Submit(client);
        Assert.Equal(OvertakenBy.Conflict, Assert.Single(TakeRequests()).Arrival!.OvertakenBy);
    }

    [Fact]
    public void New_ballot_of_the_same_owner_stops_no_write()
    {
        var client = new Client(this) { HasClosed = true };
        Run(LongMs);
        _node.Gateway.OnAnnouncement(0, new Announcement(0, new Ballot(1, 2, 0, 100), default));
        Submit(client);
        Assert.Single(TakeRequests());
    }

    [Fact]
    public void Pause_does_not_stop_a_write_that_arrives_after_it()
    {
        Pause(LongMs);
        Submit(new Client(this) { HasClosed = true });
        Assert.Single(TakeRequests());
    }

    [Theory]
    [InlineData(ShortMs, nameof(OvertakenBy.Replacement))]
    [InlineData(LongMs, nameof(OvertakenBy.Conflict))]
    public void Write_of_a_client_that_never_waited_is_checked_more_strictly_when_it_is_overdue(int delayMs, string expected)
    {
        var client = new Client(this) { HasClosed = true, HasWaited = false };
        Pause(delayMs);
        Submit(client);
        Assert.Equal(expected, $"{Assert.Single(TakeRequests()).Arrival!.OvertakenBy}");
    }

    [Theory]
    [InlineData(LongMs - 100, true)]
    [InlineData(LongMs + 100, false)]
    public void Write_of_a_departed_client_is_refused_only_if_the_other_write_arrived_later(int otherAgeMs, bool isRefused)
    {
        var client = new Client(this) { HasClosed = true };
        Run(LongMs);
        var call = Submit(client);

        RejectAsOvertaken(Assert.Single(TakeRequests()), new LaterWrite(Token: 5, otherAgeMs));

        Assert.Equal(isRefused, call.Task.IsCompleted && GatewayHarness.GetResult(call) == FailureResults.Overtaken);
        Assert.Equal(isRefused ? [] : [5L], TakeRequests().Select(request => request.Arrival!.ClearedToken));
    }

    [Theory]
    [InlineData(-50, false)]
    [InlineData(50, true)]
    public void Gateway_dates_its_own_write_at_an_earlier_owner_by_the_arrival(int offsetMs, bool isRefused)
    {
        var client = new Client(this) { HasClosed = true };
        Submit(new Client(this) { ArrivedUs = client.ArrivedUs + (offsetMs * 1000) });
        var earlier = Assert.Single(TakeRequests());
        Run(LongMs);
        var call = Submit(client);

        var other = new LaterWrite(Token: 5, int.MaxValue) { EarlierAgeMs = 0, EarlierRequest = earlier.Id.Number };
        RejectAsOvertaken(Assert.Single(TakeRequests()), other);

        Assert.Equal(isRefused, call.Task.IsCompleted);
    }

    [Fact]
    public void Overdue_write_of_a_departed_client_is_refused_while_a_member_cannot_check_it()
    {
        _node.Gateway.SendsArrivals = false;
        Submit(new Client(this) { HasClosed = true });
        Assert.Null(Assert.Single(TakeRequests()).Arrival);

        var call = Submit(new Client(this) { HasClosed = true, ArrivedUs = (_nowMs - LongMs) * 1000 });
        Assert.Empty(TakeRequests());
        Assert.Equal(ResultKind.Refused, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Write_of_a_departed_client_is_sent_before_later_writes_of_its_key()
    {
        var earlier = new Client(this) { HasClosed = true };
        Pause(50);
        var later = new Client(this);
        Submit(later);
        Submit(earlier);
        Assert.Equal([earlier.ArrivedUs, later.ArrivedUs], TakeRequests().Select(request => request.Arrival!.ArrivedUs));
    }

    [Fact]
    public void Writes_are_retried_in_the_order_of_their_arrival_when_the_owner_fails()
    {
        long[] arrivals = [(_nowMs - 30) * 1000, (_nowMs - 20) * 1000, (_nowMs - 10) * 1000];
        foreach (var index in (int[])[2, 0, 1])
            Submit(new Client(this) { ArrivedUs = arrivals[index] });
        TakeRequests();

        SetUsable([1, 2, 3]);

        Assert.Equal(arrivals, TakeRequests().Select(request => request.Arrival!.ArrivedUs));
    }

    [Fact]
    public void Fence_follows_a_sent_write_that_its_client_gives_up_during_a_pause()
    {
        var client = new Client(this);
        Submit(client);
        Assert.Single(TakeRequests());
        client.HasClosed = true;

        Pause(LongMs);

        Assert.True(Assert.Single(TakeRequests()).Operation.IsFence);
    }

    [Fact]
    public void Checked_attempt_replaces_a_queued_one_when_the_client_leaves_during_a_pause()
    {
        var client = new Client(this) { HasWaited = false };
        var call = Submit(client);
        client.HasClosed = true;
        Pause(LongMs);
        var retry = Assert.Single(TakeRequests());
        Assert.Equal((client.ArrivedUs, 2), (retry.Arrival!.DepartureUs, retry.Attempt));

        RejectAsOvertaken(retry, new LaterWrite(Token: 0, AgeMs: 0));
        var fence = Assert.Single(TakeRequests());
        Assert.Equal((true, 3), (fence.Operation.IsFence, fence.Attempt));

        var reply = new Reply
        {
            Id = fence.Id,
            Attempt = 3,
            Status = ReplyStatus.Done,
            IsOutcomeRecorded = true,
        };
        _node.Gateway.OnReply(0, reply);
        Assert.Equal(ResultKind.Unknown, GatewayHarness.GetResult(call).Kind);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Fenced_update_of_a_version_has_a_definite_result(bool wasApplied)
    {
        var client = new Client(this) { HasWaited = false };
        var update = new Update { If = UpdateCondition.VersionEquals, Change = UpdateChange.Set };
        var call = Submit(client, Operation.FromUpdate(update, [1]));
        Assert.Single(TakeRequests());
        client.HasClosed = true;
        Pause(LongMs);
        RejectAsOvertaken(Assert.Single(TakeRequests()), new LaterWrite(Token: 0, AgeMs: 0));
        var fence = Assert.Single(TakeRequests());
        Assert.False(fence.Operation.Decide(Firecloud.Protocol.Model.Record.None).Writes);

        var reply = new Reply
        {
            Id = fence.Id,
            Attempt = fence.Attempt,
            Status = ReplyStatus.Done,
            Outcome = wasApplied ? Outcome.Applied : Outcome.NotMatched,
            IsOutcomeRecorded = true,
        };
        _node.Gateway.OnReply(0, reply);

        Assert.Equal(wasApplied ? ResultKind.Done : ResultKind.Refused, GatewayHarness.GetResult(call).Kind);
    }

    [Theory]
    [InlineData(ShortMs, true, false)]
    [InlineData(LongMs, false, false)]
    [InlineData(LongMs, true, true)]
    public void Retry_is_a_fence_only_after_a_long_outage_and_for_a_remote_client(int outageMs, bool isRemote, bool isFence)
    {
        var call = Submit(isRemote ? new Client(this) : null);
        Assert.Single(TakeRequests());
        SetUsable([Self]);
        Run(outageMs);
        SetUsable(Make.Configuration().Votes.AllMembers);
        Assert.Equal(isFence, Assert.Single(Run(200)).Operation.IsFence);
        Assert.False(call.Task.IsCompleted);
    }

    [Fact]
    public void Write_of_a_closed_client_keeps_waiting_for_a_slow_owner()
    {
        var call = Submit(new Client(this) { HasClosed = true });
        Assert.Single(TakeRequests());
        Assert.Empty(Run(LongMs));
        Assert.False(call.Task.IsCompleted);
    }

    [Fact]
    public void Canceled_write_is_not_sent_from_the_outbox()
    {
        _node.Gateway.Cancel(Submit(client: null));
        Assert.Empty(TakeRequests());
    }

    [Theory]
    [InlineData(ShortMs, 1, true)]
    [InlineData(LongMs, 1, false)]
    [InlineData(LongMs, 2, false)]
    public void Remote_write_is_forwarded_after_a_long_pause_only_if_it_is_repeated(int pauseMs, int attempt, bool isForwarded)
    {
        var write = new Request(new(55, 1), Make.Key, Make.Put("a"), attempt, OwnerBallot, default, RequestMode.Forward);
        Pause(pauseMs);
        Assert.Equal(isForwarded, IsForwarded(write));
        if (!isForwarded)
            Assert.True(IsForwarded(write));
        Assert.True(IsForwarded(write with { Id = new(55, 2) }));
    }

    private bool IsForwarded(Request request)
    {
        _serial++;
        _node.TryHandle(new RequestBatch(55, _serial, [request]), new ReplyTarget("client"));
        return TakeRequests().Count > 0;
    }

    private void RejectAsOvertaken(Request request, LaterWrite other)
    {
        var reply = new Reply
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = ReplyStatus.Overtaken,
            Ballot = OwnerBallot,
            LaterWrite = other,
        };
        _node.Gateway.OnReply(0, reply);
    }

    private PendingCall Submit(Client? client, Operation? operation = null)
    {
        var call = new PendingCall(Make.Key, operation ?? Make.Put("a"), 60_000) { Flow = new Flow("user") { Client = client } };
        _node.Submit(call);
        return call;
    }

    private void SetUsable(MemberSet members) =>
        _node.SetView(new CoordinatorView(members, [], [], [], [], [], ReserveBudget.AllUnlimited));

    private void Pause(int durationMs)
    {
        _nowMs += durationMs;
        _node.Wake(_nowMs);
    }

    private List<Request> Run(int durationMs)
    {
        List<Request> sent = [];
        for (var endMs = _nowMs + durationMs; _nowMs < endMs; )
        {
            Pause(50);
            _node.OnTick(_nowMs);
            sent.AddRange(TakeRequests());
        }
        return sent;
    }

    private List<Request> TakeRequests() =>
        [.. _node.Flush().Select(message => message.Body).OfType<RequestBatch>().SelectMany(batch => batch.Requests)];

    private sealed class Client(InterruptionTests test) : IRemoteClient
    {
        private readonly long _receivedMs = test._nowMs;

        public bool HasClosed { get; set; }

        public bool HasWaited { get; init; } = true;

        public bool IsEstimate { get; init; }

        public long ArrivedUs { get; init; } = test._nowMs * 1000;

        public bool MayHaveLeft() => test._node.Interruptions.HasWaitedThroughOutage(_receivedMs);

        public ClientDeparture? GetDeparture(long nowMs) =>
            HasClosed ? new ClientDeparture(ArrivedUs, HasWaited) { IsEstimate = IsEstimate } : null;
    }
}
