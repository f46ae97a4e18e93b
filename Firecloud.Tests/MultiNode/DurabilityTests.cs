using Firecloud.Actors.Node;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests that nodes with on-disk stores keep their records across restarts and recover them after a disk wipe.</summary>
public sealed class DurabilityTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private const int Keys = 200;

    [Fact]
    public async Task Cluster_serves_all_data_when_a_quorum_restarts_after_all_nodes_crashed()
    {
        await StartWithKeysAsync();
        await CrashAsync(0, 1, 2, 3);

        Start(0, 3);
        await AwaitVotesAsync(3, 0, 3);
        await ExpectKeysAsync(Keys, 3);
        await PutAsync(0, "new", "value");

        Start(1, 2);
        await AwaitHealthyAsync();
        await ExpectKeysAsync(Keys, 2);
        await ExpectValueAsync(1, "new", "value");
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2, 1)]
    [InlineData(1, 1, 1)]
    [InlineData(1, 1, 1, 1, 1)]
    [InlineData(2, 1, 1, 1, 1, 1, 1, 1)]
    public async Task Clusters_of_one_to_eight_members_serve_and_restart_from_their_disks(params int[] votes)
    {
        await StartClusterAsync(onDisk: true, votes: votes);
        var nodes = LiveNodes;
        await PutKeysAsync(nodes.Length, nodes);

        await CrashAsync(nodes);
        Start(nodes);

        await AwaitHealthyAsync();
        await ExpectKeysAsync(nodes.Length, [.. nodes.OrderDescending()]);
    }

    [Theory]
    [InlineData(0, 1, 2)]
    [InlineData(2, 1, 3)]
    public async Task A_member_with_a_wiped_disk_recovers_automatically(int wiped, params int[] crashedLater)
    {
        await StartWithKeysAsync();
        await CrashAsync(wiped);
        Cluster.Wipe(wiped);

        Start(wiped);
        await AwaitRecoveredAsync(wiped);

        // Crash two other nodes, so that a quorum requires the votes of the recovered member.
        await CrashAsync(crashedLater);
        await AwaitVotesAsync(3, wiped);
        await ExpectKeysAsync(Keys, wiped);

        // Restart the recovered member to verify that it persisted the recovered records. Too few nodes are running for it to
        // recover them again.
        await CrashAsync(wiped);
        Start(wiped);
        await AwaitVotesAsync(3, wiped);
        await ExpectKeysAsync(Keys, wiped);
    }

    [Fact]
    public async Task Cluster_requires_a_forced_recovery_when_the_master_and_another_member_lose_their_disks()
    {
        await StartWithKeysAsync();
        await AwaitAllStatusesAsync(s => s.Counters["keys"] == Keys);
        await CrashAsync(0, 1);
        Cluster.Wipe(0);
        Cluster.Wipe(1);

        Start(0, 1);

        await AwaitStateAsync(1, VotingState.Recovering);
        await AwaitStatusAsync(1, s =>
            s.NotVotingReason!.Contains("needs the state of other members with 3 votes", StringComparison.Ordinal)
        );
        await ExpectRefusingAsync(votesReachable: 2, 2);
        var master = await AwaitStatusAsync(0, s => s.NotVotingReason!.Contains("recover --force", StringComparison.Ordinal));
        Assert.Contains("started with the empty data directory", master.NotVotingReason, StringComparison.Ordinal);

        // Nodes 2 and 3 have every key, so the forced recovery loses nothing.
        await AwaitVotesAsync(2, 0);
        await Cluster.Node(0).ForceRecoveryAsync(Timeout);
        await AwaitStateAsync(1, VotingState.Voting);
        await ExpectKeysAsync(Keys, 1);
    }

    [Fact]
    public async Task Recovery_restarts_after_the_recovering_node_crashes()
    {
        await StartWithKeysAsync();
        await CrashAsync(1, 2, 3);
        Cluster.Wipe(1);

        // Node 1 cannot finish recovering: it needs state from members with three votes in total, and only the master (two votes)
        // is running.
        Start(1);
        await AwaitStateAsync(1, VotingState.Recovering);
        await CrashAsync(1);
        Start(1);
        await AwaitStateAsync(1, VotingState.Recovering);

        Start(2);
        await AwaitRecoveredAsync(1);
        await ExpectKeysAsync(Keys, 1);
    }

    private async Task StartWithKeysAsync()
    {
        await StartClusterAsync(onDisk: true);
        await PutKeysAsync(Keys, LiveNodes);
    }

    private async Task AwaitRecoveredAsync(int node)
    {
        await AwaitStateAsync(node, VotingState.Voting);
        await EventuallyAsync(() => Assert.Equal(Keys, Cluster.Node(node).Counters.Keys));
    }
}
