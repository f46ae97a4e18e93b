using Firecloud.Actors.Node;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests the recovery of nodes that have lost their state (see recovery in docs/internals/protocol.md).</summary>
public sealed class RecoveryTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task No_write_is_lost_when_each_node_in_turn_loses_its_state_and_recovers()
    {
        const int Keys = 500;
        await StartClusterAsync();
        await PutKeysAsync(Keys, LiveNodes);

        foreach (var node in LiveNodes)
        {
            Assert.Equal(node + 1, (await ExpectDoneAsync(node, "counter", Operation.Increment(1))).Number);
            await CrashAsync(node);
            await PutAsync((node + 1) % 4, $"during-{node}", "x");
            Start(node);
            await AwaitHealthyAsync();
            Assert.InRange(Cluster.Node(node).Counters.Keys, Keys, long.MaxValue);
        }

        await ExpectKeysAsync(Keys, LiveNodes);
        foreach (var node in LiveNodes)
            await ExpectValueAsync(node, $"during-{node}", "x");
        await ExpectValueAsync(1, "counter", "4");
    }

    [Fact]
    public async Task Recovery_must_be_forced_when_the_intact_members_do_not_form_a_quorum()
    {
        await StartClusterAsync();
        await PutAsync(2, "key", "value");
        await AwaitAllStatusesAsync(s => s.Counters["storedKeys"] == 1);

        await CrashAsync(0, 1);
        Start(0, 1);

        foreach (var node in (int[])[0, 1])
        {
            await AwaitStateAsync(node, VotingState.Recovering);
            await AwaitStatusAsync(node, s => s.NotVotingReason!.Contains("needs the state", StringComparison.Ordinal));
        }
        await ExpectRefusingAsync(votesReachable: 2, 2);

        await AwaitVotesAsync(2, 0);
        await Cluster.Node(0).ForceRecoveryAsync(Timeout);

        await AwaitHealthyAsync();
        await ExpectValueAsync(0, "key", "value"); // Nodes 2 and 3 had the value, so the forced recovery lost nothing.
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Forced_recovery_is_refused_until_the_running_members_form_a_quorum()
    {
        await StartClusterAsync();
        await CrashAsync(0, 1, 2);
        Start(2);
        await AwaitStatusAsync(2, s => s.NotVotingReason?.Contains("empty data directories", StringComparison.Ordinal) == true);
        Assert.EndsWith("Nothing was changed.", await Cluster.Node(2).ForceRecoveryAsync(Timeout), StringComparison.Ordinal);

        Start(1);
        foreach (var node in (int[])[2, 1])
        {
            await AwaitStatusAsync(node, s => s.NotVotingReason?.Contains("recover --force", StringComparison.Ordinal) == true);
            await Cluster.Node(node).ForceRecoveryAsync(Timeout);
            await AwaitStateAsync(node, VotingState.Voting);
        }
        await EventuallyAsync(() => PutAsync(3, "key", "value"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Empty_member_recovers_after_it_has_adopted_the_higher_epoch_of_a_discarded_member()
    {
        await StartClusterAsync(onDisk: true);
        await PutAsync(0, "key", "value");
        await AwaitStatusAsync(0, s => s.Counters["storedKeys"] == 1);

        // The master is down while a restore raises the epoch, and later becomes the only surviving member.
        await CrashAsync(0);
        await Cluster.ChangeMembersAsync(1, new MemberRequest(MembershipCommand.RaiseEpoch, "", "", (int)Epochs.RestoreJump));
        await AwaitStatusAsync(2, s => s.Epoch == Epochs.RestoreJump);
        await CrashAsync(1, 2, 3);
        Cluster.Wipe(1);
        Start(0, 1);
        await AwaitStateAsync(1, VotingState.Recovering);
        await AwaitVotesAsync(2, 1);
        await Cluster.Node(1).ForceRecoveryAsync(Timeout);
        await AwaitVotesAsync(3, 0, 1);
        // The master can count the vote before it has installed the configuration that discards the other members.
        await AwaitStatusAsync(0, s => s.Epoch >= Epochs.ForcedRecoveryJump);

        // Member 3 restarts with an empty store, and first contacts member 2, which the forced recovery has discarded.
        await CrashAsync(0, 1);
        Cluster.Wipe(3);
        Start(2, 3);
        await AwaitStatusAsync(3, s => s.Epoch == Epochs.RestoreJump);
        Start(0, 1);

        await AwaitVotesAsync(4, 0, 1, 3);
        await AwaitShutdownAfterRemovalAsync(2);
        await ExpectValueAsync(3, "key", "value");
    }

    [Fact]
    public async Task Writes_discarded_by_a_forced_recovery_never_overwrite_later_writes()
    {
        await StartClusterAsync(FastAntiEntropy, onDisk: true);
        await PutAsync(0, "key", "first");
        await AwaitStatusAsync(0, s => s.Counters["storedKeys"] == 1);

        // Isolate the master and write through nodes 1 to 3. Restart node 1 between the writes, so that each write uses a higher
        // ballot than the previous one.
        await PartitionAsync([0], [1, 2, 3]);
        for (var i = 0; i < 4; i++)
        {
            if (i > 0)
            {
                Start(1);
                await PartitionAsync([0], [1]);
            }
            await AwaitVotesAsync(3, 1);
            await EventuallyAsync(() => PutAsync(1, "key", $"abandoned {i}"));
            await EventuallyAsync(() => PutAsync(1, "discarded", "value"));
            await CrashAsync(1);
        }
        await CrashAsync(2, 3);

        // Wipe node 1 and force its recovery from the master alone. This discards the writes that were made while the master was
        // isolated.
        foreach (var node in (int[])[1, 2, 3])
            await Cluster.SetLinkFaultAsync(0, node, null);
        Cluster.Wipe(1);
        Start(1);
        await AwaitStateAsync(1, VotingState.Recovering);
        await AwaitVotesAsync(2, 1);
        await Cluster.Node(1).ForceRecoveryAsync(Timeout);
        await AwaitVotesAsync(3, 0);
        await ExpectValueAsync(0, "key", "first");
        await PutAsync(0, "key", "later");

        // The discarded members can return only without their stores.
        Start(2, 3);
        foreach (var node in (int[])[2, 3])
        {
            await AwaitShutdownAfterRemovalAsync(node);
            await CrashAsync(node);
            Cluster.Wipe(node);
        }
        Start(2, 3);
        await AwaitHealthyAsync();
        await AwaitAllStatusesAsync(s =>
            s.Counters["storedKeys"] == 1 && s.Members.All(m => m is { Voting: true, DifferingShards: 0 })
        );
        foreach (var node in LiveNodes)
            await ExpectValueAsync(node, "key", "later");
        await Cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, Cluster.GetEndpoint(2), ""));
    }
}
