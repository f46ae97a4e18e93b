// The speed of a shared machine changes within seconds. Each overload run is therefore compared with two runs at the peak
// concurrency, one directly before it and one directly after it. The faster run counts, so that a slow recovery from the overload
// cannot improve the ratio.
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Fairness;

/// <summary>
/// Compares the peak goodput (successful puts per second) with the goodput under a load of ten times the cluster's capacity.
/// </summary>
internal static class OverloadBench
{
    private const string Peak = "peak";
    private const string Offered = "offered per second";
    private const string Unclear = "UNKNOWN, LOADING or no response";
    private const int OverloadFactor = 10;
    private const double MinGoodputRatio = 0.8;

    // The overload workloads keep more requests or bytes in flight than the four nodes admit, which forces refusals or
    // backpressure. Large values are not pipelined, because they would only wait in the load generator's send buffer.
    private static readonly ValueSize Small = new(
        [
            .. ((int[])[1, 4, 16, 64]).Select(depth => new Workload
            {
                Keys = 100_000,
                Clients = 64,
                Depth = depth,
            }),
        ],
        new Workload
        {
            Keys = 100_000,
            Clients = 128,
            Depth = 640,
        }
    );

    private static readonly ValueSize Large = new(
        [
            .. ((int[])[4, 8, 16, 32]).Select(clients => new Workload
            {
                Keys = 512,
                Bytes = 1 << 20,
                Clients = clients,
            }),
        ],
        new Workload
        {
            Keys = 512,
            Bytes = 1 << 20,
            Clients = 640,
        }
    );

    // The large values come last, because their compactions would slow the following runs.
    private static readonly Case[] Cases =
    [
        new("resp-100B", Small, cluster => new RespPuts(cluster)),
        new("library-100B", Small, cluster => new LibraryPuts(cluster)),
        new("resp-1MiB", Large, cluster => new RespPuts(cluster)),
        new("library-1MiB", Large, cluster => new LibraryPuts(cluster)),
    ];

    private static readonly Contender Nodes = new("Firecloud", async _ => await MultiUserCluster.StartAsync());

    public static Suite Suite { get; } =
        new(
            "overload",
            "Compare the goodput at 10 times the capacity with the peak goodput.",
            new Plan(Rounds: 2, Seconds: 5, WarmSeconds: 0),
            _ => Cases.SelectMany(CreateRows)
        );

    private static Row[] CreateRows(Case current, int stage)
    {
        var metric = Metric.Create<MultiUserCluster>(current.Name, Nodes, (cluster, time) =>
            MeasureAsync(cluster, current, time)
        );
        metric = metric with { Stage = stage };
        return
        [
            new(current.Name, metric[Sample.PerSecond], metric[Peak]) { Min = MinGoodputRatio },
            new(current.Name, metric[Offered], metric[Peak]),
            Row.Check(current.Name, metric[Unclear]),
            Row.Check(current.Name, metric[MultiUserCluster.Exits]),
        ];
    }

    private static async Task<Sample> MeasureAsync(MultiUserCluster cluster, Case current, TimeSpan time)
    {
        await using var store = current.Connect(cluster);
        var (outcomes, exits, seed) = (new OutcomeCounts(), 0, Random.Shared.Next(1 << 30));
        await RunAsync(current.Size.Candidates[1], 0.6); // Warm up.
        var rates = new Dictionary<Workload, double>();
        foreach (var candidate in current.Size.Candidates)
            rates[candidate] = (await RunAsync(candidate, 0.2)).PerSecond;
        var peak = rates.MaxBy(rate => rate.Value).Key;
        var before = (await RunAsync(peak, 0.4)).PerSecond;
        var capacity = Math.Max(1, Math.Max(before, rates[peak]));
        var load = current.Size.Overload with { Rate = OverloadFactor * capacity, IsOverload = true };
        var overload = await RunAsync(load, 1, outcomes);
        var after = (await RunAsync(peak, 0.4)).PerSecond;
        Console.WriteLine($"{current.Name}: outcomes under overload: {outcomes}");
        return new Sample
        {
            [Sample.PerSecond] = overload.PerSecond,
            [Peak] = Math.Max(before, after),
            [Offered] = overload.OfferedPerSecond,
            // A put that loses its connection has an unknown outcome too.
            [Unclear] = outcomes[OutcomeCounts.Unknown] + outcomes[OutcomeCounts.NoQuorum] + outcomes[OutcomeCounts.Closed],
            [MultiUserCluster.Exits] = exits,
            ["closed connections"] = (store as RespPuts)?.ClosedConnections ?? 0,
            ["cores of the load generator"] = overload.ClientCpu * overload.PerSecond / 1e6,
        };

        async Task<Measurement> RunAsync(Workload workload, double share, OutcomeCounts? counts = null)
        {
            var result = await LoadRun.RunAsync(store, workload, time * share / 5, time * share, seed += 1000, counts);
            exits += await cluster.RestartExitedNodesAsync();
            return result;
        }
    }

    /// <summary>The workloads for one value size.</summary>
    /// <param name="Candidates">The closed-loop workloads that are tried to find the peak goodput.</param>
    /// <param name="Overload">The open-loop workload, which allows at least ten times the concurrency of any candidate.</param>
    private sealed record ValueSize(Workload[] Candidates, Workload Overload);

    private sealed record Case(string Name, ValueSize Size, Func<MultiUserCluster, IBenchmarkStore> Connect);
}
