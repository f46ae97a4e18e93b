using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Peers.Delay;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Targets;

/// <summary>A performance target for Firecloud.</summary>
/// <param name="Id">The ID that selects the target in the --only option. Several targets may share an ID.</param>
/// <param name="Description">The description of the measured quantity.</param>
/// <param name="Threshold">The minimum or maximum acceptable value, or null if the value is only reported.</param>
/// <param name="Ours">The Firecloud metric that is compared with the threshold.</param>
internal sealed record PerformanceTarget(string Id, string Description, double? Threshold, Metric Ours)
{
    /// <summary>
    /// Gets the reference metric for a relative target, or null for an absolute target. A relative target compares the ratio of
    /// Firecloud's metric to this metric with the threshold.
    /// </summary>
    public Metric? Baseline { get; init; }

    /// <summary>Gets a value indicating whether the threshold is an upper bound rather than a lower bound.</summary>
    public bool IsUpperBound { get; init; }

    public IEnumerable<Metric> Metrics => Baseline is null ? [Ours] : [Ours, Baseline];

    /// <summary>
    /// Returns the median and range of the target's value over all rounds, or null if a required metric was not measured or had
    /// an invalid run.
    /// </summary>
    public Spread? Evaluate(IReadOnlyDictionary<Metric, List<double>> measured)
    {
        if (Metrics.Any(m => measured.GetValueOrDefault(m) is not { Count: > 0 } runs || runs.Any(double.IsNaN)))
            return null;
        return Spread.FromValues(Baseline is null ? measured[Ours] : measured[Ours].Zip(measured[Baseline], (a, b) => a / b));
    }

    public bool IsMet(double value) => IsUpperBound ? value <= Threshold : value >= Threshold;
}

/// <summary>A performance target that is checked outside this benchmark, by a test or a script.</summary>
internal sealed record ExternalTarget(string Description, string Threshold, string Command);

/// <summary>Defines all performance targets.</summary>
internal static class PerformanceTargets
{
    private const int NewKeys = 500_000;
    private const int CommandRuns = 3;

    private static readonly TimeSpan DatagramTime = TimeSpan.FromSeconds(5);

    private static readonly Workload Puts = new() { Clients = 64 };
    private static readonly Workload Gets = new() { Clients = 64, ReadFraction = 1 };
    private static readonly Workload Mix = new() { Clients = 64, ReadFraction = 0.5 };
    private static readonly Workload ManyPuts = new() { Clients = 256 };
    private static readonly Workload LatencyPuts = new() { Clients = 16 };

    // The clients of a closed loop can fall into lockstep with a store's batches, which hides the wait for the previous batch. At
    // a fixed rate, 64 connections are enough for latencies of more than 100 ms.
    private static readonly Workload PacedPuts = new() { Clients = 64, Rate = 500 };

    // The keys hold 1 GB, which is far more than a write buffer.
    private static readonly Workload LargePuts = new()
    {
        Clients = 64,
        Bytes = 10_000,
        Keys = 100_000,
    };
    private static readonly Workload PipelinedPuts = new() { Clients = 64, Depth = 32 };
    private static readonly Workload PipelinedGets = new()
    {
        Clients = 64,
        Depth = 32,
        ReadFraction = 1,
    };

    private static readonly Metric EtcdPuts = Metric.PerSecond(Contender.Etcd, Puts);
    private static readonly Metric EtcdPut = Metric.PerSecond(Contender.Etcd, new Workload());
    private static readonly Metric EtcdGets = Metric.PerSecond(Contender.Etcd, Gets);

    private static readonly Metric Sets = Metric.ByRedisBenchmark(Contender.DiskOwner, "set", 64);
    private static readonly Metric Set = Metric.ByRedisBenchmark(Contender.DiskOwner, "set", 1);
    private static readonly Metric OwnerGets = Metric.ByRedisBenchmark(Contender.DiskOwner, "get", 64);
    private static readonly Metric OtherGets = Metric.ByRedisBenchmark(Contender.DiskOther, "get", 64);
    private static readonly Metric GarnetGets = Metric.ByRedisBenchmark(Contender.Garnet, "get", 64);

    private static readonly Metric LibraryGets = Metric.PerSecond(Contender.DiskLibrary, Gets);
    private static readonly Metric RedisPuts = Metric.PerSecond(Contender.RedisSynced, Puts);

    private static readonly Metric DelayedPut = DelayMetrics.P50(Contender.DelayedFirecloud, LatencyPuts, Phase.Main);
    private static readonly Metric ShortDelayPut = DelayMetrics.P50(Contender.DelayedFirecloud, LatencyPuts, Phase.ShortDelay);

    private static readonly Metric InMemoryPut = Metric.P50(Contender.MemoryLibrary, new Workload());

