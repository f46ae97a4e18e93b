using Firecloud.Actors.Node;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests the events that a node publishes on its EventStream.</summary>
public sealed class NodeEventTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task A_late_subscriber_receives_the_current_state_and_then_only_changes()
    {
        // Use a single node, so that failure detection cannot add unexpected events.
        await StartClusterAsync(votes: [1]);

        var membership = await Probe(0).ExpectMsgAsync<MembershipChanged>(Timeout);
        Assert.Equal(1u, membership.Epoch);
        Assert.Equal(new Dictionary<string, int> { [Cluster.GetEndpoint(0)] = 1 }, membership.Votes);
        await Probe(0).ExpectMsgAsync(new VotingStateChanged(VotingState.Voting), Timeout);
        await Probe(0).ExpectMsgAsync(new QuorumChanged(VotesReachable: 1, VotesNeeded: 1), Timeout);
        Assert.Empty((await Probe(0).ExpectMsgAsync<ShardOwnershipChanged>(Timeout)).OwnedShards);

        // The write bypasses the probe, so that the probe receives only events and not the result of the write.
        await EventuallyAsync(async () =>
        {
            await Cluster.PutAsync(0, "key", "value", TimeoutMs);
            Assert.True(Probe(0).HasMessages);
        });
        Assert.Contains(ShardOf("key"), (await Probe(0).ExpectMsgAsync<ShardOwnershipChanged>(Timeout)).OwnedShards);
    }

    [Fact]
    public async Task The_event_stream_reports_reachability_changes_without_duplicate_events()
    {
        await StartClusterAsync();
        await AwaitStateAsync(1, VotingState.Voting);
        Cluster.System(1).EventStream.Subscribe(TestActor, typeof(INodeEvent));
        await AwaitEventAsync<MemberReachable>(1, e => e.Address == Cluster.GetEndpoint(3));
        var seen = new List<object>();

        await CrashAsync(3);
        await ReceiveUntilAsync(new MemberUnreachable(Cluster.GetEndpoint(3)));
        await ReceiveUntilAsync(new QuorumChanged(VotesReachable: 4, VotesNeeded: 3));
        Start(3);
        await ReceiveUntilAsync(new MemberReachable(Cluster.GetEndpoint(3)));
        await ReceiveUntilAsync(new QuorumChanged(VotesReachable: 5, VotesNeeded: 3));

        var quorums = seen.OfType<QuorumChanged>().ToList();
        Assert.All(quorums.Zip(quorums.Skip(1)), pair => Assert.NotEqual(pair.First, pair.Second));
        Assert.DoesNotContain(seen, e => e is MembershipChanged or VotingStateChanged);

        async Task ReceiveUntilAsync(INodeEvent expected)
        {
            do seen.Add(await ExpectMsgAsync<INodeEvent>(Timeout));
            while (!expected.Equals(seen[^1]));
        }
    }

    [Fact]
    public async Task Ownership_events_report_the_failover_of_a_shard_when_its_owner_is_isolated()
    {
        await StartClusterAsync();
        var shard = ShardOf("key");
        await AwaitOwnerAsync(0);

        await PartitionAsync([0], [1, 2, 3]);

        await AwaitEventAsync<ShardOwnershipChanged>(0, e => e.OwnedShards.Count == 0);
        await AwaitOwnerAsync(Cluster.Node(1).Configuration.GetPreferredOwner(candidates: [1, 2, 3]));

        // Repeat the write until the node owns the shard, because on a busy machine another node can briefly take the shard over.
        Task AwaitOwnerAsync(int node) =>
            EventuallyAsync(async () =>
            {
                await PutAsync(node, "key", "value");
                Assert.Contains(shard, (await AwaitEventAsync<ShardOwnershipChanged>(node, _ => true)).OwnedShards);
            });
    }

    [Fact]
    public async Task Every_node_publishes_the_new_votes_after_a_membership_change()
    {
        await StartClusterAsync();

        await Cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, Cluster.GetEndpoint(2), ""));

        foreach (var node in LiveNodes)
        {
            await Probe(node)
                .FishForMessageAsync<MembershipChanged>(
                    e => e.Epoch > 1 && LiveNodes.Select(n => e.Votes[Cluster.GetEndpoint(n)]).SequenceEqual([1, 1, 2, 1]),
                    Timeout
                );
        }
    }

    private int ShardOf(string key) => new Key(key).Shard(Cluster.Node(0).Configuration.Shards);
}
