using HdrHistogram;

namespace Firecloud.Bench.Load;

/// <summary>The measurements of one benchmark run.</summary>
/// <param name="PerSecond">The number of successful calls per second.</param>
/// <param name="P50">The median latency, in microseconds.</param>
/// <param name="Cpu">The total CPU time of all servers per call, in microseconds.</param>
/// <param name="ClientCpu">The CPU time of the load generator per call, in microseconds.</param>
/// <param name="FailedCount">The number of calls that were refused, had an unknown outcome or returned a wrong result.</param>
internal readonly record struct Measurement(double PerSecond, double P50, double Cpu, double ClientCpu, long FailedCount)
{
    /// <summary>Gets the 99th percentile latency of gets only, in microseconds.</summary>
    public double GetP99 { get; init; }
}

/// <summary>Runs a workload against a store and measures it.</summary>
internal static class LoadRun
{
    /// <summary>Runs a workload for the given duration, after an unmeasured warm-up.</summary>
    public static async Task<Measurement> RunAsync(
        IBenchmarkStore peer,
        Workload workload,
        TimeSpan warmUp,
        TimeSpan time,
        int seed
    )
    {
        var connections = await peer.ConnectAsync(workload.Clients, new Dataset(workload.Bytes));
        using var window = new MeasurementWindow();
        var callers =
            workload.Rate > 0
                ? (ILoadGenerator)new OpenLoopGenerator(connections, workload, window, seed)
                : new ClosedLoopGenerator(connections, workload, window, seed);
        callers.Start();
        await Task.Delay(warmUp);
        var (servers, client) = (GetCpuSeconds(peer), Environment.CpuUsage.TotalTime);
        window.Open();
        await Task.Delay(time);
        window.Close();
        servers = [.. GetCpuSeconds(peer).Zip(servers, (after, before) => Math.Max(0, after - before))];
        client = Environment.CpuUsage.TotalTime - client;
        await callers.StopAsync();
        foreach (var connection in connections)
            await connection.DisposeAsync();
        var times = window.AllLatencies();
        var count = Math.Max(1, times.TotalCount);
        return new Measurement(
            times.TotalCount / window.Seconds,
            Percentile(times, 50),
            1e6 * servers.Sum() / count,
            client.TotalMicroseconds / count,
            window.FailedCount
        )
        {
            GetP99 = Percentile(window.ReadLatencies(), 99),
        };
    }

    private static double Percentile(LongHistogram times, double percent) =>
        times.TotalCount == 0 ? 0 : times.GetValueAtPercentile(percent);

    private static double[] GetCpuSeconds(IBenchmarkStore peer) => [.. peer.Servers.Select(s => s.IsRunning ? s.CpuSeconds : 0)];
}
