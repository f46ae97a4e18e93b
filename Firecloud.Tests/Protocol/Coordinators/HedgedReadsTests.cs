// Tests hedged reads. A coordinator first sends a read to just enough members for a quorum. It queries the remaining members only
// if a response is late or the responses differ.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class HedgedReadsTests
{
    private static readonly MemberSet AllMembers = [0, 1, 2, 3];

    private readonly ReplicaSet _replicas = new();

    // The local replica and the master together form a quorum, so the get needs only one remote response.
    [Fact]
    public void Get_on_a_node_that_does_not_own_the_shard_reads_the_local_replica_and_the_master()
    {
        _replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "v"), 0, 1, 2, 3);
        var node = CreateProposer(self: 2);
        node.Submit(Make.Request(1, Operation.Get), LocalOrigin.Instance);
        var (members, items) = TakeReads(node);
        Assert.Equal(MemberSet.Of(0, 2), members);
        DeliverResponse(node, 0, items);
        Assert.Empty(node.Outbox.Replies);
        DeliverResponse(node, 2, items);
        Assert.Equal("v", Make.Text(Assert.Single(node.Outbox.Replies).Reply.Value));
    }

    [Fact]
    public void Master_picks_a_different_member_for_each_quorum_read_in_rotation()
    {
        var node = CreateProposer(self: 0);
        var targets = new List<MemberSet>();
        for (var i = 1ul; i <= 6; i++)
        {
            node.Submit(Make.Request(i, Operation.Get), LocalOrigin.Instance);
            var (members, items) = TakeReads(node);
            targets.Add(members);
            foreach (var member in members)
                DeliverResponse(node, member, items);
        }
        Assert.All(targets, m => Assert.Equal((true, 2), (m.Contains(0), m.Count)));
        Assert.Equal(3, targets.Distinct().Count());
    }

    [Fact]
    public void Read_is_sent_to_the_remaining_replicas_immediately_when_the_first_responses_differ()
    {
        _replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "old"), 2);
        _replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), "new"), 0, 1, 3);
        var node = CreateProposer(self: 2);
        node.Submit(Make.Request(1, Operation.Get), LocalOrigin.Instance);
        var (_, items) = TakeReads(node);
        DeliverResponse(node, 0, items);
        DeliverResponse(node, 2, items);
        Assert.Empty(node.Outbox.Replies);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        DeliverResponse(node, 1, [.. node.Outbox.ToMember[1]]);
        Assert.Equal("new", Make.Text(Assert.Single(node.Outbox.Replies).Reply.Value));
    }

    [Fact]
    public void Read_is_hedged_when_a_response_is_late()
    {
        var node = CreateProposer(self: 2);
        node.Submit(Make.Request(1, Operation.Get), LocalOrigin.Instance);
        var (_, items) = TakeReads(node);
        DeliverResponse(node, 2, items);
        node.OnTick(1001);
        Assert.All(node.Outbox.ToMember, Assert.Empty);
        node.OnTick(1002);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        Assert.False(node.Context.Calls.HedgedReads.MayNeedHedging);
    }

    [Fact]
    public void Read_is_hedged_immediately_when_a_queried_member_becomes_suspected()
    {
        var node = CreateProposer(self: 2);
        node.Submit(Make.Request(1, Operation.Get), LocalOrigin.Instance);
        TakeReads(node);
        node.SetReachable(AllMembers, suspected: [0]);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        node.Submit(Make.Request(2, Operation.Get), LocalOrigin.Instance);
        Assert.Equal(MemberSet.Of(1, 2, 3), TakeReads(node).Members);
    }

    [Fact]
    public void Completed_or_abandoned_read_is_not_hedged()
    {
        var node = CreateProposer(self: 2);
        node.Submit(Make.Request(1, Operation.Get), LocalOrigin.Instance);
        var (_, items) = TakeReads(node);
        DeliverResponse(node, 0, items);
        DeliverResponse(node, 2, items);
        node.Submit(Make.Request(2, Operation.Get, mode: RequestMode.MustOwn), LocalOrigin.Instance);
        TakeReads(node);
        node.ObserveBallot(0, Make.Ballot(99));
        node.OnTick(5000);
        Assert.All(node.Outbox.ToMember, Assert.Empty);
    }

    // If the master is slow, the three other members form a faster quorum without it.
    [Fact]
    public void NearestQuorum_excludes_a_slow_member_until_its_latency_improves()
    {
        var nearest = new NearestQuorum(_replicas.Configuration.Votes, self: 1);
        Assert.Equal(MemberSet.Of(0, 1), nearest.SelectNext(AllMembers));
        for (var i = 0; i < 20; i++)
            nearest.RecordLatency(0, 50);
        Assert.Equal(MemberSet.Of(1, 2, 3), nearest.SelectNext(AllMembers));
        Assert.Equal(MemberSet.Of(0, 1), nearest.SelectNext([0, 1]));
        var targets = Enumerable.Range(0, 64).Select(_ => nearest.SelectNext(AllMembers)).ToArray();
        // One in 64 reads goes to all members, so that the coordinator detects when the slow member speeds up.
        Assert.Single(targets, AllMembers);
        for (var i = 0; i < 40; i++)
            nearest.RecordLatency(0, 0);
        Assert.Equal(MemberSet.Of(0, 1), nearest.SelectNext(AllMembers));
    }

    [Theory]
    [InlineData(new[] { 1, 1, 1 }, 2)]
    [InlineData(new[] { 1, 1, 1, 1, 1 }, 3)]
    [InlineData(new[] { 2, 1, 1, 1, 0 }, 2)]
    public void NearestQuorum_selects_no_more_members_than_a_quorum_requires(int[] votes, int maxMembers)
    {
        var table = new Votes(votes);
        for (var self = 0; self < 3; self++)
        {
            var nearest = new NearestQuorum(table, self);
            for (var i = 0; i < 20; i++)
            {
                var members = nearest.SelectNext(table.AllMembers);
                Assert.True(table.IsQuorum(members));
                Assert.Contains(self, members);
                Assert.InRange(members.Count, 1, maxMembers);
            }
        }
    }

    private static (MemberSet Members, ReplicaItem[] Items) TakeReads(Proposer node)
    {
        node.Flush();
        return node.Context.Calls.HedgedReads.TakeBatch(node.Context.NowMs, node.Context.Reachability.Responsive);
    }

    private Proposer CreateProposer(int self)
    {
        var node = new Proposer(_replicas.Configuration, self, 100, OwnerHarness.Limits);
        node.OnTick(1000);
        return node;
    }

    private void DeliverResponse(Proposer node, int member, ReplicaItem[] items) =>
        node.OnResponse(_replicas.Acceptors[member].Handle(new ReplicaRequest(node.Context.Self, 1, 100, items))!);
}
