// Compares Firecloud with etcd, Redis and other stores on this machine. All stores run the same workloads in alternating order,
// and the report shows the median of several rounds.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Bench.Storage;
using Firecloud.Testing;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class PeersBench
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

    // These metrics use redis-benchmark as an independent client. They cover one node and all nodes, both warm and after a cold
    // start.
    private static readonly Figure[] ByRedisBenchmark =
    [
        .. from contender in (Contender[])[Contender.DiskOwner, Contender.DiskResp, Contender.Garnet]
        from command in (string[])["set", "get"]
        select Figure.ByRedisBenchmark(contender, command, clients: 64),
        Figure.FirstSets(Contender.Launched),
        Figure.FirstSets(Contender.LaunchedAll),
    ];
    private static readonly int[] Clients = [1, 64, 256];

    public static Command Command()
    {
        var seconds = new Option<double?>("--seconds") { Description = "Duration of each run in seconds (0.2 to 60). The default is 3, or 0.8 with --quick." };
        var rounds = new Option<int>("--rounds") { Description = "Number of rounds (1 to 99).", DefaultValueFactory = _ => 3 };
        var quick = new Option<bool>("--quick") { Description = "Measure only puts and gets, which takes less than five minutes." };
        var only = new Option<string?>("--only")
        {
            Description =
                $"Comma-separated stores to measure: {string.Join(", ", Contender.All.Select(c => c.Id))}. No files are written unless --out is given.",
        };
        var folder = ReportFolder.Option();
        seconds.Within(0.2, 60);
        rounds.Within(1, 99);
        var command = new Command("peers", "Compare Firecloud with etcd, Redis and other stores under the same workloads.")
        {
            seconds,
            rounds,
            quick,
            only,
            folder,
        };
        command.SetAction(
            (parsed, stop) =>
                Guard.RunAsync(() =>
                {
                    var isQuick = parsed.GetValue(quick);
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds) ?? (isQuick ? 0.8 : 3));
                    return RunAsync(time, parsed.GetValue(rounds), isQuick, parsed.GetValue(only), parsed.GetValue(folder), stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(
        TimeSpan time,
        int rounds,
        bool quick,
        string? only,
        string? folder,
        CancellationToken stop
    )
    {
        var clock = Stopwatch.StartNew();
        var chosen = Installed.Choose(Contender.Chosen(only, Contender.All), c => [c.Needs]);
        Event[] events =
        [
            .. (quick ? Quick() : Quick().Concat(Further()))
                .Select(e => e with { Contenders = [.. e.Contenders.Where(chosen.Contains)] })
                .Where(e => e.Contenders.Length > 0),
        ];
        var before = DiskSync.Measure();
        await using var arena = new Arena();
        var results = await Contest.RunAsync(arena, events, new Plan(rounds, time), stop);
        var memory = await MemoryAsync(arena, chosen, quick);
        var figures = only is null
            ? await new Rounds(arena) { WarmUp = TimeSpan.FromSeconds(1) }.RunAsync(ByRedisBenchmark, rounds, time, stop)
            : new Dictionary<Figure, List<double>>();
        var report = new PeersReport(
            results,
            figures,
            memory,
            string.Create(
                CultureInfo.InvariantCulture,
                $"medians of {rounds} runs of {time.TotalSeconds:0.#} s (min–max in parentheses); {DiskSync.Since(before)}; {ReportFolder.Machine}"
            )
        );
        report.Print();
        if (only is null || folder is not null)
            report.Write(new ReportFolder(folder), quick ? "quick" : "peers");
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{clock.Elapsed.TotalMinutes:f1} minutes"));
        return 0;
    }

    private static async Task<List<(Contender Contender, int Keys, double Bytes)>> MemoryAsync(
        Arena arena,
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
            var peer = await arena.TurnToAsync(contender);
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

    private static IEnumerable<Event> Quick()
    {
        foreach (var contenders in (Contender[][])[Durable, InMemory])
        {
            foreach (var gets in (double[])[0, 1])
            {
                foreach (var clients in Clients)
                    yield return new Event(new Workload { Gets = gets, Clients = clients }, contenders);
            }
        }
        yield return new Event(new Workload { Clients = 64, Depth = 32 }, Pipelined);
    }

    private static IEnumerable<Event> Further()
    {
        // NATS and Garnet are measured only with the basic put and get workloads.
        Contender[] all = [.. Durable, .. InMemory.Except([Contender.Nats, Contender.Garnet])];
        yield return new Event(
            new Workload
            {
                Gets = 1,
                Clients = 64,
                Depth = 32,
            },
            Pipelined
        );
        foreach (var clients in Clients)
        {
            yield return new Event(new Workload { Gets = 0.95, Clients = clients }, all);
            yield return new Event(new Workload { Gets = 0.5, Clients = clients }, all);
            yield return new Event(new Workload { Swaps = true, Clients = clients }, all);
        }
        yield return new Event(
            new Workload
            {
                Gets = 0.95,
                Clients = 64,
                Skew = 0.99,
            },
            all
        );
        yield return new Event(
            new Workload
            {
                Gets = 0.5,
                Clients = 64,
                Skew = 0.99,
            },
            all
        );
        yield return new Event(new Workload { Clients = 64, Bytes = 4096 }, all);
        yield return new Event(
            new Workload
            {
                Gets = 1,
                Clients = 64,
                Bytes = 4096,
            },
            all
        );
        foreach (var gets in (double[])[0, 1])
            yield return new Event(
                new Workload
                {
                    Gets = gets,
                    Clients = 64,
                    Rate = 2000,
                },
                all
            );
        foreach (var clients in (int[])[1, 64])
            yield return new Event(new Workload { Clients = clients }, [Contender.DistributedData, Contender.Plain]);
        yield return new Event(new Workload { Gets = 1, Clients = 64 }, [Contender.DistributedData]);
    }
}

/// <summary>Runs a benchmark and converts a setup failure into an error message and exit code 2.</summary>
internal static class Guard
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
