// Tests that four actor systems on real sockets route messages around failed links.
using Akka.Actor;
using Akka.Remote;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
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

    public static TheoryData<string, string> Shapes =>
        new()
        {
            // Each pair of digits names a failed directed link by its source node and its destination node.
            { "chain 0-1-2-3", "02 20 03 30 13 31" },
            { "star around 1", "02 20 03 30 23 32" },
            { "one link in both directions", "03 30" },
            { "two outbound links of one node", "01 02" },
            { "one link in one direction", "03" },
            { "three links in one direction", "03 10 21" },
            { "unidirectional ring", "02 20 13 31 10 21 32 03" },
        };

    [Theory, MemberData(nameof(Shapes))]
    public Task Messages_between_all_pairs_go_on(string name, string cuts) => CutAndHealAsync(name, cuts, hocon: "");

    // This variant needs a machine that is not overloaded. RoutedMeshTests checks the same timing on virtual time.
    [Theory, MemberData(nameof(Shapes))]
    [Trait("Category", "Soak")]
    public Task Routes_change_before_any_peer_becomes_unreachable(string name, string cuts) =>
        CutAndHealAsync(name, cuts, UdpSystem.FailureDetection);

    private async Task CutAndHealAsync(string name, string cuts, string hocon)
    {
        StartNodes(hocon);
        var uids = _nodes.Select(n => AddressUidExtension.Uid(n.System)).ToArray();
        await AllPairsAsync();
        var before = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        using var stop = new CancellationTokenSource();
        var responses = new int[Pairs.Count()];
        var talk = Pairs
            .Select((p, i) => TalkAsync(p.From, p.To, () => Interlocked.Increment(ref responses[i]), stop.Token))
            .ToArray();
        await UntilEachPairProgressesAsync(responses);
        foreach (var cut in cuts.Split(' '))
            await CutAsync(cut[0] - '0', cut[1] - '0', true);
        foreach (var cut in cuts.Split(' '))
            await UntilRoutedAsync(cut[0] - '0', cut[1] - '0', relayed: true);
        await UntilEachPairProgressesAsync(responses);
        foreach (var cut in cuts.Split(' '))
            await CutAsync(cut[0] - '0', cut[1] - '0', false);
        foreach (var cut in cuts.Split(' '))
            await UntilRoutedAsync(cut[0] - '0', cut[1] - '0', relayed: false);
        await stop.CancelAsync();
        var gaps = await Task.WhenAll(talk);
        var after = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        output.WriteLine(
            $"{name}: max response time {gaps.Max(g => g.Worst):0} ms, {responses.Sum()} responses, "
                + $"{gaps.Sum(g => g.Failed)} timed out, "
                + $"{after.Sum(s => s.Relayed)} datagrams relayed, {after.Sum(s => s.SecondPaths)} sent over secondary paths"
        );
        Assert.Equal(0, gaps.Sum(g => g.Failed));
        Assert.True(after.Sum(s => s.Relayed) > 0);
        Assert.All(after, s => Assert.Equal((0, 0), (s.InternalErrors, s.RelayOverRate)));
        // The session counts are unchanged, so no node performed a new handshake.
        Assert.Equal(before.Select(Sessions), after.Select(Sessions));
        Assert.Equal(uids, _nodes.Select(n => AddressUidExtension.Uid(n.System)));
    }

    [Fact]
    public async Task A_node_that_starts_when_its_direct_links_are_cut_connects()
    {
        StartNodes();
        await AllPairsAsync();
        await _nodes[3].Crash();
        foreach (var near in new[] { 0, 1 })
            await _nodes[near].Fault(_nodes[3], LinkFault.Cut);
        _nodes[3] = Start(_ports[3]);
        foreach (var near in new[] { 0, 1 })
            await _nodes[3].Fault(_nodes[near], LinkFault.Cut);
        var there = await _nodes[0].AskUntilAnswered(_nodes[3]);
        var back = await _nodes[3].AskUntilAnswered(_nodes[1]);
        output.WriteLine(
            $"The restarted node was reachable after {there.TotalMilliseconds:0} ms and reached another node {back.TotalMilliseconds:0} ms later"
        );
        await UdpSystem.Until(() => _nodes[0].Peer(_nodes[3]).Result.Relays.SequenceEqual([Name(2)]), "a route through node 2");
    }

    [Fact]
    public async Task After_a_full_partition_everybody_talks_again_within_a_second_with_the_same_sessions()
    {
        StartNodes(UdpSystem.FailureDetection);
        await AllPairsAsync();
        var before = await Task.WhenAll(_nodes.Select(n => n.Statistics()));
        (int A, int B)[] cuts = [(0, 2), (0, 3), (1, 2), (1, 3)];
        foreach (var (a, b) in cuts)
            await CutBothAsync(a, b, true);
        await UdpSystem.Until(
            () =>
                cuts.All(c => !_nodes[c.A].Peer(_nodes[c.B]).Result.Reachable && !_nodes[c.B].Peer(_nodes[c.A]).Result.Reachable),
            "the peers across the partition become unreachable"
        );
        await UdpSystem.Until(
            () =>
                cuts.All(c =>
                    !_nodes[c.A].Peer(_nodes[c.B]).Result.RouteKnown && !_nodes[c.B].Peer(_nodes[c.A]).Result.RouteKnown
                ),
            "no route across the partition"
        );
        foreach (var (a, b) in cuts)
            await CutBothAsync(a, b, false);
        var watch = System.Diagnostics.Stopwatch.StartNew();
        await UdpSystem.Until(
            () => cuts.All(c => _nodes[c.A].Peer(_nodes[c.B]).Result.Reachable && _nodes[c.B].Peer(_nodes[c.A]).Result.Reachable),
            "all peers become reachable again"
        );
        output.WriteLine($"The partition healed after {watch.ElapsedMilliseconds} ms");
        await AllPairsAsync();
        Assert.Equal(before.Select(Sessions), (await Task.WhenAll(_nodes.Select(n => n.Statistics()))).Select(Sessions));
    }

    [Fact]
    public async Task Strangers_can_neither_use_relays_nor_pass_for_members()
    {
        StartNodes();
        await AllPairsAsync();
        var list = Members.Of([.. Enumerable.Range(0, 4).Select(Name)], Name(0))!;
        using var stranger = new System.Net.Sockets.UdpClient();
        stranger.Connect(System.Net.IPAddress.Loopback, _ports[1]);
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
                list.IdOf(0),
                list.IdOf(i % 3 == 0 ? 3 : 1),
                7,
                i
            ).Write(datagram);
            ChecksumSeal.Instance.Close(datagram);
            await stranger.SendAsync(datagram);
            // Batches of 50 fit into the small receive buffer that a process without privileges gets.
            if (i % 50 == 49)
                await UdpSystem.Until(() => _nodes[1].Statistics().Result.RelayRefused > before + i, "all forged datagrams are rejected");
        }
        Assert.Equal(0, (await _nodes[1].Statistics()).InternalErrors);
        await AllPairsAsync();
    }

    [Fact]
    public async Task A_change_of_a_route_is_told_in_words()
    {
        StartNodes();
        var told = new System.Collections.Concurrent.ConcurrentQueue<RouteChanged>();
        var listener = _nodes[3].System.ActorOf(Props.Create(() => new Listener(told)));
        _nodes[3].System.EventStream.Subscribe(listener, typeof(RouteChanged));
        await AllPairsAsync();
        await CutBothAsync(0, 3, true);
        await UdpSystem.Until(() => told.Any(t => t.To == Name(0) && t.Relays.Count == 1), "blocked");
        await CutBothAsync(0, 3, false);
        await UdpSystem.Until(() => told.Any(t => t.To == Name(0) && t.Relays.Count == 0), "the direct route is restored");
        var texts = told.Where(t => t.To == Name(0)).Select(t => t.ToString()).ToList();
        Assert.Contains(
            $"The direct UDP link from {Name(3)} to {Name(0)} is down; relaying through {told.First(t => t.To == Name(0) && t.Relays.Count == 1).Relays[0]}",
            texts
        );
        Assert.Contains($"The direct UDP link from {Name(3)} to {Name(0)} is restored", texts);
    }

    private static IEnumerable<(int From, int To)> Pairs =>
        from a in Enumerable.Range(0, 4)
        from b in Enumerable.Range(0, 4)
        where a != b
        select (a, b);

    private void StartNodes(string hocon = "")
    {
        (_ports, _hocon) = (FreePorts.Udp(4), hocon + "akka.remote.firecloud-udp.hold-down = 100 ms\n");
        _nodes = [.. _ports.Select(Start)];
    }

    private static Task UntilEachPairProgressesAsync(int[] responses)
    {
        int[] before = [.. responses];
        return UdpSystem.Until(() => responses.Zip(before).All(pair => pair.First >= pair.Second + 10), "ten responses per pair");
    }

    private UdpSystem Start(int port) =>
        UdpSystem.Start(
            port,
            _hocon + $"akka.remote.firecloud-udp.members = [{string.Join(", ", _ports.Select(p => $"\"127.0.0.1:{p}\""))}]"
        );

    private string Name(int node) => $"127.0.0.1:{_ports[node]}";

    private Task<TimeSpan[]> AllPairsAsync() => Task.WhenAll(Pairs.Select(p => _nodes[p.From].AskUntilAnswered(_nodes[p.To])));

    private async Task CutBothAsync(int a, int b, bool cut)
    {
        await CutAsync(a, b, cut);
        await CutAsync(b, a, cut);
    }

    // Fails the link in one direction. The sender still transmits, but the receiver drops every datagram.
    private Task CutAsync(int from, int to, bool cut) =>
        _nodes[to].Fault(_nodes[from], cut ? new LinkFault { DropIn = 1 } : null);

    private async Task UntilRoutedAsync(int from, int to, bool relayed)
    {
        var watch = System.Diagnostics.Stopwatch.StartNew();
        while (true)
        {
            var peer = await _nodes[from].Peer(_nodes[to]);
            if (peer.RouteKnown && peer.Relays.Count > 0 == relayed)
                return;
            Assert.True(
                watch.Elapsed < UdpSystem.Timeout,
                $"The route from {from} to {to} did not change in time. Its relays are [{string.Join(", ", peer.Relays)}]."
            );
            await Task.Delay(20);
        }
    }

    private static string Sessions(TransportStatistics statistics) =>
        string.Join(
            ", ",
            statistics.Peers.Where(p => p.Member >= 0).OrderBy(p => p.Member).Select(p => $"{p.Member}: {p.Sessions}")
        );

    private async Task<(int Failed, double Worst)> TalkAsync(int from, int to, Action onResponse, CancellationToken stop)
    {
        var (failed, worst) = (0, 0.0);
        var target = _nodes[from].At(_nodes[to], "echo");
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
            worst = Math.Max(worst, watch.Elapsed.TotalMilliseconds);
            await Task.Delay(5, CancellationToken.None);
        }
        return (failed, worst);
    }

    private sealed class Listener : UntypedActor
    {
        private readonly System.Collections.Concurrent.ConcurrentQueue<RouteChanged> _to;

        public Listener(System.Collections.Concurrent.ConcurrentQueue<RouteChanged> to) => _to = to;

        protected override void OnReceive(object message) => _to.Enqueue((RouteChanged)message);
    }
}
