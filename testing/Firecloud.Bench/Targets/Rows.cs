using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;

namespace Firecloud.Bench.Targets;

/// <summary>One thing that Firecloud is to reach.</summary>
/// <param name="Id">By which it is asked for; several rows may share one.</param>
/// <param name="What">What is measured.</param>
/// <param name="Wanted">At least, or at most.</param>
/// <param name="Ours">The figure that counts.</param>
internal sealed record Row(string Id, string What, double Wanted, Figure Ours)
{
    /// <summary>What the figure is divided by, round by round; null: it counts as it is.</summary>
    public Figure? Theirs { get; init; }

    /// <summary>The figure is not to be above what is wanted; else not below.</summary>
    public bool AtMost { get; init; }

    public IEnumerable<Figure> Figures => Theirs is null ? [Ours] : [Ours, Theirs];

    /// <summary>The figure, round by round, or what it is to theirs; null where one was not measured.</summary>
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

/// <summary>A target that another command measures.</summary>
internal sealed record Elsewhere(string What, string Wanted, string Command);

/// <summary>All targets.</summary>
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
    private static readonly Figure LaunchTime = new("seconds until each node has answered a put", Contender.Launched, (peer, _) =>
        ((LaunchedServers)peer).SecondsToServeAsync()
    );
    private static readonly Figure Datagrams = new(
        "calls of the original's client that failed in its first 5 s",
        Contender.LaunchedAll,
        (peer, _) => Task.Run(double () => DatagramCalls.Run(((LaunchedServers)peer).Addresses, DatagramTime).Failed)
    );

    private static readonly Figure Idle = new("idle: % of one core, all nodes", Contender.DiskOwner, IdleAsync) { Once = true };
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
        new("set", "SET by redis-benchmark -c 64, one node, to etcd's puts", 5, Sets) { Theirs = EtcdPuts },
        new("redis", "SET, 64 clients, one node, to Redis' with WAIT 2", 1, Figure.PerSecond(Contender.DiskOwner, Puts))
        {
            Theirs = Figure.PerSecond(Contender.RedisSynced, Puts),
        },
        new("library-set", "SET by the library, 256 callers, to etcd's", 6, Figure.PerSecond(Contender.DiskLibrary, ManyPuts))
        {
            Theirs = Figure.PerSecond(Contender.Etcd, ManyPuts),
        },
        new("pipelined", "SET in memory, pipelined by 32, 64 clients, to Redis'", 0.4, InMemory(PipelinedPuts))
        {
            Theirs = Figure.PerSecond(Contender.RedisAsync, PipelinedPuts),
        },
        new("pipelined", "GET, the same", 0.25, InMemory(PipelinedGets))
        {
            Theirs = Figure.PerSecond(Contender.RedisAsync, PipelinedGets),
        },
        // That way is two round trips long, and three are allowed.
        new("idle-put", "one put in memory, to plain datagrams that go the same way", 1.5, InMemoryPut)
        {
            Theirs = Figure.P50(Contender.Plain, new Workload()),
            AtMost = true,
        },
        // Before the first SETs, which follow at the same nodes.
        new("launch", "launch of four nodes until each has answered a put, s", 5, LaunchTime) { AtMost = true },
        new("first", "the first 20,000 SETs after launch.sh, to etcd's first", 1, FirstSets)
        {
            Theirs = Figure.FirstPuts(Contender.FreshEtcd),
        },
        new("first", "the first 20,000 SETs after launch.sh, to our own warm rate", 0.6, FirstSets) { Theirs = Sets },
        new("one-client", "SET by redis-benchmark -c 1, to etcd's puts", 1.3, Set) { Theirs = EtcdPut },
        new("get", "GET by redis-benchmark -c 64, at the owner, to etcd's", 5, OwnerGets) { Theirs = EtcdGets },
        new("get", "GET by redis-benchmark -c 64, elsewhere, to etcd's", 5, OtherGets) { Theirs = EtcdGets },
        new("get", "GET by redis-benchmark -c 64, at the owner, to Garnet's", 0.85, OwnerGets) { Theirs = GarnetGets },
        new("get", "GET by redis-benchmark -c 64, elsewhere, to Garnet's", 0.85, OtherGets) { Theirs = GarnetGets },
        new("library-get", "GET by the library, 64 callers, to etcd's", 13, Figure.PerSecond(Contender.DiskLibrary, Gets))
        {
            Theirs = EtcdGets,
        },
        new("mix", "99 % of gets in a 50/50 mix at the owner, to gets alone", 3, Figure.GetP99(Contender.DiskOwner, Mix))
        {
            Theirs = Figure.GetP99(Contender.DiskOwner, Gets),
            AtMost = true,
        },
        new("idle", "idle CPU of four nodes over 60 s, a minute after a load, % of one core", 4, Idle) { AtMost = true },
        new("datagrams", "failed calls of the original's client, 5 s after launch.sh", 0, Datagrams) { AtMost = true },
        new("memory", "bytes per key in memory, four copies", 900, BytesPerKey) { AtMost = true },
    ];

    public static readonly Elsewhere[] MeasuredElsewhere =
    [
        new(
            "answers decoded for a get that is not at the owner",
            "at most 2",
            "dotnet test Firecloud.Tests --filter QuestionsTests"
        ),
        new(
            "longest gap of kill-master, pause-master, master-alone",
            "at most 100 ms",
            "scripts/lab.sh kill-master pause-master master-alone"
        ),
        new(
            "bytes allocated for a put, all nodes and the client",
            "at most 4 KiB",
            "dotnet test Firecloud.Tests --filter AllocationBudgetTests"
        ),
        new("nodes wrongly suspected in ten minutes of full load", "none", "scripts/lab.sh healthy --seconds 600"),
    ];

    private static Figure InMemory(Workload workload) => Figure.PerSecond(Contender.MemoryResp, workload);

    private static async Task<double> IdleAsync(IPeer peer, TimeSpan time)
    {
        await Task.Delay(IdleTime); // what the last load left to do, and .NET to compile
        var before = peer.Servers.Sum(s => s.CpuSeconds);
        await Task.Delay(IdleTime);
        return 100 * (peer.Servers.Sum(s => s.CpuSeconds) - before) / IdleTime.TotalSeconds;
    }
}
