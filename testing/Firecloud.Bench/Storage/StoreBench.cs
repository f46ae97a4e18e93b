// Measures one replica's disk store with many keys: disk usage, write amplification, memory usage, open time and sync latency. A
// child process fills the store, so that the measured memory usage reflects only opening and reading the store.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using CliWrap;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Storage;

internal static class StoreBench
{
    private const int Shards = 256;
    private const int Batch = 2000;
    private const int Syncs = 500;

    public static Command Command()
    {
        var keys = new Option<int>("--keys") { Description = "Number of keys (1000 to 100000000).", DefaultValueFactory = _ => 1_000_000 };
        var bytes = new Option<int>("--bytes")
        {
            Description = "Value size in bytes (1 to 65536).",
            DefaultValueFactory = _ => 100,
        };
        var folder = new Option<string?>("--folder")
        {
            Description = "Data directory for the store. The directory must not exist, and it is deleted afterwards.",
        };
        var fill = new Option<bool>("--fill") { Description = "Only fill the store, without measuring it.", Hidden = true };
        keys.Within(1000, 100_000_000);
        bytes.Within(1, 65_536);
        var command = new Command("store", "Measure the disk usage, memory usage, open time and sync latency of a store with many keys.")
        {
            keys,
            bytes,
            folder,
            fill,
        };
        command.SetAction(
            (parsed, _) => RunAsync(parsed.GetValue(keys), parsed.GetValue(bytes), parsed.GetValue(folder), parsed.GetValue(fill))
        );
        return command;
    }

    private static async Task<int> RunAsync(int keys, int bytes, string? folder, bool fill)
    {
        folder ??= Path.Combine(Path.GetTempPath(), $"firecloud-bench-{Environment.ProcessId}");
        if (fill)
        {
            await FillAsync(folder, keys, bytes);
            return 0;
        }
        if (Path.Exists(folder))
        {
            await Console.Error.WriteLineAsync($"--folder {folder} already exists. Specify a directory that does not exist.");
            return 2;
        }
        try
        {
            var child = await Cli.Wrap(Environment.ProcessPath!)
                .WithArguments(Arguments(folder, keys, bytes))
                .WithStandardOutputPipe(PipeTarget.ToStream(Console.OpenStandardOutput()))
                .WithStandardErrorPipe(PipeTarget.ToStream(Console.OpenStandardError()))
                .WithValidation(CommandResultValidation.None)
                .ExecuteAsync();
            if (child.ExitCode != 0)
                return child.ExitCode;
            Say($"on disk: {Mebibytes(SizeOf(folder))} MiB, {SizeOf(folder) / keys} bytes per key");
            await OpenAsync(folder, keys);
            return 0;
        }
        finally
        {
            if (Directory.Exists(folder))
                Directory.Delete(folder, recursive: true);
        }
    }

    private static List<string> Arguments(string folder, int keys, int bytes)
    {
        List<string> arguments = ["store", "--fill", "--folder", folder, "--keys", Text(keys), "--bytes", Text(bytes)];
        var program = Environment.GetCommandLineArgs()[0];
        if (Path.GetFileNameWithoutExtension(Environment.ProcessPath) == "dotnet")
            arguments.Insert(0, program);
        return arguments;
    }

    private static async Task FillAsync(string folder, int keys, int bytes)
    {
        using var store = Open(folder);
        var random = new Random(1);
        var before = WrittenBytes();
        var watch = Stopwatch.StartNew();
        for (var i = 0; i < keys; i++)
        {
            Put(store, i, bytes, random, (ulong)i + 1);
            if (i % Batch == Batch - 1)
                await store.SyncAsync();
        }
        await store.SyncAsync();
        var written = WrittenBytes() - before;
        Say(
            $"{keys} keys with values of {bytes} B, {Batch} per sync: {watch.Elapsed.TotalSeconds:f0} s, {keys / watch.Elapsed.TotalSeconds:f0}/s"
        );
        Say($"written to disk: {Mebibytes(written)} MiB, write amplification {(double)written / keys / bytes:f1}");
    }

    private static async Task OpenAsync(string folder, int keys)
    {
        var (before, watch) = (Memory(), Stopwatch.StartNew());
        using var store = Open(folder);
        Say(
            $"opened a store with {store.Count} keys in {watch.Elapsed.TotalMilliseconds:f0} ms; memory {Memory()} MiB ({before} MiB before opening)"
        );
        var random = new Random(2);
        watch.Restart();
        const int reads = 50_000;
        for (var i = 0; i < reads; i++)
        {
            var key = KeyOf(random.Next(keys));
            if (!store.Get(key.Shard(Shards), key).Record.Held)
                throw new InvalidOperationException($"{key} is missing.");
        }
        Say($"random reads: {reads / watch.Elapsed.TotalSeconds:f0}/s; memory {Memory()} MiB");
        var times = new List<double>();
        for (var i = 0; i < Syncs; i++)
        {
            watch.Restart();
            Put(store, random.Next(keys), 100, random, (ulong)(keys + i) + 1);
            await store.SyncAsync();
            times.Add(watch.Elapsed.TotalMilliseconds);
        }
        times.Sort();
        Say($"sync latency for one record: median {times[Syncs / 2]:f2} ms, p99 {times[Syncs * 99 / 100]:f2} ms");
        watch.Restart();
        for (var i = 0; i < 1000; i++)
            store.Poll();
        Say($"free disk space check: {watch.Elapsed.TotalMicroseconds / 1000:f1} us");
    }

    private static RocksRecordStore Open(string folder) =>
        new(
            new RocksStoreOptions
            {
                Folder = folder,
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
            new Firecloud.Protocol.EntryVersion(new Ballot(1, 1, 0, 7), sequence)
        );
        random.NextBytes(value); // Random values are incompressible.
        var writer = new Writer(new RequestId(9, sequence), version, Outcome.Applied, 0);
        ((IRecordStore)store).RaisePromised(key.Shard(Shards), version.Ballot);
        var record = new Record
        {
            Version = version,
            Modified = version,
            Value = value,
            Writers = [writer],
        };
        store.Replace(key.Shard(Shards), key, store.GetFacts(key.Shard(Shards), key), new StoredRecord(record, false));
    }

    // Returns the number of bytes that this process has written to disk, or 0 if the operating system does not report it.
    private static long WrittenBytes() =>
        File.Exists("/proc/self/io")
            ? long.Parse(
                File.ReadLines("/proc/self/io").First(l => l.StartsWith("write_bytes", StringComparison.Ordinal)).Split(' ')[1],
                CultureInfo.InvariantCulture
            )
            : 0;

    private static long SizeOf(string folder) =>
        Directory.GetFiles(folder).Where(f => Path.GetFileName(f) != "reserve").Sum(f => new FileInfo(f).Length);

    private static long Memory()
    {
        using var self = Process.GetCurrentProcess();
        return Mebibytes(self.WorkingSet64);
    }

    private static long Mebibytes(long bytes) => bytes >> 20;

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);

    private static void Say(string line) => Console.WriteLine(line);
}
