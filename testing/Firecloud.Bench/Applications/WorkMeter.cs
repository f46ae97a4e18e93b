using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Applications;

/// <summary>Measures the rate of an application's work, and the growth of the servers' counters per unit of that work.</summary>
internal sealed class WorkMeter(Func<Task<Dictionary<string, double>>> readCountersAsync)
{
    public static readonly WorkMeter RateOnly = new(() => Task.FromResult(new Dictionary<string, double>()));

    /// <summary>Creates a meter that records the CPU time of the master, which is the first server in the group.</summary>
    public static WorkMeter ForMaster(IServerGroup store) =>
        new(() =>
            Task.FromResult(new Dictionary<string, double> { [LoadMetrics.MasterCpu] = 1e6 * store.Servers[0].CpuSeconds })
        );

    /// <summary>Measures a function that returns the number of jobs, requests or events that it has completed.</summary>
    public async Task<Sample> MeasureAsync(Func<Task<long>> workAsync)
    {
        var before = await readCountersAsync();
        var clock = Stopwatch.StartNew();
        var units = await workAsync();
        var sample = new Sample { [Sample.PerSecond] = units / clock.Elapsed.TotalSeconds };
        foreach (var (name, total) in await readCountersAsync())
            sample[name] = (total - before.GetValueOrDefault(name)) / units;
        return sample;
    }
}
