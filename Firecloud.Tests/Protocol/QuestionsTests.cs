// Tests hedged reads. A coordinator sends a read to a quorum first, and to the remaining members only if that quorum is late or
// disagrees.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class QuestionsTests
{
    private const uint Everybody = 0b1111;
    private static readonly ProposerLimits Limits = OwnerBench.Limits with { HedgeAfterMs = 2 };

    private readonly Replicas _replicas = new();

    // A get on a node other than the owner needs to decode only one remote response.
    [Fact]
    public void A_get_elsewhere_is_answered_by_the_own_replica_and_the_master()
    {
        _replicas.Hold(Make.Written(Make.Version(1, 1), "v"), 0, 1, 2, 3);
        var node = Node(self: 2);
        node.Submit(Make.Request(1, Operation.Get), this);
        var (members, items) = Take(node);
        Assert.Equal(0b0101u, members);
        Answer(node, 0, items);
        Assert.Empty(node.Outbox.Replies);
        Answer(node, 2, items);
        Assert.Equal("v", Make.Text(Assert.Single(node.Outbox.Replies).Reply.Value));
    }

    [Fact]
    public void The_master_asks_each_of_the_others_in_turn()
    {
        var node = Node(self: 0);
        var asked = new List<uint>();
        for (var i = 1ul; i <= 6; i++)
        {
            node.Submit(Make.Request(i, Operation.Get), this);
            asked.Add(Take(node).Members);
        }
        Assert.All(asked, m => Assert.Equal((1u, 2), (m & 1, System.Numerics.BitOperations.PopCount(m))));
        Assert.Equal(3, asked.Distinct().Count());
    }

    [Fact]
    public void The_others_are_asked_at_once_when_the_first_answers_differ()
    {
        _replicas.Hold(Make.Written(Make.Version(1, 1), "old"), 2);
        _replicas.Hold(Make.Written(Make.Version(1, 2), "new"), 0, 1, 3);
        var node = Node(self: 2);
        node.Submit(Make.Request(1, Operation.Get), this);
        var (_, items) = Take(node);
        Answer(node, 0, items);
        Answer(node, 2, items);
        Assert.Empty(node.Outbox.Replies);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        Answer(node, 1, [.. node.Outbox.ToMember[1]]);
        Assert.Equal("new", Make.Text(Assert.Single(node.Outbox.Replies).Reply.Value));
    }

    [Fact]
    public void The_others_are_asked_when_an_answer_is_late()
    {
        var node = Node(self: 2);
        node.Submit(Make.Request(1, Operation.Get), this);
        var (_, items) = Take(node);
        Answer(node, 2, items);
        node.OnTick(1001);
        Assert.All(node.Outbox.ToMember, Assert.Empty);
        node.OnTick(1002);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        Assert.False(node.Context.Rounds.Questions.MayBeLate);
    }

    [Fact]
    public void The_others_are_asked_at_once_when_a_member_is_suspected()
    {
        var node = Node(self: 2);
        node.Submit(Make.Request(1, Operation.Get), this);
        Take(node);
        node.SetReachable(Everybody, suspected: 1);
        Assert.Equal([0, 1, 0, 1], node.Outbox.ToMember.Select(m => m.Count));
        node.Submit(Make.Request(2, Operation.Get), this);
        Assert.Equal(0b1110u, Take(node).Members);
    }

    [Fact]
    public void What_was_answered_or_given_up_is_asked_of_nobody_else()
    {
        var node = Node(self: 2);
        node.Submit(Make.Request(1, Operation.Get), this);
        var (_, items) = Take(node);
        Answer(node, 0, items);
        Answer(node, 2, items);
        node.Submit(Make.Request(2, Operation.Get, mode: RequestMode.MustOwn), this);
        Take(node);
        node.Saw(0, Make.Ballot(99));
        node.OnTick(5000);
        Assert.All(node.Outbox.ToMember, Assert.Empty);
    }

    // Three nearby members are a faster quorum than a quorum that includes the distant master.
    [Fact]
    public void Who_is_always_late_is_not_asked_first_until_it_answers_sooner()
    {
        var nearest = new NearestQuorum(_replicas.Configuration.Votes, self: 1);
        Assert.Equal(0b0011u, nearest.Next(Everybody));
        for (var i = 0; i < 20; i++)
            nearest.Note(0, 50);
        Assert.Equal(0b1110u, nearest.Next(Everybody));
        Assert.Equal(0b0011u, nearest.Next(0b0011));
        var asked = Enumerable.Range(0, 64).Select(_ => nearest.Next(Everybody)).ToArray();
        // One in 64 reads goes to all members, so that the coordinator detects when the slow member speeds up.
        Assert.Single(asked, Everybody);
        for (var i = 0; i < 40; i++)
            nearest.Note(0, 0);
        Assert.Equal(0b0011u, nearest.Next(Everybody));
    }

    [Theory]
    [InlineData(new[] { 1, 1, 1 }, 2)]
    [InlineData(new[] { 1, 1, 1, 1, 1 }, 3)]
    [InlineData(new[] { 2, 1, 1, 1, 0 }, 2)]
    public void No_more_are_asked_than_a_quorum_needs(int[] votes, int most)
    {
        var table = new Votes(votes);
        for (var self = 0; self < 3; self++)
        {
            var nearest = new NearestQuorum(table, self);
            for (var i = 0; i < 20; i++)
            {
                var members = nearest.Next(table.AllMembers);
                Assert.True(table.IsQuorum(members));
                Assert.Equal(1u, members >> self & 1);
                Assert.InRange(System.Numerics.BitOperations.PopCount(members), 1, most);
            }
        }
    }

    private static (uint Members, ReplicaItem[] Items) Take(Proposer node)
    {
        node.Flush();
        return node.Context.Rounds.Questions.Take(node.Context.NowMs, node.Context.Reach.Responsive);
    }

    private Proposer Node(int self)
    {
        var node = new Proposer(_replicas.Configuration, self, 100, Limits);
        node.OnTick(1000);
        return node;
    }

    private void Answer(Proposer node, int member, ReplicaItem[] items) =>
        node.OnAnswer(_replicas.Acceptors[member].Handle(new ReplicaRequest(node.Context.Self, 1, 100, items))!);
}
