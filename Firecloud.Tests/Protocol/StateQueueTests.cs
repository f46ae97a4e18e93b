// Tests that state transfers to recovering members are throttled, so that most of a node's capacity remains available to clients.
using Firecloud.Protocol;
using Firecloud.Simulator.Simulation;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class StateQueueTests
{
    private const int TickMs = 20;

    private readonly StateQueue _queue = new();

    [Fact]
    public void All_goes_at_once_while_no_client_asks()
    {
        _queue.OnTick(0, isShared: false);
        for (var shard = 0; shard < 100; shard++)
            _queue.Add(new StateQuestion(3, 1, shard, 0));
        Assert.Equal(100, Take(tookMs: 5));
        Assert.False(_queue.IsWaiting);
        // Client traffic starts. The time spent before this point does not count against the transfer budget.
        _queue.OnTick(TickMs, isShared: true);
        _queue.Add(new StateQuestion(3, 1, 0, 0));
        Assert.Equal(1, Take(tookMs: 5));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(50)] // A large value is not split, so the pause after it is longer.
    public void Beside_clients_it_takes_a_share_of_the_time(int tookMs)
    {
        var taken = 0;
        for (var now = TickMs; now <= 10_000; now += TickMs)
        {
            _queue.OnTick(now, isShared: true);
            for (var shard = 0; shard < 10; shard++)
                _queue.Add(new StateQuestion(3, 1, shard, 0));
            taken += Take(tookMs);
        }
        Assert.InRange(taken * tookMs, 10_000 * StateQueue.Share * 0.9, 10_000 * StateQueue.Share * 1.1);
    }

    [Fact]
    public void After_a_pause_no_more_goes_at_once_than_usual()
    {
        _queue.OnTick(3_600_000, isShared: true);
        for (var shard = 0; shard < 100; shard++)
            _queue.Add(new StateQuestion(3, 1, shard, 0));
        Assert.InRange(Take(tookMs: 1), 1, 5);
    }

    [Fact]
    public void Who_asks_again_gets_one_answer()
    {
        for (var i = 0; i < 5; i++)
            _queue.Add(new StateQuestion(3, (ulong)i, 0, 0));
        _queue.Add(new StateQuestion(2, 1, 0, 0));
        Assert.True(_queue.TryTake(out var question));
        Assert.Equal((3, 4ul), (question.From, question.Nonce));
        Assert.Equal(1, Take(tookMs: 1));
    }

    [Fact]
    public void A_replica_knows_by_its_coordinators_whether_clients_ask()
    {
        var store = new SimStore(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var micros = 0L;
        var limits = new ReplicaLimits(1000, new CatchUpLimits(100, 10, 1000)) { NowMicros = () => micros += 2000 };
        var replica = new Replica(Make.Configuration(), 2, store, limits, new Random(7));
        replica.SetView(new ReplicaView(NodeState.Voting, 0b1111, 0b1111, 0) { ClusterId = 1 }, 0);
        var now = 0L;
        Assert.False(OwesAfter(asked: false), "State transfers must not be throttled without client traffic.");
        Assert.True(OwesAfter(asked: true), "With client traffic, ten responses (20 ms) need the budget of 200 ms, so some must stay queued.");
        Assert.True(OwesAfter(asked: true));
        Assert.False(OwesAfter(asked: false));

        bool OwesAfter(bool asked)
        {
            if (asked)
                replica.OnRequest(new ReplicaRequest(0, 1, 7, [new(ReplicaAsk.Read, 1, 0, Ballot.None, Make.Key, null)]));
            replica.OnTick(now += TickMs, 0);
            for (var i = 0; i < 10; i++)
                replica.TryHandle(new StateQuestion(3, (ulong)i, 0, 0));
            return replica.OwesState;
        }
    }

    private int Take(int tookMs)
    {
        var taken = 0;
        for (; _queue.TryTake(out _); taken++)
            _queue.Spent(1000 * tookMs);
        return taken;
    }
}
