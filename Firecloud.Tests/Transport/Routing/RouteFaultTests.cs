// Tests that four actor systems on real sockets route messages around failed links.
using Akka.Actor;
using Akka.Remote;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RouteFaultTests(ITestOutputHelper output) : IAsyncLifetime
{
    private UdpSystem[] _nodes = [];
    private int[] _ports = [];
    private string _hocon = "";

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        foreach (var node in _nodes)
            await node.DisposeAsync();
    }

    public static TheoryData<string, string> FailureTopologies =>
        new()
        {
            // Each pair of digits is a link that fails in one direction. For example, "02" is the link from node 0 to node 2.
            { "chain 0-1-2-3", "02 20 03 30 13 31" },
            { "star around 1", "02 20 03 30 23 32" },
            { "one link in both directions", "03 30" },
            { "two outbound links of one node", "01 02" },
            { "one link in one direction", "03" },
            { "three links in one direction", "03 10 21" },
            { "unidirectional ring", "02 20 13 31 10 21 32 03" },
        };

    [Theory, MemberData(nameof(FailureTopologies))]
    public Task All_pairs_of_nodes_keep_exchanging_messages_when_links_fail(string name, string failedLinks) =>
        FailAndRestoreLinksAsync(name, failedLinks, hocon: "");

    // This test depends on real-time deadlines, so it can fail on an overloaded machine. RoutedMeshTests checks the same
    // deadlines in virtual time.
    [Theory, MemberData(nameof(FailureTopologies))]
    [Trait("Category", "Soak")]
    public Task Transport_reroutes_around_failed_links_before_any_peer_is_declared_unreachable(string name, string failedLinks) =>
        FailAndRestoreLinksAsync(name, failedLinks, UdpSystem.FailureDetection);

    private async Task FailAndRestoreLinksAsync(string name, string failedLinks, string hocon)
    {
        StartNodes(hocon);
        var uids = _nodes.Select(n => AddressUidExtension.Uid(n.System)).ToArray();
        await PingAllPairsAsync();
        var before = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        using var stop = new CancellationTokenSource();
        var responses = new int[Pairs.Count()];
        var pingLoops = Pairs
            .Select((p, i) => PingUntilStoppedAsync(p.From, p.To, () => Interlocked.Increment(ref responses[i]), stop.Token))
            .ToArray();
        await UntilEachPairProgressesAsync(responses);
        foreach (var cut in failedLinks.Split(' '))
            await SetLinkFailureAsync(cut[0] - '0', cut[1] - '0', true);
        foreach (var cut in failedLinks.Split(' '))
            await UntilRoutedAsync(cut[0] - '0', cut[1] - '0', relayed: true);
        await UntilEachPairProgressesAsync(responses);
        foreach (var cut in failedLinks.Split(' '))
            await SetLinkFailureAsync(cut[0] - '0', cut[1] - '0', false);
        foreach (var cut in failedLinks.Split(' '))
            await UntilRoutedAsync(cut[0] - '0', cut[1] - '0', relayed: false);
        await stop.CancelAsync();
        var results = await Task.WhenAll(pingLoops);
        var after = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        output.WriteLine(
            $"{name}: max response time {results.Max(g => g.MaxLatencyMs):0} ms, {responses.Sum()} responses, "
                + $"{results.Sum(g => g.Failed)} timed out, "
                + $"{after.Sum(s => s.Relayed)} datagrams relayed, {after.Sum(s => s.RedundantCopies)} sent over secondary paths"
        );
        Assert.Equal(0, results.Sum(g => g.Failed));
        Assert.True(after.Sum(s => s.Relayed) > 0);
        Assert.All(after, s => Assert.Equal((0, 0), (s.InternalErrors, s.RelayRateLimited)));
        // The session counts are unchanged, so no node performed a new handshake.
        Assert.Equal(before.Select(FormatSessionCounts), after.Select(FormatSessionCounts));
        Assert.Equal(uids, _nodes.Select(n => AddressUidExtension.Uid(n.System)));
    }

    [Fact]
    public async Task Restarted_node_connects_through_a_relay_when_its_direct_links_are_down()
    {
        StartNodes();
        await PingAllPairsAsync();
        await _nodes[3].Crash();
        foreach (var peerIndex in new[] { 0, 1 })
            await _nodes[peerIndex].SetFault(_nodes[3], LinkFault.Partition);
        _nodes[3] = Start(_ports[3]);
        foreach (var peerIndex in new[] { 0, 1 })
            await _nodes[3].SetFault(_nodes[peerIndex], LinkFault.Partition);
        var inboundDelay = await _nodes[0].AskUntilResponse(_nodes[3]);
        var outboundDelay = await _nodes[3].AskUntilResponse(_nodes[1]);
        output.WriteLine(
            $"The restarted node was reachable after {inboundDelay.TotalMilliseconds:0} ms and reached another node {outboundDelay.TotalMilliseconds:0} ms later"
        );
        await Polling.UntilAsync(
            () => _nodes[0].GetPeerStatistics(_nodes[3]).Result.Relays.SequenceEqual([GetNodeAddress(2)]),
            "a route through node 2"
        );
    }

    [Fact]
    public async Task Nodes_resume_their_existing_sessions_after_a_full_partition_heals()
    {
        StartNodes(UdpSystem.FailureDetection);
        await PingAllPairsAsync();
        var before = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        (int A, int B)[] failedLinks = [(0, 2), (0, 3), (1, 2), (1, 3)];
        foreach (var (a, b) in failedLinks)
            await SetBidirectionalFailureAsync(a, b, true);
        await Polling.UntilAsync(
            () =>
                failedLinks.All(c =>
                    !_nodes[c.A].GetPeerStatistics(_nodes[c.B]).Result.Reachable
                    && !_nodes[c.B].GetPeerStatistics(_nodes[c.A]).Result.Reachable
                ),
            "the peers across the partition become unreachable"
        );
        await Polling.UntilAsync(
            () =>
                failedLinks.All(c =>
                    !_nodes[c.A].GetPeerStatistics(_nodes[c.B]).Result.RouteKnown
                    && !_nodes[c.B].GetPeerStatistics(_nodes[c.A]).Result.RouteKnown
                ),
            "no route across the partition"
        );
        foreach (var (a, b) in failedLinks)
            await SetBidirectionalFailureAsync(a, b, false);
        var watch = System.Diagnostics.Stopwatch.StartNew();
        await Polling.UntilAsync(
            () =>
                failedLinks.All(c =>
                    _nodes[c.A].GetPeerStatistics(_nodes[c.B]).Result.Reachable
                    && _nodes[c.B].GetPeerStatistics(_nodes[c.A]).Result.Reachable
                ),
            "all peers become reachable again"
        );
        output.WriteLine($"The partition healed after {watch.ElapsedMilliseconds} ms");
        await PingAllPairsAsync();
        Assert.Equal(
            before.Select(FormatSessionCounts),
            (await Task.WhenAll(_nodes.Select(n => n.Statistics()))).Select(FormatSessionCounts)
        );
    }

    [Fact]
    public async Task Relay_rejects_datagrams_from_a_non_member_that_claims_a_member_ID()
    {
        StartNodes();
        await PingAllPairsAsync();
        var list = MemberTable.TryCreate([.. Enumerable.Range(0, 4).Select(GetNodeAddress)], GetNodeAddress(0))!;
        using var nonMember = new System.Net.Sockets.UdpClient();
        nonMember.Connect(System.Net.IPAddress.Loopback, _ports[1]);
        var before = (await _nodes[1].Statistics()).RelayRefused;
        var datagram = new byte[DatagramHeader.Size + 100 + ChecksumSeal.Instance.Overhead];
        for (var i = 0; i < 300; i++)
        {
            // The datagrams cycle through three forgeries: a relay request, a datagram that claims to be relayed, and a link
            // probe that claims to come from a member.
            var kind = i % 3 == 2 ? DatagramKind.Probe : DatagramKind.Data;
            new DatagramHeader(
                kind,
                (byte)(i % 3 == 0 ? 1 + (i % 5) : 0),
                0,
                list.ToHeaderId(0),
                list.ToHeaderId(i % 3 == 0 ? 3 : 1),
                7,
                i
            ).Write(datagram);
            ChecksumSeal.Instance.Seal(datagram);
            await nonMember.SendAsync(datagram);
            // Let the node catch up after every 50 datagrams. A larger batch could overflow the small socket receive buffer of an
            // unprivileged process.
            if (i % 50 == 49)
                await Polling.UntilAsync(
                    () => _nodes[1].Statistics().Result.RelayRefused > before + i,
                    "all forged datagrams are rejected"
                );
        }
        Assert.Equal(0, (await _nodes[1].Statistics()).InternalErrors);
        await PingAllPairsAsync();
    }

    [Fact]
    public async Task Transport_publishes_a_RouteChanged_event_with_a_readable_description()
    {
        StartNodes();
        var events = new System.Collections.Concurrent.ConcurrentQueue<RouteChanged>();
        var listener = _nodes[3].System.ActorOf(Props.Create(() => new Listener(events)));
        _nodes[3].System.EventStream.Subscribe(listener, typeof(RouteChanged));
        await PingAllPairsAsync();
        await SetBidirectionalFailureAsync(0, 3, true);
        await Polling.UntilAsync(() => events.Any(t => t.To == GetNodeAddress(0) && t.Relays.Count == 1), "blocked");
        await SetBidirectionalFailureAsync(0, 3, false);
        await Polling.UntilAsync(
            () => events.Any(t => t.To == GetNodeAddress(0) && t.Relays.Count == 0),
            "the direct route is restored"
        );
        var texts = events.Where(t => t.To == GetNodeAddress(0)).Select(t => t.ToString()).ToList();
        Assert.Contains(
            $"The direct UDP link from {GetNodeAddress(3)} to {GetNodeAddress(0)} is down; relaying through {events.First(t => t.To == GetNodeAddress(0) && t.Relays.Count == 1).Relays[0]}",
            texts
        );
        Assert.Contains($"The direct UDP link from {GetNodeAddress(3)} to {GetNodeAddress(0)} is restored", texts);
    }

    private static IEnumerable<(int From, int To)> Pairs =>
        from a in Enumerable.Range(0, 4)
        from b in Enumerable.Range(0, 4)
        where a != b
        select (a, b);

    private void StartNodes(string hocon = "")
    {
        (_ports, _hocon) = (FreePorts.Udp(4), hocon + "akka.remote.firecloud-udp.advanced.hold-down = 100 ms\n");
        _nodes = [.. _ports.Select(Start)];
    }

    private static Task UntilEachPairProgressesAsync(int[] responses)
    {
        int[] before = [.. responses];
        return Polling.UntilAsync(
            () => responses.Zip(before).All(pair => pair.First >= pair.Second + 10),
            "ten responses per pair"
        );
    }

    private UdpSystem Start(int port) =>
        UdpSystem.Start(
            port,
            _hocon + $"akka.remote.firecloud-udp.members = [{string.Join(", ", _ports.Select(p => $"\"127.0.0.1:{p}\""))}]"
        );

    private string GetNodeAddress(int node) => $"127.0.0.1:{_ports[node]}";

    private Task<TimeSpan[]> PingAllPairsAsync() =>
        Task.WhenAll(Pairs.Select(p => _nodes[p.From].AskUntilResponse(_nodes[p.To])));

    private async Task SetBidirectionalFailureAsync(int a, int b, bool cut)
    {
        await SetLinkFailureAsync(a, b, cut);
        await SetLinkFailureAsync(b, a, cut);
    }

    // Fails the link in one direction. The sender still transmits, but the receiver drops every datagram.
    private Task SetLinkFailureAsync(int from, int to, bool cut) =>
        _nodes[to].SetFault(_nodes[from], cut ? new LinkFault { DropIn = 1 } : null);

    private async Task UntilRoutedAsync(int from, int to, bool relayed)
    {
        var relays = "";
        await Polling.UntilAsync(
            async () =>
            {
                var peer = await _nodes[from].GetPeerStatistics(_nodes[to]);
                relays = string.Join(", ", peer.Relays);
                return peer.RouteKnown && peer.Relays.Count > 0 == relayed;
            },
            () => $"The route from {from} to {to} did not change. Its relays are [{relays}]."
        );
    }

    private static string FormatSessionCounts(TransportStatistics statistics) =>
        string.Join(
            ", ",
            statistics.Peers.Where(p => p.Member >= 0).OrderBy(p => p.Member).Select(p => $"{p.Member}: {p.Sessions}")
        );

    private async Task<(int Failed, double MaxLatencyMs)> PingUntilStoppedAsync(
        int from,
        int to,
        Action onResponse,
        CancellationToken stop
    )
    {
        var (failed, maxLatencyMs) = (0, 0.0);
        var target = _nodes[from].SelectActor(_nodes[to], "echo");
        while (!stop.IsCancellationRequested)
        {
            var watch = System.Diagnostics.Stopwatch.StartNew();
            try
            {
                await target.Ask<string>("hi", UdpSystem.Timeout, CancellationToken.None);
                onResponse();
            }
            catch (AskTimeoutException)
            {
                failed++;
            }
            maxLatencyMs = Math.Max(maxLatencyMs, watch.Elapsed.TotalMilliseconds);
            await Task.Delay(5, CancellationToken.None);
        }
        return (failed, maxLatencyMs);
    }

    private sealed class Listener : UntypedActor
    {
        private readonly System.Collections.Concurrent.ConcurrentQueue<RouteChanged> _to;

        public Listener(System.Collections.Concurrent.ConcurrentQueue<RouteChanged> to) => _to = to;

        protected override void OnReceive(object message) => _to.Enqueue((RouteChanged)message);
    }
}
