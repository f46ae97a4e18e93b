using Firecloud.Actors.Node;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.Tests.Cluster;
using Firecloud.Tests.Wire;
using Firecloud.Transport.Remoting;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// Tests that a cluster that lost all its stores does not bootstrap automatically, and that a node with a stale store never votes
/// (see stale-store detection in docs/internals/protocol.md).
/// </summary>
public sealed class LostStoreTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task Nodes_whose_stores_are_all_corrupt_wait_for_the_bootstrap_command()
    {
        await StartClusterAsync(onDisk: true);
        await PutAsync(0, "key", "value");
        await CrashAsync(0, 1, 2, 3);
        for (var node = 0; node < 4; node++)
            StoreDirectory.MarkCorrupt(Cluster.GetDataDirectory(node), "marked by the test");

        await StartAndExpectWaitingAsync();
        await CrashAsync(0, 1, 2, 3);
        // The previous start replaced the corrupt stores with empty ones. The nodes must still wait for the bootstrap command.
        await StartAndExpectWaitingAsync();

        NodeActor(2).Tell(new AdminRequest(AdminCommand.Bootstrap), Probe(2));
        Assert.True((await Probe(2).FishForMessageAsync<AdminReply>(_ => true, Timeout)).Done);
        await AwaitHealthyAsync();
        await ExpectValueAsync(1, "key", null);

        async Task StartAndExpectWaitingAsync()
        {
            Start(0, 1, 2, 3);
            // Wait until each node's status mentions all other nodes. This proves that the nodes have exchanged heartbeats
            // without bootstrapping a new cluster.
            await AwaitAllStatusesAsync(s =>
                s is { State: "waiting", Cluster: null, Store.MovedAsideDirectories.Count: 1 }
                && s.NotVotingReason!.Contains("Details: this node ", StringComparison.Ordinal)
                && s.Members.All(m => m.Node == s.Node || s.NotVotingReason.Contains(m.Address, StringComparison.Ordinal))
            );
            Assert.NotEqual(ResultKind.Done, (await SendAsync(0, "key", Operation.Get, timeoutMs: 300)).Kind);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Member_started_from_a_stale_copy_of_its_store_moves_the_copy_aside_and_recovers(bool changesAddress)
    {
        await StartClusterAsync(onDisk: true, spares: 1);
        await PutAsync(0, "key", "old");
        await CrashAsync(3);
        var copy = Cluster.GetDataDirectory(3) + ".yesterday";
        CorruptionTests.Copy(Cluster.GetDataDirectory(3), copy);
        ulong copiedBatch;
        using (var syncMarker = SyncMarker.Open(copy)!)
            copiedBatch = syncMarker.Number;
        Start(3);
        await AwaitHealthyAsync();
        await PutAsync(0, "key", "new");
        // Wait until the other members know that node 3 has written more batches than the copy contains. Only then can they
        // detect that the copy is stale.
        await EventuallyAsync(() => Assert.All([0, 1, 2], node => Assert.True(KnownBatchOfNode3(node) > copiedBatch)));

        await CrashAsync(3);
        ReplaceStore(3, copy);
        var restarted = changesAddress ? 4 : 3;
        if (changesAddress)
        {
            StartSpare(4, slot: 3, dataDirectoryOf: 3);
            await Cluster.ChangeMembersAsync(
                0,
                new MemberRequest(MembershipCommand.Move, Cluster.GetEndpoint(3), Cluster.GetEndpoint(4))
            );
        }
        else
        {
            Start(3);
        }

        var status = await AwaitStatusAsync(restarted, s => HasRecoveredIntoNewStore(s) && s.Counters["storedKeys"] >= 1);
        var reason = await File.ReadAllTextAsync(Path.Combine(status.Store!.MovedAsideDirectories[0], "REASON"));
        Assert.Contains("store is a stale copy", reason, StringComparison.Ordinal);
        await ExpectValueAsync(restarted, "key", "new");
    }

    [Fact]
    public async Task Member_stops_voting_until_restart_when_a_second_process_runs_as_the_same_member()
    {
        await StartClusterAsync(onDisk: true);
        await PutAsync(0, "key", "value");
        await EventuallyAsync(() => Assert.True(KnownBatchOfNode3(0) > 0));

        // Simulate a second process that runs as member 3 by forging its heartbeat to node 0. A real process could not bind the
        // same address.
        var watermarks = Cluster.Node(0).Counters.StoreWatermarks.ToArray();
        watermarks[3] = watermarks[3] with { Batch = watermarks[3].Batch + 1000 };
        var heartbeat = new Heartbeat(3, watermarks[3].StoreId, ClusterBootstrap.GetFingerprint(Cluster.Node(0).Configuration))
        {
            StoreWatermarks = watermarks,
        };
        NodeActor(0, "links").Tell(new Frame(RandomMessages.Codec.Encode(heartbeat)));

        await AwaitStateAsync(3, VotingState.Failed);
        await AwaitStatusAsync(3, s =>
            s.NotVotingReason!.Contains("another process is running as this member", StringComparison.Ordinal)
        );
        await AwaitStatusAsync(1, s => !s.Members[3].Voting && KnownBatchOfNode3(1) == StoreWatermark.UsedConcurrently);
        await PutAsync(0, "key", "new");

        await CrashAsync(3);
        Start(3);
        await AwaitStatusAsync(3, s => HasRecoveredIntoNewStore(s) && s.Counters["storedKeys"] == 1);
    }

    // Each recovery creates a new store with a higher incarnation number. The other members must use that number to detect a
    // store from before the recovery, because they no longer track its write batches.
    [Fact]
    public async Task Node_moves_aside_a_store_that_predates_its_last_recovery()
    {
        await StartClusterAsync(onDisk: true);
        await PutAsync(1, "key", "old");
        await CrashAsync(0);
        var copy = Cluster.GetDataDirectory(0) + ".yesterday";
        Directory.Move(Cluster.GetDataDirectory(0), copy);
        Start(0);
        await AwaitStateAsync(0, VotingState.Voting);

        await CrashAsync(0);
        ReplaceStore(0, copy);
        Start(0);
        await AwaitStatusAsync(0, HasRecoveredIntoNewStore);

        // Crash nodes 2 and 3, so that the write succeeds only if the recovered master is voting again.
        await CrashAsync(2, 3);
        await PutAsync(0, "key", "new");
    }

    private static bool HasRecoveredIntoNewStore(NodeStatus status) =>
        status is { State: "voting", Store.MovedAsideDirectories.Count: 1 };

    private ulong KnownBatchOfNode3(int atNode) => Cluster.Node(atNode).Counters.StoreWatermarks[3].Batch;

    private void ReplaceStore(int node, string replacement)
    {
        Cluster.Wipe(node);
        Directory.Move(replacement, Cluster.GetDataDirectory(node));
    }
}