    private static readonly Metric FirstSets = Metric.ColdStartSets(Contender.Launched);
    private static readonly Metric LaunchTime = new(
        "seconds until every node has completed a put",
        Contender.Launched,
        (peer, _) => ((LaunchedServers)peer).SecondsToServeAsync()
    );
    private static readonly Metric LegacyClientFailures = new(
        "failed legacy client calls in the first 5 s",
        Contender.LaunchedAll,
        (peer, _) => Task.Run(double () => LegacyClientLoad.Run(((LaunchedServers)peer).Addresses, DatagramTime).Failed)
    );

    private static readonly Metric BytesPerKey = new(
        "bytes of memory per key, all nodes",
        Contender.MemoryResp,
        async (peer, _) => (await MemoryPerKey.MeasureAsync(peer, 100_000_000, NewKeys, TimeSpan.FromMinutes(1))).Bytes
    )
    {
        Phase = Phase.Once,
    };

    public static readonly PerformanceTarget[] All =
    [
        new("set", "SET throughput (redis-benchmark -c 64, one node) relative to etcd", 3, Sets) { Baseline = EtcdPuts },
        new(
            "redis",
            "SET throughput (64 clients, one node) relative to Redis with WAIT 2",
            1,
            Metric.PerSecond(Contender.DiskOwner, Puts)
        )
        {
            Baseline = RedisPuts,
        },
        new(
            "library-set",
            "put throughput (client library, 256 callers) relative to etcd",
            6,
            Metric.PerSecond(Contender.DiskLibrary, ManyPuts)
        )
        {
            Baseline = Metric.PerSecond(Contender.Etcd, ManyPuts),
        },
        new(
            "pipelined",
            "in-memory SET throughput (64 clients, pipeline depth 32) relative to Redis",
            0.4,
            InMemory(PipelinedPuts)
        )
        {
            Baseline = Metric.PerSecond(Contender.RedisAsync, PipelinedPuts),
        },
        new(
            "pipelined",
            "in-memory GET throughput (64 clients, pipeline depth 32) relative to Redis",
            0.25,
            InMemory(PipelinedGets)
        )
        {
            Baseline = Metric.PerSecond(Contender.RedisAsync, PipelinedGets),
        },
        // The target for a put is the time of three network round trips. The raw UDP baseline takes two round trips, so the
        // maximum ratio is 1.5.
        new("idle-put", "in-memory put latency relative to plain datagrams on the same path", 1.5, InMemoryPut)
        {
            Baseline = Metric.P50(Contender.Plain, new Workload()),
            IsUpperBound = true,
        },
        // This target must precede the two cold-start targets below. All three use the same newly launched cluster, so running
        // the others first would inflate the measured launch time.
        new("launch", "seconds from launching four nodes until every node has completed a put", 5, LaunchTime)
        {
            IsUpperBound = true,
        },
        new("first", "throughput of the first 20,000 SETs after launch.sh relative to an etcd cold start", 1, FirstSets)
        {
            Baseline = Metric.ColdStartPuts(Contender.FreshEtcd),
        },
        new("first", "throughput of the first 20,000 SETs after launch.sh relative to warm throughput", 0.6, FirstSets)
        {
            Baseline = Sets,
        },
        new("one-client", "SET throughput (redis-benchmark -c 1) relative to etcd", 1.3, Set) { Baseline = EtcdPut },
        new("get", "GET throughput (redis-benchmark -c 64, owner node) relative to etcd", 5, OwnerGets) { Baseline = EtcdGets },
        new("get", "GET throughput (redis-benchmark -c 64, non-owner node) relative to etcd", 5, OtherGets)
        {
            Baseline = EtcdGets,
        },
        new("get", "GET throughput (redis-benchmark -c 64, owner node) relative to Garnet", 0.75, OwnerGets)
        {
            Baseline = GarnetGets,
        },
        new("get", "GET throughput (redis-benchmark -c 64, non-owner node) relative to Garnet", 0.75, OtherGets)
        {
            Baseline = GarnetGets,
        },
        new("library-get", "get throughput (client library, 64 callers) relative to etcd", 13, LibraryGets)
        {
            Baseline = EtcdGets,
        },
        new(
            "mix",
            "p99 get latency in a 50/50 mix (owner node) relative to a read-only load",
            3,
            Metric.GetP99(Contender.DiskOwner, Mix)
        )
        {
            Baseline = Metric.GetP99(Contender.DiskOwner, Gets),
            IsUpperBound = true,
        },
        new("latency", "median put latency (16 clients, 20 ms between nodes) in round trips", 1.3, DelayedPut)
        {
            Baseline = DelayMetrics.RoundTrip(Contender.DelayedFirecloud, Phase.Main),
            IsUpperBound = true,
        },
        new("latency", "median put latency (16 clients, 20 ms between nodes) relative to etcd", 1, DelayedPut)
        {
            Baseline = DelayMetrics.P50(Contender.DelayedEtcd, LatencyPuts, Phase.Main),
            IsUpperBound = true,
        },
        ReportedLatency("latency", "500 puts per second, 20 ms between nodes", PacedPuts, Phase.Main),
        ReportedLatency(
            "latency",
            "16 clients at a non-owner node or follower, 20 ms between nodes",
            LatencyPuts,
            Phase.Main,
            atFollower: true
        ),
        new("latency-1ms", "median put latency (16 clients, 1 ms between nodes) in round trips", null, ShortDelayPut)
        {
            Baseline = DelayMetrics.RoundTrip(Contender.DelayedFirecloud, Phase.ShortDelay),
        },
        new("latency-1ms", "median put latency (16 clients, 1 ms between nodes) relative to etcd", null, ShortDelayPut)
        {
            Baseline = DelayMetrics.P50(Contender.DelayedEtcd, LatencyPuts, Phase.ShortDelay),
        },
        ReportedLatency("latency-1ms", "500 puts per second, 1 ms between nodes", PacedPuts, Phase.ShortDelay),
        new(
            "large",
            "sustained throughput of 10 KB puts (64 clients, all rounds on the same data directories) relative to etcd",
            2,
            Sustained(Contender.DiskOwner)
        )
        {
            Baseline = Sustained(Contender.Etcd),
        },
        new("cli", "wall time of `firecloud get` relative to `firecloud --version`", 3, CommandTime("get", "ready"))
        {
            Baseline = CommandTime("--version"),
            IsUpperBound = true,
        },
        new("idle", "idle CPU usage of four nodes relative to etcd with four members", 1, IdleCpu(Contender.DiskOwner))
        {
            Baseline = IdleCpu(Contender.FourMemberEtcd),
            IsUpperBound = true,
        },
        new("datagrams", "failed legacy client calls in the first 5 s after launch.sh", 0, LegacyClientFailures)
        {
            IsUpperBound = true,
        },
        new("memory", "memory per key in bytes, total of four in-memory replicas", 900, BytesPerKey) { IsUpperBound = true },
    ];

