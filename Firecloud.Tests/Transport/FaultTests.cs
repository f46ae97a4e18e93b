// Tests real actor systems with packet loss, duplication, reordering and partitions injected below the session layer.
using Akka.Actor;
using Akka.Remote;
using Firecloud.Common.Timing;
using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport;

public class FaultTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(1)]
    [InlineData(16)]
    public async Task Transport_delivers_messages_once_and_in_order_despite_loss_duplication_and_reordering(int datagramsPerCall)
    {
        var hocon = $"akka.remote.firecloud-udp.advanced.datagrams-per-call = {datagramsPerCall}";
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: hocon);
        await a.AskUntilResponse(b);
        var fault = new LinkFault
        {
            DropIn = 0.05,
            DropOut = 0.05,
            Duplicate = 0.05,
            Reorder = 0.05,
            Seed = 7,
        };
        await a.SetFault(b, fault);
        await b.SetFault(a, fault);
        var recorder = await a.SelectActor(b, "recorder").ResolveOne(UdpSystem.Timeout);
        for (var i = 0; i < 2_000; i++)
            recorder.Tell(i % 50 == 0 ? new string('x', 40_000) + i : i);
        await Polling.UntilAsync(() => b.Received.Count >= 2_000, "2,000 messages under loss");
        // Send a final marker message. Delivery is ordered, so any duplicate would arrive before the marker.
        recorder.Tell(2_000);
        await Polling.UntilAsync(() => b.Received.Contains(2_000), "the final message");
        var seen = b.Received.Select(m =>
            m is string s ? int.Parse(s.TrimStart('x'), System.Globalization.CultureInfo.InvariantCulture) : (int)m
        );
        Assert.Equal(Enumerable.Range(0, 2_001), seen);
        var peer = await a.GetPeerStatistics(b);
        Assert.True(peer.Lost > 0);
        output.WriteLine($"{peer}");
    }

    [Fact]
    public async Task Messages_arrive_in_both_directions_when_both_sides_associate_concurrently_after_a_crash()
    {
        const string Hocon = """
            akka.remote.firecloud-udp.advanced.system-messages = off
            akka.remote.retry-gate-closed-for = 1 ms
            """;
        await using var survivor = UdpSystem.Start(hocon: Hocon);
        await using var crashed = UdpSystem.Start(hocon: Hocon);
        await survivor.PingBothDirections(crashed);
        var disassociations = survivor.Subscribe(typeof(DisassociatedEvent));
        await crashed.Crash();
        await using var restarted = UdpSystem.Start(crashed.Address.Port!.Value, Hocon);
        await Polling.UntilAsync(() => !disassociations.IsEmpty, "the old association closes");

        // The delay lets the survivor start its handshake while the handshake of the restarted system is in flight.
        var delay = new LinkFault { Delay = TimeSpan.FromMilliseconds(30) };
        await survivor.SetFault(restarted, delay);
        await restarted.SetFault(survivor, delay);
        var request = restarted.AskUntilResponse(survivor);
        await Polling.UntilAsync(() => CountAssociations() > 0, "the restarted system opens an association");
        await Task.WhenAll(request, survivor.AskUntilResponse(restarted));

        // The first responses can arrive before the second handshake has completed.
        await restarted.AskUntilResponse(survivor);

        int CountAssociations() => survivor.GetPeerStatistics(restarted).Result.Associations;
    }

    [Fact, Trait("Category", "Extended")]
    public async Task System_reconnects_to_a_failed_peer_after_the_local_clock_is_set_back()
    {
        // Akka reads the real clock, so simulate the effect of setting it back by blocking reconnection for an hour.
        await using var system = UdpSystem.Start(hocon: "akka.remote.retry-gate-closed-for = 1 h");
        var clock = new ManualWallClock();
        var port = FreePorts.Udp(1)[0];
        var failures = system.Subscribe(typeof(DisassociatedEvent));
        system.System.ActorSelection($"{system.Address.WithPort(port)}/user/echo").Tell("lost");
        await Polling.UntilAsync(() => !failures.IsEmpty, "the association fails");
        await using var peer = UdpSystem.Start(port);

        clock.NowMs -= 3_600_000;
        ((SleepingScheduler)system.System.Scheduler).Time = clock;

        await system.AskUntilResponse(peer);
    }

    [Fact]
    public Task Akka_cluster_recovers_from_an_even_network_split_without_quarantine() => PartitionAndHeal(TimeSpan.Zero);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Akka_cluster_recovers_from_a_prolonged_even_network_split_without_quarantine() =>
        PartitionAndHeal(TimeSpan.FromSeconds(5));

    /// <param name="partitionDuration">How long the partition continues after Akka.Cluster has detected it.</param>
    private static async Task PartitionAndHeal(TimeSpan partitionDuration)
    {
        const string Hocon = ClusterHocon + UdpSystem.FailureDetection;
        await using var a = UdpSystem.Start(hocon: Hocon);
        await using var b = UdpSystem.Start(hocon: Hocon);
        await using var c = UdpSystem.Start(hocon: Hocon);
        await using var d = UdpSystem.Start(hocon: Hocon);
        UdpSystem[] nodes = [a, b, c, d];
        var uids = nodes.Select(n => AddressUidExtension.Uid(n.System)).ToArray();
        var quarantineEvents = nodes
            .Select(n => n.Subscribe(typeof(QuarantinedEvent), typeof(ThisActorSystemQuarantinedEvent)))
            .ToArray();
        var clusters = nodes.Select(n => Akka.Cluster.Cluster.Get(n.System)).ToArray();
        await clusters[0].JoinAsync(a.Address).WaitAsync(UdpSystem.Timeout);
        await Task.WhenAll(clusters[1..].Select(cluster => cluster.JoinAsync(a.Address))).WaitAsync(UdpSystem.Timeout);
        await Polling.UntilAsync(() => clusters.All(cluster => cluster.State.Members.Count == 4), "every node knows all members");
        await PingAllPairs(nodes);
        await SetPartitionFault(nodes, LinkFault.Partition);
        await Polling.UntilAsync(
            () => clusters.All(cluster => cluster.State.Unreachable.Count >= 2),
            "the partition is detected"
        );
        await Task.Delay(partitionDuration);
        await SetPartitionFault(nodes, null);
        await PingAllPairs(nodes);
        await Polling.UntilAsync(() => clusters.All(cluster => cluster.State.Unreachable.IsEmpty), "all members are reachable");
        Assert.All(clusters, cluster => Assert.Equal(4, cluster.State.Members.Count));
        Assert.All(quarantineEvents, events => Assert.Empty(events));
        Assert.Equal(uids, nodes.Select(n => AddressUidExtension.Uid(n.System)));
    }

    private static async Task SetPartitionFault(UdpSystem[] nodes, LinkFault? fault)
    {
        foreach (var x in nodes[..2])
        {
            foreach (var y in nodes[2..])
            {
                await x.SetFault(y, fault);
                await y.SetFault(x, fault);
            }
        }
    }

    private static Task<TimeSpan[]> PingAllPairs(UdpSystem[] nodes) =>
        Task.WhenAll(from x in nodes from y in nodes where x != y select x.AskUntilResponse(y));

    private const string ClusterHocon = """
        akka.actor.provider = cluster
        akka.cluster {
          seed-nodes = []
          downing-provider-class = ""
          auto-down-unreachable-after = off
          down-removal-margin = off
          run-coordinated-shutdown-when-down = off
          shutdown-after-unsuccessful-join-seed-nodes = off
          allow-weakly-up-members = 2 s
          periodic-tasks-initial-delay = 100 ms
          gossip-interval = 200 ms
          leader-actions-interval = 200 ms
          unreachable-nodes-reaper-interval = 200 ms
          prune-gossip-tombstones-after = 3650 d
          failure-detector {
            heartbeat-interval = 250 ms
            threshold = 10.0
            acceptable-heartbeat-pause = 1 s
            expected-response-after = 1 s
          }
        }
        """;

    [Fact]
    public async Task Member_sends_fewer_keepalives_to_an_idle_client_and_still_detects_its_failure()
    {
        const string Fast = "akka.remote.firecloud-udp.advanced.keepalive-interval = 20 ms" + UdpSystem.FailureDetection;
        const string Silent = "akka.remote.firecloud-udp.advanced { keepalive-interval = 60 s, unreachable-after = 180 s }";
        await using var member = UdpSystem.Start(hocon: Fast);
        await using var standalone = UdpSystem.Start(hocon: Fast);
        await using var client = UdpSystem.Start(hocon: Silent);
        await member.Manage(new SetMembers([$"127.0.0.1:{member.Address.Port}", "127.0.0.1:1"]));
        await client.AskUntilResponse(member);
        await client.AskUntilResponse(standalone);

        // Compare with the standalone system's keep-alives instead of elapsed time, because a slow machine delays both systems.
        await Polling.UntilAsync(() => MeasureRatio() < 0.5, "the member sends fewer keep-alives");

        var events = member.Subscribe(typeof(PeerUnreachable));
        await client.SetFault(member, new LinkFault { DropIn = 1, DropOut = 1 });
        await Polling.UntilAsync(
            () => events.OfType<PeerUnreachable>().Any(e => e.Peer == client.Address),
            "the failure is reported"
        );

        double MeasureRatio()
        {
            var (fromMember, fromStandalone) = (CountSent(member), CountSent(standalone));
            Polling.UntilAsync(() => CountSent(standalone) >= fromStandalone + 30, "30 keep-alives").Wait();
            return (CountSent(member) - fromMember) / 30.0;
        }

        long CountSent(UdpSystem sender) => sender.GetPeerStatistics(client).Result.DatagramsOut;
    }
}
