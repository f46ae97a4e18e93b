using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers;

/// <summary>Measures each metric once per round, phase by phase. The order of the stores rotates between rounds.</summary>
/// <param name="stores">The manager that starts and pauses the stores.</param>
internal sealed class MetricRunner(StoreManager stores)
{
    // An idle sample is this many times as long as a run, because CPU time has a resolution of 10 ms.
    private const int IdleFactor = 5;

    private readonly Dictionary<Metric, List<double>> _measured = [];
    private readonly Stopwatch _clock = Stopwatch.StartNew();

    /// <summary>
    /// Gets the duration of the warm-up load before the first round, which lets tiered JIT compilation finish. Idle stores settle
    /// for the same duration.
    /// </summary>
    public TimeSpan WarmUp { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Gets the duration of one run in <see cref="Phase.Sustained"/>.</summary>
    public TimeSpan SustainedTime { get; init; }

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
        foreach (
            var phase in _measured.Keys.GroupBy(m => m.Phase).OrderBy(p => p.Key).TakeWhile(_ => !stop.IsCancellationRequested)
        )
        {
            if (phase.Key == Phase.Idle)
                await SampleIdleAsync([.. phase], rounds, time * IdleFactor, stop);
            else
                await AlternateAsync(
                    phase,
                    phase.Key == Phase.Once ? 1 : rounds,
                    phase.Key == Phase.Sustained ? SustainedTime : time,
                    stop
                );
        }
        return _measured;
    }

    /// <summary>Builds a table with the median, minimum and maximum of each metric.</summary>
    public static Table ToTable(IReadOnlyDictionary<Metric, List<double>> measured)
    {
        var table = new Table("metric", "store", "measured");
        foreach (var (metric, runs) in measured.Where(m => m.Value.Count > 0))
            table.Add(metric.Title, metric.Contender.Title, Spread.FromValues(runs).DisplayText);
        return table;
    }

    private async Task WarmUpAsync(Contender contender, TimeSpan time)
    {
        PrintLine($"Starting and warming up {contender.Title}");
        var peer = await stores.ActivateAsync(contender);
        await FillAsync(peer);
        var loads = _measured.Keys.Where(f => f.Contender == contender && f.Phase == Phase.Main).ToList();
        if (loads.Count == 0)
            loads = [Metric.PerSecond(contender, new Workload { Clients = 64 })];
        var duration = contender.WarmsUpQuickly ? WarmUp / 3 : WarmUp;
        var clock = Stopwatch.StartNew();
        for (var run = 0; run < loads.Count || clock.Elapsed < duration; run++)
            await loads[run % loads.Count].MeasureAsync(peer, time);
    }

    private async Task AlternateAsync(IGrouping<Phase, Metric> phase, int rounds, TimeSpan time, CancellationToken stop)
    {
        var byStore = phase.GroupBy(m => m.Contender).ToList();
        for (var round = 0; round < rounds && !stop.IsCancellationRequested; round++)
        {
            for (var i = 0; i < byStore.Count; i++)
            {
                var due = byStore[(round + i) % byStore.Count];
                var peer = await stores.ActivateAsync(due.Key);
                // Rewrite every key before measuring. After a pause, the first operation on each key needs an extra Prepare
                // round, which would distort the result. Two phases do not use these keys.
                if (!due.Key.StopsAfterEachRun && phase.Key is not (Phase.CommandLine or Phase.Sustained))
                    await FillAsync(peer);
                foreach (var metric in due)
                    Record(metric, await metric.MeasureAsync(peer, time), rounds);
                if (due.Key.StopsAfterEachRun)
                    await stores.StopAsync(due.Key);
            }
        }
    }

    // The stores are not paused between samples, because a resumed store is busy for a while.
    private async Task SampleIdleAsync(Metric[] metrics, int rounds, TimeSpan time, CancellationToken stop)
    {
        var peers = await stores.ActivateTogetherAsync(metrics.Select(m => m.Contender).Distinct());
        // Disconnect the library clients, whose heartbeats would count as idle load.
        await stores.StopAsync(Contender.DiskLibrary);
        await Task.Delay(WarmUp, CancellationToken.None);
        for (var round = 0; round < rounds && !stop.IsCancellationRequested; round++)
        {
            var values = await Task.WhenAll(metrics.Select(m => m.MeasureAsync(peers[m.Contender], time)));
            foreach (var (metric, value) in metrics.Zip(values))
                Record(metric, value, rounds);
        }
    }

    private void Record(Metric metric, double value, int rounds)
    {
        _measured[metric].Add(value);
        PrintLine($"{_measured[metric].Count}/{rounds} {metric.Contender.Title, -36} {Spread.Format(value), 9}  {metric.Title}");
    }

    private static Task<double> FillAsync(IBenchmarkStore peer) =>
        Preloader.FillAsync(peer, 0, new Workload().Keys, new Workload().Bytes);

    private void PrintLine(FormattableString line) =>
        Console.Error.WriteLine($"{_clock.Elapsed:mm\\:ss} {line.ToString(CultureInfo.InvariantCulture)}");
}
