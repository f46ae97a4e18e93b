using System.Net;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Etcd;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Latency;

/// <summary>
/// A store whose members communicate through a <see cref="DelayedNetwork"/>. Each client has its own connection.
/// </summary>
internal abstract class DelayedStore(DelayedNetwork network) : IBenchmarkStore
{
    /// <summary>The delays with which every store starts. They are the longest that are measured.</summary>
    public static readonly DeploymentProfile InitialProfile = DeploymentProfile.Regions;

    public DelayedNetwork Network => network;

    public abstract IReadOnlyList<ServerProcess> Servers { get; }

    /// <summary>Gets the addresses to which the store's own client library connects.</summary>
    public abstract string[] Addresses { get; }

    /// <summary>Orders the longest network delay first, because a store may remember its lowest round-trip time.</summary>
    public static int GetStage(DeploymentProfile profile) =>
        (int)(InitialProfile.RoundTrip - profile.RoundTrip).TotalMicroseconds;

    public abstract Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data);

    public abstract ValueTask DisposeAsync();
}

/// <summary>Three etcd members with delayed links.</summary>
internal sealed class DelayedEtcd(DelayedNetwork network, EtcdServers etcd) : DelayedStore(network)
{
    public override IReadOnlyList<ServerProcess> Servers => etcd.Servers;

    public override string[] Addresses => etcd.ClientUrls;

    public static async Task<DelayedEtcd> StartAsync(string directory, DeploymentProfile profile)
    {
        var network = await DelayedNetwork.CreateAsync(EtcdServers.MemberCount, profile);
        try
        {
            return new DelayedEtcd(network, await EtcdServers.StartAsync(directory, network));
        }
        catch
        {
            await network.DisposeAsync();
            throw;
        }
    }

    public override Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        etcd.ConnectSeparatelyAsync(connections, data);

    public override async ValueTask DisposeAsync()
    {
        await etcd.DisposeAsync();
        await Network.DisposeAsync();
    }
}

/// <summary>Four Firecloud nodes with delayed links and disk storage, accessed over the Redis protocol.</summary>
internal sealed class DelayedFirecloud : DelayedStore
{
    public const int Nodes = 4;

    // Every node has its own network namespace, so these ports are always free.
    private const int Port = 8808;
    public const int RespPort = 7379;

    private readonly RespLoop _loop = new();
    private readonly List<ServerProcess> _servers = [];
    private readonly ProcessCluster _cluster;

    private DelayedFirecloud(DelayedNetwork network, string host, string settings)
        : base(network) =>
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                HostDll = host,
                RootDirectory = network.Slot.WorkDirectory, // Only the reads below this directory can be delayed.
                OnDisk = true,
                Addresses = [.. Enumerable.Range(0, Nodes).Select(i => $"{network.Slot.Address(i)}:{Port}")],
                RespPorts = [.. Enumerable.Repeat(RespPort, Nodes)],
                ClientSecret = TestSecrets.Members,
                // A node needs these settings to listen on an address other than the loopback address.
                Settings = $"""
                firecloud.security.secrets = ["{TestSecrets.Members}"]
                firecloud.security.anonymous-access = admin
                firecloud.security.protected-mode = off
                {settings}
                """,
                WrapCommand = network.Wrap,
            }
        );

    public override IReadOnlyList<ServerProcess> Servers => _servers;

    public override string[] Addresses => _cluster.Addresses;

    public static async Task<DelayedFirecloud> StartAsync(string hostDll, string settings, DeploymentProfile profile)
    {
        var store = new DelayedFirecloud(await DelayedNetwork.CreateAsync(Nodes, profile), hostDll, settings);
        try
        {
            for (var i = 0; i < Nodes; i++)
                store._servers.Add(store._cluster.Start(i));
            await Readiness.WaitAsync("Firecloud", store.Servers, () => ReadinessProbe.IsServingAsync(store));
            return store;
        }
        catch
        {
            await store.DisposeAsync();
            throw;
        }
    }

    // Connect to node 0 to reach the owner, because node 0 is the master and owns all shards.
    public override Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        var host = IPAddress.Parse(Network.Slot.Address(0));
        return Task.FromResult(_loop.Connect(connections, [RespPort], data, host));
    }

    public override async ValueTask DisposeAsync()
    {
        _loop.Dispose();
        await _cluster.DisposeAsync();
        await Network.DisposeAsync();
    }
}

/// <summary>The Redis clients of a <see cref="DelayedFirecloud"/>.</summary>
/// <param name="store">The nodes.</param>
/// <param name="nodes">The number of nodes over which the clients are spread. The first one is the master.</param>
internal sealed class DelayedResp(DelayedFirecloud store, int nodes) : IRespStore
{
    public IReadOnlyList<ServerProcess> Servers => store.Servers;

    public int[] Ports => [DelayedFirecloud.RespPort];

    public (string Host, int Port) GetEndpoint(int connection) => (store.Network.Slot.Address(connection % nodes), Ports[0]);

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) => store.ConnectAsync(connections, data);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;
}
