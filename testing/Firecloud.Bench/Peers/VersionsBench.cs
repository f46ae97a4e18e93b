// Runs two builds side by side to detect performance regressions. Both builds are measured with the client of the current build.
//
// Identical processes differ by a few percent from one start to the next, because the JIT compiler optimizes for the calls that
// it profiles first. The benchmark therefore restarts both builds several times and reports the median.
using System.CommandLine;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Pair = (string Other, Firecloud.Bench.Peers.Contender Now, Firecloud.Bench.Peers.Contender Before);

namespace Firecloud.Bench.Peers;

/// <summary>Compares the performance of the current build with a baseline build from another commit.</summary>
internal static class VersionsBench
{
    public static Command Command() =>
        Command(
            "versions",
            "Compare the current build with a baseline build from another commit.",
            ("before", Contender.MemoryLibrary, Contender.MemoryBaseline),
            ("before", Contender.DiskLibrary, Contender.DiskBaseline),
            [1, 64, 256],
            new Plan(5, TimeSpan.FromSeconds(1))
        );

    /// <summary>Creates the command that measures the overhead of monitoring.</summary>
    /// <remarks>Metrics are scraped every five seconds, so shorter runs overestimate or underestimate the overhead.</remarks>
    public static Command TelemetryCommand() =>
        Command(
            "telemetry",
            "Compare nodes that serve metrics, traces and the status page with nodes that have monitoring disabled.",
            ("unmonitored", Contender.MemoryMonitored, Contender.MemoryLibrary),
            ("unmonitored", Contender.DiskMonitored, Contender.DiskLibrary),
            [64],
            new Plan(5, TimeSpan.FromSeconds(6), WarmUp: TimeSpan.FromSeconds(30))
        );

    private static Command Command(string name, string description, Pair inMemory, Pair onDisk, int[] clients, Plan defaults)
    {
        var seconds = RunOptions.Seconds(defaults.Time.TotalSeconds);
        var warm = RunOptions.Warm(defaults.WarmUp.TotalSeconds, "Duration of the unmeasured warm-up after each start");
        var starts = new Option<int>("--starts")
        {
            Description = "Number of times that both clusters are started (1 to 99).",
            DefaultValueFactory = _ => 5,
        };
        var rounds = RunOptions.Rounds(defaults.Rounds, "Number of rounds after each start");
        var disk = new Option<bool>("--disk") { Description = "Use disk storage instead of in-memory storage." };
        var inserts = new Option<bool>("--inserts") { Description = "Also measure puts of new keys in random order." };
        var interleave = new Option<bool>("--interleave")
        {
            Description = "Keep both clusters running, and switch between them after every run.",
        };
        var callers = new Option<int?>("--clients") { Description = "Measure only this number of clients (1 to 1024)." };
        callers.RequireRange(1, 1024);
        starts.RequireRange(1, 99);
        var command = new Command(name, description) { seconds, warm, starts, rounds, disk, inserts, interleave, callers };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                {
                    var pair = parsed.GetValue(disk) ? onDisk : inMemory;
                    Workload[] mixes = [new(), new() { ReadFraction = 1 }, new() { InsertsNewKeys = true }];
                    int[] counts = parsed.GetValue(callers) is { } only ? [only] : clients;
                    BenchmarkCase[] events =
                    [
                        .. from mix in mixes
                        where !mix.InsertsNewKeys || parsed.GetValue(inserts)
                        from count in counts
                        select new BenchmarkCase(mix with { Clients = count }, [pair.Now, pair.Before]),
                    ];
                    var plan = new Plan(
                        parsed.GetValue(rounds),
                        TimeSpan.FromSeconds(parsed.GetValue(seconds)),
                        TimeSpan.FromSeconds(parsed.GetValue(warm))
                    );
                    return RunAsync(plan, parsed.GetValue(starts), events, pair, parsed.GetValue(interleave), stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(
        Plan plan,
        int starts,
        BenchmarkCase[] events,
        Pair pair,
        bool interleave,
        CancellationToken stop
    )
    {
        var (other, now, before) = pair;
        var all = new List<Result>();
        for (var start = 0; start < starts && !stop.IsCancellationRequested; start++)
        {
            await using var arena = new StoreManager { PausesIdleStores = !interleave };
            all.AddRange(
                interleave
                    ? await ComparisonRunner.RunInterleavedAsync(arena, events, plan, stop)
                    : await ComparisonRunner.RunAsync(arena, events, plan, stop)
            );
        }
        var table = new Table(
            "",
            "ops/s",
            other,
            $"ratio to {other}",
            "range over starts",
            "server CPU, µs",
            other,
            $"ratio to {other}"
        );
        foreach (var workload in events.Select(e => e.Workload))
        {
            Measurement[] MediansOf(Contender contender) =>
                [.. all.Where(r => r.Workload == workload && r.Contender == contender).Select(r => r.Median)];
            IEnumerable<Measurement> RunsOf(Contender contender) =>
                all.Where(r => r.Workload == workload && r.Contender == contender).SelectMany(r => r.Runs);
            var (ours, theirs) = (MediansOf(now), MediansOf(before));
            var (a, b) = (Measurement.Median(ours), Measurement.Median(theirs));
            double[] ratios = [.. ours.Zip(theirs, (x, y) => x.PerSecond / y.PerSecond).Order()];
            // The machine's speed varies from minute to minute. Compare the two builds within each round, then take the median of
            // those ratios.
            double Ratio(Func<Measurement, double> figure) =>
                Spread.FromValues(RunsOf(now).Zip(RunsOf(before), (x, y) => figure(x) / figure(y))).Median;
            table.Add(
                RatioTable.Describe(workload),
                Format(a.PerSecond, "n0"),
                Format(b.PerSecond, "n0"),
                Format(Ratio(r => r.PerSecond), "f2"),
                $"{Format(ratios[0], "f2")} to {Format(ratios[^1], "f2")}",
                Format(a.Cpu, "f1"),
                Format(b.Cpu, "f1"),
                Format(Ratio(r => r.Cpu), "f2")
            );
        }
        Console.WriteLine(table.ToText());
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"medians of {starts} starts with {plan.Rounds} runs of {plan.Time.TotalSeconds:0.##} s each; {ReportDirectory.Machine}"
            )
        );
        return 0;
    }

    private static string Format(double value, string format) => value.ToString(format, CultureInfo.InvariantCulture);
}
