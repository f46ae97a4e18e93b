// Tests that state transfers to recovering members are throttled, so that most of a node's capacity remains available to clients.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class StateTransferQueueTests
{
    private const int TickMs = 20;

    private readonly StateTransferQueue _queue = new();

    [Fact]
    public void State_transfer_is_not_throttled_without_client_traffic()
    {
        _queue.OnTick(0, hasClientLoad: false);
        for (var shard = 0; shard < 100; shard++)
            _queue.Add(new StateTransferRequest(3, 1, shard, 0));
        Assert.Equal(100, ServeRequests(costMs: 5));
        Assert.False(_queue.HasPendingRequests);
        // Client traffic starts, so state transfer is now throttled. Earlier transfers do not count against its time limit.
        _queue.OnTick(TickMs, hasClientLoad: true);
        _queue.Add(new StateTransferRequest(3, 1, 0, 0));
        Assert.Equal(1, ServeRequests(costMs: 5));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(50)] // One response takes 50 ms, as for a large value that cannot be split.
    public void State_transfer_is_throttled_to_a_fixed_fraction_of_the_time_while_clients_are_active(int costMs)
    {
        var served = 0;
        for (var now = TickMs; now <= 10_000; now += TickMs)
        {
            _queue.OnTick(now, hasClientLoad: true);
            for (var shard = 0; shard < 10; shard++)
                _queue.Add(new StateTransferRequest(3, 1, shard, 0));
            served += ServeRequests(costMs);
        }
        Assert.InRange(
            served * costMs,
            10_000 * StateTransferQueue.TimeFraction * 0.9,
            10_000 * StateTransferQueue.TimeFraction * 1.1
        );
    }

    [Fact]
    public void State_transfer_throttle_allows_no_large_burst_after_an_idle_period()
    {
        _queue.OnTick(3_600_000, hasClientLoad: true);
        for (var shard = 0; shard < 100; shard++)
            _queue.Add(new StateTransferRequest(3, 1, shard, 0));
        Assert.InRange(ServeRequests(costMs: 1), 1, 5);
    }

    [Fact]
    public void Queue_keeps_only_the_latest_request_per_member_and_shard()
    {
        for (var i = 0; i < 5; i++)
            _queue.Add(new StateTransferRequest(3, (ulong)i, 0, 0));
        _queue.Add(new StateTransferRequest(2, 1, 0, 0));
        Assert.True(_queue.TryDequeue(out var request));
        Assert.Equal((3, 4ul), (request.From, request.Nonce));
        Assert.Equal(1, ServeRequests(costMs: 1));
    }

    [Fact]
    public void Replica_throttles_state_transfer_only_while_it_receives_coordinator_requests()
    {
        var store = new SimStore(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var micros = 0L;
        var limits = new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000)) { NowMicros = () => micros += 2000 };
        var replica = new Replica(Make.Configuration(), 2, store, limits, new Random(7));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []) { ClusterId = 1 }, 0);
        var now = 0L;
        Assert.False(
            HasBacklogAfterTick(hasClientTraffic: false),
            "State transfers must not be throttled without client traffic."
        );
        Assert.True(
            HasBacklogAfterTick(hasClientTraffic: true),
            "With client traffic, ten responses (20 ms) need the budget of 200 ms, so some must stay queued."
        );
        Assert.True(HasBacklogAfterTick(hasClientTraffic: true));
        Assert.False(HasBacklogAfterTick(hasClientTraffic: false));

        bool HasBacklogAfterTick(bool hasClientTraffic)
        {
            if (hasClientTraffic)
                replica.OnRequest(new ReplicaRequest(0, 1, 7, [new(ReplicaOperation.Read, 1, 0, Ballot.None, Make.Key, null)]));
            replica.OnTick(now += TickMs, 0);
            for (var i = 0; i < 10; i++)
                replica.TryHandle(new StateTransferRequest(3, (ulong)i, 0, 0));
            return replica.HasBackgroundWork;
        }
    }

    private int ServeRequests(int costMs)
    {
        var served = 0;
        for (; _queue.TryDequeue(out _); served++)
            _queue.ChargeTime(1000 * costMs);
        return served;
    }
}
