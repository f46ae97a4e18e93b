// Replaces a failed node with a new node under write load. The benchmark measures the duration of the state transfer and its
// effect on client throughput.
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Suites;

internal static class ReplaceBench
{
    public static readonly Suite Suite = new(
        "replace",
        "Measure the replacement of a failed node under write load.",
        new Plan(Rounds: 1, Seconds: 5, WarmSeconds: 0) { Keys = 1_000_000, InMemory = false },
        CreateRows
    );

    private const int ReplacedSlot = 3;
    private const string During = "puts per second";
    private const string Before = "before the replacement";
    private const string Duration = "duration, s";
    private const string Received = "received by the new node, MB";
    private const string PeakMemory = "peak memory of the new node, MB";

    private static Row[] CreateRows(Plan plan)
    {
        var template = Contenders.For(plan).Nodes;
        var nodes = new Contender(template.Title, template.StartAsync) { StopsAfterEachRun = true };
        var metric = Metric.Create<FirecloudNodes>("state transfer", nodes, (servers, time) =>
            MeasureAsync(servers, plan.Keys, time)
        );
        return
        [
            new("replace", metric[During], metric[Before]) { Min = 0.75 },
            new("replace", metric[Sample.Failures]),
            new("replace", metric[Duration]),
            new("replace", metric[Received]),
            new("replace", metric[PeakMemory]),
        ];
    }

    private static async Task<Sample> MeasureAsync(FirecloudNodes servers, int keys, TimeSpan time)
    {
        await using var peer = new FirecloudResp(servers, servers.RespPorts[..ReplacedSlot]);
        var load = new Workload { Keys = keys, Clients = 16 };
        await Preloader.FillAsync(peer, 0, keys, load.Bytes);
        await servers.KillLastAsync();
        var before = await LoadRun.RunAsync(peer, load, time, 2 * time, seed: 1);

        var (address, respPort) = (
            string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{FreePorts.Udp(1)[0]}"),
            FreePorts.Tcp(1)[0]
        );
        var spare = servers.StartSpare(ReplacedSlot, address, respPort);
        await Readiness.WaitAsync("The new node", [spare], async () => await GetStatusAsync(respPort) is { State: "waiting" });
        // Let the spare node finish starting before measuring. In production it would start on its own machine and take no CPU
        // from the cluster.
        await Task.Delay(2 * time);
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

        var (runs, peakBytes) = (new List<Measurement>(), 0L);
        var transfer = WaitUntilVotingAsync();
        while (runs.Count == 0 || !transfer.IsCompleted)
            runs.Add(await LoadRun.RunAsync(peer, load, TimeSpan.Zero, time, seed: 2 + runs.Count));
        return new Sample
        {
            [Before] = before.PerSecond,
            [During] = Spread.FromValues(runs.Select(run => run.PerSecond)).Median,
            [Sample.Failures] = runs.Sum(run => run.FailedCount),
            [Duration] = (await transfer).TotalSeconds,
            [Received] = (await GetStatusAsync(respPort)).Members.Sum(m => m.Link?.BytesIn ?? 0) / 1e6,
            [PeakMemory] = peakBytes / 1e6,
        };

        async Task<TimeSpan> WaitUntilVotingAsync()
        {
            while (await GetStatusAsync(respPort) is not { State: "voting" })
            {
                await Task.Delay(TimeSpan.FromMilliseconds(200));
                peakBytes = Math.Max(peakBytes, spare.ResidentBytes);
            }
            return clock.Elapsed;
        }
    }

    private static async Task<NodeStatus> GetStatusAsync(int port) =>
        NodeStatus.FromJson((await RespClient.ExecuteOnceAsync(port, "FIRECLOUD.STATUS")).Bytes)
        ?? throw new SetupException("FIRECLOUD.STATUS returned an empty response.");
}
