using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;

namespace Firecloud.Bench.Targets;

/// <summary>A performance target for Firecloud.</summary>
/// <param name="Id">The ID that selects the target in the --only option. Several targets may share an ID.</param>
/// <param name="What">The description of the measured quantity.</param>
/// <param name="Wanted">The minimum or maximum acceptable value.</param>
/// <param name="Ours">The Firecloud metric that is compared with the threshold.</param>
internal sealed record Row(string Id, string What, double Wanted, Figure Ours)
{
    /// <summary>
    /// Gets the metric by which Firecloud's metric is divided in each round, or null if the target is an absolute value.
    /// </summary>
    public Figure? Theirs { get; init; }

    /// <summary>Gets a value indicating whether the threshold is an upper bound rather than a lower bound.</summary>
    public bool AtMost { get; init; }

    public IEnumerable<Figure> Figures => Theirs is null ? [Ours] : [Ours, Theirs];

    /// <summary>
    /// Returns the spread of the value or ratio over all rounds, or null if a required metric was not measured.
    /// </summary>
    public Spread? Of(IReadOnlyDictionary<Figure, List<double>> measured)
    {
        if (!measured.TryGetValue(Ours, out var ours))
            return null;
        if (Theirs is null)
            return Spread.Of(ours);
        return measured.TryGetValue(Theirs, out var theirs) ? Spread.Of(ours.Zip(theirs, (a, b) => a / b)) : null;
    }

    public bool IsMet(double figure) => AtMost ? figure <= Wanted : figure >= Wanted;
}

/// <summary>A performance target that is checked by another command.</summary>
internal sealed record Elsewhere(string What, string Wanted, string Command);

/// <summary>Defines all performance targets.</summary>
internal static class Rows
{
    private const int NewKeys = 500_000;

    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan DatagramTime = TimeSpan.FromSeconds(5);

    private static readonly Workload Puts = new() { Clients = 64 };
    private static readonly Workload Gets = new() { Clients = 64, Gets = 1 };
    private static readonly Workload Mix = new() { Clients = 64, Gets = 0.5 };
    private static readonly Workload ManyPuts = new() { Clients = 256 };
    private static readonly Workload PipelinedPuts = new() { Clients = 64, Depth = 32 };
    private static readonly Workload PipelinedGets = new()
    {
        Clients = 64,
        Depth = 32,
        Gets = 1,
    };

    private static readonly Figure EtcdPuts = Figure.PerSecond(Contender.Etcd, Puts);
    private static readonly Figure EtcdPut = Figure.PerSecond(Contender.Etcd, new Workload());
    private static readonly Figure EtcdGets = Figure.PerSecond(Contender.Etcd, Gets);

    private static readonly Figure Sets = Figure.ByRedisBenchmark(Contender.DiskOwner, "set", 64);
    private static readonly Figure Set = Figure.ByRedisBenchmark(Contender.DiskOwner, "set", 1);
    private static readonly Figure OwnerGets = Figure.ByRedisBenchmark(Contender.DiskOwner, "get", 64);
    private static readonly Figure OtherGets = Figure.ByRedisBenchmark(Contender.DiskOther, "get", 64);
    private static readonly Figure GarnetGets = Figure.ByRedisBenchmark(Contender.Garnet, "get", 64);

    private static readonly Figure InMemoryPut = Figure.P50(Contender.MemoryLibrary, new Workload());

    private static readonly Figure FirstSets = Figure.FirstSets(Contender.Launched);
    private static readonly Figure LaunchTime = new("seconds until every node has completed a put", Contender.Launched, (peer, _) =>
        ((LaunchedServers)peer).SecondsToServeAsync()
    );
    private static readonly Figure Datagrams = new(
        "failed legacy client calls in the first 5 s",
        Contender.LaunchedAll,
        (peer, _) => Task.Run(double () => DatagramCalls.Run(((LaunchedServers)peer).Addresses, DatagramTime).Failed)
    );

    private static readonly Figure Idle = new("idle CPU usage of all nodes, % of one core", Contender.DiskOwner, IdleAsync) { Once = true };
    private static readonly Figure BytesPerKey = new(
        "bytes of memory per key, all nodes",
        Contender.MemoryResp,
        async (peer, _) => (await MemoryPerKey.MeasureAsync(peer, 100_000_000, NewKeys, TimeSpan.FromMinutes(1))).Bytes
    )
    {
        Once = true,
    };

