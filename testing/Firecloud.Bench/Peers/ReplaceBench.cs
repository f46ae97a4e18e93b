// Replaces a failed node with a new node under write load. The benchmark measures the duration of the state transfer and its
// effect on client throughput.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class ReplaceBench
{
    private const int ReplacedSlot = 3;

    private static readonly TimeSpan BaselineDuration = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan SampleDuration = TimeSpan.FromSeconds(5);

    public static Command Command()
    {
        var keys = new Option<int>("--keys")
        {
            Description = "Number of keys to transfer (1000 to 100000000).",
            DefaultValueFactory = _ => 1_000_000,
        };
        var clients = new Option<int>("--clients")
        {
            Description = "Number of clients that write during the transfer (1 to 1000).",
            DefaultValueFactory = _ => 16,
        };
        var memory = new Option<bool>("--memory") { Description = "Use in-memory storage instead of disk storage." };
        keys.RequireRange(1000, 100_000_000);
        clients.RequireRange(1, 1000);
        var command = new Command("replace", "Measure the replacement of a failed node under write load.")
        {
            keys,
            clients,
            memory,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(parsed.GetValue(keys), parsed.GetValue(clients), !parsed.GetValue(memory), stop)
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(int keys, int clients, bool onDisk, CancellationToken stop)
    {
        using var directory = new WorkDirectory();
        await using var servers = await FirecloudNodes.StartAsync(directory.Path, onDisk);
        await using var peer = new FirecloudResp(servers, servers.RespPorts[..ReplacedSlot]);
        var load = new Workload { Keys = keys, Clients = clients };
        PrintLine($"Preloading {keys:n0} keys with {load.Bytes} B values…");
        await Preloader.FillAsync(peer, 0, keys, load.Bytes);

        await servers.KillLastAsync();
        var before = await LoadRun.RunAsync(peer, load, SampleDuration, BaselineDuration, seed: 1);
        PrintLine($"before: {Format(before)}, with node {ReplacedSlot} down");

        var (address, respPort) = (
            string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{FreePorts.Udp(1)[0]}"),
            FreePorts.Tcp(1)[0]
        );
        var spare = servers.StartSpare(ReplacedSlot, address, respPort);
        await Readiness.WaitAsync("The new node", [spare], async () => await GetStatusAsync(respPort) is { State: "waiting" });
        // Let the spare node finish starting before measuring. In production it would start on its own machine and take no CPU
        // from the cluster.
        await Task.Delay(BaselineDuration, stop);
        var clock = Stopwatch.StartNew();
        var response = await RespClient.ExecuteOnceAsync(
            servers.RespPorts[0],
            "FIRECLOUD.MEMBER",
            "REPLACE",
            servers.Addresses[ReplacedSlot],
            address
        );
        if (response.IsError)
            throw new SetupException($"FIRECLOUD.MEMBER REPLACE: {response.Text}");

        var (samples, seconds, peakBytes) = (new List<Measurement>(), 0.0, 0L);
        var polling = PollProgressAsync();
        while (seconds == 0 && !stop.IsCancellationRequested)
        {
            samples.Add(await LoadRun.RunAsync(peer, load, TimeSpan.Zero, SampleDuration, seed: 2 + samples.Count));
            PrintLine($"{clock.Elapsed.TotalSeconds, 4:f0} s: {Format(samples[^1])}");
        }
        await polling;
        var receivedBytes = (await GetStatusAsync(respPort)).Members.Sum(m => m.Link?.BytesIn ?? 0);
        var during = Measurement.Median(samples);
        var after = await LoadRun.RunAsync(peer, load, SampleDuration, BaselineDuration, seed: 1000);
        PrintLine($"after:  {Format(after)}");
        PrintLine(
            $"Transferred {keys:n0} keys in {seconds:f1} s. The new node received {receivedBytes / 1e6:n0} MB, and its peak memory usage was {peakBytes / 1e6:n0} MB."
        );
        PrintLine(
            $"Put throughput during the transfer was {during.PerSecond / before.PerSecond:f2} of the baseline (target: at least 0.75); {ReportDirectory.Machine}"
        );
        return 0;

        async Task PollProgressAsync()
        {
            while (seconds == 0 && !stop.IsCancellationRequested)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(200), CancellationToken.None);
                peakBytes = Math.Max(peakBytes, spare.ResidentBytes);
                if (await GetStatusAsync(respPort) is { State: "voting" })
                    seconds = clock.Elapsed.TotalSeconds;
            }
        }
    }

    private static async Task<NodeStatus> GetStatusAsync(int port) =>
        NodeStatus.FromJson((await RespClient.ExecuteOnceAsync(port, "FIRECLOUD.STATUS")).Bytes)
        ?? throw new SetupException("FIRECLOUD.STATUS returned an empty response.");

    private static string Format(in Measurement measured) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{measured.PerSecond, 6:n0} puts/s, median {measured.P50 / 1000:f1} ms, p99 {measured.P99 / 1000:f1} ms, {measured.FailedCount} failed"
        );

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
