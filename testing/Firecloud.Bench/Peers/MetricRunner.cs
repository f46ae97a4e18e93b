using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers;

/// <summary>Measures each metric once per round. The order of the stores rotates between rounds.</summary>
/// <param name="stores">The manager that starts and pauses the stores.</param>
internal sealed class MetricRunner(StoreManager stores)
{
    private readonly Dictionary<Metric, List<double>> _measured = [];

    /// <summary>Gets the duration of the warm-up load before the first round, which lets tiered JIT compilation finish.</summary>
    public TimeSpan WarmUp { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Runs all rounds, skipping the metrics whose required programs are not installed.</summary>
    /// <param name="metrics">The metrics to measure.</param>
    /// <param name="rounds">The number of rounds.</param>
    /// <param name="time">The duration of one run.</param>
    /// <param name="stop">A token that stops the benchmark after the current round.</param>
    /// <returns>The value of each metric in each round.</returns>
    public async Task<IReadOnlyDictionary<Metric, List<double>>> RunAsync(
        IEnumerable<Metric> metrics,
        int rounds,
        TimeSpan time,
        CancellationToken stop
    )
    {
        foreach (
            var metric in ExternalProgram.FilterRunnable([.. metrics.Distinct()], f =>
                [f.RequiredProgram, f.Contender.RequiredProgram]
            )
        )
            _measured.Add(metric, []);
        // Before measuring etcd's cold start, warm up the etcd client against a separate cluster. This keeps client JIT time out
        // of the result.
        var contenders = _measured.Keys.Select(f => f.Contender).Distinct().ToList();
        foreach (var contender in contenders.Select(c => c == Contender.FreshEtcd ? Contender.Etcd : c).Distinct())
        {
            if (!contender.StopsAfterEachRun)
                await WarmUpAsync(contender, time);
        }
        for (var round = 0; round < rounds && !stop.IsCancellationRequested; round++)
        {
            for (var i = 0; i < contenders.Count; i++)
                await MeasureAsync(contenders[(round + i) % contenders.Count], once: false, time, $"{round + 1}/{rounds}");
        }
        foreach (var contender in contenders)
            await MeasureAsync(contender, once: true, time, "once");
        return _measured;
    }

    /// <summary>Builds a table with the median, minimum and maximum of each metric.</summary>
    public static Table ToTable(IReadOnlyDictionary<Metric, List<double>> measured)
    {
        var table = new Table("metric", "store", "measured");
        foreach (var (metric, runs) in measured)
            table.Add(metric.Title, metric.Contender.Title, Spread.FromValues(runs).DisplayText);
        return table;
    }

    private async Task WarmUpAsync(Contender contender, TimeSpan time)
    {
        PrintLine($"Starting and warming up {contender.Title}");
        var peer = await stores.ActivateAsync(contender);
        await FillAsync(peer);
        var loads = _measured.Keys.Where(f => f.Contender == contender && !f.IsMeasuredOnce).ToList();
        if (loads.Count == 0)
            loads = [Metric.PerSecond(contender, new Workload { Clients = 64 })];
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < WarmUp; )
        {
            foreach (var metric in loads)
                await metric.MeasureAsync(peer, time);
        }
    }

    private async Task MeasureAsync(Contender contender, bool once, TimeSpan time, string round)
    {
        var due = _measured.Where(m => m.Key.Contender == contender && m.Key.IsMeasuredOnce == once).ToList();
        if (due.Count == 0)
            return;
        var peer = await stores.ActivateAsync(contender);
        // Rewrite every key before measuring. After a pause, the first operation on each key needs an extra Prepare round, which
        // would distort the result.
        if (!contender.StopsAfterEachRun)
            await FillAsync(peer);
        foreach (var (metric, runs) in due)
        {
            runs.Add(await metric.MeasureAsync(peer, time));
            PrintLine($"{round} {contender.Title, -36} {Spread.Format(runs[^1]), 9}  {metric.Title}");
        }
        if (contender.StopsAfterEachRun)
            await stores.StopAsync(contender);
    }

    private static Task<double> FillAsync(IBenchmarkStore peer) =>
        Preloader.FillAsync(peer, 0, new Workload().Keys, new Workload().Bytes);

    private static void PrintLine(FormattableString line) => Console.Error.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
