// Compares a cluster of one cell with a cluster that has grown to three cells. A single machine cannot show more throughput, so
// the benchmark measures what limits a cluster on separate machines: the data and the CPU time of the busiest node.
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Protocol.Cells;
using Firecloud.TestSupport.Clusters;
using HdrHistogram;

namespace Firecloud.Bench.Suites;

internal static class CellsBench
{
    public static readonly Suite Suite = new(
        "cells",
        "Compare the data and the CPU time per node of one cell and of three cells.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 90) { Keys = 30_000, InMemory = false },
        CreateRows
    );

    private const int Cells = 3;
    private const int CallersPerCell = 64;
    private const double MaxDataShare = 0.4;
    private const string Duration = "duration, s";
    private const string SlowestCall = "slowest call, ms";
    private const string KeyCount = "keys";

    // All report rows share one ID, so that --only cannot skip the shard moves on which later measurements depend.
    private static IEnumerable<Row> CreateRows(Plan plan)
    {
        const string id = "cells";
        var (one, three) = (CreateCluster("One cell", 1, plan), CreateCluster("Three cells", Cells, plan));
        var (oneClient, threeClient) = (AddClient(one), AddClient(three));
        var load = new Workload
        {
            Keys = plan.Keys,
            Clients = CallersPerCell,
            ReadFraction = 0.5,
        };
        var moves = Metric.Create<ProcessCells>("moves under load", three, (cluster, _) => GrowAsync(cluster, load));
        moves = moves with { Stage = -1, RunsOnce = true };
        yield return new Row(id, moves[Duration]);
        yield return new Row(id, moves[SlowestCall]);
        yield return Row.Check(id, moves[Sample.Failures]);
        foreach (var workload in (Workload[])[load with { ReadFraction = 1 }, load with { ReadFraction = 0 }])
        {
            var small = LoadMetrics.Run(oneClient, workload);
            var large = LoadMetrics.Run(threeClient, workload with { Clients = Cells * CallersPerCell });
            foreach (var quantity in (string[])[LoadMetrics.BusiestCpu, LoadMetrics.ServerCpu, LoadMetrics.ClientCpu])
                yield return Row.Ratio(id, large, small, quantity);
            yield return Row.Check(id, small[Sample.Failures]);
            yield return Row.Check(id, large[Sample.Failures]);
        }
        yield return Row.Ratio(id, LargestNode(three), LargestNode(one), KeyCount, max: MaxDataShare);

        static Contender AddClient(Contender cluster) => cluster.WithClient<ProcessCells>(".NET client", CreateLibrary);
    }

    private static Contender CreateCluster(string title, int cells, Plan plan) => new(title, async _ =>
        {
            var options = new ProcessClusterOptions
            {
                HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
                OnDisk = plan.InMemory != true,
                Addresses = [.. FreePorts.Udp(cells * ProcessCells.CellSize).Select(port => $"127.0.0.1:{port}")],
            };
            var cluster = new ProcessCells(options, cells);
            try
            {
                await cluster.StartAsync();
                return cluster;
            }
            catch
            {
                await cluster.DisposeAsync();
                throw;
            }
        });

    private static FirecloudLibrary CreateLibrary(ProcessCells cluster) =>
        new(
            FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
            cluster.Seeds,
            [.. Enumerable.Range(0, cluster.Nodes.Count).Select(cluster.Nodes.Node)]
        );

    // Adds cells and moves shards to them under load. Reports the maximum call latency as a measure of how long callers stalled.
    private static async Task<Sample> GrowAsync(ProcessCells cluster, Workload load)
    {
        await using var library = CreateLibrary(cluster);
        var data = new Dataset(load.Bytes);
        await Preloader.FillAsync(library, 0, load.Keys, data);
        await cluster.AddCellsAsync();
        using var window = new MeasurementWindow();
        var callers = new ClosedLoopGenerator(await library.ConnectAsync(load.Clients, data), load, window, seed: 0);
        callers.Start();
        window.Open();
        try
        {
            while (await cluster.UntilMovesFinishedAsync() is var map && ShardBalance.Plan(map, _ => true) is [var move, ..])
            {
                await cluster.StartMoveAsync(move);
                var remaining = map.GetShards(move.Source).Except(move.Shards).Count();
                await cluster.UntilCopiedAsync(move.Source * ProcessCells.CellSize, remaining, 1, TimeSpan.FromMilliseconds(100));
            }
        }
        finally
        {
            await callers.StopAsync();
        }
        window.Close();
        return new Sample
        {
            [Duration] = window.Seconds,
            [SlowestCall] = window.AllLatencies().GetMaxValue() / 1000.0,
            [Sample.Failures] = window.FailedCount,
        };
    }

    // Counts the records of every replica, including those whose shard has moved away. All records have the same size.
    private static Metric LargestNode(Contender contender)
    {
        var metric = Metric.Create<ProcessCells>("largest node", contender, async (cluster, _) =>
        {
            var nodes = Enumerable.Range(0, cluster.Nodes.Count).Select(node => cluster.UntilAsync(node, "responds", _ => true));
            return new Sample { [KeyCount] = (await Task.WhenAll(nodes)).Max(status => status.Counters["keys"]) };
        });
        return metric with { Stage = 1, RunsOnce = true };
    }
}
