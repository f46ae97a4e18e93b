using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Delay;
using Firecloud.Bench.Peers.Etcd;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Peers;

/// <summary>A store to benchmark, together with the client protocol used to access it.</summary>
/// <param name="Id">The identifier used in result files and command-line options.</param>
/// <param name="Title">The display name.</param>
/// <param name="Durable">True if the store syncs writes to disk before it responds.</param>
internal sealed record Contender(string Id, string Title, bool Durable)
{
    private static readonly ExternalProgram Redis = new("redis-server", "redis-server");

    public static readonly Contender DiskLibrary = new("disk", "Firecloud, library", true);
    public static readonly Contender DiskResp = new("disk-resp", "Firecloud, RESP", true);
    public static readonly Contender DiskOwner = new("disk-owner", "Firecloud, RESP, owner node", true);
    public static readonly Contender DiskOther = new("disk-other", "Firecloud, RESP, non-owner node", true);
    public static readonly Contender Etcd = new("etcd", "etcd", true)
    {
        RequiredProgram = new ExternalProgram("etcd", "etcd-server"),
    };
    public static readonly Contender FourMemberEtcd = new("etcd-four", "etcd, four members", true)
    {
        RequiredProgram = Etcd.RequiredProgram,
        WarmsUpQuickly = true,
    };
    public static readonly Contender DelayedFirecloud = new("disk-delayed", "Firecloud, RESP, delayed links", true)
    {
        IsDelayed = true,
    };
    public static readonly Contender DelayedEtcd = new("etcd-delayed", "etcd, delayed links", true)
    {
        RequiredProgram = Etcd.RequiredProgram,
        WarmsUpQuickly = true,
        IsDelayed = true,
    };
    public static readonly Contender RedisSynced = new("redis-synced", "Redis, synced and WAIT 2", true)
    {
        RequiredProgram = Redis,
        WarmsUpQuickly = true,
    };
    public static readonly Contender MemoryLibrary = new("memory", "Firecloud in memory, library", false);
    public static readonly Contender MemoryResp = new("memory-resp", "Firecloud in memory, RESP", false);
    public static readonly Contender RedisAsync = new("redis-async", "Redis, asynchronous", false)
    {
        RequiredProgram = Redis,
        WarmsUpQuickly = true,
    };
    public static readonly Contender Nats = new("nats", "NATS KV, not synced", false)
    {
        RequiredProgram = new ExternalProgram("nats-server", "nats-server"),
    };
    public static readonly Contender Garnet = new("garnet", "Garnet, one node", false)
    {
        RequiredProgram = new ExternalProgram("garnet-server", "garnet-server", FromNuGet: true),
    };
    public static readonly Contender FreshEtcd = new("etcd-first", "etcd, cold start", true)
    {
        StopsAfterEachRun = true,
        RequiredProgram = Etcd.RequiredProgram,
    };
    public static readonly Contender Launched = new("launched", "Firecloud cold start, one node", true)
    {
        StopsAfterEachRun = true,
    };
    public static readonly Contender LaunchedAll = new("launched-all", "Firecloud cold start, all nodes", true)
    {
        StopsAfterEachRun = true,
    };
    public static readonly Contender DistributedData = new("ddata", "Akka.DistributedData, majority", false)
    {
        StopsAfterEachRun = true,
    };
    public static readonly Contender Plain = new("plain", "plain datagrams", false);
    public static readonly Contender DiskBaseline = new("disk-before", "Firecloud baseline, library", true) { IsBaseline = true };
    public static readonly Contender DiskRespBaseline = new("disk-resp-before", "Firecloud baseline, RESP", true)
    {
        IsBaseline = true,
    };
    public static readonly Contender MemoryBaseline = new("memory-before", "Firecloud baseline, in memory, library", false)
    {
        IsBaseline = true,
    };

    public static readonly Contender DiskMonitored = new("disk-watched", "Firecloud monitored, library", true)
    {
        IsMonitored = true,
    };
    public static readonly Contender MemoryMonitored = new("memory-watched", "Firecloud monitored, in memory, library", false)
    {
        IsMonitored = true,
    };

