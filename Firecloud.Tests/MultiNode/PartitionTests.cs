using System.Diagnostics;
using System.Globalization;
using Akka.Actor;
using Akka.Remote;
using Firecloud.Protocol.Model;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests availability during and after network partitions (see voting in docs/internals/protocol.md).</summary>
public sealed class PartitionTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task All_nodes_serve_requests_when_one_link_to_the_master_is_down_and_relaying_is_disabled()
    {
        // Disable relays, and use a long attempt timeout to prevent retries. A request that is sent over the failed link then
        // fails the test.
        await StartClusterAsync(
            """
            akka.remote.firecloud-udp.advanced { relay-rate = 0 B, unreachable-after = 2 s }
            firecloud.advanced.gateway.attempt-timeout = 60 s
            """
        );
        for (var i = 0; i < 8; i++)
            await PutAsync(i % 4, $"k{i}", "old");

        await PartitionAsync([0], [3]);
        await AwaitVotesAsync(4, 0);
        await AwaitVotesAsync(3, 3);

        for (var i = 0; i < 8; i++)
        {
            await PutAsync(i % 4, $"k{i}", $"v{i}");
            foreach (var reader in LiveNodes)
                await ExpectValueAsync(reader, $"k{i}", $"v{i}");
        }
        // Each increment must be applied exactly once, regardless of which node receives it.
        for (var i = 1; i <= 12; i++)
            Assert.Equal(i, (await ExpectDoneAsync(i % 4, "counter", Operation.Increment(1))).Number);
    }

    [Fact]
    public async Task Write_interrupted_by_a_partition_never_reports_a_false_success_or_a_false_refusal()
    {
        await StartClusterAsync();
        for (var i = 0; i < 3; i++)
        {
            var put = SendAsync(0, $"k{i}", Put("v"), timeoutMs: 1500);
            await PartitionAsync([0], [1, 2, 3]);
            var result = await put;
            await HealAsync([0], [1, 2, 3]);
            await AwaitHealthyAsync();

            var stored = await ExpectDoneAsync(2, $"k{i}", Operation.Get);
            if (result.Kind != ResultKind.Unknown)
                Assert.Equal(result.Kind == ResultKind.Done ? "v" : null, TextOf(stored));
        }
    }

    [Fact]
    public Task Cluster_recovers_from_an_even_partition_without_a_quarantine_or_a_restart() =>
        SplitAndHealAsync(rounds => rounds < 10);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_recovers_from_a_long_even_partition_without_a_quarantine_or_a_restart()
    {
        var seconds = int.Parse(
            Environment.GetEnvironmentVariable("FIRECLOUD_SPLIT_SECONDS") ?? "30",
            CultureInfo.InvariantCulture
        );
        var clock = new Stopwatch();
        return SplitAndHealAsync(_ =>
        {
            clock.Start();
            return clock.Elapsed.TotalSeconds < seconds;
        });
    }

    [Fact]
    public async Task Members_reconnect_after_Akka_has_quarantined_a_running_process()
    {
        await StartClusterAsync(votes: [1, 1]);
        var peer = (ExtendedActorSystem)Cluster.System(1);
        var provider = (RemoteActorRefProvider)((ExtendedActorSystem)Cluster.System(0)).Provider;
        Cluster.System(0).EventStream.Subscribe(TestActor, typeof(QuarantinedEvent));
        Cluster.System(0).EventStream.Subscribe(TestActor, typeof(AssociatedEvent));

        // Akka does this when it handles an association from the peer's previous process after one to its current process.
        provider.Quarantine(peer.Provider.DefaultAddress, AddressUidExtension.Uid(peer));

        await FishForMessageAsync(message => message is QuarantinedEvent, Timeout);
        await ExpectMsgAsync<AssociatedEvent>(Timeout);
        await EventuallyAsync(() => ExpectServingAsync(0, 1));
    }

    private async Task SplitAndHealAsync(Func<int, bool> continueAfterRounds)
    {
        await StartClusterAsync(WithControlPlane);
        foreach (var node in LiveNodes)
        {
            Cluster.System(node).EventStream.Subscribe(TestActor, typeof(QuarantinedEvent));
            Cluster.System(node).EventStream.Subscribe(TestActor, typeof(ThisActorSystemQuarantinedEvent));
        }
        var uids = SystemUids();

        await PartitionAsync([0, 1], [2, 3]);
        for (var round = 0; continueAfterRounds(round); round++)
        {
            await ExpectRefusingAsync(votesReachable: 2, 2, 3);
            await PutAsync(0, $"k0-{round}", "v");
            await PutAsync(1, $"k1-{round}", "v");
            await ExpectNoMsgAsync(TimeSpan.FromMilliseconds(50));
        }

        await HealAsync([0, 1], [2, 3]);
        var healing = Stopwatch.StartNew();
        await Task.WhenAll(PutAsync(2, "after-2", "v"), PutAsync(3, "after-3", "v")).WaitAsync(Timeout / 3);
        Output.WriteLine($"All nodes served again {healing.ElapsedMilliseconds} ms after the partition healed.");
        await AwaitHealthyAsync();
        foreach (var node in LiveNodes)
            await ExpectValueAsync(node, "k0-0", "v");
        Assert.False(HasMessages, "A node was quarantined.");
        Assert.Equal(uids, SystemUids());
    }

    private long[] SystemUids() => [.. LiveNodes.Select(node => (long)AddressUidExtension.Uid(Cluster.System(node)))];
}
