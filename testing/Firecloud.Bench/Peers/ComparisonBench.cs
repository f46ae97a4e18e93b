// Compares Firecloud with etcd, Redis and other stores on this machine. All stores run the same workloads in alternating order,
// and the report shows the median of several rounds.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Bench.Storage;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class ComparisonBench
{
    private const int MemoryKeys = 1_000_000;

    private static readonly Contender[] Durable =
    [
        Contender.DiskLibrary,
        Contender.DiskResp,
        Contender.Etcd,
        Contender.RedisSynced,
    ];
    private static readonly Contender[] InMemory =
    [
        Contender.MemoryLibrary,
        Contender.MemoryResp,
        Contender.RedisAsync,
        Contender.Nats,
        Contender.Garnet,
    ];
    private static readonly Contender[] Pipelined =
    [
        Contender.DiskResp,
        Contender.MemoryResp,
        Contender.RedisAsync,
        Contender.Garnet,
    ];

    // These metrics use redis-benchmark as an independent client. The load goes either to one node or to all nodes. Both cases
    // are measured on a warm cluster and on a newly started cluster.
    private static readonly Metric[] RedisBenchmarkMetrics =
    [
        .. from contender in (Contender[])[Contender.DiskOwner, Contender.DiskResp, Contender.Garnet]
        from command in (string[])["set", "get"]
        select Metric.ByRedisBenchmark(contender, command, clients: 64),
        Metric.ColdStartSets(Contender.Launched),
        Metric.ColdStartSets(Contender.LaunchedAll),
    ];
    private static readonly int[] Clients = [1, 64, 256];

    public static Command Command()
    {
        var seconds = new Option<double?>("--seconds")
        {
            Description = "Duration of each run in seconds (0.2 to 60). The default is 3, or 0.8 with --quick.",
        };
        var rounds = RunOptions.Rounds(3);
        var quick = new Option<bool>("--quick")
        {
            Description = "Measure only puts and gets, which takes less than five minutes.",
        };
        var only = new Option<string?>("--only")
        {
            Description =
                $"Comma-separated stores to measure: {string.Join(", ", Contender.All.Select(c => c.Id))}. No files are written unless --out is given.",
        };
        var directory = ReportDirectory.CreateOption();
        seconds.RequireRange(0.2, 60);
        var command = new Command("peers", "Compare Firecloud with etcd, Redis and other stores under the same workloads.")
        {
            seconds,
            rounds,
            quick,
            only,
            directory,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var isQuick = parsed.GetValue(quick);
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds) ?? (isQuick ? 0.8 : 3));
                    return RunAsync(
                        time,
                        parsed.GetValue(rounds),
                        isQuick,
                        parsed.GetValue(only),
                        parsed.GetValue(directory),
                        stop
                    );
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(
        TimeSpan time,
        int rounds,
        bool quick,
        string? only,
        string? directory,
        CancellationToken stop
    )
    {
        var clock = Stopwatch.StartNew();
        var chosen = ExternalProgram.FilterRunnable(Contender.Select(only, Contender.All), c => [c.RequiredProgram]);
        BenchmarkCase[] events =
        [
            .. (quick ? QuickCases() : QuickCases().Concat(ExtendedCases()))
                .Select(e => e with { Contenders = [.. e.Contenders.Where(chosen.Contains)] })
                .Where(e => e.Contenders.Length > 0),
        ];
        var initialSync = DiskSync.Measure();
        await using var arena = new StoreManager();
        var results = await ComparisonRunner.RunAsync(arena, events, new Plan(rounds, time), stop);
        var memory = await MeasureMemoryAsync(arena, chosen, quick);
        var figures = only is null
            ? await new MetricRunner(arena) { WarmUp = TimeSpan.FromSeconds(1) }.RunAsync(
                RedisBenchmarkMetrics,
                rounds,
                time,
                stop
            )
            : new Dictionary<Metric, List<double>>();
        var report = new ComparisonReport(
            results,
            figures,
            memory,
            string.Create(
                CultureInfo.InvariantCulture,
                $"medians of {rounds} runs of {time.TotalSeconds:0.#} s (min–max in parentheses); {DiskSync.DescribeBeforeAndAfter(initialSync)}; {ReportDirectory.Machine}"
            )
        );
        report.Print();
        if (only is null || directory is not null)
            report.Write(new ReportDirectory(directory), quick ? "quick" : "peers");
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{clock.Elapsed.TotalMinutes:f1} minutes"));
        return 0;
    }

    private static async Task<List<(Contender Contender, int Keys, double Bytes)>> MeasureMemoryAsync(
        StoreManager arena,
        IReadOnlyList<Contender> chosen,
        bool quick
    )
    {
        var memory = new List<(Contender, int, double)>();
        foreach (
            var contender in (Contender[])
                [Contender.DiskResp, Contender.Etcd, Contender.RedisSynced, Contender.MemoryResp, Contender.RedisAsync]
        )
        {
            if (!chosen.Contains(contender))
                continue;
            var peer = await arena.ActivateAsync(contender);
            var (keys, bytes) = await MemoryPerKey.MeasureAsync(
                peer,
                100_000_000,
                MemoryKeys,
                TimeSpan.FromSeconds(quick ? 4 : 40)
            );
            memory.Add((contender, keys, bytes));
        }
        return memory;
    }

    private static IEnumerable<BenchmarkCase> QuickCases()
    {
        foreach (var contenders in (Contender[][])[Durable, InMemory])
        {
            foreach (var gets in (double[])[0, 1])
            {
                foreach (var clients in Clients)
                    yield return new BenchmarkCase(new Workload { ReadFraction = gets, Clients = clients }, contenders);
            }
        }
        yield return new BenchmarkCase(new Workload { Clients = 64, Depth = 32 }, Pipelined);
    }

    private static IEnumerable<BenchmarkCase> ExtendedCases()
    {
        // NATS and Garnet are measured only with the basic put and get workloads.
        Contender[] all = [.. Durable, .. InMemory.Except([Contender.Nats, Contender.Garnet])];
        yield return new BenchmarkCase(
            new Workload
            {
                ReadFraction = 1,
                Clients = 64,
                Depth = 32,
            },
            Pipelined
        );
        foreach (var clients in Clients)
        {
            yield return new BenchmarkCase(new Workload { ReadFraction = 0.95, Clients = clients }, all);
            yield return new BenchmarkCase(new Workload { ReadFraction = 0.5, Clients = clients }, all);
            yield return new BenchmarkCase(new Workload { UseCompareAndSet = true, Clients = clients }, all);
        }
        yield return new BenchmarkCase(
            new Workload
            {
                ReadFraction = 0.95,
                Clients = 64,
                Skew = 0.99,
            },
            all
        );
        yield return new BenchmarkCase(
            new Workload
            {
                ReadFraction = 0.5,
                Clients = 64,
                Skew = 0.99,
            },
            all
        );
        yield return new BenchmarkCase(new Workload { Clients = 64, Bytes = 4096 }, all);
        yield return new BenchmarkCase(
            new Workload
            {
                ReadFraction = 1,
                Clients = 64,
                Bytes = 4096,
            },
            all
        );
        foreach (var gets in (double[])[0, 1])
            yield return new BenchmarkCase(
                new Workload
                {
                    ReadFraction = gets,
                    Clients = 64,
                    Rate = 2000,
                },
                all
            );
        foreach (var clients in (int[])[1, 64])
            yield return new BenchmarkCase(new Workload { Clients = clients }, [Contender.DistributedData, Contender.Plain]);
        yield return new BenchmarkCase(new Workload { ReadFraction = 1, Clients = 64 }, [Contender.DistributedData]);
    }
}

/// <summary>Runs a benchmark and converts a setup failure into an error message and exit code 2.</summary>
internal static class SetupErrorHandler
{
    public static async Task<int> RunAsync(Func<Task<int>> measure)
    {
        try
        {
            return await measure();
        }
        catch (SetupException e)
        {
            await Console.Error.WriteLineAsync(e.Message);
            return 2;
        }
    }
}
