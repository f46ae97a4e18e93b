using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Messages;

public sealed class BatchWindowTests
{
    [Fact]
    public void BatchWindow_blocks_new_batches_at_the_in_flight_limit_until_a_response_arrives()
    {
        var window = new BatchWindow(2);
        Assert.True(window.Poll(0));
        window.OnSent(1, 0);
        Assert.True(window.Poll(0));
        window.OnSent(5, 0);
        Assert.False(window.Poll(0));
        window.OnResponse(0, isExecuted: true); // Call 0 precedes both in-flight batches, so its response completes neither.
        Assert.False(window.Poll(0));
        window.OnResponse(4, isExecuted: true); // Call 4 is the last item of the first batch, which is now complete.
        Assert.True(window.Poll(0));
    }

    [Fact]
    public void BatchWindow_treats_a_response_as_acknowledging_all_preceding_batches()
    {
        var window = new BatchWindow(2);
        window.OnSent(1, 0);
        window.OnSent(5, 0);
        window.OnResponse(5, isExecuted: true);
        window.OnSent(9, 0);
        Assert.True(window.Poll(0));
    }

    [Fact]
    public void BatchWindow_allows_a_new_batch_after_100_ms_without_a_response()
    {
        var window = new BatchWindow(1);
        window.OnSent(1, 1000);
        Assert.False(window.Poll(1099));
        Assert.True(window.Poll(1100));
    }

    [Theory, InlineData(0, 1), InlineData(1, 1), InlineData(2, 2), InlineData(20, 11), InlineData(5000, 65)]
    public void BatchWindow_grows_with_the_response_time(int responseMs, int expectedBatches)
    {
        var window = new BatchWindow(1);
        Exchange(window, sentMs: 0, responseMs);
        Assert.Equal(expectedBatches, Fill(window, responseMs));
    }

    [Fact]
    public void BatchWindow_paces_batches_when_it_is_full_on_a_slow_path()
    {
        var window = new BatchWindow(1);
        Exchange(window, sentMs: 0, responseMs: 20);
        Fill(window, 20);
        Assert.Equal([0, 1, 0, 1], [Fill(window, 21), Fill(window, 22), Fill(window, 23), Fill(window, 24)]);
    }

    [Fact]
    public void BatchWindow_grows_after_slow_responses_only_if_no_recent_response_was_fast()
    {
        var window = new BatchWindow(1);
        Exchange(window, sentMs: 0, responseMs: 0);
        Exchange(window, sentMs: 1000, responseMs: 20);
        Assert.Equal(1, Fill(window, 1020));
        window.Clear();
        Exchange(window, sentMs: 2000, responseMs: 20);
        Assert.Equal(11, Fill(window, 2020));
        window.Clear();
        Exchange(window, sentMs: 2100, responseMs: 1);
        Assert.Equal(1, Fill(window, 2101));
    }

    [Fact]
    public void BatchWindow_does_not_shrink_after_a_fast_rejection()
    {
        var window = new BatchWindow(1);
        Exchange(window, sentMs: 0, responseMs: 20);
        Exchange(window, sentMs: 20, responseMs: 0, isExecuted: false);
        Assert.Equal(11, Fill(window, 20));
    }

    [Fact]
    public void Gateway_batches_new_requests_until_the_in_flight_batch_gets_its_first_response()
    {
        var bench = new GatewayHarness(limits: GatewayHarness.Limits with { MaxBatches = 1 });
        bench.Submit(Make.Put("a"));
        bench.Submit(Make.Put("b"));
        var owner = Array.FindIndex(bench.Gateway.Outbox, o => o.Count > 0);
        var first = bench.Gateway.TakeBatch(owner, nowMs: 0);
        Assert.Equal(2, first.Length);
        bench.Submit(Make.Put("c"));
        bench.Submit(Make.Put("d"));
        Assert.Empty(bench.Gateway.TakeBatch(owner, nowMs: 0));
        bench.ReplyDone((owner, first[1]));
        Assert.Equal(2, bench.Gateway.TakeBatch(owner, nowMs: 0).Length);
    }

