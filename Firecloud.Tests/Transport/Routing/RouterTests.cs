// Tests the routing of four members for every combination of link states, in virtual time.
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Routing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RouterTests(ITestOutputHelper output)
{
    // The time allowed for routes to converge: 200 ms for a failed link to time out, plus 400 ms for outdated link reports to
    // expire.
    private const long ConvergenceTimeUs = 600_000;
    private static readonly int[] Votes = [2, 1, 1, 1];

    [Fact]
    public void Router_converges_and_recovers_for_every_combination_of_bidirectional_link_failures()
    {
        var (serving, allServe, slowest) = (0, 0, 0L);
        for (var state = 0; state < 64; state++)
        {
            var mesh = new RouterMesh(state);
            mesh.Run(500_000);
            var i = 0;
            foreach (var (a, b) in mesh.Pairs.Where(p => p.From < p.To))
            {
                if ((state >> i++ & 1) == 0)
                    mesh.FailLink(a, b);
            }
            var failedAtUs = mesh.Now;
            mesh.Run(ConvergenceTimeUs, until: () => mesh.FindRouteError() is null);
            slowest = Math.Max(slowest, mesh.Now - failedAtUs);
            mesh.Run(failedAtUs + ConvergenceTimeUs - mesh.Now);
            Assert.True(mesh.FindRouteError() is null, $"state {state}: {mesh.FindRouteError()}");
            var serve = Enumerable.Range(0, 4).Count(n => CanServe(mesh, n));
            (serving, allServe) = (serving + serve, allServe + (serve == 4 ? 1 : 0));
            mesh.Restore();
            mesh.Run(RouterMesh.Settings.HoldDownUs + 500_000);
            Assert.All(mesh.Pairs, p => Assert.Equal(RoutePath.Direct, mesh.Routers[p.From].Table.Routes[p.To]));
        }
        output.WriteLine($"Routes converged at most {slowest / 1_000.0:0} ms after a link failure");
        output.WriteLine("votes 2-1-1-1                              expected   actual");
        output.WriteLine($"node-states able to serve (of 256)              212    {serving}");
        output.WriteLine($"states where all four serve (of 64)              38     {allServe}");
        Assert.Equal((212, 38), (serving, allServe));
    }

    [Fact, Trait("Category", "Extended")]
    public void Router_converges_for_every_combination_of_directed_link_failures()
    {
        var (serving, slowest) = (0, 0L);
        var mesh = new RouterMesh(1);
        for (var state = 0; state < 4_096; state++)
        {
            mesh.Restore();
            mesh.Run(250_000);
            mesh.SetDirected(state);
            var failedAtUs = mesh.Now;
            mesh.Run(ConvergenceTimeUs, until: () => mesh.FindRouteError() is null);
            slowest = Math.Max(slowest, mesh.Now - failedAtUs);
            mesh.Run(failedAtUs + ConvergenceTimeUs - mesh.Now);
            Assert.True(mesh.FindRouteError() is null, $"state {state}: {mesh.FindRouteError()}");
            serving += Enumerable.Range(0, 4).Count(n => CanServe(mesh, n));
        }
        output.WriteLine(
            $"Node states able to serve: {serving} of 16,384. Routes converged at most {slowest / 1_000.0:0} ms after a link failure"
        );
        Assert.Equal(10_624, serving);
    }

    [Fact]
    public void Router_reroutes_around_a_failed_link_as_soon_as_the_link_times_out()
    {
        var slowestUs = 0L;
        for (var seed = 0; seed < 200; seed++)
        {
            var mesh = new RouterMesh(seed);
            mesh.Run(500_000);
            var random = new Random(seed);
            for (var i = random.Next(1, 4); i > 0; i--)
            {
                var (a, b) = mesh.Pairs[random.Next(12)];
                if (random.Next(2) == 0)
                    mesh.FailLink(a, b);
                else
                    mesh.SetLink(a, b, false);
            }
            var failedAtUs = mesh.Now;
            mesh.Run(ConvergenceTimeUs, until: () =>
                mesh.Pairs.All(p =>
                    mesh.GetDistance(p.From, p.To) == 0
                    || mesh.GetDistance(p.To, p.From) == 0
                    || mesh.TraceRoute(p.From, p.To) is not null
                )
            );
            slowestUs = Math.Max(slowestUs, mesh.Now - failedAtUs);
        }
        output.WriteLine(
            $"Traffic was rerouted within {slowestUs / 1_000.0:0} ms in 200 random scenarios with up to three link failures"
        );
        Assert.True(slowestUs <= RouterMesh.Settings.LinkTimeoutUs + 20_000, $"{slowestUs} µs");
    }

    [Fact]
    public void Router_switches_to_another_relay_when_the_link_of_the_current_relay_times_out()
    {
        var mesh = new RouterMesh(3);
        mesh.FailLink(0, 3);
        mesh.Run(1_000_000);
        Assert.Equal([0, 1, 3], mesh.TraceRoute(0, 3)!);
        mesh.SetLink(1, 3, false); // The link fails in one direction only, so node 3 can still send to node 1.
        var failedAtUs = mesh.Now;
        mesh.Run(1_000_000, until: () => mesh.TraceRoute(0, 3) is not null);
        Assert.Equal([0, 2, 3], mesh.TraceRoute(0, 3)!);
        Assert.InRange(mesh.Now - failedAtUs, 1, RouterMesh.Settings.LinkTimeoutUs + 20_000);
        // The route in the opposite direction still works and is unchanged.
        Assert.Equal([3, 1, 0], mesh.TraceRoute(3, 0)!);
    }

    [Theory]
    [InlineData(20_000)]
    [InlineData(400_000)]
    // The link is alternately down and up for 700 ms. It appears up for 900 ms, because a failure takes 200 ms to detect. A
    // link must stay up for 1 s before it is used again, so the route stays on the relay.
    [InlineData(700_000)]
    public void Router_keeps_routes_stable_while_a_link_flaps(long period)
    {
        var mesh = new RouterMesh(4);
        mesh.Run(500_000);
        for (var i = 0; i < 40; i++)
        {
            mesh.FailLink(0, 3);
            mesh.Run(period);
            mesh.SetLink(0, 3, true);
            mesh.SetLink(3, 0, true);
            mesh.Run(period);
        }
        // Expect at most two route changes: one switch to a relay in each direction. Outages of only 20 ms are too short to be
        // detected, so they cause no route change.
        Assert.True(mesh.Changes.Count <= 2, string.Join("\n", mesh.Changes));
        mesh.Run(2 * RouterMesh.Settings.HoldDownUs);
        Assert.All(mesh.Pairs, p => Assert.Equal(RoutePath.Direct, mesh.Routers[p.From].Table.Routes[p.To]));
    }

    [Fact]
    public void Router_rarely_changes_routes_at_20_percent_probe_loss()
    {
        var mesh = new RouterMesh(5) { Loss = 0.2 };
        mesh.Run(60_000_000);
        output.WriteLine($"{mesh.Changes.Count} route changes in one minute");
        // A link times out after four consecutive probes are lost. At 20 % loss, this happens about 24 times in the 14,400 probes
        // of this run. Each timeout can cause two route changes: to a relay and back.
        Assert.InRange(mesh.Changes.Count, 0, 100);
        Assert.Null(mesh.FindRouteError());
    }

    [Fact]
    public void Router_sends_a_quarter_as_many_probes_when_idle_as_when_busy()
    {
        var mesh = new RouterMesh(8) { Loss = 0.05 };
        mesh.Run(10_000_000);
        var busy = mesh.Probes;
        mesh.Run(10_000_000);
        busy = mesh.Probes - busy;
        foreach (var router in mesh.Routers)
            router.IsBusy = false;
        mesh.Run(10_000_000);
        var idle = mesh.Probes;
        mesh.Run(10_000_000);
        idle = mesh.Probes - idle;
        output.WriteLine($"Link probes in ten seconds: {busy} when busy, {idle} when idle");
        Assert.InRange(idle, busy / 5, busy * 2 / 7);
        Assert.Empty(mesh.Changes);
        Assert.Null(mesh.FindRouteError());
        // Idle members probe a quarter as often, so they take four times as long to detect a link failure. The detection time
        // returns to normal when the members become busy.
        mesh.Loss = 0;
        mesh.FailLink(0, 3);
        var failedAtUs = mesh.Now;
        mesh.Run(2_000_000, until: () => mesh.TraceRoute(0, 3) is not null && mesh.TraceRoute(3, 0) is not null);
        Assert.InRange(mesh.Now - failedAtUs, 1, (4 * RouterMesh.Settings.LinkTimeoutUs) + 20_000);
        mesh.Restore();
        foreach (var router in mesh.Routers)
            router.IsBusy = true;
        mesh.Run(3_000_000);
        mesh.FailLink(1, 2);
        failedAtUs = mesh.Now;
        mesh.Run(2_000_000, until: () => mesh.TraceRoute(1, 2) is not null && mesh.TraceRoute(2, 1) is not null);
        Assert.InRange(mesh.Now - failedAtUs, 1, RouterMesh.Settings.LinkTimeoutUs + 20_000);
    }

    [Fact]
    public void Router_reports_no_route_change_when_a_member_starts_or_restarts()
    {
        var mesh = new RouterMesh(6);
        mesh.Run(2_000_000);
        mesh.Restart(2);
        mesh.Run(2_000_000);
        Assert.Empty(mesh.Changes);
        Assert.Null(mesh.FindRouteError());
    }

    [Fact]
    public void Router_has_no_route_across_a_partition_and_restores_direct_routes_when_it_heals()
    {
        var mesh = new RouterMesh(7);
        mesh.Run(500_000);
        foreach (var (a, b) in new[] { (0, 2), (0, 3), (1, 2), (1, 3) })
            mesh.FailLink(a, b);
        mesh.Run(5_000_000);
        Assert.All(new[] { 2, 3 }, m => Assert.Equal(RoutePath.None, mesh.Routers[0].Table.Routes[m]));
        mesh.Restore();
        var healedAt = mesh.Now;
        mesh.Run(1_000_000, until: () => mesh.Pairs.All(p => mesh.Routers[p.From].Table.Routes[p.To] == RoutePath.Direct));
        Assert.InRange(mesh.Now - healedAt, 1, 200_000);
        Assert.Empty(mesh.Changes);
    }

    [Fact]
    public void Router_ignores_replayed_probes_and_tolerates_malformed_probes()
    {
        var settings = RouterMesh.Settings;
        var (sender, router) = (new Router(1, 4, settings, 5, new Random(1), 0), new Router(0, 4, settings, 5, new Random(2), 0));
        var probe = new byte[ProbePayload.MaxSize];
        sender.OnTimer(0);
        probe = probe[..sender.WriteProbe(probe, 0)];
        Assert.True(router.OnProbe(1, probe, 1_000));
        Assert.True(router.Table.IsDirectLinkUp(1));
        router.OnTimer(300_000);
        Assert.False(router.Table.IsDirectLinkUp(1));
        // The same probe is replayed much later and must not mark the link as up.
        Assert.True(router.OnProbe(1, probe, 300_000));
        Assert.False(router.Table.IsDirectLinkUp(1));
        // The probe was created by member 1, so it is rejected when it arrives from member 2.
        Assert.False(router.OnProbe(2, probe, 300_000));
        var random = new Random(9);
        for (var i = 0; i < 20_000; i++)
        {
            var bytes = i % 2 == 0 ? new byte[random.Next(200)] : [.. probe];
            if (i % 2 == 0)
                random.NextBytes(bytes);
            else
                bytes[random.Next(bytes.Length)] ^= (byte)(1 << random.Next(8));
            router.OnProbe(random.Next(1, 4), bytes, 300_000 + i);
        }
    }

    [Fact]
    public void LinkStates_accepts_a_report_from_an_earlier_run_of_a_node_only_after_the_newer_report_expires()
    {
        var links = new LinkStates(0, 4, RouterMesh.Settings);
        Assert.True(links.TryUpdate(1, new LinkReport(7, 3, 0b0001, 1_000), 1_000));
        Assert.False(links.TryUpdate(1, new LinkReport(7, 2, 0b1111, 2_000), 2_000));
        Assert.False(links.TryUpdate(1, new LinkReport(6, 99, 0b1101, 2_000), 2_000));
        Assert.True(links.TryUpdate(1, new LinkReport(8, 1, 0, 2_000), 2_000));
        links.Refresh(1_000_000, false);
        Assert.False(links.HasReport(1));
        Assert.False(links.TryUpdate(1, new LinkReport(8, 1, 0b0001, 1_000_000), 1_000_000));
        // This report is rejected because it has already expired on arrival.
        Assert.False(links.TryUpdate(1, new LinkReport(7, 9, 0b0001, 2_000), 1_000_000));
        Assert.True(links.TryUpdate(1, new LinkReport(7, 9, 0b0001, 1_000_000), 1_000_000));
    }

    [Theory]
    [InlineData(1, -1, 0, 3, false)] // The datagram was received from a non-member.
    [InlineData(1, 0, -1, 3, false)] // The origin is not a member.
    [InlineData(1, 0, 0, -1, false)] // The destination is not a member.
    [InlineData(1, 0, 1, 3, false)] // The datagram originated at the relay itself.
    [InlineData(2, 0, 0, 3, false)] // The next hop is the member that the datagram came from.
    [InlineData(3, 0, 0, 3, false)] // The next hop is the relay itself.
    [InlineData(9, 0, 0, 3, false)] // The next hop is not a member.
    [InlineData(0, 0, 0, 3, false)] // The datagram is addressed to another member, but has no hops left.
    [InlineData(1, 0, 0, 3, true)]
    [InlineData(4, 0, 0, 3, true)]
    [InlineData(1, 2, 0, 3, true)]
    public void RelayPolicy_forwards_only_datagrams_with_a_valid_route_between_members(
        int hops,
        int source,
        int origin,
        int destination,
        bool isRelayed
    )
    {
        var policy = new RelayPolicy(self: 1, bytesPerSecond: 1 << 20);
        var decision = policy.Evaluate(DatagramKind.Data, (byte)hops, source, origin, destination, 4, 100, 0);
        Assert.Equal(isRelayed ? RelayDecision.Forward : RelayDecision.Rejected, decision);
        Assert.Equal(
            RelayDecision.Rejected,
            policy.Evaluate(DatagramKind.Probe, (byte)hops, source, origin, destination, 4, 100, 0)
        );
    }

    [Fact]
    public void RelayPolicy_limits_the_relayed_bytes_per_second()
    {
        var policy = new RelayPolicy(self: 1, bytesPerSecond: 1_000_000);
        int CountForwarded(long now) =>
            Enumerable
                .Range(0, 1_000)
                .Count(_ => policy.Evaluate(DatagramKind.Data, 1, 0, 0, 3, 4, 1_000, now) == RelayDecision.Forward);
        Assert.Equal(100, CountForwarded(0)); // The allowed burst is 100 ms of the configured rate.
        Assert.Equal(0, CountForwarded(500));
        Assert.InRange(CountForwarded(50_000), 49, 50);
        Assert.Equal(100, CountForwarded(10_000_000));
        Assert.Equal(RelayDecision.RateLimited, new RelayPolicy(1, 0).Evaluate(DatagramKind.Data, 1, 0, 0, 3, 4, 1_000, 0));
    }

    [Fact]
    public void MemberTable_rejects_member_IDs_that_were_encoded_with_a_different_member_list()
    {
        var a = MemberTable.TryCreate(["a:1", "b:2", "c:3"], "b:2")!;
        var other = MemberTable.TryCreate(["b:2", "a:1", "c:3"], "b:2")!;
        Assert.Equal([0, 1, 2], Enumerable.Range(0, 3).Select(i => a.FromHeaderId(a.ToHeaderId(i))));
        Assert.All(Enumerable.Range(0, 3), i => Assert.Equal(-1, other.FromHeaderId(a.ToHeaderId(i))));
        Assert.Equal(-1, a.FromHeaderId(DatagramHeader.NoMemberId));
        Assert.Equal(DatagramHeader.NoMemberId, a.ToHeaderId(-1));
        Assert.Null(MemberTable.TryCreate(["a:1"], "b:2"));
    }

    // Returns true if a node has a quorum of votes, counting its own votes and those of the members that it can reach in both
    // directions.
    private static bool CanServe(RouterMesh mesh, int node) =>
        Votes[node]
            + Enumerable
                .Range(0, mesh.Count)
                .Where(m => m != node && mesh.TraceRoute(node, m) is not null && mesh.TraceRoute(m, node) is not null)
                .Sum(m => Votes[m])
        >= 3;
}
