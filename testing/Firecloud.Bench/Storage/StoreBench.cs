// Measures one replica's disk store with many keys: disk usage, write amplification, memory usage, open time and sync latency. A
// child process fills the store, so that the measured memory usage reflects only opening and reading the store.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using CliWrap;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Storage;

internal static class StoreBench
{
    private const int Shards = 256;
    private const int PutsPerSync = 2000;
    private const int SyncSamples = 500;

    public static Command Command()
    {
        var keys = new Option<int>("--keys")
        {
            Description = "Number of keys (1000 to 100000000).",
            DefaultValueFactory = _ => 1_000_000,
        };
        var bytes = new Option<int>("--bytes")
        {
            Description = "Value size in bytes (1 to 65536).",
            DefaultValueFactory = _ => 100,
        };
        var directory = new Option<string?>("--folder")
        {
            Description = "Data directory for the store. The directory must not exist, and it is deleted afterwards.",
        };
        var fill = new Option<bool>("--fill") { Description = "Only fill the store, without measuring it.", Hidden = true };
        keys.RequireRange(1000, 100_000_000);
        bytes.RequireRange(1, 65_536);
        var command = new Command(
            "store",
            "Measure the disk usage, memory usage, open time and sync latency of a store with many keys."
        )
        {
            keys,
            bytes,
            directory,
            fill,
        };
        command.SetAction(
            (parsed, _) =>
                RunAsync(parsed.GetValue(keys), parsed.GetValue(bytes), parsed.GetValue(directory), parsed.GetValue(fill))
        );
        return command;
    }

    private static async Task<int> RunAsync(int keys, int bytes, string? directory, bool fill)
    {
        directory ??= Path.Combine(Path.GetTempPath(), $"firecloud-bench-{Environment.ProcessId}");
        if (fill)
        {
            await FillAsync(directory, keys, bytes);
            return 0;
        }
        if (Path.Exists(directory))
        {
            await Console.Error.WriteLineAsync($"--folder {directory} already exists. Specify a directory that does not exist.");
            return 2;
        }
        try
        {
            var child = await Cli.Wrap(Environment.ProcessPath!)
                .WithArguments(Arguments(directory, keys, bytes))
                .WithStandardOutputPipe(PipeTarget.ToStream(Console.OpenStandardOutput()))
                .WithStandardErrorPipe(PipeTarget.ToStream(Console.OpenStandardError()))
                .WithValidation(CommandResultValidation.None)
                .ExecuteAsync();
            if (child.ExitCode != 0)
                return child.ExitCode;
            PrintLine($"on disk: {Mebibytes(SizeOf(directory))} MiB, {SizeOf(directory) / keys} bytes per key");
            await MeasureOpenAndReadAsync(directory, keys);
            return 0;
        }
        finally
        {
            if (Directory.Exists(directory))
                Directory.Delete(directory, recursive: true);
        }
    }

    private static List<string> Arguments(string directory, int keys, int bytes)
    {
        List<string> arguments = ["store", "--fill", "--folder", directory, "--keys", Text(keys), "--bytes", Text(bytes)];
        var program = Environment.GetCommandLineArgs()[0];
        if (Path.GetFileNameWithoutExtension(Environment.ProcessPath) == "dotnet")
            arguments.Insert(0, program);
        return arguments;
    }

    private static async Task FillAsync(string directory, int keys, int bytes)
    {
        using var store = Open(directory);
        var random = new Random(1);
        var before = WrittenBytes();
        var stopwatch = Stopwatch.StartNew();
        for (var i = 0; i < keys; i++)
        {
            Put(store, i, bytes, random, (ulong)i + 1);
            if (i % PutsPerSync == PutsPerSync - 1)
                await store.SyncAsync();
        }
        await store.SyncAsync();
        var written = WrittenBytes() - before;
        PrintLine(
            $"{keys} keys with values of {bytes} B, {PutsPerSync} per sync: {stopwatch.Elapsed.TotalSeconds:f0} s, {keys / stopwatch.Elapsed.TotalSeconds:f0}/s"
        );
        PrintLine($"written to disk: {Mebibytes(written)} MiB, write amplification {(double)written / keys / bytes:f1}");
    }

    private static async Task MeasureOpenAndReadAsync(string directory, int keys)
    {
        var (before, stopwatch) = (WorkingSetMiB(), Stopwatch.StartNew());
        using var store = Open(directory);
        PrintLine(
            $"opened a store with {store.Count} keys in {stopwatch.Elapsed.TotalMilliseconds:f0} ms; memory {WorkingSetMiB()} MiB ({before} MiB before opening)"
        );
        var random = new Random(2);
        stopwatch.Restart();
        const int reads = 50_000;
        for (var i = 0; i < reads; i++)
        {
            var key = KeyOf(random.Next(keys));
            if (!store.Get(key.Shard(Shards), key).Record.Exists)
                throw new InvalidOperationException(
                    $"Key {key} was written during the fill phase but is missing from the store."
                );
        }
        PrintLine($"random reads: {reads / stopwatch.Elapsed.TotalSeconds:f0}/s; memory {WorkingSetMiB()} MiB");
        var times = new List<double>();
        for (var i = 0; i < SyncSamples; i++)
        {
            stopwatch.Restart();
            Put(store, random.Next(keys), 100, random, (ulong)(keys + i) + 1);
            await store.SyncAsync();
            times.Add(stopwatch.Elapsed.TotalMilliseconds);
        }
        times.Sort();
        PrintLine(
            $"sync latency for one record: median {times[SyncSamples / 2]:f2} ms, p99 {times[SyncSamples * 99 / 100]:f2} ms"
        );
        stopwatch.Restart();
        for (var i = 0; i < 1000; i++)
            store.Poll();
        PrintLine($"free disk space check: {stopwatch.Elapsed.TotalMicroseconds / 1000:f1} us");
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

    private static void Put(RocksRecordStore store, int number, int bytes, Random random, ulong sequence)
    {
        var (key, value, version) = (
            KeyOf(number),
            new byte[bytes],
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

    private static long WorkingSetMiB()
    {
        using var self = Process.GetCurrentProcess();
        return Mebibytes(self.WorkingSet64);
    }

    private static long Mebibytes(long bytes) => bytes >> 20;

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);

    private static void PrintLine(string line) => Console.WriteLine(line);
}
