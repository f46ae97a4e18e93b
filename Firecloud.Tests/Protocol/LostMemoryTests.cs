// Tests how a member behaves after losing its state, and how the cluster detects a store that is a stale copy. See recovery and
// stale-store detection in docs/protocol.md.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class LostMemoryTests
{
    private const ulong Settings = 99;

    private static readonly IReadOnlyList<ulong> Founders = [10, 11, 12, 13];

    private readonly ulong[] _synced = [100, 100, 100, 100];
    private readonly Lives[] _lives = [new(4), new(4), new(4), new(4)];
    private readonly Formation[] _nodes;

    public LostMemoryTests() => _nodes = [.. Enumerable.Range(0, 4).Select(i => Node(i, Whole(i)))];

    [Fact]
    public void Members_that_have_all_lost_their_memory_found_nothing_without_the_operator()
    {
        for (var i = 0; i < 4; i++)
            _nodes[i] = Node(i, new StoreIdentity((ulong)(20 + i)) { ReplacesLost = true });
        GreetAll();
        Assert.All(_nodes, n => Assert.Equal((NodeState.Waiting, 0ul), (n.State, n.ClusterId)));
        var why = _nodes[0].WhyNotVoting(Name)!;
        Assert.Contains("this node (it was wiped), node 1, node 2, node 3 lost the data", why, StringComparison.Ordinal);
        Assert.Contains("firecloud bootstrap", why, StringComparison.Ordinal);
        Assert.Null(_nodes[1].TryBootstrap());
        GreetAll();
        Assert.All(_nodes, n => Assert.Equal((NodeState.Joining, 1001ul), (n.State, n.ClusterId)));
    }

    [Fact]
    public void One_that_has_lost_its_memory_keeps_empty_ones_from_founding()
    {
        for (var i = 0; i < 4; i++)
            _nodes[i] = Node(i, new StoreIdentity((ulong)(20 + i)) { ReplacesLost = i == 2 });
        GreetAll();
        Assert.All(_nodes, n => Assert.Equal(NodeState.Waiting, n.State));
        Assert.Contains("node 2 lost the data", _nodes[0].WhyNotVoting(Name), StringComparison.Ordinal);
    }

    [Fact]
    public void A_copy_from_the_past_is_found_by_who_has_heard_more_of_it()
    {
        GreetAll();
        Assert.All(_nodes, n => Assert.Equal(NodeState.Voting, n.State));
        _synced[1] = 99;
        _nodes[1] = Node(1, Whole(1));
        Greet(1, 0);
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.Contains("last batch is 99, but member 0 has seen batch 100", _nodes[1].Outdated, StringComparison.Ordinal);
    }

    [Fact]
    public void A_copy_from_before_its_member_recovered_is_found_by_the_life_that_others_know()
    {
        foreach (var i in new[] { 0, 2, 3 })
            _lives[i] = _lives[i].Raised(1, 1);
        Greet(1, 0);
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.Contains("the store has incarnation 0, but member 0 knows incarnation 1", _nodes[1].Outdated, StringComparison.Ordinal);
    }

    // Simulates a machine that was rolled back to its installation snapshot. The store is empty, but has the store ID that the
    // cluster was bootstrapped with.
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_copy_from_before_the_founding_never_votes(int life)
    {
        GreetAll();
        foreach (var i in new[] { 0, 2, 3 })
            _lives[i] = _lives[i].Raised(1, life);
        _synced[1] = life == 0 ? 1ul : 200;
        _nodes[1] = Node(1, new StoreIdentity(Founders[1]));
        Greet(1, 0);
        _nodes[1].OnKept();
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.StartsWith("The store is a stale copy", _nodes[1].Outdated, StringComparison.Ordinal);
    }

    // Member 3 has restarted and has not yet received a heartbeat from any other member.
    [Fact]
    public void Nor_does_one_that_has_heard_only_from_who_knows_nothing()
    {
        GreetAll();
        _synced[1] = 1;
        (_nodes[1], _nodes[3]) = (Node(1, new StoreIdentity(Founders[1])), Node(3, Whole(3)));
        Greet(1, 3);
        Assert.Equal(NodeState.Joining, _nodes[1].State);
        _nodes[1].OnKept();
        Assert.Equal(NodeState.Asking, _nodes[1].State);
        Greet(1, 0);
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.NotNull(_nodes[1].Outdated);
    }

    [Fact]
    public void Two_processes_with_one_memory_both_stop_though_no_member_hears_both()
    {
        GreetAll();
        var synced = 100ul;
        var twin = new Formation(
            1,
            Whole(1),
            "was wiped",
            Settings,
            new Votes([2, 1, 1, 1]),
            1000,
            () => synced,
            () => _lives[1]
        );
        GreetWith(twin, 2);
        GreetWith(twin, 3);
        Assert.Equal(NodeState.Voting, twin.State);
        (_synced[1], synced) = (105, 106);
        // Member 2 receives heartbeats from the clone, while member 0 receives them from the original.
        GreetWith(twin, 2);
        Greet(2, 0);
        Greet(1, 0);
        AssertStopped(_nodes[1], "its last batch is 105, but member 0 has seen batch 106");
        Assert.Equal(NodeState.Voting, twin.State);
        Greet(1, 0);
        Greet(0, 2);
        GreetWith(twin, 2);
        AssertStopped(twin, "member 2 reports that two processes used the store concurrently");

        // After the operator restarts the member, the member must recover because neither copy contains all promises.
        _nodes[1] = Node(1, Whole(1));
        Greet(1, 0);
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.NotNull(_nodes[1].Outdated);
    }

    // During a reconfiguration, every node creates a new ClusterBootstrap instance for the new epoch.
    [Fact]
    public void A_change_of_epoch_forgets_no_mark_and_revives_nobody_who_was_stopped()
    {
        GreetAll();
        _lives[2] = _lives[2].Raised(3, 1);
        Greet(3, 2);
        for (var i = 0; i < 4; i++)
        {
            var next = Node(i, Whole(i));
            next.GoOnFrom(_nodes[i], same: 0b1111);
            Assert.Equal(i == 3 ? NodeState.StoreFailed : NodeState.Voting, next.State);
            _nodes[i] = next;
        }
        _synced[1] = 1;
        _nodes[1] = Node(1, Whole(1)); // The node starts from an old copy of its data directory.
        Greet(1, 0);
        Assert.Equal(NodeState.LostMemory, _nodes[1].State);
        Assert.NotNull(_nodes[1].Outdated);
    }

    [Fact]
    public void Who_votes_stops_when_another_process_has_recovered_as_the_same_member()
    {
        GreetAll();
        _lives[2] = _lives[2].Raised(3, 1);
        Greet(3, 2);
        AssertStopped(_nodes[3], "the store has incarnation 0, but member 2 knows incarnation 1");
    }

    [Fact]
    public void Who_only_starts_again_or_recovers_is_never_stopped_however_late_and_often_greetings_arrive()
    {
        var seed = Random.Shared.Next();
        var random = new Random(seed);
        var (memories, underWay) = (Enumerable.Range(0, 4).Select(Whole).ToArray(), new List<Action>());
        for (var step = 0; step < 30_000; step++)
        {
            var (member, other) = (random.Next(4), random.Next(4));
            var node = _nodes[member];
            switch (random.Next(200))
            {
                case 0:
                    _nodes[member] = Node(member, memories[member]);
                    break;
                case 1 when node.State == NodeState.Voting && _nodes.All(n => n.State == NodeState.Voting):
                    memories[member] = new StoreIdentity((ulong)(100 + step)) { ReplacesLost = true };
                    _synced[member] = 0;
                    _nodes[member] = Node(member, memories[member]);
                    break;
                case < 10 when node.State == NodeState.LostMemory:
                    for (var i = 0; i < 4; i++)
                        _lives[i] = _lives[i].Raised(member, _lives.Max(l => l[member]) + (i == 0 ? 1 : 0));
                    memories[member] = memories[member] with { ClusterId = node.ClusterId, Founders = node.Founders };
                    node.OnRecovered(null);
                    break;
                case < 100 when node.State == NodeState.Voting:
                    _synced[member]++;
                    break;
                case >= 100 when member != other:
                    var hello = node.Greet();
                    underWay.Add(() =>
                    {
                        var welcome = _nodes[other].OnHello(hello);
                        underWay.Add(() => _nodes[member].OnWelcome(welcome));
                    });
                    break;
            }
            if (underWay.Count == 0)
                continue;
            var next = random.Next(underWay.Count);
            underWay[next]();
            if (random.Next(4) != 0 || underWay.Count > 100)
                underWay.RemoveAt(next);
            Assert.True(_nodes.All(n => n.State != NodeState.StoreFailed && n.Outdated is null), $"seed {seed}, step {step}");
        }
        Assert.True(Enumerable.Range(0, 4).All(i => _lives[0][i] > 0), $"seed {seed}: not every member has recovered");
    }

    [Fact]
    public void What_was_heard_outlives_the_restart_of_those_who_heard_it()
    {
        GreetAll();
        foreach (var i in new[] { 0, 2, 3 })
        {
            _nodes[i] = Node(i, Whole(i));
            foreach (var other in new[] { 0, 2, 3 }.Where(o => o != i))
                Greet(other, i);
        }
        _synced[1] = 99;
        _nodes[1] = Node(1, Whole(1));
        Greet(1, 3);
        Assert.NotNull(_nodes[1].Outdated);
    }

    [Fact]
    public void Another_memory_of_the_same_member_is_not_compared()
    {
        GreetAll();
        _synced[1] = 5;
        _nodes[1] = Node(1, Whole(1) with { Id = 77 });
        Greet(1, 0);
        Greet(1, 2);
        Assert.Equal((NodeState.Voting, null), (_nodes[1].State, _nodes[1].Outdated));
    }

    [Fact]
    public void A_member_alone_founds_its_cluster_and_votes_again_at_once_after_a_restart()
    {
        Formation Alone(StoreIdentity memory) =>
            new(0, memory, "was wiped", Settings, new Votes([1]), 1000, () => 7, () => new Lives(1));
        var first = Alone(new StoreIdentity(10));
        Assert.Equal((NodeState.Joining, 1000ul), (first.State, first.ClusterId));
        Assert.Equal(NodeState.Voting, Alone(new StoreIdentity(10) { ClusterId = 1000, Founders = [10] }).State);
        var lost = Alone(new StoreIdentity(10) { ReplacesLost = true });
        Assert.Equal(NodeState.Waiting, lost.State);
        Assert.Contains("this node (it was wiped) lost the data", lost.WhyNotVoting(Name), StringComparison.Ordinal);
    }

    private static string Name(int member) => $"node {member}";

    private static StoreIdentity Whole(int member) => new(Founders[member]) { ClusterId = 1000, Founders = Founders };

    private Formation Node(int self, StoreIdentity memory) =>
        new(
            self,
            memory,
            "was wiped",
            Settings,
            new Votes([2, 1, 1, 1]),
            1000 + (ulong)self,
            () => _synced[self],
            () => _lives[self]
        );

    private void GreetAll()
    {
        for (var pair = 0; pair < 32; pair++)
        {
            if (pair / 4 % 4 != pair % 4)
                Greet(pair / 4 % 4, pair % 4);
        }
    }

    private void Greet(int from, int to) => GreetWith(_nodes[from], to);

    private void GreetWith(Formation node, int to) => node.OnWelcome(_nodes[to].OnHello(node.Greet()));

    private static void AssertStopped(Formation node, string why)
    {
        Assert.Equal((NodeState.StoreFailed, null), (node.State, node.Outdated));
        var words = node.WhyNotVoting(Name)!;
        Assert.Contains("another process is running as this member", words, StringComparison.Ordinal);
        Assert.Contains(why, words, StringComparison.Ordinal);
    }
}
