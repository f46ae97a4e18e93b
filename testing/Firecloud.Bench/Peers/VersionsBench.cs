// VersionsBench.cs - two builds of the store side by side: whether a change made it slower. The clients are of this build for
// both.
//
// Equal processes differ by some percent from start to start, for as long as they run: the compiler decides by what it sees
// first. So both are started anew several times, and what counts is the median of the starts.
using System.CommandLine;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Pair = (string Other, Firecloud.Bench.Peers.Contender Now, Firecloud.Bench.Peers.Contender Before);

namespace Firecloud.Bench.Peers;

/// <summary>Compares this build with another commit's.</summary>
internal static class VersionsBench
{
    public static Command Command() =>
        Command(
            "versions",
            "This build beside another commit's, by turns.",
            ("before", Contender.MemoryLibrary, Contender.MemoryBefore),
            ("before", Contender.DiskLibrary, Contender.DiskBefore),
            [1, 64, 256],
            new Plan(5, TimeSpan.FromSeconds(1))
        );

    /// <summary>What it costs to be watched.</summary>
    /// <remarks>Who watches comes every five seconds, so a shorter run shows more or less than its share.</remarks>
    public static Command TelemetryCommand() =>
        Command(
            "telemetry",
            "Nodes whose metrics, traces and page are on and in use, beside the same with all of it off, by turns.",
            ("all off", Contender.MemoryWatched, Contender.MemoryLibrary),
            ("all off", Contender.DiskWatched, Contender.DiskLibrary),
            [64],
            new Plan(5, TimeSpan.FromSeconds(6), Warm: TimeSpan.FromSeconds(30))
        );

    private static Command Command(string name, string description, Pair inMemory, Pair onDisk, int[] clients, Plan usual)
    {
        var seconds = new Option<double>("--seconds")
        {
            Description = "Time of each run, 0.2 to 60.",
            DefaultValueFactory = _ => usual.Time.TotalSeconds,
        };
        var warm = new Option<double>("--warm")
        {
            Description = "Seconds of load for each after a start, which count for nothing, 0 to 600.",
            DefaultValueFactory = _ => usual.Warm.TotalSeconds,
        };
        var starts = new Option<int>("--starts")
        {
            Description = "How often both are started, 1 to 99.",
            DefaultValueFactory = _ => 5,
        };
        var rounds = new Option<int>("--rounds")
        {
            Description = "Runs of each after a start, 1 to 99.",
            DefaultValueFactory = _ => usual.Rounds,
        };
        var disk = new Option<bool>("--disk") { Description = "On disk instead of in memory." };
        seconds.Within(0.2, 60);
        warm.Within(0, 600);
        starts.Within(1, 99);
        rounds.Within(1, 99);
        var command = new Command(name, description) { seconds, warm, starts, rounds, disk };
        command.SetAction(
            (parsed, stop) =>
                Guard.RunAsync(() =>
                {
                    var pair = parsed.GetValue(disk) ? onDisk : inMemory;
                    Event[] events =
                    [
                        .. from gets in (double[])[0, 1]
                        from count in clients
                        select new Event(new Workload { Gets = gets, Clients = count }, [pair.Now, pair.Before]),
                    ];
                    var plan = new Plan(
                        parsed.GetValue(rounds),
                        TimeSpan.FromSeconds(parsed.GetValue(seconds)),
                        TimeSpan.FromSeconds(parsed.GetValue(warm))
                    );
                    return RunAsync(plan, parsed.GetValue(starts), events, pair, stop);
                })
        );
        return command;
    }

    private static async Task<int> RunAsync(Plan plan, int starts, Event[] events, Pair pair, CancellationToken stop)
    {
        var (other, now, before) = pair;
        var all = new List<Result>();
        for (var start = 0; start < starts && !stop.IsCancellationRequested; start++)
        {
            await using var arena = new Arena();
            all.AddRange(await Contest.RunAsync(arena, events, plan, stop));
        }
        var table = new Table("", "per second", other, $"to {other}", "of each start", "server CPU, µs", other, $"to {other}");
        foreach (var workload in events.Select(e => e.Workload))
        {
            Measured[] Of(Contender contender) =>
                [.. all.Where(r => r.Workload == workload && r.Contender == contender).Select(r => r.Measured)];
            IEnumerable<Measured> RunsOf(Contender contender) =>
                all.Where(r => r.Workload == workload && r.Contender == contender).SelectMany(r => r.Runs);
            var (ours, theirs) = (Of(now), Of(before));
            var (a, b) = (Measured.Median(ours), Measured.Median(theirs));
            double[] ratios = [.. ours.Zip(theirs, (x, y) => x.PerSecond / y.PerSecond).Order()];
            // The machine's speed changes from minute to minute, so what stands side by side is compared first.
            double Ratio(Func<Measured, double> figure) =>
                Spread.Of(RunsOf(now).Zip(RunsOf(before), (x, y) => figure(x) / figure(y))).Median;
            table.Add(
                RatioTable.Name(workload),
                Shown(a.PerSecond, "n0"),
                Shown(b.PerSecond, "n0"),
                Shown(Ratio(r => r.PerSecond), "f2"),
                $"{Shown(ratios[0], "f2")} to {Shown(ratios[^1], "f2")}",
                Shown(a.Cpu, "f1"),
                Shown(b.Cpu, "f1"),
                Shown(Ratio(r => r.Cpu), "f2")
            );
        }
        Console.WriteLine(table.ToText());
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"medians of {starts} starts with {plan.Rounds} runs of {plan.Time.TotalSeconds:0.#} s each; {ReportFolder.Machine}"
            )
        );
        return 0;
    }

    private static string Shown(double figure, string format) => figure.ToString(format, CultureInfo.InvariantCulture);
}
