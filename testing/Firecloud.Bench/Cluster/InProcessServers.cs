using Akka.Actor;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;

namespace Firecloud.Bench.Cluster;

/// <summary>An in-process cluster of four nodes with the product's default storage settings, and clients for it.</summary>
internal sealed class InProcessServers : IAsyncDisposable
{
    private readonly InProcessCluster _cluster;
    private readonly List<FirecloudClient> _clients = [];
    private readonly UnreachableCounter _unreachable = new();

    private InProcessServers(InProcessCluster cluster)
    {
        _cluster = cluster;
        var count = _unreachable;
        foreach (var node in cluster.RunningNodes)
            cluster.System(node).ActorOf(Props.Create(() => new UnreachableEventListener(count)));
    }

    public IReadOnlyList<FirecloudClient> Clients => _clients;

    /// <summary>The number of times that a node reported another node as unreachable.</summary>
    public int UnreachableEvents => _unreachable.Count;

    /// <summary>Starts the nodes and the clients, and waits until every client has completed a put.</summary>
    /// <param name="clients">The number of clients, each with its own socket.</param>
    /// <param name="directory">The parent of the data directories. Null keeps the records in memory.</param>
    public static async Task<InProcessServers> StartAsync(int clients, string? directory = null)
    {
        // The test harness shrinks the block cache and the write buffer. Restore the production defaults for the benchmark.
        var defaults = NodeSettings.Reference.GetConfig("firecloud");
        var settings = $"""
            firecloud.storage.block-cache = {defaults.GetString("storage.block-cache")}
            firecloud.advanced.storage.write-buffer = {defaults.GetString("advanced.storage.write-buffer")}
            akka.loglevel = OFF
            akka.stdout-loglevel = OFF
            """;
        var servers = new InProcessServers(await InProcessCluster.StartAsync(settings: settings, directory: directory));
        try
        {
            for (var i = 0; i < clients; i++)
                await servers.AddClientAsync();
            return servers;
        }
        catch
        {
            await servers.DisposeAsync();
            throw;
        }
    }

    /// <summary>Drops the given fraction (0 to 1) of the datagrams on every link between nodes, in both directions.</summary>
    public async Task SetPacketLossAsync(double share)
    {
        foreach (var node in _cluster.RunningNodes)
        {
            foreach (var peer in _cluster.RunningNodes.Where(peer => peer != node))
                await _cluster.SetLinkFaultAsync(node, peer, share == 0 ? null : new LinkFault { DropIn = share });
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients)
            await client.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    private async Task AddClientAsync()
    {
        var timeout = TimeSpan.FromSeconds(30);
        var options = new FirecloudClientOptions { ConnectTimeout = timeout, OperationTimeout = timeout };
        var client = await FirecloudClient.ConnectAsync([.. _cluster.RunningNodes.Select(_cluster.GetEndpoint)], options);
        _clients.Add(client);
        while (!(await client.PutAsync("start", "v").AsResult()).IsDone)
            await Task.Delay(50);
    }

    private sealed class UnreachableCounter
    {
        private int _count;

        public int Count => Volatile.Read(ref _count);

        public void Add() => Interlocked.Increment(ref _count);
    }

    private sealed class UnreachableEventListener(UnreachableCounter count) : UntypedActor
    {
        protected override void PreStart() => Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));

        protected override void OnReceive(object message) => count.Add();
    }
}
