using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests that relays hide link failures from clients as long as a path exists between all nodes.</summary>
public sealed class RouteTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private const int MinRoundsPerPhase = 10;

    // These tests do not retry requests, so they use a long quorum grace period. Requests then wait instead of failing when a
    // busy machine makes a healthy member appear unreachable.
    private const string Settings = """
        akka.remote.firecloud-udp.advanced.hold-down = 100 ms
        firecloud.advanced.gateway.quorum-grace = 10 s
        """;

    private readonly Random _random = new(1);
    private long _maxLatencyMs;

    // Each pair of digits is a failed one-way link. For example, "02" is the link from node 0 (the master) to node 2.
    [Theory]
    [InlineData("chain with the master at one end", "02 20 03 30 13 31")]
    [InlineData("chain with the master inside", "12 21 13 31 03 30")]
    [InlineData("star around node 1", "02 20 03 30 23 32")]
    [InlineData("one-way failures from the master", "01 02")]
    public async Task Every_node_serves_requests_when_failed_links_can_be_bypassed_through_relays(
        string topology,
        string failedLinks
    )
    {
        await StartClusterAsync(Settings);
        (int From, int To)[] links = [.. failedLinks.Split(' ').Select(link => (link[0] - '0', link[1] - '0'))];

        await ServeDuringAsync(Task.CompletedTask);
        await ServeDuringAsync(SetLinksAsync(links, new LinkFault { DropIn = 1 }, expectedRoute: "via 127.0.0.1:"));
        await ServeDuringAsync(SetLinksAsync(links, fault: null, expectedRoute: "direct"));

        Output.WriteLine($"{topology}: the slowest request took {_maxLatencyMs} ms");
    }

    private async Task SetLinksAsync((int From, int To)[] links, LinkFault? fault, string expectedRoute)
    {
        foreach (var (from, to) in links)
            await Cluster.SetLinkFaultAsync(to, from, fault);
        foreach (var (from, to) in links)
            await AwaitStatusAsync(from, s => s.Members[to].Route!.StartsWith(expectedRoute, StringComparison.Ordinal));
        await AwaitHealthyAsync();
    }

    // Sends rounds of requests to all nodes while the links change, and MinRoundsPerPhase more rounds afterwards. The requests do
    // not use the test probes, because the link change is waiting for events on them.
    private async Task ServeDuringAsync(Task change)
    {
        for (var roundsAfter = 0; roundsAfter < MinRoundsPerPhase; roundsAfter += change.IsCompleted ? 1 : 0)
        {
            var clock = Stopwatch.StartNew();
            var results = await Task.WhenAll(LiveNodes.Select(SendRandomRequestAsync));
            _maxLatencyMs = Math.Max(_maxLatencyMs, clock.ElapsedMilliseconds);
            Assert.All(results, result => Assert.True(result.Kind == ResultKind.Done, $"{result.Kind}: {result.Message}"));
            await change.EndsWithinAsync(TimeSpan.FromMilliseconds(10));
        }
        await change;
    }

    // Each key has a single writer. Otherwise one put could erase the deduplication entry of another put, whose retry would then
    // have an unknown outcome.
    private Task<OperationResult> SendRandomRequestAsync(int node) =>
        _random.Next(2) == 0
            ? Cluster.RunAsync(node, $"k{node}-{_random.Next(8)}", Put("v"), TimeoutMs)
            : Cluster.RunAsync(node, $"k{_random.Next(4)}-{_random.Next(8)}", Operation.Get, TimeoutMs);
}
