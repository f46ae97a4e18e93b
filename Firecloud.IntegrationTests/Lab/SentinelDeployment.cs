using Firecloud.Actors.Settings;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Four Firecloud nodes, or three Redis servers with Sentinels, across zones with TLS and the user "app".</summary>
internal sealed class SentinelDeployment : IAsyncDisposable
{
    private const int Nodes = 4;
    private const int RedisServers = 3;
    private const int SentinelPort = 7479;

    private readonly TestPki _pki = new();
    private readonly (string Password, PasswordHash Hash) _login = PasswordHash.Generate();
    private readonly List<ServerProcess> _redis = [];
    private readonly LabNetwork _network;
    private readonly TestIdentity _identity;
    private ProcessCluster? _cluster;

    private SentinelDeployment(LabNetwork network)
    {
        _network = network;
        _identity = _pki.IssueServer(aliases: [.. Enumerable.Range(0, Nodes).Select(network.Address)]);
    }

    public ProcessCluster Cluster => _cluster!;

    public ClientTarget Target => new(IsCluster: false, Sentinels, Password, _pki);

    private string CaFile => _pki.RootFile;

    private string Password => _login.Password;

    private string[] Sentinels =>
        [.. Enumerable.Range(0, _cluster?.Count ?? RedisServers).Select(node => $"{_network.Address(node)}:{SentinelPort}")];

    public static async Task<SentinelDeployment> StartAsync(bool isRedis)
    {
        var deployment = new SentinelDeployment(await LabNetwork.CreateAsync(Nodes, DeploymentProfile.Zones));
        try
        {
            await (isRedis ? deployment.StartRedisAsync() : deployment.StartFirecloudAsync());
            return deployment;
        }
        catch
        {
            await deployment.DisposeAsync();
            throw;
        }
    }

    /// <inheritdoc cref="ClientFailoverTests.InjectAsync"/>
    public Task InjectAsync(string fault) => ClientFailoverTests.InjectAsync(fault, _network, _cluster?.Node(0) ?? _redis[0]);

    /// <summary>Ends a partition or a blackout.</summary>
    public Task HealAsync() =>
        LabSlot.ConfigureAsync(_network.Slot.InNamespace(0, "iptables-restore", "-w", "5"), "*filter\nCOMMIT\n");

    /// <summary>Creates a client that stays with one Firecloud node.</summary>
    public RespLabClient CreateClient(int node) =>
        new(_network.Address(node), FirecloudStore.RespPort) { Tls = _pki.CreateClientOptions(), Login = ("app", Password) };

    /// <summary>Runs a planned failover of Redis, and waits until the previous master is a replica.</summary>
    public async Task FailOverRedisAsync()
    {
        var url = $"rediss://app:{Password}@{Sentinels[1]}";
        await Command.RunAsync(Command.Program("redis-cli", "--cacert", CaFile, "-u", url, "SENTINEL", "FAILOVER", "firecloud"));
        await Polling.UntilAsync(() => _redis[0].Log.Contains("Connecting to MASTER"), "The master did not become a replica.");
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_redis.Select(process => process.KillAsync()));
        if (_cluster is not null)
            await _cluster.DisposeAsync();
        await _network.DisposeAsync();
        _pki.Dispose();
    }

    private async Task StartFirecloudAsync()
    {
        var options = FirecloudStore.CreateOptions(_network, Nodes, settings: null);
        _cluster = await ProcessCluster.StartAsync(
            options with
            {
                Settings = $"""
                firecloud.security.secrets = ["{FirecloudStore.Secret}"]
                firecloud.security.users = ["app {_login.Hash} write app:"]
                firecloud.resp.sentinel.listen = "*:{SentinelPort}"
                {_pki.GetSettings(_identity)}
                """,
            }
        );
        await Polling.UntilAsync(() => _cluster.Node(0).Log.Contains("is the primary"), "The master did not become the primary.");
    }

    private async Task StartRedisAsync()
    {
        var master = $"{_network.Address(0)} 6379";
        var monitor = $"sentinel monitor firecloud {master} 2\nsentinel down-after-milliseconds firecloud 5000";
        for (var node = 0; node < RedisServers; node++)
        {
            StartRedis(node, 6379, $"repl-diskless-sync-delay 0\n{(node == 0 ? "" : $"replicaof {master}")}");
            await Polling.UntilAsync(
                () => _redis[^1].Log.Contains(node == 0 ? "Ready to accept" : "Finished with success"),
                "Redis did not start."
            );
        }
        for (var node = 0; node < RedisServers; node++)
            StartRedis(node, SentinelPort, monitor, "--sentinel");
        await Polling.UntilAsync(
            () => _redis.Skip(RedisServers).All(each => each.Log.Split("+sentinel sentinel").Length >= RedisServers),
            "The Sentinels did not find each other."
        );
    }

    private void StartRedis(int node, int port, string settings, params string[] arguments)
    {
        var directory = Directory.CreateDirectory(Path.Combine(_network.Slot.WorkDirectory, $"redis-{node}-{port}")).FullName;
        var file = Path.Combine(directory, "redis.conf");
        File.WriteAllText(
            file,
            $"""
            protected-mode no
            dir {directory}
            port 0
            tls-port {port}
            tls-cert-file {_identity.ChainFile}
            tls-key-file {_identity.KeyFile}
            tls-ca-cert-file {CaFile}
            tls-auth-clients no
            tls-replication yes
            user app on >{Password} ~* &* +@all
            {settings}

            """
        );
        _redis.Add(ServerProcess.Start(_network.Slot.InNamespace(node, "redis-server", [file, .. arguments])));
    }
}
