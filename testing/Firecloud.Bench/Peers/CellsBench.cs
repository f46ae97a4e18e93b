// Compares a cluster of one cell with a cluster that has grown to three cells. A single machine cannot show more throughput, so
// the benchmark measures what limits a cluster on separate machines: the data and the CPU time of the busiest node.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using HdrHistogram;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class CellsBench
{
    private const int Cells = 3;
    private const int CallersPerCell = 64;
    private const double MaxDataShare = 0.4;
    private const double MaxBusiestCpuRatio = 0.45;
    private const double MaxTotalCpuRatio = 1.2;
    private const double MaxWaitMs = 1000;

    private static readonly TimeSpan RampUp = TimeSpan.FromMilliseconds(300);
    private static readonly TimeSpan IdleDuration = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(10);

    public static Command Command()
    {
        var keys = new Option<int>("--keys")
        {
            Description = "Number of keys in each cluster (10000 to 1000000).",
            DefaultValueFactory = _ => 30_000,
        };
        keys.RequireRange(10_000, 1_000_000);
        var memory = new Option<bool>("--memory") { Description = "Use in-memory storage instead of disk storage." };
        var (rounds, seconds) = (RunOptions.Rounds(5), RunOptions.Seconds(2));
        var warm = RunOptions.Warm(40, "Duration of the unmeasured warm-up for each cell");
        var command = new Command("cells", "Compare the data and the CPU time per node of one cell and of three cells.")
        {
            keys,
            memory,
            rounds,
            seconds,
            warm,
        };
        command.SetAction(
            (parsed, _) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(
                        new Workload
                        {
                            Keys = parsed.GetValue(keys),
                            Clients = CallersPerCell,
                            ReadFraction = 0.5,
                        },
                        !parsed.GetValue(memory),
                        parsed.GetValue(rounds),
                        TimeSpan.FromSeconds(parsed.GetValue(seconds)),
                        TimeSpan.FromSeconds(parsed.GetValue(warm))
                    )
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(Workload mixed, bool onDisk, int rounds, TimeSpan time, TimeSpan warmUp)
    {
        await using var small = Create(1, onDisk);
        await using var large = Create(Cells, onDisk);
        await Task.WhenAll(small.StartAsync(), large.StartAsync());
        await using var one = CreateLibrary(small);
        await using var three = CreateLibrary(large);
        await Task.WhenAll(
            Preloader.FillAsync(one, 0, mixed.Keys, mixed.Bytes),
            Preloader.FillAsync(three, 0, mixed.Keys, mixed.Bytes)
        );
        await large.AddCellsAsync();
        List<MeasuredTarget> targets = [.. await GrowAsync(large, three, mixed)];

        await LoadRun.RunAsync(one, mixed, TimeSpan.Zero, warmUp, seed: 0);
        await LoadRun.RunAsync(three, mixed with { Clients = Cells * CallersPerCell }, TimeSpan.Zero, Cells * warmUp, seed: 0);
        var map = await large.UntilMovesFinishedAsync();
        var table = new Table("load", "cells", "per second", "busiest node, µs", "all nodes, µs", "client, µs");
        foreach (var readFraction in (double[])[1, 0])
            targets.AddRange(
                await CompareAsync(one, three, map, mixed with { ReadFraction = readFraction }, rounds, time, table)
            );
        Console.WriteLine($"\n{table.ToMarkdown()}");
        await PrintIdleCpuAsync(one, three);
        targets.AddRange(await MeasureDataAsync(small, large, mixed));
        Console.WriteLine($"\n{MeasuredTarget.ToTable(targets).ToMarkdown()}\n{ReportDirectory.Machine}");
        return targets.Exists(target => target.IsMet == false) ? 1 : 0;
    }

    private static ProcessCells Create(int cells, bool onDisk) =>
        new(
            new ProcessClusterOptions
            {
                HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
                OnDisk = onDisk,
                Addresses = [.. FreePorts.Udp(cells * ProcessCells.CellSize).Select(port => $"127.0.0.1:{port}")],
            },
            cells
        );

    private static FirecloudLibrary CreateLibrary(ProcessCells cluster) =>
        new(cluster.Seeds, [.. Enumerable.Range(0, cluster.Nodes.Count).Select(cluster.Nodes.Node)]);

    // Executes the balancer's plan under load. The slowest call is the longest time for which any caller made no progress.
    private static async Task<MeasuredTarget[]> GrowAsync(ProcessCells cluster, FirecloudLibrary library, Workload load)
    {
        var data = new Dataset(load.Bytes);
        using var window = new MeasurementWindow();
        var callers = new ClosedLoopGenerator(await library.ConnectAsync(load.Clients, data), load, window, seed: 0);
        callers.Start();
        window.Open();
        while (await cluster.UntilMovesFinishedAsync() is var map && ShardBalance.Plan(map, _ => true) is [var move, ..])
        {
            var shards = move.Shards.ToHashSet();
            var keys = Enumerable
                .Range(0, load.Keys)
                .Count(key => shards.Contains(new Key(data.Key(key)).Shard(map.Shards.Count)));
            var clock = Stopwatch.StartNew();
            await cluster.StartMoveAsync(move);
            await cluster.UntilCopiedAsync(
                move.Source * ProcessCells.CellSize,
                map.GetShards(move.Source).Count() - shards.Count,
                1,
                TimeSpan.FromMilliseconds(100)
            );
            var seconds = clock.Elapsed.TotalSeconds;
            PrintLine(
                $"Copied {keys:n0} keys to cell {move.Target} under load in {seconds:f1} s ({keys / seconds:n0} per second)."
            );
        }
        await callers.StopAsync();
        window.Close();
        return
        [
            new("slowest call during the moves, in ms", window.AllLatencies().GetMaxValue() / 1000.0, MaxWaitMs),
            new("failed calls during the moves", window.FailedCount, 0),
        ];
    }

    // The targets apply to alternating runs, in which every caller uses all keys. Two effects then favor the single cell: it has
    // all processors to itself, and its callers form larger batches. The controlled runs remove both effects. They load the two
    // clusters simultaneously, so the CPU time of the load generator cannot be attributed to either one.
    private static async Task<MeasuredTarget[]> CompareAsync(
        FirecloudLibrary one,
        FirecloudLibrary three,
        ClusterMap map,
        Workload load,
        int rounds,
        TimeSpan time,
        Table table
    )
    {
        await using var byCell = new CallersByCell(three, map, load.Keys);
        List<Measurement[]> alternating = [],
            controlled = [];
        for (var round = 0; round < rounds; round++)
        {
            var runs = new Measurement[2];
            foreach (var cluster in (int[])[round % 2, 1 - round % 2])
                runs[cluster] = await RunAsync(cluster == 0 ? one : three, round);
            alternating.Add(runs);
            controlled.Add(await Task.WhenAll(RunAsync(one, round), RunAsync(byCell, round)));
        }
        AddRows("alternating", alternating, hasClient: true);
        AddRows("controlled", controlled, hasClient: false);
        var (busiest, total) = (GetRatio(alternating, r => r.BusiestCpu), GetRatio(alternating, r => r.Cpu + r.ClientCpu));
        var (busiestControlled, nodesControlled) = (GetRatio(controlled, r => r.BusiestCpu), GetRatio(controlled, r => r.Cpu));
        PrintLine($"{load.Mix}, alternating: busiest node {busiest.DisplayText}, all nodes and the client {total.DisplayText}");
        PrintLine(
            $"{load.Mix}, controlled: busiest node {busiestControlled.DisplayText}, all nodes {nodesControlled.DisplayText}"
        );
        return
        [
            new($"{load.Mix}: failed calls", alternating.Concat(controlled).Sum(runs => runs.Sum(r => r.FailedCount)), 0),
            new($"{load.Mix}: CPU time of the busiest node, relative to one cell", busiest.Median, MaxBusiestCpuRatio),
            new($"{load.Mix}: CPU time of all nodes and the client, relative to one cell", total.Median, MaxTotalCpuRatio),
        ];

        Task<Measurement> RunAsync(IBenchmarkStore store, int round) =>
            LoadRun.RunAsync(
                store,
                load with
                {
                    Clients = (store == one ? 1 : Cells) * load.Clients,
                },
                RampUp,
                time,
                1000 * round
            );

        void AddRows(string name, List<Measurement[]> results, bool hasClient)
        {
            foreach (var (cluster, cells) in ((int[])[1, Cells]).Index())
            {
                var median = Measurement.Median([.. results.Select(runs => runs[cluster])]);
                double[] values = [cells, median.PerSecond, median.BusiestCpu, median.Cpu];
                table.Add([
                    $"{load.Mix}, {name}",
                    .. values.Select(Spread.Format),
                    hasClient ? Spread.Format(median.ClientCpu) : "",
                ]);
            }
        }

        static Spread GetRatio(List<Measurement[]> results, Func<Measurement, double> metric) =>
            Spread.FromValues(results.Select(runs => metric(runs[1]) / metric(runs[0])));
    }

    // The CPU time that the nodes use without load is part of the CPU time per call, and weighs more on a small machine.
    private static async Task PrintIdleCpuAsync(params FirecloudLibrary[] clusters)
    {
        var (before, clock) = (GetCpuSeconds(), Stopwatch.StartNew());
        await Task.Delay(IdleDuration);
        var percent = GetCpuSeconds().Zip(before, (to, from) => Spread.Format(100 * (to - from) / clock.Elapsed.TotalSeconds));
        Console.WriteLine($"Idle CPU usage of each cluster, in percent of a core: {string.Join(" and ", percent)}");

        double[] GetCpuSeconds() => [.. clusters.Select(cluster => cluster.Servers.Sum(server => server.CpuSeconds))];
    }

    // Counts the records of every replica, including those whose shard has moved away. All records have the same size.
    private static async Task<MeasuredTarget[]> MeasureDataAsync(ProcessCells small, ProcessCells large, Workload load)
    {
        var nodes = await Task.WhenAll(Enumerable.Range(0, large.Nodes.Count).Select(node => ReadReplicaAsync(large, node)));
        var single = await ReadReplicaAsync(small, 0);
        PrintLine(
            $"Largest data files of a node: {nodes.Max(n => n.FileBytes) / 1e6:f1} MB, and {single.FileBytes / 1e6:f1} MB with one cell."
        );
        return [new("largest share of the keys on one node", nodes.Max(node => node.Keys) / (double)load.Keys, MaxDataShare)];
    }

    private static async Task<(long Keys, long FileBytes)> ReadReplicaAsync(ProcessCells cluster, int node)
    {
        var status = await cluster.UntilAsync(node, "responds", _ => true);
        return (status.Counters["keys"], status.Store?.SizeBytes ?? 0);
    }

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
