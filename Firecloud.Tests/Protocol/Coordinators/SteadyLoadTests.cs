// Tests a cluster under steady load in virtual time. Messages that expect no response must not delay later requests, and retries
// of slow requests must not depose the shard owner.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Protocol.Coordinators;

public class SteadyLoadTests
{
    // These limits match the defaults in reference.conf.
    private static readonly CoordinatorLimits Limits = new(
        new GatewayLimits(16384, 1500, 20, 300) { MaxBatches = 1 },
        OwnerHarness.ProductionLimits,
        65536,
        48 << 10
    );

    private readonly ITestOutputHelper _output;

    public SteadyLoadTests(ITestOutputHelper output) => _output = output;

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [Trait("Category", "Extended")]
    public void Sequential_puts_and_deletes_are_not_delayed_by_tombstone_purges(int nodeIndex)
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 4);
        var (number, maxLatencyMs) = (0, 0L);
        SubmitNext();
        nodes.RunUntil(60_000);
        _output.WriteLine($"Completed {number} operations with a maximum latency of {maxLatencyMs} ms.");
        Assert.True(
            nodes.Stores[0].GetPurgeWatermark(0) > default(Firecloud.Protocol.Model.RecordVersion),
            "No tombstone was purged."
        );
        Assert.InRange(maxLatencyMs, 1, 10);
        Assert.True(number > 10_000, $"{number}");

        void SubmitNext()
        {
            var call = nodes.Call(nodeIndex, new Key($"k{number / 2}"), number % 2 == 0 ? Make.Put("v") : Operation.Delete());
            number++;
            call.OnCompleted = () =>
            {
                Assert.Equal(ResultKind.Done, call.Result.Kind);
                maxLatencyMs = Math.Max(maxLatencyMs, call.CompletedAtMs - call.CalledAtMs);
                SubmitNext();
            };
        }
    }

    [Theory, InlineData(0, 20), InlineData(1, 40)]
    public void Puts_do_not_wait_for_earlier_batches_on_a_slow_network(int nodeIndex, int networkMs)
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 4) { DelayMs = 10 };
        var calls = new List<TimedCall>();
        for (var ms = 0; ms < 4000; ms++)
        {
            nodes.RunUntil(ms);
            calls.Add(nodes.Call(nodeIndex, new Key($"k{ms % 500}"), Make.Put("v")));
        }
        nodes.RunUntil(5000);
        Assert.All(calls[3000..], call => Assert.InRange(call.CompletedAtMs - call.CalledAtMs, networkMs, networkMs * 1.1));
    }

    [Fact]
    public void Members_outside_the_fastest_quorum_receive_every_write_in_fewer_batches()
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 4);
        nodes.ExtraResponseDelayMs[1] = nodes.ExtraResponseDelayMs[3] = 1;
        PutSequentially(nodes, "warm-up", 100);
        Array.Clear(nodes.AcceptBatches);
        var latenciesMs = PutSequentially(nodes, "key", 100);
        nodes.RunUntil(nodes.NowMs + 20);
        Assert.All(latenciesMs, latencyMs => Assert.InRange(latencyMs, 2, 4));
        Assert.Equal((100, 100), (nodes.AcceptBatches[0], nodes.AcceptBatches[2]));
        Assert.All([nodes.AcceptBatches[1], nodes.AcceptBatches[3]], batches => Assert.InRange(batches, 10, 45));
        Assert.All(nodes.Stores, store => Assert.Equal(200, store.Count));
    }

    [Fact]
    public void An_isolated_write_is_sent_to_all_members_immediately()
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 4);
        PutSequentially(nodes, "warm-up", 100);
        nodes.RunUntil(nodes.NowMs + 30);
        PutSequentially(nodes, "key", 1);
        Assert.All(nodes.Stores, store => Assert.Equal(101, store.Count));
    }

    [Theory, InlineData(47, 2), InlineData(48, 4)]
    public void Only_small_batches_are_delayed(int items, int expectedRecipients)
    {
        var delayed = new DelayedAccepts([0, 1, 2, 3], self: 0, intervalMs: 10);
        delayed.Add(new ReplicaItem[1], nowMs: 0);
        delayed.OnQuorum([0, 2]);
        Assert.Equal(expectedRecipients, delayed.Add(new ReplicaItem[items], nowMs: 1).Count);
    }

    [Fact]
    public void A_stalled_member_of_the_fastest_quorum_delays_only_one_write()
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 4);
        nodes.ExtraResponseDelayMs[1] = nodes.ExtraResponseDelayMs[3] = 1;
        PutSequentially(nodes, "warm-up", 100);
        nodes.ExtraResponseDelayMs[2] = 1000;
        var latenciesMs = PutSequentially(nodes, "key", 100).OrderDescending().ToList();
        Assert.InRange(latenciesMs[0], 3, 20);
        Assert.InRange(latenciesMs[1], 3, 6);
    }

    // Writes new keys through the owner's gateway, and returns the latency of each put in milliseconds.
    private static List<long> PutSequentially(VirtualTimeCluster nodes, string prefix, int count)
    {
        var latenciesMs = new List<long>();
        while (latenciesMs.Count < count)
        {
            var call = nodes.Call(0, new Key($"{prefix}{latenciesMs.Count}"), Make.Put("v"));
            while (call.CompletedAtMs < 0)
                nodes.RunUntil(nodes.NowMs + 1);
            Assert.Equal(ResultKind.Done, call.Result.Kind);
            latenciesMs.Add(call.CompletedAtMs - call.CalledAtMs);
        }
        return latenciesMs;
    }

    // Replicas respond so slowly that retries arrive while their first attempts are still in flight. The owner must keep the
    // shard and recognize each retry as a duplicate, even if the key has been written again.
    [Theory]
    [InlineData(3, false)]
    [InlineData(3, true)]
    [InlineData(0, true)]
    [InlineData(-1, true)]
    public void Slow_replica_responses_cause_neither_failed_requests_nor_a_change_of_owner(int failedMember, bool useBlindWrites)
    {
        var nodes = new VirtualTimeCluster(Limits, shards: 1) { ResponseDelayMs = 2000 };
        if (failedMember >= 0)
            nodes.FailMember(failedMember);
        // The takeover adds two slow rounds, which exceed the timeout of the other calls.
        const int TakeoverMs = 10_000;
        var first = nodes.Call(1, new Key("first"), Make.Put("v"), TakeoverMs);
        var calls = new List<TimedCall>();
        for (var i = 0; i < 600; i++)
        {
            nodes.RunUntil(TakeoverMs + (i * 50));
            calls.Add(nodes.Call(1 + i % 2, new Key($"k{i % 5}"), useBlindWrites ? Make.Put($"{i}") : Operation.Increment(1)));
        }
        nodes.RunUntil(60_000);
        Assert.Equal(ResultKind.Done, first.Result.Kind);
        Assert.Equal(["600 Done"], calls.GroupBy(c => c.Result.Kind).Select(g => $"{g.Count()} {g.Key}"));
        Assert.Equal(1u, nodes.Stores[1].GetPromised(0).Round);
    }

    // Regression test: a client blocked all other writes by sending 1,000 requests per second with ever-increasing ballots. In
    // the last test case, each increase is so large that the coordinator must verify it with a quorum.
    [Theory]
    [InlineData(RequestMode.MustOwn, 1)]
    [InlineData(RequestMode.MustOwn, 4)]
    [InlineData(RequestMode.Forward, 4)]
    [InlineData(RequestMode.MustOwn, 4, 5000)]
    public void Client_that_floods_increasing_ballots_does_not_block_the_writes_of_other_clients(
        object modeValue,
        int targetCount,
        ulong roundIncrement = 1
    )
    {
        var mode = (RequestMode)modeValue;
        var nodes = new VirtualTimeCluster(Limits, shards: 1) { ResponseDelayMs = 5 };
        var calls = new List<TimedCall>();
        for (var i = 0; i < 10_000; i++)
        {
            nodes.RunUntil(i);
            if (i % 100 == 0)
                calls.Add(nodes.Call(i / 100 % 4, new Key($"k{i % 7}"), Make.Put($"{i}")));
            if (i < 1000)
                continue;
            var ballot = nodes.Nodes[0].Proposer.GetOwner(0).HighestSeen;
            ballot = ballot with { Round = ballot.Round + roundIncrement, Boot = 1 };
            nodes.SendUntrustedBatch(
                i % targetCount,
                new RequestBatch(
                    9,
                    (ulong)i,
                    [Make.Request((ulong)i, Operation.Increment(1), ballot, attempt: 2, mode: mode, key: new Key("a"))]
                )
            );
        }
        nodes.RunUntil(20_000);
        _output.WriteLine(
            string.Join(
                ", ",
                calls
                    .GroupBy(c => c.Result.Kind)
                    .Select(g => $"{g.Count()} {g.Key}, at most {g.Max(c => c.CompletedAtMs - c.CalledAtMs)} ms")
            )
        );
        Assert.Equal(["100 Done"], calls.GroupBy(c => c.Result.Kind).Select(g => $"{g.Count()} {g.Key}"));
    }
}
