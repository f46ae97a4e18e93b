using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Etcd;
using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>A combination of a store and a client protocol that takes part in a benchmark comparison.</summary>
/// <param name="Id">The identifier used in result files and command-line options.</param>
/// <param name="Title">The display name.</param>
/// <param name="Durable">True if the store syncs writes to disk before it responds.</param>
internal sealed record Contender(string Id, string Title, bool Durable)
{
    private static readonly Installed Redis = new("redis-server", "redis-server");

    public static readonly Contender DiskLibrary = new("disk", "Firecloud, library", true);
    public static readonly Contender DiskResp = new("disk-resp", "Firecloud, RESP", true);
    public static readonly Contender DiskOwner = new("disk-owner", "Firecloud, RESP, owner node", true);
    public static readonly Contender DiskOther = new("disk-other", "Firecloud, RESP, non-owner node", true);
    public static readonly Contender Etcd = new("etcd", "etcd", true) { Needs = new Installed("etcd", "etcd-server") };
    public static readonly Contender RedisSynced = new("redis-synced", "Redis, synced and WAIT 2", true) { Needs = Redis };
    public static readonly Contender MemoryLibrary = new("memory", "Firecloud in memory, library", false);
    public static readonly Contender MemoryResp = new("memory-resp", "Firecloud in memory, RESP", false);
    public static readonly Contender RedisAsync = new("redis-async", "Redis, asynchronous", false) { Needs = Redis };
    public static readonly Contender Nats = new("nats", "NATS KV, not synced", false)
    {
        Needs = new Installed("nats-server", "nats-server"),
    };
    public static readonly Contender Garnet = new("garnet", "Garnet, one node", false)
    {
        Needs = new Installed("garnet-server", "garnet-server", FromNuGet: true),
    };
    public static readonly Contender FreshEtcd = new("etcd-first", "etcd, cold start", true)
    {
        Alone = true,
        Needs = Etcd.Needs,
    };
    public static readonly Contender Launched = new("launched", "Firecloud cold start, one node", true) { Alone = true };
    public static readonly Contender LaunchedAll = new("launched-all", "Firecloud cold start, all nodes", true)
    {
        Alone = true,
    };
    public static readonly Contender DistributedData = new("ddata", "Akka.DistributedData, majority", false) { Alone = true };
    public static readonly Contender Plain = new("plain", "plain datagrams", false);
    public static readonly Contender DiskBefore = new("disk-before", "Firecloud baseline, library", true) { IsBefore = true };
    public static readonly Contender MemoryBefore = new("memory-before", "Firecloud baseline, in memory, library", false)
    {
        IsBefore = true,
    };

    public static readonly Contender DiskWatched = new("disk-watched", "Firecloud monitored, library", true) { IsWatched = true };
    public static readonly Contender MemoryWatched = new("memory-watched", "Firecloud monitored, in memory, library", false)
    {
        IsWatched = true,
    };