    /// <summary>The rows of the README's table. A full run measures these metrics even if no target uses them.</summary>
    public static readonly (string Store, Metric Puts, Metric Gets)[] Summary =
    [
        ("Firecloud, .NET client", Metric.PerSecond(Contender.DiskLibrary, Puts), LibraryGets),
        ("Firecloud, Redis protocol", Sets, OwnerGets),
        ("etcd", EtcdPuts, EtcdGets),
        ("Redis with synced replicas", RedisPuts, Metric.PerSecond(Contender.RedisSynced, Gets)),
    ];

    public static readonly ExternalTarget[] MeasuredElsewhere =
    [
        new(
            "responses decoded per get on a non-owner node",
            "at most 2",
            "dotnet test Firecloud.Tests --filter HedgedReadsTests"
        ),
        new(
            "longest availability gap in kill-master, pause-master and master-alone",
            "at most 100 ms",
            "scripts/lab.sh kill-master pause-master master-alone"
        ),
        new(
            "bytes allocated per put, total of all nodes and the client",
            "at most 4 KiB",
            "dotnet test Firecloud.Tests --filter AllocationBudgetTests"
        ),
        new("nodes falsely suspected during ten minutes of full load", "none", "scripts/lab.sh healthy --seconds 600"),
    ];

    private static Metric InMemory(Workload workload) => Metric.PerSecond(Contender.MemoryResp, workload);

    private static Metric Sustained(Contender contender) =>
        Metric.PerSecond(contender, LargePuts) with
        {
            Phase = Phase.Sustained,
        };

    private static PerformanceTarget ReportedLatency(
        string id,
        string load,
        Workload workload,
        Phase phase,
        bool atFollower = false
    ) =>
        new(
            id,
            $"median put latency ({load}) relative to etcd",
            null,
            DelayMetrics.P50(Contender.DelayedFirecloud, workload, phase, atFollower)
        )
        {
            Baseline = DelayMetrics.P50(Contender.DelayedEtcd, workload, phase, atFollower),
        };

    private static Metric IdleCpu(Contender contender) =>
        new("idle CPU usage of all nodes, % of one core", contender, async (peer, time) =>
        {
            var (before, clock) = (peer.Servers.Sum(s => s.CpuSeconds), Stopwatch.StartNew());
            await Task.Delay(time);
            return 100 * (peer.Servers.Sum(s => s.CpuSeconds) - before) / clock.Elapsed.TotalSeconds;
        }) { Phase = Phase.Idle };

    private static Metric CommandTime(params string[] arguments) =>
        new($"wall time of `firecloud {arguments[0]}`, ms", Contender.DiskOwner, async (peer, _) =>
        {
            var command = Command.Host(arguments);
            command.Environment["FIRECLOUD_NODES"] = string.Join(' ', ((FirecloudResp)peer).Addresses);
            var times = new List<double>();
            while (times.Count < CommandRuns)
            {
                var clock = Stopwatch.StartNew();
                var result = await Command.RunAsync(command);
                times.Add(clock.Elapsed.TotalMilliseconds);
                if (result.ExitCode != 0)
                    throw new SetupException($"firecloud {string.Join(' ', arguments)} failed: {result}");
            }
            return Spread.FromValues(times).Median;
        }) { Phase = Phase.CommandLine };
}
