using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Stores;

/// <summary>A <see cref="ProcessCluster"/> of four loopback nodes with default settings.</summary>
internal sealed class FirecloudNodes : IAsyncDisposable
{
    /// <summary>
    /// The environment variable that holds the path of the Firecloud.Host build to measure. scripts/bench.sh sets this variable.
    /// </summary>
    public const string HostVariable = "FIRECLOUD_DLL";

    /// <summary>The environment variable that holds the path of a baseline Firecloud.Host build to compare against.</summary>
    public const string BaselineHostVariable = "FIRECLOUD_DLL_BEFORE";

    private const int Nodes = 4;

    private readonly List<ServerProcess> _servers = [];
    private readonly ProcessCluster _cluster;

    private FirecloudNodes(string host, string directory, bool onDisk, bool secured)
    {
        HostDll = host;
        (User, ClientSecret) = secured ? (User.Application, TestSecrets.Clients) : (null, null);
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                HostDll = host,
                RootDirectory = directory,
                OnDisk = onDisk,
                RespPorts = RespPorts,
                Settings = secured ? FormatSecuritySettings() : "",
            }
        );
    }

    public IReadOnlyList<ServerProcess> Servers => _servers;

    /// <summary>Gets the path of the build that the nodes run.</summary>
    public string HostDll { get; }

    /// <summary>Gets the host:port address of each node.</summary>
    public string[] Addresses => _cluster.Addresses;

    /// <summary>Gets the Redis protocol port of each node.</summary>
    public int[] RespPorts { get; } = FreePorts.Tcp(Nodes);

    /// <summary>Gets the user of Redis clients, or null if they need no login.</summary>
    public User? User { get; }

    /// <summary>Gets the secret of .NET clients, or null if they need none.</summary>
    public string? ClientSecret { get; }

    /// <summary>Returns the HOCON that sets the secrets of members and clients, and requires a password.</summary>
    public static string FormatSecuritySettings() =>
        $$"""
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = [{ name = {{User.Application.Name}}, secret = "{{TestSecrets.Clients}}" }]
            {{User.FormatSetting([User.Application])}}
            """;

    /// <summary>Starts the nodes and waits until every node is serving.</summary>
    /// <param name="directory">The directory for the configuration files and data of the nodes.</param>
    /// <param name="onDisk">True to store data on disk, or false to keep data in memory.</param>
    /// <param name="baseline">True to run the baseline build.</param>
    /// <param name="secured">True to require secrets and passwords.</param>
    public static async Task<FirecloudNodes> StartAsync(
        string directory,
        bool onDisk,
        bool baseline = false,
        bool secured = false
    )
    {
        var host = GetHostDll(baseline ? BaselineHostVariable : HostVariable);
        var servers = new FirecloudNodes(host, directory, onDisk, secured);
        try
        {
            for (var i = 0; i < Nodes; i++)
                servers._servers.Add(servers._cluster.Start(i));
            await WaitUntilServingAsync("Firecloud", servers._servers, servers.RespPorts, servers.User);
            return servers;
        }
        catch
        {
            await servers.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns the path of the Firecloud.Host build that an environment variable names.</summary>
    /// <exception cref="SetupException">The file does not exist.</exception>
    public static string GetHostDll(string variable)
    {
        var host = Environment.GetEnvironmentVariable(variable);
        if (!File.Exists(host))
            throw new SetupException(
                $"{variable} is set to '{host}', but that file does not exist. Run the benchmarks with scripts/bench.sh."
            );
        return host;
    }

    /// <summary>Waits until a SET has succeeded on each RESP port.</summary>
    public static async Task WaitUntilServingAsync(
        string name,
        IReadOnlyList<ServerProcess> servers,
        int[] respPorts,
        User? user = null
    )
    {
        foreach (var port in respPorts)
        {
            await Readiness.WaitAsync(name, servers, async () =>
            {
                using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
                await using var client = await RespClient.ConnectAsync("127.0.0.1", port, null, timeout.Token);
                string[] set = ["SET", "ready", "yes"];
                var replies = await client.PipelineAsync(user is null ? [set] : [user.AuthCommand, set], timeout.Token);
                return replies[^1].Text == "OK";
            });
        }
    }

    public ValueTask DisposeAsync() => _cluster.DisposeAsync();
}

/// <summary>Accesses Firecloud over the Redis protocol, with connections distributed over the given ports.</summary>
internal sealed class FirecloudResp(FirecloudNodes nodes, int[] ports) : IRespStore
{
    private readonly RespLoop _loop = new();

    public IReadOnlyList<ServerProcess> Servers => nodes.Servers;

    public int[] Ports => ports;

    public string[] RedisBenchmarkOptions => nodes.User?.RedisBenchmarkOptions ?? [];

    /// <summary>Gets the UDP address (host:port) of each node.</summary>
    public string[] Addresses => nodes.Addresses;

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult(_loop.Connect(connections, ports, data, user: nodes.User));

    public ValueTask DisposeAsync()
    {
        _loop.Dispose();
        return ValueTask.CompletedTask;
    }
}
