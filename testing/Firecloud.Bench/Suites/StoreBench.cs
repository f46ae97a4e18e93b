using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Bench.Suites;

/// <summary>Measures one replica's disk store, without a network and without a limit on the compaction rate.</summary>
internal static class StoreBench
{
    public static readonly Suite Suite = new(
        "store",
        "Measure the load rate, the disk usage, the open time and the read rate of one store with many keys.",
        new Plan(Rounds: 1, Seconds: 3, WarmSeconds: 0) { Keys = 1_000_000 },
        CreateRows
    );

    private const int Shards = 256;
    private const int PutsPerSync = 2000;
    private const string LoadRate = "keys loaded per second";
    private const string Amplification = "write amplification";
    private const string Size = "bytes on disk per key";
    private const string OpenTime = "time to open, ms";
    private const string ReadRate = "random reads per second";

    private static IEnumerable<Row> CreateRows(Plan plan)
    {
        var disk = new Contender("RocksDB store", stores =>
            Task.FromResult<IAsyncDisposable>(new DataDirectory(stores.CreateDirectory()))
        )
        {
            StopsAfterEachRun = true,
        };
        var metric = Metric.Create<DataDirectory>($"{Spread.Format(plan.Keys)} keys", disk, (directory, time) =>
            MeasureAsync(directory.Path, plan.Keys, time)
        );
        return ((string[])[LoadRate, Amplification, Size, OpenTime, ReadRate]).Select(name => new Row("store", metric[name]));
    }

    private static async Task<Sample> MeasureAsync(string directory, int keys, TimeSpan time)
    {
        var sample = await FillAsync(directory, keys);
        sample[Size] = SizeOf(directory) / (double)keys;
        var clock = Stopwatch.StartNew();
        using var store = Open(directory);
        sample[OpenTime] = clock.Elapsed.TotalMilliseconds;
        var reads = 0;
        for (clock.Restart(); clock.Elapsed < time; reads++)
        {
            var key = KeyOf(Random.Shared.Next(keys));
            if (!store.Get(key.Shard(Shards), key).Record.Exists)
                throw new InvalidOperationException($"Key {key} was written but is missing from the store.");
        }
        sample[ReadRate] = reads / clock.Elapsed.TotalSeconds;
        return sample;
    }

    private static async Task<Sample> FillAsync(string directory, int keys)
    {
        using var store = Open(directory);
        var (random, before, clock) = (new Random(1), WrittenBytes(), Stopwatch.StartNew());
        for (var i = 0; i < keys; i++)
        {
            Put(store, i, random, (ulong)i + 1);
            if (i % PutsPerSync == PutsPerSync - 1)
                await store.SyncAsync();
        }
        await store.SyncAsync();
        return new Sample
        {
            [LoadRate] = keys / clock.Elapsed.TotalSeconds,
            [Amplification] = (WrittenBytes() - before) / (double)keys / Workload.DefaultBytes,
        };
    }

    private static RocksRecordStore Open(string directory) =>
        new(
            new RocksStoreOptions
            {
                DataDirectory = directory,
                Member = 0,
                Votes = [2, 1, 1, 1],
                Shards = Shards,
                CompactionBytesPerSecond = 0,
            }
        );

    private static Key KeyOf(int number) => new($"key-{number:d9}");

    private static void Put(RocksRecordStore store, int number, Random random, ulong sequence)
    {
        var (key, value, version) = (
            KeyOf(number),
            new byte[Workload.DefaultBytes],
            new Firecloud.Protocol.Model.RecordVersion(new Ballot(1, 1, 0, 7), sequence)
        );
        random.NextBytes(value); // Random values are incompressible.
        var dedupEntry = new DedupEntry(new RequestId(9, sequence), version, Outcome.Applied, 0);
        ((IRecordStore)store).RaisePromised(key.Shard(Shards), version.Ballot);
        var record = new Record
        {
            Version = version,
            Modified = version,
            Value = value,
            RecentRequests = [dedupEntry],
        };
        store.Replace(key.Shard(Shards), key, store.GetMetadata(key.Shard(Shards), key), new StoredRecord(record, false));
    }

    // Returns the number of bytes that this process has written to disk, or 0 if the operating system does not report it.
    private static long WrittenBytes() =>
        File.Exists("/proc/self/io")
            ? long.Parse(
                File.ReadLines("/proc/self/io").First(l => l.StartsWith("write_bytes", StringComparison.Ordinal)).Split(' ')[1],
                CultureInfo.InvariantCulture
            )
            : 0;

    private static long SizeOf(string directory) =>
        Directory.GetFiles(directory).Where(f => Path.GetFileName(f) != "reserve").Sum(f => new FileInfo(f).Length);

    private sealed record DataDirectory(string Path) : IAsyncDisposable
    {
        public ValueTask DisposeAsync()
        {
            Directory.Delete(Path, recursive: true);
            return ValueTask.CompletedTask;
        }
    }
}
