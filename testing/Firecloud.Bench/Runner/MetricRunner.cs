using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>Measures the metrics in interleaved repetitions (rounds), in ascending order of their stage numbers.</summary>
internal sealed class MetricRunner(StoreManager stores, Plan plan)
{
    private readonly Dictionary<Metric, List<Sample>> _samples = [];
    private readonly Stopwatch _clock = Stopwatch.StartNew();

    /// <summary>Returns the samples of each metric that this machine can measure.</summary>
    /// <exception cref="SetupException">No metric can be measured, or a store cannot be started or preloaded.</exception>
    public async Task<IReadOnlyDictionary<Metric, List<Sample>>> RunAsync(IEnumerable<Metric> metrics, CancellationToken stop)
    {
        var byReason = metrics.Distinct().ToLookup(metric => metric.UnsupportedReason);
        foreach (var skipped in byReason.Where(group => group.Key is not null))
            PrintLine($"Some rows are not measured. {skipped.Key}");
        if (!byReason.Contains(null))
            throw new SetupException("None of the selected rows can be measured on this machine. See the messages above.");
        foreach (var stage in byReason[null].GroupBy(metric => metric.Stage).OrderBy(stage => stage.Key))
        {
            var clusters = stage.GroupBy(metric => metric.Contender.Cluster).ToList();
            foreach (var cluster in clusters)
                await PrepareAsync(cluster, stop);
            // Resuming a paused cluster takes seconds, so all metrics of one cluster run consecutively.
            var order = (stores.PausesIdleStores ? clusters.SelectMany(cluster => cluster) : stage).ToList();
            for (var round = 1; round <= plan.Rounds; round++)
            {
                foreach (var metric in order.Where(metric => round == 1 || !metric.RunsOnce))
                {
                    var sample = await MeasureAsync(metric, stop);
                    _samples[metric].Add(sample);
                    PrintLine($"{round}/{plan.Rounds} {metric.Contender.Title}: {metric.Title}: {sample}");
                }
                // Alternate which of two compared stores runs first, to cancel out drift in the machine's speed.
                order.Reverse();
            }
        }
        return _samples;
    }

    // Writes the data of one cluster's metrics, and then warms up the cluster with the same loads that are measured later.
    private async Task PrepareAsync(IGrouping<Contender, Metric> cluster, CancellationToken stop)
    {
        foreach (var metric in cluster)
        {
            _samples.Add(metric, []);
            if (metric.PrepareAsync is not null)
                await metric.PrepareAsync((IBenchmarkStore)await stores.ActivateAsync(metric.Contender));
        }
        var loads = cluster.Where(metric => !metric.RunsOnce).ToList();
        if (loads.Count == 0 || plan.WarmSeconds == 0 || cluster.Key.StopsAfterEachRun)
            return;
        PrintLine($"Warming up {cluster.Key.Title}");
        var store = await stores.ActivateAsync(loads[0].Contender);
        var compilers = new CompilerActivity((store as IServerGroup)?.Servers ?? []);
        var limit = _clock.Elapsed + TimeSpan.FromSeconds(plan.MaxWarmSeconds);
        var end = _clock.Elapsed + TimeSpan.FromSeconds(cluster.Key.WarmsUpQuickly ? plan.WarmSeconds / 5 : plan.WarmSeconds);
        var isQuiet = false;
        for (var run = 0; run < loads.Count || _clock.Elapsed < end || (!isQuiet && _clock.Elapsed < limit); run++)
        {
            await MeasureAsync(loads[run % loads.Count], stop);
            isQuiet = compilers.IsQuiet();
        }
    }

    private async Task<Sample> MeasureAsync(Metric metric, CancellationToken stop)
    {
        stop.ThrowIfCancellationRequested();
        var store = await stores.ActivateAsync(metric.Contender);
        try
        {
            return await metric.MeasureAsync(store, TimeSpan.FromSeconds(plan.Seconds));
        }
        catch (Exception e) when (!stop.IsCancellationRequested)
        {
            // An error, even during the warm-up, invalidates only the report rows that use this metric.
            PrintLine($"{metric.Contender.Title}: {metric.Title} failed: {e}");
            _samples[metric].Add([]);
            return [];
        }
        finally
        {
            if (metric.Contender.StopsAfterEachRun)
                await stores.StopAsync(metric.Contender);
        }
    }

    private void PrintLine(string line) => Console.Error.WriteLine($"{_clock.Elapsed:mm\\:ss} {line}");
}
