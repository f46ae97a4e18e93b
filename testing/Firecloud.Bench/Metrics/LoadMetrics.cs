using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Metrics;

/// <summary>Creates the metrics for puts and gets.</summary>
internal static class LoadMetrics
{
    public const string P50 = "median latency, ms";
    public const string GetP99 = "p99 get latency, ms";
    public const string ServerCpu = "CPU per call of all servers, µs";
    public const string MasterCpu = "CPU per call of the master, µs";
    public const string ClientCpu = "CPU per call of the client, µs";

    public static readonly Workload Puts = new() { Clients = 64 };
    public static readonly Workload Gets = Puts with { ReadFraction = 1 };

    private const double MaxFailedFraction = 0.01;

    /// <summary>Creates a metric that runs a workload with the built-in load generator.</summary>
    public static Metric Run(Contender contender, Workload workload)
    {
        var metric = Metric.Create<IBenchmarkStore>(workload.Title, contender, (store, time) =>
            MeasureAsync(store, workload, time)
        );
        var usesDefaultKeys = workload is { Keys: Workload.DefaultKeys, Bytes: Workload.DefaultBytes };
        return usesDefaultKeys || workload.ReadFraction == 0
            ? metric
            : metric with
            {
                PrepareAsync = store => Preloader.FillAsync(store, 0, workload.Keys, workload.Bytes),
            };
    }

    /// <summary>Creates a metric for the rate and the CPU time of a command, measured with redis-benchmark.</summary>
    public static Metric RunRedisBenchmark(Contender contender, string command, int clients)
    {
        var benchmark = new RedisBenchmark(command, clients);
        var metric = Metric.Create<IRespServers>($"{command}, redis-benchmark -c {clients}", contender, async (store, time) =>
        {
            var (requestsBefore, cpuSecondsBefore) = (benchmark.Requests, store.Servers.Sum(server => server.CpuSeconds));
            var rate = await benchmark.RunAsync(store.Ports[0], store.RedisBenchmarkOptions, time);
            var cpuSeconds = store.Servers.Sum(server => server.CpuSeconds) - cpuSecondsBefore;
            return new Sample
            {
                [Sample.PerSecond] = rate,
                [ServerCpu] = 1e6 * cpuSeconds / (benchmark.Requests - requestsBefore),
            };
        });
        return metric with { UnsupportedReason = ExternalProgram.RedisTools.UnsupportedReason };
    }

    public static async Task<Sample> MeasureAsync(IBenchmarkStore store, Workload workload, TimeSpan time)
    {
        var leadIn = TimeSpan.FromSeconds(Math.Min(1, time.TotalSeconds / 4));
        var run = await LoadRun.RunAsync(store, workload, leadIn, time, Random.Shared.Next(1 << 30));
        // A store that refuses calls, for example at its quota, is not comparable.
        if (run.FailedCount > MaxFailedFraction * run.PerSecond * time.TotalSeconds)
            return new Sample { [Sample.Failures] = run.FailedCount };
        // A store that has stalled for the whole run has no latency.
        if (run.PerSecond == 0)
            return new Sample { [Sample.PerSecond] = 0, [Sample.Failures] = 0 };
        return new Sample
        {
            [Sample.PerSecond] = run.PerSecond,
            [Sample.Failures] = run.FailedCount,
            [P50] = run.P50 / 1000,
            [GetP99] = run.GetP99 / 1000,
            [ServerCpu] = run.Cpu,
            [ClientCpu] = run.ClientCpu,
        };
    }
}