    public static readonly Row[] All =
    [
        new("set", "SET throughput (redis-benchmark -c 64, one node) relative to etcd", 5, Sets) { Theirs = EtcdPuts },
        new("redis", "SET throughput (64 clients, one node) relative to Redis with WAIT 2", 1, Figure.PerSecond(Contender.DiskOwner, Puts))
        {
            Theirs = Figure.PerSecond(Contender.RedisSynced, Puts),
        },
        new("library-set", "put throughput (client library, 256 callers) relative to etcd", 6, Figure.PerSecond(Contender.DiskLibrary, ManyPuts))
        {
            Theirs = Figure.PerSecond(Contender.Etcd, ManyPuts),
        },
        new("pipelined", "in-memory SET throughput (64 clients, pipeline depth 32) relative to Redis", 0.4, InMemory(PipelinedPuts))
        {
            Theirs = Figure.PerSecond(Contender.RedisAsync, PipelinedPuts),
        },
        new("pipelined", "in-memory GET throughput (64 clients, pipeline depth 32) relative to Redis", 0.25, InMemory(PipelinedGets))
        {
            Theirs = Figure.PerSecond(Contender.RedisAsync, PipelinedGets),
        },
        // The baseline takes two round trips, and the target allows the time of three.
        new("idle-put", "in-memory put latency relative to plain datagrams on the same path", 1.5, InMemoryPut)
        {
            Theirs = Figure.P50(Contender.Plain, new Workload()),
            AtMost = true,
        },
        // This target must precede the cold-start SET targets, which run next on the same nodes.
        new("launch", "seconds from launching four nodes until every node has completed a put", 5, LaunchTime) { AtMost = true },
        new("first", "throughput of the first 20,000 SETs after launch.sh relative to an etcd cold start", 1, FirstSets)
        {
            Theirs = Figure.FirstPuts(Contender.FreshEtcd),
        },
        new("first", "throughput of the first 20,000 SETs after launch.sh relative to warm throughput", 0.6, FirstSets) { Theirs = Sets },
        new("one-client", "SET throughput (redis-benchmark -c 1) relative to etcd", 1.3, Set) { Theirs = EtcdPut },
        new("get", "GET throughput (redis-benchmark -c 64, owner node) relative to etcd", 5, OwnerGets) { Theirs = EtcdGets },
        new("get", "GET throughput (redis-benchmark -c 64, non-owner node) relative to etcd", 5, OtherGets) { Theirs = EtcdGets },
        new("get", "GET throughput (redis-benchmark -c 64, owner node) relative to Garnet", 0.85, OwnerGets) { Theirs = GarnetGets },
        new("get", "GET throughput (redis-benchmark -c 64, non-owner node) relative to Garnet", 0.85, OtherGets) { Theirs = GarnetGets },
        new("library-get", "get throughput (client library, 64 callers) relative to etcd", 13, Figure.PerSecond(Contender.DiskLibrary, Gets))
        {
            Theirs = EtcdGets,
        },
        new("mix", "p99 get latency in a 50/50 mix (owner node) relative to a read-only load", 3, Figure.GetP99(Contender.DiskOwner, Mix))
        {
            Theirs = Figure.GetP99(Contender.DiskOwner, Gets),
            AtMost = true,
        },
        new("idle", "idle CPU usage of four nodes over 60 s, starting one minute after a load, % of one core", 4, Idle) { AtMost = true },
        new("datagrams", "failed legacy client calls in the first 5 s after launch.sh", 0, Datagrams) { AtMost = true },
        new("memory", "memory per key in bytes, total of four in-memory replicas", 900, BytesPerKey) { AtMost = true },
    ];

    public static readonly Elsewhere[] MeasuredElsewhere =
    [
        new(
            "responses decoded per get on a non-owner node",
            "at most 2",
            "dotnet test Firecloud.Tests --filter QuestionsTests"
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

    private static Figure InMemory(Workload workload) => Figure.PerSecond(Contender.MemoryResp, workload);

    private static async Task<double> IdleAsync(IPeer peer, TimeSpan time)
    {
        // Wait until the background work and JIT compilation caused by the last load have finished.
        await Task.Delay(IdleTime);
        var before = peer.Servers.Sum(s => s.CpuSeconds);
        await Task.Delay(IdleTime);
        return 100 * (peer.Servers.Sum(s => s.CpuSeconds) - before) / IdleTime.TotalSeconds;
    }
}
