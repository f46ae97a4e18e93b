// Measures the latency that link failures add to routed sessions, in seeded simulations with virtual time.
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RoutedMeshTests(ITestOutputHelper output)
{
    [Theory, MemberData(nameof(RouteFaultTests.Shapes), MemberType = typeof(RouteFaultTests))]
    public void A_cut_delays_an_answer_by_little_and_loses_none(string name, string cuts) => Run(name, cuts, seeds: 1);

    [Theory, MemberData(nameof(RouteFaultTests.Shapes), MemberType = typeof(RouteFaultTests))]
    [Trait("Category", "Soak")]
    public void Link_failures_lose_no_response_for_several_seeds(string name, string cuts) => Run(name, cuts, seeds: 5);

    private void Run(string name, string cuts, int seeds)
    {
        var worst = 0L;
        for (var seed = 0; seed < seeds; seed++)
        {
            var mesh = new RoutedMesh(seed);
            mesh.Run(300_000, ask: true);
            mesh.ForgetWorst();
            foreach (var cut in cuts.Split(' '))
                mesh.Cut(cut[0] - '0', cut[1] - '0');
            mesh.Run(600_000, ask: true);
            if (mesh.Worst > worst)
                output.WriteLine($"{name}, seed {seed}: {mesh.Worst / 1_000.0:0.0} ms, {mesh.WorstPair}");
            worst = Math.Max(worst, mesh.Worst);
            mesh.Restore();
            mesh.Run(1_400_000, ask: true);
            mesh.Run(300_000, ask: false);
            Assert.True(mesh.Violation is null, $"seed {seed}: {mesh.Violation}");
            Assert.True(mesh.IsDone && mesh.AllDirect && mesh.Relayed > 0, $"seed {seed}");
            Assert.Equal((0, 0), (mesh.Refused, mesh.Unreachable));
        }
        // Sessions normally find a working path before link probes detect the failure. In the chain topology, both directions
        // need two relays, so recovery waits for the link probes and takes slightly longer than the link timeout.
        Assert.InRange(worst, 1, name.StartsWith("chain", StringComparison.Ordinal) ? 250_000 : 100_000);
        output.WriteLine($"{name}: max response time {worst / 1_000.0:0.0} ms in {seeds} runs");
    }

    [Fact]
    public void A_stream_that_fills_datagrams_is_moved_to_the_second_path()
    {
        // The stream sends 200 full datagrams per second, so retransmitting only two per probe timeout could not keep up.
        var mesh = new RoutedMesh(1, size: 1_100);
        mesh.Run(300_000, ask: true);
        mesh.ForgetWorst();
        mesh.Cut(0, 3);
        mesh.Cut(3, 0);
        mesh.Run(600_000, ask: true);
        output.WriteLine($"Max response time: {mesh.Worst / 1_000.0:0.0} ms");
        Assert.InRange(mesh.Worst, 1, 60_000);
        Assert.True(mesh.Violation is null && mesh.Unreachable == 0, mesh.Violation);
    }
}
