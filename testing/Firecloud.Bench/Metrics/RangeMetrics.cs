using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Metrics;

/// <summary>Measures ordered reads by one caller, and verifies every result.</summary>
internal static class RangeMetrics
{
    public const string PrefixRead = "median read of a 5-key prefix, ms";
    public const string WatchStart = "median start of a watch, ms";
    public const string SlowestWatchStart = "slowest start of a watch, ms";
    public const string OrderedRead = "keys read in order per second";
    public const string CountCpu = "CPU time of the servers to count 100,000 keys again, ms";

    private const int WatchesPerRun = 20;
    private const int CountedKeysPerRun = 5_000_000;

    /// <summary>
    /// Creates a range-read metric that first grows the store from <paramref name="loadedKeys"/> to <paramref name="keys"/> keys.
    /// </summary>
    public static Metric Create(Contender contender, int keys, int loadedKeys = 0)
    {
        var metric = Metric.Create<IRangeStore>($"{Spread.Format(keys)} keys", contender, async (store, time) =>
            await MeasureAsync(store, contender.Title, keys, time)
        );
        return metric with { PrepareAsync = GrowAsync };

        async Task GrowAsync(IBenchmarkStore store)
        {
            var client = await ((IRangeStore)store).ConnectRangesAsync();
            await client.LoadAsync(loadedKeys, keys - loadedKeys);
        }
    }

    /// <summary>Returns the report rows that compare Firecloud with etcd for the given key count.</summary>
    public static Row[] CompareWithEtcd(Metric firecloud, Metric etcd, int keys) =>
        [
            Row.Ratio("ranges", firecloud, etcd, PrefixRead, max: 1),
            Row.Ratio("ranges", firecloud, etcd, OrderedRead, min: keys >= PrefixedKeys.BlockSize ? 1 : null),
            Row.Ratio("ranges", firecloud, etcd, CountCpu, max: keys >= PrefixedKeys.BlockSize ? 3 : null),
            Row.Ratio("ranges", firecloud, etcd, WatchStart),
            new("ranges", firecloud[SlowestWatchStart]) { Max = 100, AppliesToEveryRound = true },
        ];

    private static async Task<Sample> MeasureAsync(IRangeStore store, string storeName, int keys, TimeSpan time)
    {
        var client = await store.ConnectRangesAsync();
        var reads = new List<double>();
        for (var clock = Stopwatch.StartNew(); reads.Count == 0 || clock.Elapsed < time; )
            reads.Add((await ReadAsync(PrefixedKeys.RandomGroup(keys, Random.Shared), IRangeClient.NoLimit)).TotalMilliseconds);
        var watches = new List<double>();
        while (watches.Count < WatchesPerRun)
        {
            var group = PrefixedKeys.RandomGroup(keys, Random.Shared);
            var verifier = new RangeVerifier(storeName, group);
            watches.Add((await client.WatchAsync(group.Prefix, verifier)).TotalMilliseconds);
            verifier.Complete();
        }
        var (block, bestRate) = (PrefixedKeys.RandomBlock(keys, Random.Shared), 0.0);
        foreach (var pageSize in client.PageSizes)
            bestRate = Math.Max(bestRate, block.Count / (await ReadAsync(block, pageSize)).TotalSeconds);
        var cpuSeconds = store.Servers.Sum(server => server.CpuSeconds);
        for (var counted = 0; counted < CountedKeysPerRun; counted += block.Count)
        {
            if (await client.CountAsync(block.Prefix) != block.Count)
                throw new SetupException($"{storeName} did not count {block.Count} keys under '{block.Prefix}'.");
        }
        cpuSeconds = store.Servers.Sum(server => server.CpuSeconds) - cpuSeconds;
        return new Sample
        {
            [PrefixRead] = Spread.FromValues(reads).Median,
            [WatchStart] = Spread.FromValues(watches).Median,
            [SlowestWatchStart] = watches.Max(),
            [OrderedRead] = bestRate,
            [CountCpu] = 1000 * cpuSeconds * 100_000 / CountedKeysPerRun,
        };

        async Task<TimeSpan> ReadAsync(PrefixedKeys range, int pageSize)
        {
            var (verifier, start) = (new RangeVerifier(storeName, range), Stopwatch.GetTimestamp());
            await client.ReadAsync(range.Prefix, pageSize, verifier);
            verifier.Complete();
            return Stopwatch.GetElapsedTime(start);
        }
    }
}
