// Measures how throughput and memory usage scale with the number of keys, the number of clients and the value size. Only one
// store runs at a time, because the stores would not fit in memory together with ten million keys each.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class GrowthBench
{
    private const string PutsPerSecond = "puts per second";
    private const string GetsPerSecond = "gets per second";

    private const string Table = "growth.tsv";
    private const string OverKeys = "keys";
    private const string OverClients = "clients";
    private const string OverBytes = "bytes";
    private static readonly string[] Dimensions = [OverKeys, OverClients, OverBytes];

    private static readonly int[] KeyCounts = [1_000, 10_000, 100_000, 1_000_000, 10_000_000];
    private static readonly int[] ClientCounts = [1, 2, 8, 32, 128, 512];
    private static readonly int[] Sizes = [10, 100, 1_000, 10_000, 100_000, 1 << 20];
    private static readonly Contender[] Contenders =
    [
        Contender.DiskResp,
        Contender.MemoryResp,
        Contender.Etcd,
        Contender.RedisSynced,
        Contender.RedisAsync,
    ];

    private static readonly TimeSpan RunDuration = TimeSpan.FromSeconds(1);

    /// <summary>
    /// The duration of each run when the key count is varied. A one-second run would be too short, because it could fall entirely
    /// within a background compaction.
    /// </summary>
    private static readonly TimeSpan KeyCountRunDuration = TimeSpan.FromSeconds(10);

    /// <summary>
    /// The minimum free memory. Preloading stops below this limit, so that the operating system does not kill processes.
    /// </summary>
    private const long MinFreeBytes = 4L << 30;

    public static Command Command()
    {
        var minutes = new Option<double>("--minutes")
        {
            Description =
                "Time limit in minutes for preloading each store (0.1 to 60). Key counts that are not reached in time are skipped.",
            DefaultValueFactory = _ => 4,
        };
        var only = new Option<string?>("--only")
        {
            Description = $"Comma-separated stores to measure: {string.Join(", ", Contenders.Select(c => c.Id))}.",
        };
        var over = new Option<string[]>("--over")
        {
            Description = "Dimension to vary (can be repeated). Other dimensions keep the results of the previous run.",
            DefaultValueFactory = _ => Dimensions,
        };
        over.AcceptOnlyFromAmong(Dimensions);
        var directory = ReportDirectory.CreateOption();
        minutes.RequireRange(0.1, 60);
        var command = new Command("growth", "Plot throughput and memory usage against key count, client count and value size.")
        {
            minutes,
            only,
            over,
            directory,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(
                        TimeSpan.FromMinutes(parsed.GetValue(minutes)),
                        parsed.GetValue(only),
                        parsed.GetValue(over)!,
                        parsed.GetValue(directory),
                        stop
                    )
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(
        TimeSpan preloadTimeLimit,
        string? only,
        string[] over,
        string? directory,
        CancellationToken stop
    )
    {
        var contenders = ExternalProgram.FilterRunnable(Contender.Select(only, Contenders), c => [c.RequiredProgram]);
        var report = new ReportDirectory(directory);
        var points = GrowthPoints.Read(report.Read(Table));
        foreach (var contender in contenders)
        {
            if (stop.IsCancellationRequested)
                break;
            if (over.Contains(OverKeys))
            {
                await using var arena = new StoreManager();
                await MeasureKeyCountsAsync(await arena.ActivateAsync(contender), contender, preloadTimeLimit, points);
            }
            if (over.Contains(OverClients) || over.Contains(OverBytes))
            {
                await using var arena = new StoreManager();
                await MeasureClientsAndSizesAsync(await arena.ActivateAsync(contender), contender, over, points);
            }
            Write(points, report); // Save after each store, so that a later failure does not lose these results.
        }
        return 0;
    }

    private static async Task MeasureKeyCountsAsync(
        IBenchmarkStore peer,
        Contender contender,
        TimeSpan preloadTimeLimit,
        GrowthPoints points
    )
    {
        await WarmUpAsync(peer);
        var clock = new Stopwatch();
        var filled = 0;
        foreach (var keys in KeyCounts)
        {
            const int step = 20_000;
            clock.Start();
            var reason = "time limit reached";
            while (filled < keys && clock.Elapsed < preloadTimeLimit)
            {
                var count = Math.Min(step, keys - filled);
                if (FreeBytes < MinFreeBytes)
                    reason = "not enough free memory";
                else if (await TryFillAsync(peer, filled, count, new Workload().Bytes) is { } error)
                    reason = error;
                else
                    filled += count;
                if (filled < keys && reason != "time limit reached")
                    break;
            }
            clock.Stop();
            if (filled < keys)
            {
                PrintLine(
                    $"{contender.Title}: loaded {filled:n0} keys in {clock.Elapsed.TotalMinutes:f1} minutes ({reason}); skipping the run with {keys:n0} keys"
                );
                return;
            }
            points.Add(CreatePoint("memory over keys", contender, keys, peer.Servers.Sum(s => s.ResidentBytes) / 1048576.0));
            await MeasureAsync(peer, contender, OverKeys, keys, new Workload { Keys = keys, Clients = 64 }, points);
        }
    }

    private static async Task MeasureClientsAndSizesAsync(
        IBenchmarkStore peer,
        Contender contender,
        string[] over,
        GrowthPoints points
    )
    {
        await WarmUpAsync(peer);
        await Preloader.FillAsync(peer, 0, new Workload().Keys, new Workload().Bytes);
        await WaitUntilIdleAsync(peer);
        foreach (var clients in over.Contains(OverClients) ? ClientCounts : [])
        {
            await MeasureAsync(peer, contender, OverClients, clients, new Workload { Clients = clients }, points);
        }
        foreach (var bytes in over.Contains(OverBytes) ? Sizes : [])
        {
            var keys = Math.Clamp((100 << 20) / bytes, 64, 10_000);
            if (await TryFillAsync(peer, 0, keys, bytes) is { } error)
            {
                PrintLine($"{contender.Title}: skipping the run with {bytes:n0}-byte values. {error}");
                continue;
            }
            await MeasureAsync(
                peer,
                contender,
                OverBytes,
                bytes,
                new Workload
                {
                    Keys = keys,
                    Clients = 16,
                    Bytes = bytes,
                },
                points
            );
        }
    }

    private static long FreeBytes =>
        1024
        * long.Parse(
            File.ReadLines("/proc/meminfo")
                .First(l => l.StartsWith("MemAvailable:", StringComparison.Ordinal))
                .Split(' ', StringSplitOptions.RemoveEmptyEntries)[1],
            CultureInfo.InvariantCulture
        );

    // Returns null on success, or the error message if the store rejects further writes.
    private static async Task<string?> TryFillAsync(IBenchmarkStore peer, int first, int count, int bytes)
    {
        try
        {
            await Preloader.FillAsync(peer, first, count, bytes);
            return null;
        }
        catch (SetupException e)
        {
            return e.Message;
        }
    }

    private static async Task WarmUpAsync(IBenchmarkStore peer)
    {
        var warm = new Workload
        {
            Keys = KeyCounts[0],
            Clients = 64,
            ReadFraction = 0.5,
        };
        await Preloader.FillAsync(peer, 0, warm.Keys, warm.Bytes);
        for (var round = 0; round < 3; round++)
        {
            await LoadRun.RunAsync(peer, warm, TimeSpan.Zero, 6 * RunDuration, seed: 1);
            await LoadRun.RunAsync(peer, warm with { Clients = 1 }, TimeSpan.Zero, 2 * RunDuration, seed: 1);
            await WaitUntilIdleAsync(peer);
        }
    }

    // Waits until the servers are idle. Tiered JIT compilation continues long after a load ends and would distort a single-client
    // measurement.
    private static async Task WaitUntilIdleAsync(IBenchmarkStore peer)
    {
        var clock = Stopwatch.StartNew();
        var isIdle = false;
        while (!isIdle && clock.Elapsed < 20 * RunDuration)
        {
            var before = peer.Servers.Sum(s => s.CpuSeconds);
            await Task.Delay(RunDuration);
            isIdle = peer.Servers.Sum(s => s.CpuSeconds) - before < 0.2 * RunDuration.TotalSeconds;
        }
    }

    private static async Task MeasureAsync(
        IBenchmarkStore peer,
        Contender contender,
        string over,
        int x,
        Workload workload,
        GrowthPoints points
    )
    {
        foreach (var gets in (double[])[0, 1])
        {
            var measured = await LoadRun.RunAsync(
                peer,
                workload with
                {
                    ReadFraction = gets,
                },
                RunDuration / 4,
                over == OverKeys ? KeyCountRunDuration : RunDuration,
                seed: x
            );
            var metric = gets == 0 ? PutsPerSecond : GetsPerSecond;
            PrintLine(
                $"{contender.Title, -28} {x, 10:n0} {over, -7} {measured.PerSecond, 9:n0} {metric}{(measured.FailedCount > 0 ? $", {measured.FailedCount} FAILED" : "")}"
            );
            points.Add(CreatePoint($"{metric} over {over}", contender, x, measured.PerSecond));
        }
    }

    private static GrowthPoint CreatePoint(string series, Contender contender, double x, double y) =>
        new(series, contender.Id, x, y, ReportDirectory.Commit);

    private static void Write(GrowthPoints points, ReportDirectory directory)
    {
        directory.Write(Table, points.ToTable(ReportDirectory.Machine));
        var text = new StringBuilder();
        foreach (var series in points.All.Where(p => p.Y > 0).GroupBy(p => p.Series))
        {
            var curves = series.ToLookup(p => p.Contender);
            var lines = Contenders
                .Where(c => curves.Contains(c.Id))
                .Select(c => new Line(
                    c.Title.Replace(", RESP", "", StringComparison.Ordinal),
                    [.. curves[c.Id].Select(p => (p.X, p.Y))]
                ));
            var over = series.Key.Split(" over ");
            var file = $"growth-{series.Key.Replace(' ', '-')}.svg";
            var title = string.Concat(char.ToUpperInvariant(series.Key[0]), series.Key[1..]);
            directory.Write(
                file,
                new Plot(
                    title,
                    over[1] == OverBytes ? "value size in bytes" : over[1],
                    over[0] == "memory" ? "total memory of all servers, MiB" : over[0],
                    [.. lines]
                ).ToSvg()
            );
            text.Append(CultureInfo.InvariantCulture, $"![{title}]({directory.GetRelativeLink(file)})\n");
        }
        var commits = points.All.Select(p => p.Commit).Distinct();
        text.Append(
            CultureInfo.InvariantCulture,
            $"\nLast run: {ReportDirectory.Machine}. Measured commits: {string.Join(", ", commits)}. Raw data: [growth.tsv]({directory.GetRelativeLink(Table)}).\n"
        );
        directory.UpdatePageSection("growth", text.ToString());
    }

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