    /// <summary>Gets the external program that this contender requires, or null if it requires none.</summary>
    public Installed? Needs { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the store is stopped after each run. This applies to stores that use CPU while idle and to
    /// cold-start measurements.
    /// </summary>
    public bool Alone { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the contender uses the baseline build named by
    /// <see cref="FirecloudServers.HostBeforeVariable"/>.
    /// </summary>
    public bool IsBefore { get; private init; }

    /// <summary>
    /// Gets a value indicating whether the nodes run with HTTP, metrics and tracing enabled and with monitoring clients attached.
    /// </summary>
    public bool IsWatched { get; private init; }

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

    /// <summary>Returns the contenders selected by the --only option, in their original order.</summary>
    /// <param name="only">The comma-separated contender IDs, or null to select all contenders.</param>
    /// <param name="all">The available contenders.</param>
    /// <exception cref="SetupException">An ID does not match any available contender.</exception>
    public static Contender[] Chosen(string? only, Contender[] all)
    {
        if (only is null)
            return all;
        var ids = only.Split(',', StringSplitOptions.TrimEntries);
        var wrong = ids.FirstOrDefault(id => all.All(c => c.Id != id));
        if (wrong is not null)
            throw new SetupException($"--only: unknown ID '{wrong}'. Valid IDs: {string.Join(", ", all.Select(c => c.Id))}.");
        return [.. all.Where(c => ids.Contains(c.Id))];
    }
}

/// <summary>
/// Manages the stores of a comparison. Each store starts on first use and runs until the benchmark ends. While one store is
/// measured, the processes of the other stores are paused, because even idle processes use CPU.
/// </summary>
internal sealed class Arena : IAsyncDisposable
{
    // Resumed nodes need time to reconnect. Firecloud stops relaying around an apparently failed link after one second.
    private static readonly TimeSpan Settling = TimeSpan.FromSeconds(1);

    private readonly WorkFolder _folder = new();
    private readonly Dictionary<string, FirecloudServers> _nodes = [];
    private readonly Dictionary<Contender, IPeer> _peers = [];
    private IReadOnlyList<ServerProcess>? _serving;

    /// <summary>Starts or resumes a store, pauses all other stores, and waits until the store is serving.</summary>
    public async Task<IPeer> TurnToAsync(Contender contender)
    {
        if (!_peers.TryGetValue(contender, out var peer))
        {
            await PauseAsync([]);
            _peers.Add(contender, peer = await StartAsync(contender));
        }
        if (_serving is not null && ReferenceEquals(_serving, peer.Servers))
            return peer;
        await PauseAsync(peer.Servers);
        await ServerProcess.PauseAsync(peer.Servers, pause: false);
        if (!contender.Alone)
        {
            await Patience.UntilAsync(contender.Title, peer.Servers, () => OneCall.IsDoneAsync(peer));
            await Task.Delay(Settling);
        }
        _serving = peer.Servers;
        return peer;
    }

    /// <summary>Stops a store that must not keep running between its measurements.</summary>
    public async Task StopAsync(Contender contender)
    {
        if (_peers.Remove(contender, out var peer))
            await peer.DisposeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var peer in _peers.Values)
            await peer.DisposeAsync();
        foreach (var nodes in _nodes.Values)
            await nodes.DisposeAsync();
        _folder.Dispose();
    }

    private async Task<IPeer> StartAsync(Contender contender)
    {
        if (contender == Contender.DistributedData)
            return await DistributedDataPeer.StartAsync();
        if (contender == Contender.Plain)
            return new PlainQuorum();
        if (contender == Contender.Etcd)
            return await EtcdServers.StartAsync(_folder.Sub(contender.Id));
        if (contender == Contender.RedisSynced)
            return await RedisServers.StartAsync(_folder.Sub(contender.Id), RedisSafety.SyncedAndWaited);
        if (contender == Contender.RedisAsync)
            return await RedisServers.StartAsync(_folder.Sub(contender.Id), RedisSafety.Asynchronous);
        if (contender == Contender.FreshEtcd)
            return await EtcdServers.StartAsync(_folder.New(contender.Id));
        if (contender == Contender.Launched)
            return await LaunchedServers.StartAsync(nodesAsked: 1);
        if (contender == Contender.LaunchedAll)
            return await LaunchedServers.StartAsync(nodesAsked: 4);
        if (contender == Contender.Nats)
            return await NatsServers.StartAsync(_folder.Sub(contender.Id));
        if (contender == Contender.Garnet)
            return await GarnetServer.StartAsync();
        var name = NodesName(contender);
        if (!_nodes.TryGetValue(name, out var nodes))
        {
            var folder = _folder.Sub(name);
            nodes = await FirecloudServers.StartAsync(folder, contender.Durable, contender.IsBefore, contender.IsWatched);
            _nodes.Add(name, nodes);
        }
        if (contender == Contender.DiskOwner)
            return new FirecloudResp(nodes, nodes.RespPorts[..1]);
        if (contender == Contender.DiskOther)
            return new FirecloudResp(nodes, nodes.RespPorts[1..2]);
        return contender == Contender.DiskResp || contender == Contender.MemoryResp
            ? new FirecloudResp(nodes, nodes.RespPorts)
            : new FirecloudLibrary(nodes);
    }

    private Task PauseAsync(IReadOnlyList<ServerProcess> butNot)
    {
        _serving = null;
        ServerProcess[] others = [.. _peers.Values.SelectMany(p => p.Servers).Distinct().Except(butNot)];
        return ServerProcess.PauseAsync(others, pause: true);
    }

    private static string NodesName(Contender contender) =>
        $"firecloud-{(contender.Durable ? "disk" : "memory")}{(contender.IsBefore ? "-before" : "")}{(contender.IsWatched ? "-watched" : "")}";
}
