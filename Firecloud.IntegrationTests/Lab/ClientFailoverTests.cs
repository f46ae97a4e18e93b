using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Measures the outage of each Redis library with the settings of docs/guides/redis-clients.md.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class ClientFailoverTests(ITestOutputHelper output)
{
    private const int Nodes = 4;
    private const int SentinelPort = 7479;
    private static readonly TimeSpan MaxOutage = TimeSpan.FromSeconds(40) * Polling.TimeFactor;

    [ConditionalTheory(Needs.NetworkNamespaces, Needs.HAProxy, Needs.Celery, Needs.Sidekiq, Needs.NpmPackages)]
    [InlineData("kill"), InlineData("partition"), InlineData("blackout")]
    public async Task Every_library_recovers_through_Sentinel_and_through_HAProxy(string fault)
    {
        await using var network = await LabNetwork.CreateAsync(Nodes);
        var options = FirecloudStore.CreateOptions(network, Nodes, settings: null);
        var listeners = $"firecloud {{ resp.sentinel.listen = \"*:{SentinelPort}\", http.listen = \"*:9808\" }}";
        await using var cluster = await ProcessCluster.StartAsync(options with { Settings = $"{options.Settings}\n{listeners}" });
        var proxyAddress = $"127.0.0.1:{FreePorts.Tcp(1)[0]}";
        await using var proxy = StartProxy(network, proxyAddress);
        await Polling.UntilAsync(
            () => Enumerable.Range(1, Nodes - 1).All(node => proxy.Log.Contains($"node-{node} is stopping")),
            "HAProxy did not select the master."
        );
        await using var probes = new FailoverProbes();
        await probes.StartAsync("sentinel", GetAddresses(network, Nodes, SentinelPort));
        await probes.StartAsync("proxy", [proxyAddress]);

        await MeasureAsync(probes, () => InjectAsync(fault, network, cluster.Node(0)));
    }

    private static string[] GetAddresses(LabNetwork network, int nodes, int port) =>
        [.. Enumerable.Range(0, nodes).Select(node => $"{network.Address(node)}:{port}")];

    private static ServerProcess StartProxy(LabNetwork network, string address)
    {
        var settings = File.ReadAllText(Path.Combine(Command.Root, "deploy", "haproxy.cfg"))
            .Replace("bind :6379", $"bind {address}");
        for (var node = 0; node < Nodes; node++)
            settings = settings.Replace($"10.0.0.{node + 1}:", $"{network.Address(node)}:");
        var file = Path.Combine(network.Slot.WorkDirectory, "haproxy.cfg");
        File.WriteAllText(file, settings);
        return ServerProcess.Start(Command.Program("haproxy", "-db", "-f", file));
    }

    /// <summary>Applies "kill", "partition" or "blackout" to the first node.</summary>
    internal static Task InjectAsync(string fault, LabNetwork network, ServerProcess master) =>
        fault switch
        {
            "kill" => master.KillAsync(),
            "partition" => DropAsync(network, $"! -s {network.Slot.HostAddress}"),
            _ => DropAsync(network, ""),
        };

    // Drops the matching packets that arrive at the master, and all packets that it sends to the same addresses.
    private static Task DropAsync(LabNetwork network, string source) =>
        LabSlot.ConfigureAsync(
            network.Slot.InNamespace(0, "iptables-restore", "-w", "5"),
            $"*filter\n-A INPUT {source} -j DROP\n-A OUTPUT {source.Replace("-s", "-d")} -j DROP\nCOMMIT\n"
        );

    // The times are reported instead of asserted, because they depend on the machine.
    private async Task MeasureAsync(FailoverProbes probes, Func<Task> injectFault)
    {
        // The second wait lets the libraries finish their startup and catch up with their queues.
        AssertRecovered(await probes.MeasureAsync(FailoverProbes.NowMs, MaxOutage));
        AssertRecovered(await probes.MeasureAsync(FailoverProbes.NowMs + 5000, MaxOutage));
        await injectFault();
        var outages = await probes.MeasureAsync(FailoverProbes.NowMs, MaxOutage);
        foreach (var (name, outageMs) in outages.OrderBy(each => each.Key))
            output.WriteLine($"{name}: {outageMs} ms");
        AssertRecovered(outages);

        void AssertRecovered(Dictionary<string, long?> times) =>
            Assert.All(times, each => Assert.True(each.Value is not null, probes.GetOutput(each.Key)));
    }
}
