using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>
/// A part of a benchmark. The phases run in this order, and all rounds of a phase finish before the next begins.
/// </summary>
internal enum Phase
{
    /// <summary>Short runs under load. The same loads warm up the stores.</summary>
    Main,

    /// <summary>
    /// Runs with a shortened network delay. The delay is never lengthened again, because a store may remember its lowest
    /// round-trip time.
    /// </summary>
    ShortDelay,

    /// <summary>Runs of the command-line client against a store without other load.</summary>
    CommandLine,

    /// <summary>Samples of idle stores. All stores of this phase run at the same time.</summary>
    Idle,

    /// <summary>Long runs, whose data and background work would distort the earlier phases.</summary>
    Sustained,

    /// <summary>Slow measurements that are taken once instead of in every round.</summary>
    Once,
}

/// <summary>A quantity, such as throughput or latency, that is measured on one store.</summary>
/// <param name="Title">The display name of the metric, including its unit.</param>
/// <param name="Contender">The store that is measured.</param>
/// <param name="MeasureAsync">A function that takes one measurement, given the store and the duration of one run.</param>
internal sealed record Metric(string Title, Contender Contender, Func<IBenchmarkStore, TimeSpan, Task<double>> MeasureAsync)
{
    private const int ColdStartOperations = 20_000;
    private const double MaxFailedFraction = 0.01;

    private static readonly TimeSpan MaxLeadIn = TimeSpan.FromSeconds(1);

    /// <summary>Gets the external program needed to take the measurement, or null if none is needed.</summary>
    public ExternalProgram? RequiredProgram { get; private init; }

    /// <summary>Gets the phase in which the metric is measured.</summary>
    public Phase Phase { get; init; }

    /// <summary>Creates a metric for the calls per second, measured with the built-in load generator.</summary>
    public static Metric PerSecond(Contender contender, Workload workload) =>
        FromLoadRun(contender, workload, $"{RatioTable.Describe(workload)}, per second", m => m.PerSecond);

    /// <summary>Creates a metric for the median latency in milliseconds, measured with the built-in load generator.</summary>
    public static Metric P50(Contender contender, Workload workload) =>
        FromLoadRun(contender, workload, $"{RatioTable.Describe(workload)}: p50 latency, ms", m => m.P50 / 1000);

    /// <summary>
    /// Creates a metric for the 99th percentile get latency in milliseconds, measured with the built-in load generator.
    /// </summary>
    public static Metric GetP99(Contender contender, Workload workload) =>
        FromLoadRun(contender, workload, $"{RatioTable.Describe(workload)}: p99 get latency, ms", m => m.GetP99 / 1000);

    /// <summary>
    /// Creates a metric for the put throughput after a cold start, measured with 64 clients of the built-in load generator.
    /// </summary>
    public static Metric ColdStartPuts(Contender contender) =>
        new($"the first {ColdStartOperations} puts, 64 clients, per second", contender, async (peer, _) =>
            ColdStartOperations / await Preloader.FillAsync(peer, 0, ColdStartOperations, new Workload().Bytes, maxInFlight: 64)
        );

    /// <summary>Creates a metric for the commands per second, measured with redis-benchmark.</summary>
    public static Metric ByRedisBenchmark(Contender contender, string command, int clients)
    {
        var benchmark = new RedisBenchmark(command, clients);
        return FromRedisBenchmark(
            $"{command.ToUpperInvariant()} by redis-benchmark -c {clients}, per second",
            contender,
            (peer, time) => benchmark.RunAsync(peer.Ports, time)
        );
    }

    /// <summary>Creates a metric for the SET throughput after a cold start, measured with redis-benchmark.</summary>
    public static Metric ColdStartSets(Contender contender) =>
        FromRedisBenchmark($"the first {ColdStartOperations} SETs by redis-benchmark -c 64, per second", contender, (peer, _) =>
            new RedisBenchmark("set", clients: 64).RunAsync(peer.Ports, ColdStartOperations)
        );

    // The result is NaN if many calls failed, because a store that refuses calls, for example at its quota, is not comparable.
    private static Metric FromLoadRun(Contender contender, Workload workload, string title, Func<Measurement, double> selector) =>
        new(title, contender, async (peer, time) =>
        {
            var leadIn = time / 4 < MaxLeadIn ? time / 4 : MaxLeadIn;
            var run = await LoadRun.RunAsync(peer, workload, leadIn, time, Environment.TickCount);
            if (run.FailedCount < MaxFailedFraction * run.PerSecond * time.TotalSeconds)
                return selector(run);
            await Console.Error.WriteLineAsync(
                $"{contender.Title}: {title}: the run is invalid. Failed calls: {run.FailedCount}."
            );
            return double.NaN;
        });

    private static Metric FromRedisBenchmark(
        string title,
        Contender contender,
        Func<IRespStore, TimeSpan, Task<double>> measureAsync
    ) =>
        new(title, contender, (peer, time) => measureAsync((IRespStore)peer, time))
        {
            RequiredProgram = new ExternalProgram("redis-benchmark", "redis-tools"),
        };
}
