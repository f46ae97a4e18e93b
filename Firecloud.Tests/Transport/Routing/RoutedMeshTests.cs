// Measures the latency that link failures add to routed sessions, in seeded simulations with virtual time.
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RoutedMeshTests(ITestOutputHelper output)
{
    [Theory, MemberData(nameof(RouteFaultTests.FailureTopologies), MemberType = typeof(RouteFaultTests))]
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
        // A session normally finds a working path before the router detects the link failure. The chain topology has a higher
        // latency limit because it needs two relays in each direction. Only the router finds such a route, and only after the
        // failed link times out.
        Assert.InRange(maxLatencyUs, 1, name.StartsWith("chain", StringComparison.Ordinal) ? 250_000 : 100_000);
        output.WriteLine($"{name}: max response time {maxLatencyUs / 1_000.0:0.0} ms in {seeds} runs");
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
