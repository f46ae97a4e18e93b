// The speed of a shared machine changes within seconds. Each overload run is therefore compared with two runs at the peak
// concurrency, one directly before it and one directly after it. The faster run counts, so that a slow recovery from the overload
// cannot improve the ratio.
using System.CommandLine;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using static System.FormattableString;

namespace Firecloud.Bench.Fairness;

/// <summary>Compares the goodput (successful puts per second) at ten times the capacity with the peak goodput.</summary>
internal static class OverloadBench
{
    private const int OverloadFactor = 10;
    private const double MinGoodputRatio = 0.8;

    // The overload limits exceed the requests and the bytes that four gateways admit, so that the nodes must refuse requests or
    // apply backpressure. A large value has its own connection, because a pipeline would only wait in the generator's buffer.
    private static readonly ValueSize Small = new(
        [
            .. ((int[])[1, 4, 16, 64]).Select(depth => new Workload
            {
                Keys = 100_000,
                Clients = 64,
                Depth = depth,
            }),
        ],
        new Workload
        {
            Keys = 100_000,
            Clients = 128,
            Depth = 640,
        }
    );

    private static readonly ValueSize Large = new(
        [
            .. ((int[])[4, 8, 16, 32]).Select(clients => new Workload
            {
                Keys = 512,
                Bytes = 1 << 20,
                Clients = clients,
            }),
        ],
        new Workload
        {
            Keys = 512,
            Bytes = 1 << 20,
            Clients = 640,
        }
    );

    // The large values come last, because their compactions would slow the following runs.
    private static readonly Case[] Cases =
    [
        new("resp-100B", Small, cluster => new RespPuts(cluster)),
        new("library-100B", Small, cluster => new LibraryPuts(cluster)),
        new("resp-1MiB", Large, cluster => new RespPuts(cluster)),
        new("library-1MiB", Large, cluster => new LibraryPuts(cluster)),
    ];

    public static Command Command()
    {
        var only = new Selection<Case>(Cases, c => c.Name);
        var seconds = RunOptions.Seconds(5, "Duration of each overload run, which is the longest kind of run", 0.5, 600);
        var rounds = RunOptions.Rounds(2, "Number of overload runs for each case");
        var command = new Command("overload", "Compare the goodput at 10 times the capacity with the peak goodput.")
        {
            only.Option,
            seconds,
            rounds,
        };
        command.SetAction(
            (parsed, _) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(only.GetSelected(parsed), TimeSpan.FromSeconds(parsed.GetValue(seconds)), parsed.GetValue(rounds))
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(Case[] cases, TimeSpan time, int rounds)
    {
        await using var cluster = await SharedCluster.StartAsync();
        var table = new Table(
            "",
            "peak/s",
            "offered : peak",
            "goodput : peak",
            "OK",
            "refused",
            "UNKNOWN",
            "NOQUORUM",
            "no response",
            "closed connections"
        );
        var targets = new List<MeasuredTarget>();
        foreach (var current in cases)
        {
            await using var store = current.Connect(cluster);
            var (results, outcomes, exits) = await MeasureAsync(cluster, store, current, time, rounds);
            var goodput = Spread.FromValues(results.Select(r => r.Peak > 0 ? r.Overload.PerSecond / r.Peak : 0));
            var (ok, unknown, noQuorum, lost) = (
                outcomes[OutcomeCounts.Ok],
                outcomes[OutcomeCounts.Unknown],
                outcomes[OutcomeCounts.NoQuorum],
                outcomes[OutcomeCounts.Closed]
            );
            long[] counts = [ok, outcomes.Total - ok - unknown - noQuorum - lost, unknown, noQuorum, lost];
            table.Add([
                current.Name,
                Spread.Format(Spread.FromValues(results.Select(r => r.Peak)).Median),
                Spread.FromValues(results.Select(r => r.Overload.OfferedPerSecond / r.Peak)).DisplayText,
                goodput.DisplayText,
                .. counts.Select(count => Spread.Format(count)),
                store is RespPuts resp ? Spread.Format(resp.ClosedConnections) : "",
            ]);
            targets.Add(new($"{current.Name}: goodput relative to the peak", goodput.Median, MinGoodputRatio, false));
            // A put that loses its connection has an unknown outcome too.
            targets.Add(new($"{current.Name}: UNKNOWN, NOQUORUM or no response", unknown + noQuorum + lost, 0));
            targets.Add(new($"{current.Name}: nodes that exited", exits, 0));
        }
        Console.WriteLine($"\n{table.ToText()}\n{MeasuredTarget.ToTable(targets).ToText()}");
        Console.WriteLine(Invariant($"{rounds} overload runs of {time.TotalSeconds:0.##} s; {ReportDirectory.Machine}"));
        return targets.Any(t => t.IsMet == false) ? 1 : 0;
    }

    private static async Task<(List<Round> Rounds, OutcomeCounts Outcomes, int Exits)> MeasureAsync(
        SharedCluster cluster,
        IBenchmarkStore store,
        Case current,
        TimeSpan time,
        int rounds
    )
    {
        var (results, outcomes, exits, seed) = (new List<Round>(), new OutcomeCounts(), 0, 0);
        await RunAsync(current.Size.Candidates[1], 0.6); // Warm up.
        var rates = new Dictionary<Workload, double>();
        foreach (var candidate in current.Size.Candidates)
            rates[candidate] = (await RunAsync(candidate, 0.2)).PerSecond;
        var peak = rates.MaxBy(rate => rate.Value).Key;
        Console.WriteLine(
            $"{current.Name}: {string.Join(", ", rates.Select(r => $"{Spread.Format(r.Value)}/s with {InFlight(r.Key)}"))}"
        );
        var before = (await RunAsync(peak, 0.4)).PerSecond;
        for (var round = 1; round <= rounds; round++)
        {
            var capacity = Math.Max(1, Math.Max(before, rates[peak]));
            var load = current.Size.Overload with { Rate = OverloadFactor * capacity, IsOverload = true };
            var overload = await RunAsync(load, 1, outcomes);
            var after = (await RunAsync(peak, 0.4)).PerSecond;
            var cores = overload.ClientCpu * overload.PerSecond / 1e6;
            results.Add(new Round(Math.Max(before, after), overload));
            Console.WriteLine(
                Invariant($"  {round}/{rounds}: peak {before:n0}/s before and {after:n0}/s after; scheduled {load.Rate:n0}/s, ")
                    + Invariant($"offered {overload.OfferedPerSecond:n0}/s with up to {InFlight(load)}; ")
                    + Invariant($"goodput {overload.PerSecond:n0}/s; generator {cores:f2} cores")
            );
            before = after;
        }
        Console.WriteLine($"  outcomes under overload: {outcomes}");
        return (results, outcomes, exits);

        async Task<Measurement> RunAsync(Workload workload, double share, OutcomeCounts? counts = null)
        {
            var result = await LoadRun.RunAsync(store, workload, time * share / 5, time * share, seed += 1000, counts);
            exits += await cluster.RestartExitedNodesAsync();
            return result;
        }
    }

    private static string InFlight(Workload workload) => Invariant($"{workload.Clients * workload.Depth:n0} in flight");

    /// <summary>The loads for one value size.</summary>
    /// <param name="Candidates">The closed loops among which the peak is searched.</param>
    /// <param name="Overload">The open loop, which allows at least ten times the concurrency of every candidate.</param>
    private sealed record ValueSize(Workload[] Candidates, Workload Overload);

    private sealed record Case(string Name, ValueSize Size, Func<SharedCluster, IBenchmarkStore> Connect);

    private sealed record Round(double Peak, Measurement Overload);
}
