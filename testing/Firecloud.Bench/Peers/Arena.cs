using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Etcd;
using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>A store and a way to it that takes part in a comparison.</summary>
/// <param name="Id">As files and options have it.</param>
/// <param name="Title">As people read it.</param>
/// <param name="Durable">Whether writes are on disks before they are answered.</param>
internal sealed record Contender(string Id, string Title, bool Durable)
{
    private static readonly Installed Redis = new("redis-server", "redis-server");

    public static readonly Contender DiskLibrary = new("disk", "Firecloud, library", true);
    public static readonly Contender DiskResp = new("disk-resp", "Firecloud, RESP", true);
    public static readonly Contender DiskOwner = new("disk-owner", "Firecloud, RESP, the owner", true);
    public static readonly Contender DiskOther = new("disk-other", "Firecloud, RESP, another node", true);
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
    public static readonly Contender FreshEtcd = new("etcd-first", "etcd, just started", true)
    {
        Alone = true,
        Needs = Etcd.Needs,
    };
    public static readonly Contender Launched = new("launched", "Firecloud just launched, one node", true) { Alone = true };
    public static readonly Contender LaunchedAll = new("launched-all", "Firecloud just launched, all nodes", true)
    {
        Alone = true,
    };
    public static readonly Contender DistributedData = new("ddata", "Akka.DistributedData, majority", false) { Alone = true };
    public static readonly Contender Plain = new("plain", "plain datagrams", false);
    public static readonly Contender DiskBefore = new("disk-before", "Firecloud before, library", true) { IsBefore = true };
    public static readonly Contender MemoryBefore = new("memory-before", "Firecloud before, in memory, library", false)
    {
        IsBefore = true,
    };

    public static readonly Contender DiskWatched = new("disk-watched", "Firecloud watched, library", true) { IsWatched = true };
    public static readonly Contender MemoryWatched = new("memory-watched", "Firecloud watched, in memory, library", false)
    {
        IsWatched = true,
    };

    /// <summary>What has to be installed for it; null: nothing.</summary>
    public Installed? Needs { get; private init; }

    /// <summary>
    /// Stopped after each of its runs: it is not idle when nobody asks it anything, or counts only as it has just been started.
    /// </summary>
    public bool Alone { get; private init; }

    /// <summary>Of the build that <see cref="FirecloudServers.HostBeforeVariable"/> names.</summary>
    public bool IsBefore { get; private init; }

    /// <summary>With HTTP, metrics and traces, and who asks for them.</summary>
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

    /// <summary>Those that an option names, in the order of all.</summary>
    /// <param name="only">Ids with commas between, or null for all.</param>
    /// <param name="all">Of these.</param>
    /// <exception cref="SetupException">One is none of them.</exception>
    public static Contender[] Chosen(string? only, Contender[] all)
    {
        if (only is null)
            return all;
        var ids = only.Split(',', StringSplitOptions.TrimEntries);
        var wrong = ids.FirstOrDefault(id => all.All(c => c.Id != id));
        if (wrong is not null)
            throw new SetupException($"--only: '{wrong}' is none of {string.Join(", ", all.Select(c => c.Id))}.");
        return [.. all.Where(c => ids.Contains(c.Id))];
    }
}

/// <summary>
/// The stores of a comparison. Each is started when it is first asked for and then runs to the end; while another one is
/// measured its processes stand still, since even idle ones take time from it.
/// </summary>
internal sealed class Arena : IAsyncDisposable
{
    // Each finds its others again: routes around links that seem cut are left after a second.
    private static readonly TimeSpan Settling = TimeSpan.FromSeconds(1);

    private readonly WorkFolder _folder = new();
    private readonly Dictionary<string, FirecloudServers> _nodes = [];
    private readonly Dictionary<Contender, IPeer> _peers = [];
    private IReadOnlyList<ServerProcess>? _serving;

    /// <summary>A store that is about to be measured: it serves, and the processes of all others stand still.</summary>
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

    /// <summary>Ends a store that runs alone.</summary>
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