    [Fact]
    public void Proposer_queues_new_reads_until_a_quorum_responds_to_the_in_flight_batch()
    {
        var proposer = new Proposer(new ReplicaSet().Configuration, 0, 100, OwnerHarness.Limits);
        proposer.Submit(Make.Request(1, Operation.Get, mode: RequestMode.Any), LocalOrigin.Instance);
        var first = Assert.Single(TakeReadItems(proposer));
        proposer.Submit(Make.Request(2, Operation.Get, mode: RequestMode.Any), LocalOrigin.Instance);
        proposer.Submit(Make.Request(3, Operation.Get, mode: RequestMode.Any), LocalOrigin.Instance);
        Assert.Empty(TakeReadItems(proposer));
        proposer.OnResponse(CreateResponse(2, first)); // The responses now total one vote.
        Assert.Empty(TakeReadItems(proposer));
        proposer.OnResponse(CreateResponse(0, first)); // The responses now total three votes, which is a quorum.
        Assert.Equal(2, TakeReadItems(proposer).Length);
    }

    [Fact]
    public void Proposer_sends_the_next_batch_when_a_response_arrives_even_if_its_request_was_aborted()
    {
        var proposer = new OwnerHarness().BecomeOwner().Proposer;
        proposer.Submit(Make.Request(1, Operation.Increment(1), attempt: 2), LocalOrigin.Instance);
        var first = Assert.Single(TakeReadItems(proposer));
        proposer.ObserveBallot(0, Make.Ballot(9, node: 1));
        proposer.Submit(Make.Request(2, Operation.Get, mode: RequestMode.Any), LocalOrigin.Instance);
        Assert.Empty(TakeReadItems(proposer));
        proposer.OnResponse(CreateResponse(1, first));
        Assert.Single(TakeReadItems(proposer));
    }

    [Fact]
    public void Messages_that_expect_no_response_do_not_count_towards_the_limit_of_in_flight_batches()
    {
        var outbox = new ProposerOutbox(4, 1);
        outbox.ToAll.Add(CreatePurgeItem());
        Assert.Single(outbox.TakeToAll(0));
        outbox.ToAll.AddRange([
            CreatePurgeItem(),
            new ReplicaItem(ReplicaOperation.Confirm, 7, 0, Make.Ballot(1), default, null),
        ]);
        Assert.Equal(2, outbox.TakeToAll(0).Length);
        outbox.ToAll.Add(CreatePurgeItem());
        Assert.Empty(outbox.TakeToAll(0));
        outbox.Window.OnResponse(6, isExecuted: true); // Call 6 precedes the in-flight batch, so that batch stays in flight.
        Assert.Empty(outbox.TakeToAll(0));
        outbox.Window.OnResponse(7, isExecuted: true);
        Assert.Single(outbox.TakeToAll(0));

        static ReplicaItem CreatePurgeItem() =>
            new(ReplicaOperation.Purge, 0, 0, Make.Ballot(1), Make.Key, Make.BlindWriteRecord(Make.Version(1, 1), null));
    }

    private static ReplicaResponse CreateResponse(int from, ReplicaItem item) =>
        new(from, 1, 100, new CrashVector(4), [ReplicaResponseItem.WithRecord(item.CallId, StoredRecord.None, default)]);

    // Gets must not wait for the disk syncs of puts, and puts must not wait for gets.
    [Fact]
    public void Proposer_uses_separate_batch_windows_for_reads_and_writes()
    {
        var owner = new OwnerHarness().BecomeOwner();
        var proposer = owner.Proposer;
        proposer.Submit(Make.Request(1, Make.Put("a"), owner.Ballot), LocalOrigin.Instance);
        Assert.Single(proposer.Outbox.TakeToAll(0));
        proposer.Submit(Make.Request(2, Operation.Get), LocalOrigin.Instance);
        proposer.Flush();
        Assert.Equal(ReplicaOperation.Confirm, Assert.Single(TakeReadItems(proposer)).Operation);
        proposer.Submit(Make.Request(3, Make.Put("b"), owner.Ballot), LocalOrigin.Instance);
        proposer.Submit(Make.Request(4, Operation.Get), LocalOrigin.Instance);
        proposer.Flush();
        Assert.Empty(proposer.Outbox.TakeToAll(0));
        Assert.Empty(TakeReadItems(proposer));
    }

    private static void Exchange(BatchWindow window, long sentMs, long responseMs, bool isExecuted = true)
    {
        window.OnSent(1, sentMs);
        window.OnResponse(1, isExecuted);
        Assert.True(window.Poll(sentMs + responseMs));
    }

    // Sends batches until the in-flight limit is reached, and returns the number of batches sent.
    private static int Fill(BatchWindow window, long nowMs)
    {
        var count = 0;
        for (; window.Poll(nowMs); count++)
            window.OnSent(2, nowMs);
        return count;
    }

    private static ReplicaItem[] TakeReadItems(Proposer proposer) =>
        proposer.Context.Calls.HedgedReads.TakeBatch(0, [0, 1, 2, 3]).Items;
}
