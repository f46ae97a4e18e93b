using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>A metric that is measured for one contender in every round.</summary>
/// <param name="Title">The display name of the metric, including its unit.</param>
/// <param name="Contender">The store that is measured.</param>
/// <param name="MeasureAsync">A function that takes one measurement, given the store and the duration of one run.</param>
internal sealed record Figure(string Title, Contender Contender, Func<IPeer, TimeSpan, Task<double>> MeasureAsync)
{
    private const int First = 20_000;

    /// <summary>
    /// Gets the external program that this metric requires in addition to the contender, or null if it requires none.
    /// </summary>
    public Installed? Needs { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the metric is too slow to repeat and is measured only once, after all rounds.
    /// </summary>
    public bool Once { get; init; }

    /// <summary>Creates a metric for the calls per second, measured with the built-in load generator.</summary>
    public static Figure PerSecond(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}, per second", m => m.PerSecond);

    /// <summary>Creates a metric for the median latency in milliseconds, measured with the built-in load generator.</summary>
    public static Figure P50(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}: p50 latency, ms", m => m.P50 / 1000);

    /// <summary>
    /// Creates a metric for the 99th percentile get latency in milliseconds, measured with the built-in load generator.
    /// </summary>
    public static Figure GetP99(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}: p99 get latency, ms", m => m.GetP99 / 1000);

    /// <summary>
    /// Creates a metric for the put throughput after a cold start, measured with 64 clients of the built-in load generator.
    /// </summary>
    public static Figure FirstPuts(Contender contender) =>
        new($"the first {First} puts, 64 clients, per second", contender, async (peer, _) =>
            First / await Filler.FillAsync(peer, 0, First, new Workload().Bytes, most: 64)
        );

    /// <summary>Creates a metric for the commands per second, measured with redis-benchmark.</summary>
    public static Figure ByRedisBenchmark(Contender contender, string command, int clients)
    {
        var benchmark = new RedisBenchmark(command, clients);
        return OfRedisBenchmark(
            $"{command.ToUpperInvariant()} by redis-benchmark -c {clients}, per second",
            contender,
            (peer, time) => benchmark.RunAsync(peer.Ports, time)
        );
    }

    /// <summary>Creates a metric for the SET throughput after a cold start, measured with redis-benchmark.</summary>
    public static Figure FirstSets(Contender contender) =>
        OfRedisBenchmark($"the first {First} SETs by redis-benchmark -c 64, per second", contender, (peer, _) =>
            new RedisBenchmark("set", clients: 64).RunAsync(peer.Ports, First)
        );

    private static Figure Of(Contender contender, Workload workload, string title, Func<Measured, double> figure) =>
        new(title, contender, async (peer, time) =>
            figure(await LoadRun.RunAsync(peer, workload, time / 4, time, Environment.TickCount))
        );

    private static Figure OfRedisBenchmark(
        string title,
        Contender contender,
        Func<IRespPeer, TimeSpan, Task<double>> measureAsync
    ) =>
        new(title, contender, (peer, time) => measureAsync((IRespPeer)peer, time))
        {
            Needs = new Installed("redis-benchmark", "redis-tools"),
        };
}
