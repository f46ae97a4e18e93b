using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public sealed class BatchWindowTests
{
    [Fact]
    public void An_idle_one_is_open_and_a_full_one_waits_for_an_answer()
    {
        var window = new BatchWindow(2);
        Assert.True(window.IsOpen);
        window.Sent(1, 0);
        Assert.True(window.IsOpen);
        window.Sent(5, 0);
        Assert.False(window.IsOpen);
        window.Answered(0); // This response belongs to an earlier batch.
        Assert.False(window.IsOpen);
        window.Answered(4); // This response belongs to the last item of the first batch.
        Assert.True(window.IsOpen);
    }

    [Fact]
    public void An_answer_to_a_later_batch_speaks_for_those_before_it()
    {
        var window = new BatchWindow(2);
        window.Sent(1, 0);
        window.Sent(5, 0);
        window.Answered(5);
        window.Sent(9, 0);
        Assert.True(window.IsOpen);
    }

    [Fact]
    public void Silence_holds_nothing_up_for_longer_than_100_ms()
    {
        var window = new BatchWindow(1);
        window.Sent(1, 1000);
        window.OnTick(1099);
        Assert.False(window.IsOpen);
        window.OnTick(1100);
        Assert.True(window.IsOpen);
    }

    [Fact]
    public void Requests_that_come_while_a_batch_is_on_its_way_go_together_after_the_first_answer()
    {
        var bench = new GatewayBench(limits: GatewayBench.Limits with { MaxBatches = 1 });
        bench.Submit(Make.Put("a"));
        bench.Submit(Make.Put("b"));
        var owner = Array.FindIndex(bench.Gateway.Outbox, o => o.Count > 0);
        var first = bench.Gateway.Take(owner);
        Assert.Equal(2, first.Length);
        bench.Submit(Make.Put("c"));
        bench.Submit(Make.Put("d"));
        Assert.Empty(bench.Gateway.Take(owner));
        bench.Done((owner, first[1]));
        Assert.Equal(2, bench.Gateway.Take(owner).Length);
    }

    [Fact]
    public void Questions_wait_for_a_quorum_of_answers_and_an_idle_owner_asks_at_once()
    {
        var proposer = new Proposer(new Replicas().Configuration, 0, 100, OwnerBench.Limits with { MaxBatches = 1 });
        proposer.Submit(Make.Request(1, Operation.Get, mode: RequestMode.Any), this);
        var first = Assert.Single(Questions(proposer));
        proposer.Submit(Make.Request(2, Operation.Get, mode: RequestMode.Any), this);
        proposer.Submit(Make.Request(3, Operation.Get, mode: RequestMode.Any), this);
        Assert.Empty(Questions(proposer));
        proposer.OnAnswer(Held(2, first)); // The responses now total one vote.
        Assert.Empty(Questions(proposer));
        proposer.OnAnswer(Held(0, first)); // The responses now total three votes, which is a quorum.
        Assert.Equal(2, Questions(proposer).Length);
    }

    [Fact]
    public void What_was_given_up_meanwhile_holds_nothing_up_once_it_has_arrived_anywhere()
    {
        var proposer = new Proposer(new Replicas().Configuration, 0, 100, OwnerBench.Limits with { MaxBatches = 1 });
        proposer.Submit(Make.Request(1, Operation.Increment(1), attempt: 2), this);
        var first = Assert.Single(Questions(proposer));
        proposer.Saw(0, Make.Ballot(9, node: 1));
        proposer.Submit(Make.Request(2, Operation.Get, mode: RequestMode.Any), this);
        Assert.Empty(Questions(proposer));
        proposer.OnAnswer(Held(1, first));
        Assert.Single(Questions(proposer));
    }

    [Fact]
    public void What_is_never_answered_holds_nothing_up()
    {
        var outbox = new ProposerOutbox(4, 1);
        outbox.ToAll.Add(Drop());
        Assert.Single(outbox.TakeToAll(0));
        outbox.ToAll.AddRange([Drop(), new ReplicaItem(ReplicaAsk.Confirm, 7, 0, Make.Ballot(1), default, null)]);
        Assert.Equal(2, outbox.TakeToAll(0).Length);
        outbox.ToAll.Add(Drop());
        Assert.Empty(outbox.TakeToAll(0));
        outbox.Window.Answered(6); // This late response belongs to an earlier batch.
        Assert.Empty(outbox.TakeToAll(0));
        outbox.Window.Answered(7);
        Assert.Single(outbox.TakeToAll(0));

        static ReplicaItem Drop() => new(ReplicaAsk.Drop, 0, 0, Make.Ballot(1), Make.Key, Make.Written(Make.Version(1, 1), null));
    }

    private static ReplicaAnswer Held(int from, ReplicaItem item) =>
        new(from, 1, 100, new Lives(4), [ReplicaAnswerItem.Held(item.Round, StoredRecord.None, default)]);

    // Gets must not wait for the disk syncs of puts, and puts must not wait for gets.
    [Fact]
    public void Questions_and_writes_do_not_wait_for_each_other()
    {
        var owner = new OwnerBench(limits: OwnerBench.Limits with { MaxBatches = 1 }).Own();
        var proposer = owner.Proposer;
        proposer.Submit(Make.Request(1, Make.Put("a"), owner.Ballot), this);
        Assert.Single(proposer.Outbox.TakeToAll(0));
        proposer.Submit(Make.Request(2, Operation.Get), this);
        proposer.Flush();
        Assert.Equal(ReplicaAsk.Confirm, Assert.Single(Questions(proposer)).Ask);
        proposer.Submit(Make.Request(3, Make.Put("b"), owner.Ballot), this);
        proposer.Submit(Make.Request(4, Operation.Get), this);
        proposer.Flush();
        Assert.Empty(proposer.Outbox.TakeToAll(0));
        Assert.Empty(Questions(proposer));
    }

    private static ReplicaItem[] Questions(Proposer proposer) => proposer.Context.Rounds.Questions.Take(0, 15).Items;
}
