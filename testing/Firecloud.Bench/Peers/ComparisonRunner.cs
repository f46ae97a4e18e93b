using System.Globalization;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>A workload and the stores to run it against.</summary>
internal sealed record BenchmarkCase(Workload Workload, Contender[] Contenders);

/// <summary>The number and duration of benchmark runs.</summary>
/// <param name="Rounds">The number of rounds. The median of the rounds is reported.</param>
/// <param name="Time">The duration of one run.</param>
/// <param name="WarmUp">The duration of the unmeasured warm-up after a store starts.</param>
internal sealed record Plan(int Rounds, TimeSpan Time, TimeSpan WarmUp)
{
    public Plan(int rounds, TimeSpan time)
        : this(rounds, time, TimeSpan.FromSeconds(3)) { }
}

/// <summary>The results of one store for one workload.</summary>
/// <param name="Workload">The workload that was run.</param>
/// <param name="Contender">The store that was measured.</param>
/// <param name="Runs">The measurement of each round.</param>
internal sealed record Result(Workload Workload, Contender Contender, Measurement[] Runs)
{
    /// <summary>Gets the median of each metric over all rounds.</summary>
    public Measurement Median { get; } = Measurement.Median(Runs);

    public Spread PerSecond => Spread.FromValues(Runs.Select(r => r.PerSecond));
}

/// <summary>
/// Runs the same workloads against several stores. Each round runs all workloads on every store, and the order of the stores
/// rotates between rounds.
/// </summary>
internal static class ComparisonRunner
{
    /// <summary>Runs all rounds and returns the results.</summary>
    /// <param name="stores">The manager that starts and pauses the stores.</param>
    /// <param name="cases">The workloads, each with the stores to run it against.</param>
    /// <param name="plan">The number and duration of the runs.</param>
    /// <param name="stop">A token that stops the benchmark after the current round.</param>
    public static async Task<List<Result>> RunAsync(
        StoreManager stores,
        IReadOnlyList<BenchmarkCase> cases,
        Plan plan,
        CancellationToken stop = default
    )
    {
        await PrepareAsync(stores, cases, plan.WarmUp);
        var runs = new Dictionary<(Workload, Contender), List<Measurement>>();
        Contender[] contenders = [.. cases.SelectMany(e => e.Contenders).Distinct()];
        for (var round = 0; round < plan.Rounds && !stop.IsCancellationRequested; round++)
        {
            for (var i = 0; i < contenders.Length; i++)
            {
                var contender = contenders[(round + i) % contenders.Length];
                // Preload the store each time it is resumed, so that every round starts in the same state. Otherwise Firecloud
                // would need an extra round trip (the Paxos Prepare phase) for each key after the pause.
                if (!contender.StopsAfterEachRun)
                    await FillAsync(await stores.ActivateAsync(contender), contender, cases);
                foreach (var (workload, _) in cases.Where(e => e.Contenders.Contains(contender)))
                {
                    var measured = await RunAsync(stores, contender, workload, plan.Time, round);
                    if (!runs.TryGetValue((workload, contender), out var list))
                        runs.Add((workload, contender), list = []);
                    list.Add(measured);
                    PrintRun(round, plan, workload, contender, measured);
                }
            }
        }
        return [.. cases.SelectMany(e => e.Contenders.Select(c => new Result(e.Workload, c, [.. runs[(e.Workload, c)]])))];
    }

    /// <summary>
    /// Runs all rounds of one workload before the next workload, so that the runs that are compared follow each other directly.
    /// The stores are preloaded only once, so <see cref="StoreManager.PausesIdleStores"/> must be false.
    /// </summary>
    public static async Task<List<Result>> RunInterleavedAsync(
        StoreManager stores,
        IReadOnlyList<BenchmarkCase> cases,
        Plan plan,
        CancellationToken stop
    )
    {
        await PrepareAsync(stores, cases, plan.WarmUp);
        var results = new List<Result>();
        foreach (var (workload, contenders) in cases)
        {
            var runs = contenders.ToDictionary(c => c, _ => new List<Measurement>());
            for (var round = 0; round < plan.Rounds; round++)
            {
                stop.ThrowIfCancellationRequested();
                for (var i = 0; i < contenders.Length; i++)
                {
                    var contender = contenders[(round + i) % contenders.Length];
                    runs[contender].Add(await RunAsync(stores, contender, workload, plan.Time, round));
                    PrintRun(round, plan, workload, contender, runs[contender][^1]);
                }
            }
            results.AddRange(contenders.Select(c => new Result(workload, c, [.. runs[c]])));
        }
        return results;
    }

    private static async Task<Measurement> RunAsync(
        StoreManager stores,
        Contender contender,
        Workload workload,
        TimeSpan time,
        int round
    )
    {
        var peer = await stores.ActivateAsync(contender);
        if (contender.StopsAfterEachRun && (workload.ReadFraction > 0 || workload.UseCompareAndSet))
            await Preloader.FillAsync(peer, 0, workload.Keys, workload.Bytes);
        var measured = await LoadRun.RunAsync(peer, workload, time / 4, time, seed: 1000 * round);
        if (contender.StopsAfterEachRun)
            await stores.StopAsync(contender);
        return measured;
    }

    // Starts and preloads every store, then runs an unmeasured read and write load to trigger JIT compilation.
    private static async Task PrepareAsync(StoreManager stores, IReadOnlyList<BenchmarkCase> cases, TimeSpan time)
    {
        foreach (var contender in cases.SelectMany(e => e.Contenders).Distinct())
        {
            PrintLine($"Starting and preloading {contender.Title}");
            await FillAsync(await stores.ActivateAsync(contender), contender, cases);
        }
        foreach (var contender in cases.SelectMany(e => e.Contenders).Distinct())
        {
            foreach (var gets in (double[])[0, 1])
            {
                var warm = new Workload { ReadFraction = gets, Clients = 64 };
                await LoadRun.RunAsync(await stores.ActivateAsync(contender), warm, TimeSpan.Zero, time / 2, seed: 1);
            }
            if (contender.StopsAfterEachRun)
                await stores.StopAsync(contender);
        }
    }

    private static async Task FillAsync(IBenchmarkStore peer, Contender contender, IReadOnlyList<BenchmarkCase> cases)
    {
        foreach (var size in cases.Where(e => e.Contenders.Contains(contender)).GroupBy(e => e.Workload.Bytes))
            await Preloader.FillAsync(peer, 0, size.Max(e => e.Workload.Keys), size.Key);
    }

    private static void PrintRun(int round, Plan plan, Workload workload, Contender contender, Measurement measured) =>
        PrintLine(
            $"{round + 1}/{plan.Rounds} {workload.Mix, 6} x{workload.Depth, -2} {workload.Clients, 3} clients {contender.Title, -28} {measured.PerSecond, 9:n0}/s  p50 {measured.P50 / 1000, 7:f2}  p99 {measured.P99 / 1000, 7:f2} ms  CPU {measured.Cpu, 6:f0} + {measured.ClientCpu, 3:f0} us{(measured.FailedCount > 0 ? $"  {measured.FailedCount} FAILED" : "")}"
        );

    private static void PrintLine(FormattableString line) => Console.Error.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
