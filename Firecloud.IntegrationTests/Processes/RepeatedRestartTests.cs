using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Restarts node processes many times to find rare races. FIRECLOUD_RESTARTS sets the number of restarts.</summary>
[Collection("Exclusive")]
[Trait("Category", "Soak")]
public sealed class RepeatedRestartTests(ITestOutputHelper output)
{
    private const string SessionResetEvent = "[202]";

    [Fact]
    public async Task Members_reconnect_without_a_session_reset_after_crashes_and_planned_stops()
    {
        var restarts = int.Parse(Environment.GetEnvironmentVariable("FIRECLOUD_RESTARTS") ?? "200", CultureInfo.InvariantCulture);
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true);
        // Nodes that start together compete for the CPU, so they may not respond to the first heartbeats in time.
        foreach (var node in cluster.RunningNodes)
            cluster.Node(node).DrainLog();

        for (var restart = 0; restart < restarts; restart++)
        {
            var clock = Stopwatch.StartNew();
            var node = restart % cluster.Count;
            var signal = restart % 3 == 2 ? "TERM" : "KILL";
            await cluster.Node(node).SignalAndWaitAsync(signal);
            AssertNoSessionReset(cluster); // The start replaces the node's log.
            cluster.Start(node);
            await cluster.UntilReadyAsync();
            output.WriteLine($"Restart {restart}: node {node}, SIG{signal}, {clock.ElapsedMilliseconds} ms");
        }
        AssertNoSessionReset(cluster);
    }

    private static void AssertNoSessionReset(ProcessCluster cluster)
    {
        var logs = cluster.Logs;
        Assert.False(logs.Contains(SessionResetEvent, StringComparison.Ordinal), logs);
    }
}
