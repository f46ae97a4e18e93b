// Measures the latency that link failures add to routed sessions, in seeded simulations with virtual time.
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RoutedMeshTests(ITestOutputHelper output)
{
    [Theory, MemberData(nameof(RouteFaultTests.FailureTopologies), MemberType = typeof(RouteFaultTests))]
    [Trait("Category", "Extended")]
    public void Session_delivers_every_response_with_only_a_brief_delay_when_links_fail(string name, string failedLinks) =>
        Run(name, failedLinks, seeds: 1);

    [Theory, MemberData(nameof(RouteFaultTests.FailureTopologies), MemberType = typeof(RouteFaultTests))]
    [Trait("Category", "Soak")]
    public void Session_delivers_every_response_despite_link_failures_in_repeated_random_runs(string name, string failedLinks) =>
        Run(name, failedLinks, seeds: 5);

    private void Run(string name, string failedLinks, int seeds)
    {
        var maxLatencyUs = 0L;
        for (var seed = 0; seed < seeds; seed++)
        {
            var mesh = new RoutedMesh(seed);
            mesh.Run(300_000, sendRequests: true);
            mesh.ResetMaxLatency();
            foreach (var link in failedLinks.Split(' '))
                mesh.FailLink(link[0] - '0', link[1] - '0');
            mesh.Run(600_000, sendRequests: true);
            if (mesh.MaxLatencyUs > maxLatencyUs)
                output.WriteLine($"{name}, seed {seed}: {mesh.MaxLatencyUs / 1_000.0:0.0} ms, {mesh.SlowestRequest}");
            maxLatencyUs = Math.Max(maxLatencyUs, mesh.MaxLatencyUs);
            mesh.Restore();
            mesh.Run(1_400_000, sendRequests: true);
            mesh.Run(300_000, sendRequests: false);
            Assert.True(mesh.Violation is null, $"seed {seed}: {mesh.Violation}");
            Assert.True(mesh.IsDone && mesh.AllDirect && mesh.Relayed > 0, $"seed {seed}");
            Assert.Equal((0, 0), (mesh.Refused, mesh.Unreachable));
        }
        // A session normally finds a working path before the router detects the link failure.
        Assert.InRange(maxLatencyUs, 1, 100_000);
        output.WriteLine($"{name}: max response time {maxLatencyUs / 1_000.0:0.0} ms in {seeds} runs");
    }

    // A false suspicion of a shard owner is harmful: its writes are retried elsewhere, which can make their outcomes unknown.
    [Theory]
    [InlineData(0, 100)]
    [InlineData(null, 100)]
    [InlineData(3, 7_000)]
    [Trait("Category", "Extended")]
    public void No_member_is_suspected_when_only_a_chain_of_links_remains(int? requester, int delayUs)
    {
        // The bits of the seed select the idle members.
        foreach (var seed in new[] { 0b0000, 0b0001, 0b0110, 0b1110, 0b1111 })
        {
            var mesh = new RoutedMesh(seed)
            {
                Requester = requester,
                DelayUs = delayUs,
                IsIdle = member => (seed >> member & 1) != 0,
            };
            mesh.Run(700_000 + (seed * 7_000), sendRequests: true);
            mesh.ResetMaxLatency();
            foreach (var (from, to) in new[] { (0, 2), (0, 3), (1, 3) })
            {
                mesh.FailLink(from, to);
                mesh.FailLink(to, from);
            }
            mesh.Run(2_500_000, sendRequests: true);
            output.WriteLine($"seed {seed}: slowest response {mesh.MaxLatencyUs} us, {mesh.SlowestRequest}");
            Assert.Equal((null, 0), (mesh.Violation, mesh.Suspicions));
        }
    }

    [Fact]
    public void Session_moves_bulk_traffic_to_the_secondary_path_after_a_link_failure()
    {
        // The stream sends 200 full-size datagrams per second. A probe timeout retransmits only two datagrams, so the session can
        // keep up only by moving the whole stream to the secondary path.
        var mesh = new RoutedMesh(1, size: 1_100);
        mesh.Run(300_000, sendRequests: true);
        mesh.ResetMaxLatency();
        mesh.FailLink(0, 3);
        mesh.FailLink(3, 0);
        mesh.Run(600_000, sendRequests: true);
        output.WriteLine($"Max response time: {mesh.MaxLatencyUs / 1_000.0:0.0} ms");
        Assert.InRange(mesh.MaxLatencyUs, 1, 60_000);
        Assert.True(mesh.Violation is null && mesh.Unreachable == 0, mesh.Violation);
        Assert.Equal(0, mesh.Refused);
    }

    [Fact]
    public void RoutedMesh_counts_refused_datagrams_when_a_relay_exceeds_its_rate_limit()
    {
        var mesh = new RoutedMesh(1, size: 1_100, relayBytesPerSecond: 1);
        mesh.Run(300_000, sendRequests: true);
        mesh.FailLink(0, 3);
        mesh.Run(2_000_000, sendRequests: true, until: () => mesh.Refused > 0);
        Assert.NotEqual(0, mesh.Refused);
    }
}
