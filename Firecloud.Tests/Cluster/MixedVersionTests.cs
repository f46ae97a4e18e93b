using Akka.Actor;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Transport.Sealing;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Cluster;

/// <summary>Tests version negotiation in clusters whose nodes advertise different ranges of protocol versions.</summary>
public sealed class MixedVersionTests
{
    private static readonly byte Current = VersionRange.Supported.Max;

    [Fact, Trait("Category", "Extended")]
    public async Task Nodes_negotiate_the_highest_common_protocol_version_during_a_rolling_upgrade()
    {
        // The clients support only the current protocol version, so every node must support that version too.
        var settings = SealedSystemTests.SecretsHocon(TestSecrets.Members) + Advertise(Current, Current + 1);
        await using var cluster = await InProcessCluster.StartAsync(settings: settings, onDisk: true);
        var maxVersions = Enumerable.Repeat(Current + 1, cluster.Count).ToArray();
        string[] addresses = [.. cluster.RunningNodes.Select(cluster.GetEndpoint)];
        var load = new CheckedLoad(addresses, keys: 40, Random.Shared.Next(), clients: 2, TestSecrets.Members);

        var result = await load.RunAsync(async () =>
        {
            await AwaitServingAsync();
            for (var node = 0; node < cluster.Count; node++)
                await ChangeVersionAsync(node, maxVersion: Current + 2);
            await ChangeVersionAsync(3, maxVersion: Current);
        });

        Assert.Equal(0, result.Refused);
        foreach (var node in cluster.RunningNodes)
        {
            await cluster.UntilAsync(node, s => s.Members.All(m => m.DifferingShards == 0));
            var status = await cluster.Node(node).StatusAsync(TimeSpan.FromSeconds(60));
            Assert.All(["divergent", "badFrames", "datagramsWrongVersion"], name => Assert.Equal(0, status.Counters[name]));
            // No node had to recover records, because each one restarted with its data directory.
            Assert.Equal(0, cluster.Node(node).Counters.RecordsRecovered);
            Assert.Empty(status.Store!.MovedAsideDirectories);
        }

        async Task ChangeVersionAsync(int node, int maxVersion)
        {
            maxVersions[node] = maxVersion;
            await RestartAsync(cluster, node, Current, maxVersion);
            await AwaitServingAsync();
        }

        async Task AwaitServingAsync()
        {
            foreach (var node in cluster.RunningNodes)
            {
                var peers = cluster.RunningNodes.Where(peer => peer != node);
                await cluster.UntilAsync(node, s =>
                    Settling.AllVote(s)
                    && peers.All(p => Negotiated(cluster, node, p) == Math.Min(maxVersions[node], maxVersions[p]))
                );
            }
            await Polling.UntilOperationsAsync(load, 100);
        }
    }

    [Fact]
    public async Task Feature_of_a_new_version_is_off_while_a_member_lacks_it()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        var peers = PeerDirectory.For(cluster.System(0));
        Assert.True(peers.DoMembersSupport(Current));

        await RestartAsync(cluster, 2, Current - 1, Current - 1);
        Assert.Equal((true, false), (peers.DoMembersSupport((byte)(Current - 1)), peers.DoMembersSupport(Current)));