    /// <summary>Gets the external program that this store requires, or null if it requires none.</summary>
    public ExternalProgram? RequiredProgram { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the store is stopped after each run. This is true for cold-start measurements and for
    /// stores that use CPU while idle.
    /// </summary>
    public bool StopsAfterEachRun { get; private init; }

    /// <summary>
    /// Gets a value indicating whether this store runs the baseline Firecloud build, whose path is in the environment variable
    /// <see cref="FirecloudNodes.BaselineHostVariable"/>.
    /// </summary>
    public bool IsBaseline { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the nodes are monitored. Monitored nodes enable HTTP, metrics and tracing, and have
    /// monitoring clients attached.
    /// </summary>
    public bool IsMonitored { get; private init; }

    /// <summary>
    /// Gets a value indicating whether a short warm-up is enough. This is true if the servers need no JIT compilation and the
    /// client is either small or lightly loaded.
    /// </summary>
    public bool WarmsUpQuickly { get; private init; }

    /// <summary>Gets a value indicating whether the members communicate through a <see cref="DelayedNetwork"/>.</summary>
    public bool IsDelayed { get; private init; }

    public static readonly Contender[] All =
    [
        DiskLibrary,
        DiskResp,
        Etcd,
        RedisSynced,
        MemoryLibrary,
        MemoryResp,
        RedisAsync,
        Nats,
        Garnet,
        DistributedData,
        Plain,
    ];

    /// <summary>Returns the stores selected by the --only option, in their original order.</summary>
    /// <param name="only">The comma-separated store IDs, or null to select all stores.</param>
    /// <param name="all">The available stores.</param>
    /// <exception cref="SetupException">An ID does not match any available store.</exception>
    public static Contender[] Select(string? only, Contender[] all)
    {
        if (only is null)
            return all;
        var ids = only.Split(',', StringSplitOptions.TrimEntries);
        var unknownId = ids.FirstOrDefault(id => all.All(c => c.Id != id));
        if (unknownId is not null)
            throw new SetupException($"--only: unknown ID '{unknownId}'. Valid IDs: {string.Join(", ", all.Select(c => c.Id))}.");
        return [.. all.Where(c => ids.Contains(c.Id))];
    }
}

/// <summary>
/// Manages the stores of a comparison. Each store starts on first use and runs until the benchmark ends. While one store is
/// measured, the processes of the other stores are paused, because even idle processes use CPU.
/// </summary>
internal sealed class StoreManager : IAsyncDisposable
{
    // The time that resumed nodes need to reconnect. A pause looks like a link failure, and Firecloud takes one second to switch
    // from relayed routes back to direct links.
    private static readonly TimeSpan SettleTime = TimeSpan.FromSeconds(1);

    private readonly WorkDirectory _directory = new();
    private readonly Dictionary<string, FirecloudNodes> _nodes = [];
    private readonly Dictionary<Contender, IBenchmarkStore> _stores = [];
    private IReadOnlyList<ServerProcess>? _serving;

    /// <summary>
    /// Gets a value indicating whether the other stores are paused while one store is measured. Without pauses, switching
    /// between stores takes no time, but the background work of each store slows the others.
    /// </summary>
    public bool PausesIdleStores { get; init; } = true;

    /// <summary>Gets the HOCON that is added to the configuration of every <see cref="FirecloudNodes"/> cluster.</summary>
    public string FirecloudSettings { get; init; } = "";

    /// <summary>Starts or resumes a store, pauses all other stores, and waits until the store is serving.</summary>
    public async Task<IBenchmarkStore> ActivateAsync(Contender contender)
    {
        if (!_stores.TryGetValue(contender, out var peer))
        {
            await PauseAsync([]);
            _stores.Add(contender, peer = await StartAsync(contender));
        }
        else if (!PausesIdleStores)
            return peer;
        if (_serving is not null && ReferenceEquals(_serving, peer.Servers))
            return peer;
        await PauseAsync(peer.Servers);
        await ServerProcess.PauseAsync(peer.Servers, pause: false);
        if (!contender.StopsAfterEachRun)
        {
            await Readiness.WaitAsync(contender.Title, peer.Servers, () => ReadinessProbe.IsServingAsync(peer));
            await Task.Delay(SettleTime);
        }
        _serving = peer.Servers;
        return peer;
    }

    /// <summary>Starts or resumes several stores and pauses all others.</summary>
    public async Task<Dictionary<Contender, IBenchmarkStore>> ActivateTogetherAsync(IEnumerable<Contender> contenders)
    {
        var peers = new Dictionary<Contender, IBenchmarkStore>();
        foreach (var contender in contenders)
            peers.Add(contender, await ActivateAsync(contender));
        await ServerProcess.PauseAsync([.. peers.Values.SelectMany(p => p.Servers)], pause: false);
        _serving = null;
        return peers;
    }

    /// <summary>Stops a store. The next call to <see cref="ActivateAsync"/> starts a new instance.</summary>
    public async Task StopAsync(Contender contender)
    {
        if (_stores.Remove(contender, out var peer))
            await peer.DisposeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var peer in _stores.Values)
            await peer.DisposeAsync();
        foreach (var nodes in _nodes.Values)
            await nodes.DisposeAsync();
        _directory.Dispose();
    }

    private async Task<IBenchmarkStore> StartAsync(Contender contender)
    {
        if (contender == Contender.DistributedData)
            return await DistributedDataStore.StartAsync();
        if (contender == Contender.Plain)
            return new RawUdpQuorum();
        if (contender == Contender.Etcd)
            return await EtcdServers.StartAsync(_directory.CreateSubdirectory(contender.Id));
        if (contender == Contender.FourMemberEtcd)
            return await EtcdServers.StartAsync(_directory.CreateSubdirectory(contender.Id), count: 4);
        if (contender == Contender.DelayedEtcd)
            return await DelayedEtcd.StartAsync(_directory.CreateSubdirectory(contender.Id));
        if (contender == Contender.DelayedFirecloud)
            return await DelayedFirecloud.StartAsync(_directory.CreateSubdirectory(contender.Id));
        if (contender == Contender.RedisSynced)
            return await RedisServers.StartAsync(_directory.CreateSubdirectory(contender.Id), RedisDurability.SyncedAndWaited);
        if (contender == Contender.RedisAsync)
            return await RedisServers.StartAsync(_directory.CreateSubdirectory(contender.Id), RedisDurability.Asynchronous);
        if (contender == Contender.FreshEtcd)
            return await EtcdServers.StartAsync(_directory.CreateUniqueSubdirectory(contender.Id));
        if (contender == Contender.Launched)
            return await LaunchedServers.StartAsync(targetNodeCount: 1);
        if (contender == Contender.LaunchedAll)
            return await LaunchedServers.StartAsync(targetNodeCount: 4);
        if (contender == Contender.Nats)
            return await NatsServers.StartAsync(_directory.CreateSubdirectory(contender.Id));
        if (contender == Contender.Garnet)
            return await GarnetServer.StartAsync();
        var name = GetClusterName(contender);
        if (!_nodes.TryGetValue(name, out var nodes))
        {
            var directory = _directory.CreateSubdirectory(name);
            nodes = await FirecloudNodes.StartAsync(
                directory,
                contender.Durable,
                contender.IsBaseline,
                contender.IsMonitored,
                FirecloudSettings
            );
            _nodes.Add(name, nodes);
        }
        if (contender == Contender.DiskOwner)
            return new FirecloudResp(nodes, nodes.RespPorts[..1]);
        if (contender == Contender.DiskOther)
            return new FirecloudResp(nodes, nodes.RespPorts[1..2]);
        return contender == Contender.DiskResp || contender == Contender.DiskRespBaseline || contender == Contender.MemoryResp
            ? new FirecloudResp(nodes, nodes.RespPorts)
            : new FirecloudLibrary(nodes);
    }

    private Task PauseAsync(IReadOnlyList<ServerProcess> except)
    {
        _serving = null;
        ServerProcess[] others = [.. _stores.Values.SelectMany(p => p.Servers).Distinct().Except(except)];
        return PausesIdleStores ? ServerProcess.PauseAsync(others, pause: true) : Task.CompletedTask;
    }

    private static string GetClusterName(Contender contender) =>
        $"firecloud-{(contender.Durable ? "disk" : "memory")}{(contender.IsBaseline ? "-before" : "")}{(contender.IsMonitored ? "-watched" : "")}";
}
