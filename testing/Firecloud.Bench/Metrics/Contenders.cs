using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Bench.Stores.Etcd;

namespace Firecloud.Bench.Metrics;

/// <summary>The stores that several suites measure.</summary>
internal static class Contenders
{
    public static readonly FirecloudContenders Disk = new("Firecloud", directory =>
        FirecloudNodes.StartAsync(directory, onDisk: true)
    );

    /// <summary>The nodes of <see cref="Disk"/> with secrets and passwords.</summary>
    public static readonly FirecloudContenders Secured = new("Firecloud", directory =>
        FirecloudNodes.StartAsync(directory, onDisk: true, secured: true)
    );

    public static readonly FirecloudContenders Memory = new("Firecloud in memory", directory =>
        FirecloudNodes.StartAsync(directory, onDisk: false)
    );

    public static readonly Contender Etcd = new("etcd", async stores => await EtcdServers.StartAsync(stores.CreateDirectory()))
    {
        Peer = ExternalProgram.Etcd,
    };

    public static readonly Contender RedisSynced = CreateRedis("Redis, synced replicas", RedisDurability.SyncedAndWaited);
    public static readonly Contender RedisAsync = CreateRedis("Redis in memory", RedisDurability.Asynchronous);

    public static readonly Contender Garnet = new("Garnet, one server", async _ => await GarnetServer.StartAsync())
    {
        Peer = ExternalProgram.Garnet,
    };

    public static readonly Contender Launched = new("Firecloud, cold start", async _ => await LaunchedServers.StartAsync())
    {
        StopsAfterEachRun = true,
    };

    /// <summary>Returns the in-memory or the on-disk Firecloud cluster, as the benchmark plan specifies.</summary>
    public static FirecloudContenders For(Plan plan) => plan.InMemory == true ? Memory : Disk;

    private static Contender CreateRedis(string title, RedisDurability durability) =>
        new(title, async stores => await RedisServers.StartAsync(stores.CreateDirectory(), durability))
        {
            Peer = ExternalProgram.Redis,
            WarmsUpQuickly = true,
        };
}

/// <summary>The benchmark targets that access the same four-node Firecloud cluster in different ways.</summary>
internal sealed class FirecloudContenders
{
    public FirecloudContenders(string title, Func<string, Task<FirecloudNodes>> startInDirectoryAsync)
    {
        Nodes = new Contender(title, async stores => await startInDirectoryAsync(stores.CreateDirectory()));
        Library = Nodes.WithClient<FirecloudNodes>(".NET client", n => new FirecloudLibrary(
            n.HostDll,
            n.Addresses,
            n.Servers,
            n.ClientSecret
        ));
        Owner = Nodes.WithClient<FirecloudNodes>("RESP, owner node", n => new FirecloudResp(n, n.RespPorts[..1]));
        NonOwner = Nodes.WithClient<FirecloudNodes>("RESP, non-owner node", n => new FirecloudResp(n, n.RespPorts[1..2]));
        AllNodes = Nodes.WithClient<FirecloudNodes>("RESP, all nodes", n => new FirecloudResp(n, n.RespPorts));
    }

    /// <summary>Gets the cluster itself, for benchmarks that create their own clients or need none.</summary>
    public Contender Nodes { get; }

    public Contender Library { get; }

    /// <summary>Gets the target whose Redis clients connect to the master, which owns all shards.</summary>
    public Contender Owner { get; }

    /// <summary>Gets the target whose Redis clients connect to a node that owns no shard.</summary>
    public Contender NonOwner { get; }

    /// <summary>Gets the target whose Redis clients are spread over all nodes.</summary>
    public Contender AllNodes { get; }
}