        await RestartAsync(cluster, 2, Current - 1, Current);
        await Polling.UntilAsync(() => peers.DoMembersSupport(Current));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Member_that_is_down_counts_with_the_version_of_its_latest_session(bool isUpgraded)
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        var peers = PeerDirectory.For(cluster.System(0));
        await RestartAsync(cluster, 2, Current - 1, isUpgraded ? Current : Current - 1);
        await cluster.CrashAsync(2);
        await cluster.UntilUnreachableAsync(2);
        Assert.Equal(isUpgraded, peers.HaveAllMembersSupported(Current, [1, 2]));
        Assert.False(peers.HaveAllMembersSupported(Current, [1, 3]));
    }

    [Fact]
    public async Task Cluster_rejects_a_node_with_an_incompatible_protocol_version()
    {
        const int Rejected = 3;
        var (clusterLog, rejectedLog) = (new CapturedLog(), new CapturedLog());
        await using var cluster = await InProcessCluster.StartAsync(
            settings: clusterLog.Config + "akka.loglevel = WARNING\n" + Advertise(5, 6)
        );

        await cluster.CrashAsync(Rejected);
        cluster.StartNode(Rejected, rejectedLog.Config + Advertise(7, 8));

        await AwaitLogAsync(
            clusterLog,
            $"F111 Cannot establish a session with {cluster.GetEndpoint(Rejected)}: the peer supports protocol versions 7 to 8, "
                + "but this process supports versions 5 to 6. Upgrade this process so that the ranges overlap"
        );
        await AwaitLogAsync(
            rejectedLog,
            "the peer supports protocol versions 5 to 6, but this process supports versions 7 to 8. Upgrade the peer"
        );
        for (var node = 0; node < Rejected; node++)
        {
            await cluster.UntilAsync(node, s => !s.Members[Rejected].Reachable && s.Counters["datagramsWrongVersion"] > 0);
            Assert.Null(Negotiated(cluster, Rejected, node));
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(node, "key", $"value {node}", 60_000)).Kind);
            await AssertValueAsync(cluster, (node + 1) % Rejected, $"value {node}");
        }
        Assert.Equal(ResultKind.Refused, (await cluster.PutAsync(Rejected, "key", "rejected", timeoutMs: 100)).Kind);

        // Restart the rejected node with a version range that overlaps the cluster's range. The node can then join.
        await RestartAsync(cluster, Rejected, 6, 8);
        Assert.Equal(6, (int?)Negotiated(cluster, Rejected, 0));
        await AssertValueAsync(cluster, Rejected, "value 2");
    }

    [Fact]
    public async Task Client_reports_that_the_nodes_have_an_incompatible_protocol_version()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Advertise(5, 6));
        var options = new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(1) };

        // On a busy machine, the node may not respond within the timeout.
        await Polling.UntilAsync(
            async () => (await ConnectAsync()).Contains("versions 5 to 6", StringComparison.Ordinal),
            "the error"
        );

        async Task<string> ConnectAsync() =>
            (
                await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
                    FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options)
                )
            ).Message;
    }

    private static string Advertise(int min, int max) => $"\n{VersionRange.TestOverridePath} = [{min}, {max}]\n";

    // Restarts a node with another range of versions, and waits until it has a session with the next node and both vote.
    private static async Task RestartAsync(InProcessCluster cluster, int node, int minVersion, int maxVersion)
    {
        await cluster.CrashAsync(node);
        cluster.StartNode(node, Advertise(minVersion, maxVersion));
        var peer = (node + 1) % cluster.Count;
        await cluster.UntilAsync(node, status => Settling.AllVote(status) && Negotiated(cluster, node, peer) is not null);
        await cluster.UntilAsync(peer, status =>
            Settling.AllVote(status) && Negotiated(cluster, peer, node) == Negotiated(cluster, node, peer)
        );
    }

    private static byte? Negotiated(InProcessCluster cluster, int node, int peer) =>
        UdpTransport.FindPeer(cluster.System(node), Address.Parse($"akka.udp://firecloud@{cluster.GetEndpoint(peer)}"))?.Version;

    private static Task AwaitLogAsync(CapturedLog log, string text) =>
        Polling.UntilAsync(() => log.Lines.Any(line => line.Contains(text, StringComparison.Ordinal)), text, 60);

    private static async Task AssertValueAsync(InProcessCluster cluster, int node, string expected) =>
        Assert.Equal(System.Text.Encoding.UTF8.GetBytes(expected), (await cluster.GetAsync(node, "key", 60_000)).Value);
}
