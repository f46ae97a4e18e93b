using Firecloud.Bench.Peers;
using HdrHistogram;

namespace Firecloud.Bench.Load;

/// <summary>The measurements of one benchmark run.</summary>
/// <param name="PerSecond">The number of successful calls per second.</param>
/// <param name="P50">The median latency, in microseconds.</param>
/// <param name="P99">The 99th percentile latency, in microseconds.</param>
/// <param name="P999">The 99.9th percentile latency, in microseconds.</param>
/// <param name="Cpu">The total CPU time of all servers per call, in microseconds.</param>
/// <param name="ClientCpu">The CPU time of the load generator per call, in microseconds.</param>
/// <param name="NotDone">The number of calls that were refused, had an unknown outcome or returned a wrong result.</param>
internal readonly record struct Measured(
    double PerSecond,
    double P50,
    double P99,
    double P999,
    double Cpu,
    double ClientCpu,
    long NotDone
)
{
    /// <summary>Gets the 99th percentile latency of gets only, in microseconds.</summary>
    public double GetP99 { get; init; }

    /// <summary>Combines runs by taking the median of each metric independently. The counts of failed calls are summed.</summary>
    public static Measured Median(IReadOnlyCollection<Measured> runs)
    {
        return new Measured(
            Of(r => r.PerSecond),
            Of(r => r.P50),
            Of(r => r.P99),
            Of(r => r.P999),
            Of(r => r.Cpu),
            Of(r => r.ClientCpu),
            runs.Sum(r => r.NotDone)
        )
        {
            GetP99 = Of(r => r.GetP99),
        };

        double Of(Func<Measured, double> figure) => Spread.Of(runs.Select(figure)).Median;
    }
}

/// <summary>Runs a workload against a store and measures it.</summary>
internal static class LoadRun
{
    /// <summary>Runs a workload for the given duration, after an unmeasured warm-up.</summary>
    public static async Task<Measured> RunAsync(IPeer peer, Workload workload, TimeSpan warmUp, TimeSpan time, int seed)
    {
        var connections = await peer.ConnectAsync(workload.Clients, new Dataset(workload.Bytes));
        using var window = new Window();
        var callers =
            workload.Rate > 0
                ? (ICallers)new PacedCallers(connections, workload, window, seed)
                : new ClosedCallers(connections, workload, window, seed);
        callers.Start();
        await Task.Delay(warmUp);
        var (servers, client) = (CpuOf(peer), Environment.CpuUsage.TotalTime);
        window.Open();
        await Task.Delay(time);
        window.Close();
        (servers, client) = (CpuOf(peer) - servers, Environment.CpuUsage.TotalTime - client);
        await callers.StopAsync();
        foreach (var connection in connections)
            await connection.DisposeAsync();
        var times = window.Times();
        var count = Math.Max(1, times.TotalCount);
        return new Measured(
            times.TotalCount / window.Seconds,
            At(50),
            At(99),
            At(99.9),
            1e6 * servers / count,
            client.TotalMicroseconds / count,
            window.NotDone
        )
        {
            GetP99 = Percentile(window.GetTimes(), 99),
        };

        double At(double percent) => Percentile(times, percent);
    }

    private static double Percentile(LongHistogram times, double percent) =>
        times.TotalCount == 0 ? 0 : times.GetValueAtPercentile(percent);

    private static double CpuOf(IPeer peer) => peer.Servers.Sum(s => s.CpuSeconds);
}
