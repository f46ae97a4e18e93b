// Measures the cost of syncing a put to disk before responding. Each round measures four in-memory nodes, then four durable
// nodes, and then disk syncs alone.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Bench.Cluster;

internal static class DurableBench
{
    private const int Rounds = 5;
    private const int Stores = 4;

    private static readonly int[] Callers = [1, 16, 64];

    public static Command Command()
    {
        var seconds = RunOptions.Seconds(3, min: 1, max: 600);
        var command = new Command(
            "durable",
            "Compare put latency on four in-memory nodes and four durable nodes with the latency of one disk sync."
        )
        {
            seconds,
        };
        command.SetAction((parsed, _) => RunAsync(TimeSpan.FromSeconds(parsed.GetValue(seconds))));
        return command;
    }

    private static async Task<int> RunAsync(TimeSpan time)
    {
        var root = Directory.CreateTempSubdirectory("firecloud-bench-").FullName;
        var (memory, disk) = (
            Callers.ToDictionary(c => c, _ => new List<double>()),
            Callers.ToDictionary(c => c, _ => new List<double>())
        );
        var (singleStoreSyncMs, concurrentSyncMs) = (new List<double>(), new List<double>());
        try
        {
            for (var round = 0; round < Rounds; round++)
            {
                await MeasureAsync("memory", null, time, memory);
                await MeasureAsync("disk", Path.Combine(root, $"{round}"), time, disk);
                var stores = Enumerable.Range(0, Stores).Select(i => OpenStore(Path.Combine(root, $"{round}-{i}"))).ToArray();
                singleStoreSyncMs.Add(await MeasureSyncAsync(stores[..1], time));
                concurrentSyncMs.Add(await MeasureSyncAsync(stores, time));
                foreach (var store in stores)
                    store.Dispose();
            }
        }
        finally
        {
            Directory.Delete(root, recursive: true);
        }
        PrintLine(
            $"Sync latency: {Median(singleStoreSyncMs):f2} ms for one store, {Median(concurrentSyncMs):f2} ms for four concurrent stores"
        );
        foreach (var callers in Callers)
        {
            var sum = Median(concurrentSyncMs) + Median(memory[callers]);
            PrintLine(
                $"{callers, 3} callers: put latency {Median(memory[callers]):f2} ms in memory, {Median(disk[callers]):f2} ms on disk, which is {Median(disk[callers]) / sum:f2} times the combined latency of a disk sync and an in-memory put ({sum:f2} ms)"
            );
        }
        return 0;
    }

    private static async Task MeasureAsync(string label, string? directory, TimeSpan time, Dictionary<int, List<double>> medians)
    {
        await using var cluster = await InProcessServers.StartAsync(clients: 4, directory);
        await ClosedLoop.RunAsync(cluster.Clients, 16, 10_000, 100, time); // Warm up the cluster before measuring.
        foreach (var callers in Callers)
        {
            var result = await ClosedLoop.RunAsync(cluster.Clients, callers, 10_000, 100, time);
            medians[callers].Add(result.MedianMs);
            PrintLine(
                $"{callers, 3} callers, {label, 6}: {result.PerSecond, 8:n0} puts/s, median {result.MedianMs:f2} ms, p99 {result.P99Ms:f2} ms, {result.FailedCount} failed"
            );
        }
    }

    // Returns the median time to sync one record, in milliseconds. The stores sync concurrently, to model nodes that share a
    // disk.
    private static async Task<double> MeasureSyncAsync(RocksRecordStore[] stores, TimeSpan time)
    {
        var end = Stopwatch.GetTimestamp() + (long)(time.TotalSeconds * Stopwatch.Frequency);
        var times = await Task.WhenAll(
            stores.Select(store =>
                Task.Run(async () =>
                {
                    var durationsMs = new List<double>();
                    for (ulong i = 1; Stopwatch.GetTimestamp() < end; i++)
                    {
                        var key = new Key(string.Create(CultureInfo.InvariantCulture, $"k{i % 10_000}"));
                        var version = new Firecloud.Protocol.Model.RecordVersion(
                            new Ballot(1, 1, 0, 1),
                            (ulong)Stopwatch.GetTimestamp()
                        );
                        var clock = Stopwatch.StartNew();
                        ((IRecordStore)store).RaisePromised(key.Shard(256), version.Ballot);
                        var record = new Record
                        {
                            Version = version,
                            Modified = version,
                            Value = new byte[100],
                        };
                        store.Replace(
                            key.Shard(256),
                            key,
                            store.GetMetadata(key.Shard(256), key),
                            new StoredRecord(record, false)
                        );
                        await store.SyncAsync();
                        durationsMs.Add(clock.Elapsed.TotalMilliseconds);
                    }
                    return durationsMs;
                })
            )
        );
        return Median([.. times.SelectMany(t => t)]);
    }

    private static RocksRecordStore OpenStore(string directory) =>
        new(
            new RocksStoreOptions
            {
                DataDirectory = directory,
                Member = 0,
                Votes = [2, 1, 1, 1],
                Shards = 256,
                ScrubBytesPerSecond = 0,
            }
        );

    private static double Median(List<double> values) => values.Order().ElementAt(values.Count / 2);

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
