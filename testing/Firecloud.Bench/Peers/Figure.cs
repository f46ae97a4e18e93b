using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>Something that is measured in every round.</summary>
/// <param name="Title">What it is, with its unit.</param>
/// <param name="Contender">Of whom.</param>
/// <param name="MeasureAsync">Measures it once; the time is that of one run.</param>
internal sealed record Figure(string Title, Contender Contender, Func<IPeer, TimeSpan, Task<double>> MeasureAsync)
{
    private const int First = 20_000;

    /// <summary>Needs more than the contender does; null: nothing.</summary>
    public Installed? Needs { get; private init; }

    /// <summary>Takes so long that it is measured once, after all rounds.</summary>
    public bool Once { get; init; }

    /// <summary>Calls per second by the load's own clients.</summary>
    public static Figure PerSecond(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}, per second", m => m.PerSecond);

    /// <summary>The median of all calls, in milliseconds, by the load's own clients.</summary>
    public static Figure P50(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}: half of the calls within, ms", m => m.P50 / 1000);

    /// <summary>99th percentile of gets, in milliseconds, by the load's own clients.</summary>
    public static Figure GetP99(Contender contender, Workload workload) =>
        Of(contender, workload, $"{RatioTable.Name(workload)}: 99 % of gets within, ms", m => m.GetP99 / 1000);

    /// <summary>The first puts after a start, per second, by 64 of the load's own clients.</summary>
    public static Figure FirstPuts(Contender contender) =>
        new($"the first {First} puts, 64 clients, per second", contender, async (peer, _) =>
            First / await Filler.FillAsync(peer, 0, First, new Workload().Bytes, most: 64)
        );

    /// <summary>Commands per second by redis-benchmark.</summary>
    public static Figure ByRedisBenchmark(Contender contender, string command, int clients)
    {
        var benchmark = new RedisBenchmark(command, clients);
        return OfRedisBenchmark(
            $"{command.ToUpperInvariant()} by redis-benchmark -c {clients}, per second",
            contender,
            (peer, time) => benchmark.RunAsync(peer.Ports, time)
        );
    }

    /// <summary>The first SETs after a start, per second, by redis-benchmark.</summary>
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
