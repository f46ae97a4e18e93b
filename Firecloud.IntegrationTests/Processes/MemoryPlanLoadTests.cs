using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs the <see cref="MixedMemoryLoad"/> on node processes with the heap limit of a small container.</summary>
[Collection("Exclusive")]
public sealed class MemoryPlanLoadTests(ITestOutputHelper output)
{
    private const int MaxExtraSeconds = 60;

    [Fact, Trait("Category", "Extended")]
    public Task Nodes_stay_within_their_container_while_every_listener_is_full() => RunAsync(512, isOnDisk: true, seconds: 20);

    [Theory, Trait("Category", "Soak"), InlineData(512, true, 300), InlineData(512, false, 60), InlineData(256, true, 60)]
    public Task Nodes_stay_within_the_container_limit_under_sustained_load(long containerMiB, bool isOnDisk, int seconds) =>
        RunAsync(containerMiB, isOnDisk, seconds);

    private async Task RunAsync(long containerMiB, bool isOnDisk, int seconds)
    {
        var respPorts = FreePorts.Tcp(4);
        var httpPorts = FreePorts.Tcp(4);
        await using var cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                OnDisk = isOnDisk,
                RespPorts = respPorts,
                Settings = "firecloud.advanced.storage.write-buffer = 0",
            }
        );
        for (var node = 0; node < cluster.Count; node++)
        {
            cluster.Start(
                node,
                heapLimit: (containerMiB << 20) / 4 * 3,
                environment: [new("FIRECLOUD__HTTP__LISTEN", $"127.0.0.1:{httpPorts[node]}")]
            );
        }
        await cluster.UntilReadyAsync();
        using var stop = new CancellationTokenSource(TimeSpan.FromSeconds(seconds + MaxExtraSeconds));
        var load = new MixedMemoryLoad(stop.Token);

        // Load the master, which has the most work, and a second node, whose requests fill the link between them.
        await Task.WhenAll([
            .. respPorts[..2].Select(load.RunRedisAsync),
            .. httpPorts[..2].Select(load.RunHttpAsync),
            load.RunLibraryAsync(cluster.Addresses),
            StopAfterSuccessAsync(),
        ]);

        output.WriteLine(string.Join(", ", load.Successes.OrderBy(kind => kind.Key)));
        output.WriteLine(string.Join('\n', load.Failures.OrderBy(error => error.Key)));
        Assert.True(cluster.RunningNodes.Count() == cluster.Count, cluster.Logs);
        Assert.False(cluster.Logs.Contains("OutOfMemory", StringComparison.Ordinal), cluster.Logs);
        foreach (var node in cluster.RunningNodes.Select(cluster.Node))
            output.WriteLine($"Peak: {node.PeakResidentBytes >> 20} MiB, and {node.PeakAnonymousBytes >> 20} MiB without files.");
        // The plan of the smallest container relies on the eviction of code pages.
        Assert.All(cluster.RunningNodes.Select(cluster.Node), node =>
            Assert.InRange((containerMiB < 512 ? node.PeakAnonymousBytes : node.PeakResidentBytes) >> 20, 0, containerMiB)
        );
        Assert.NotEqual(0, load.Successes["SET"]);
        await cluster.Client.WithTimeout(Polling.Timeout).PutAsync("after", "the load");

        // A pipeline waits for its turn at the memory behind all other clients, which can outlast a short run.
        async Task StopAfterSuccessAsync()
        {
            await Task.Delay(TimeSpan.FromSeconds(seconds));
            await Polling.UntilAsync(
                () => load.Successes["SET"] > 0 || stop.IsCancellationRequested,
                "the load ends",
                2 * MaxExtraSeconds
            );
            await stop.CancelAsync();
        }
    }
}
