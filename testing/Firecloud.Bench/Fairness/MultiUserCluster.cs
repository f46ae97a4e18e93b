using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Fairness;

/// <summary>Four node processes that several users share. The nodes store their data on disk and have a limited heap.</summary>
internal sealed class MultiUserCluster : IAsyncDisposable
{
    /// <summary>The name under which the result of <see cref="RestartExitedNodesAsync"/> is reported.</summary>
    public const string Exits = "nodes that exited";

    private const int Nodes = 4;
    private const long HeapLimitBytes = 1536L << 20;

    private readonly ProcessCluster _cluster;
    private readonly TestPki? _pki;

    private MultiUserCluster(string settings, bool usesTls)
    {
        _pki = usesTls ? new TestPki() : null;
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
                OnDisk = true,
                RespPorts = RespPorts,
                Settings = $"{User.FormatSetting(User.All)}\n{settings}\n{_pki?.GetSettings(_pki.IssueServer())}",
            }
        );
        for (var node = 0; node < Nodes; node++)
            File.AppendAllText(_cluster.ConfigFile(node), $"firecloud.http.listen = \"127.0.0.1:{HttpPorts[node]}\"\n");
    }

    public int[] RespPorts { get; } = FreePorts.Tcp(Nodes);

    public int[] HttpPorts { get; } = FreePorts.Tcp(Nodes);

    /// <summary>Gets the UDP address (host:port) of each node.</summary>
    public string[] Addresses => _cluster.Addresses;

    /// <summary>Gets the most recently started process of each node.</summary>
    public IReadOnlyList<ServerProcess> Servers => [.. Enumerable.Range(0, Nodes).Select(_cluster.Node)];

    /// <summary>Starts the nodes, waits until every node is serving, and runs the preload.</summary>
    /// <exception cref="SetupException">A node did not start.</exception>
    public static async Task<MultiUserCluster> StartAsync(
        Func<MultiUserCluster, Task> preloadAsync,
        string settings = "",
        bool usesTls = false
    )
    {
        var cluster = new MultiUserCluster(settings, usesTls);
        try
        {
            await cluster.StartStoppedNodesAsync();
            await preloadAsync(cluster);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Opens a Redis protocol connection to a node and logs in.</summary>
    /// <exception cref="LoginRefusedException">The node refused the login.</exception>
    public async Task<RespClient> LogInAsync(int node, User user, CancellationToken cancellationToken)
    {
        Func<Stream, Task<Stream>>? wrapStream = _pki is null ? null : stream => _pki.AuthenticateAsync(stream);
        var client = await RespClient.ConnectAsync("127.0.0.1", RespPorts[node], wrapStream, cancellationToken);
        try
        {
            var reply = await client.ExecuteAsync(user.AuthCommand, cancellationToken);
            return reply.IsError ? throw new LoginRefusedException(reply.Text) : client;
        }
        catch
        {
            await client.DisposeAsync();
            throw;
        }
    }

    /// <summary>Prints the last output of each node that has exited, and waits until all nodes are serving again.</summary>
    /// <returns>The number of nodes that had exited.</returns>
    public async Task<int> RestartExitedNodesAsync()
    {
        int[] exited = [.. Enumerable.Range(0, Nodes).Except(_cluster.RunningNodes)];
        foreach (var node in exited)
            Console.WriteLine($"Node {node} exited and is restarted. Its last output was:\n{_cluster.Node(node).LogTail}");
        if (exited.Length > 0)
            await StartStoppedNodesAsync();
        return exited.Length;
    }

    /// <summary>Waits for a limited time until the nodes are almost idle, so that one run does not affect the next.</summary>
    /// <returns>False if the nodes are still busy.</returns>
    public async Task<bool> WaitUntilIdleAsync(TimeSpan maxWait)
    {
        const double maxCores = 0.6;
        var interval = TimeSpan.FromMilliseconds(250);
        for (var waited = TimeSpan.Zero; waited < maxWait; waited += interval)
        {
            var before = CpuSeconds();
            await Task.Delay(interval);
            if (CpuSeconds() - before <= maxCores * interval.TotalSeconds)
                return true;
        }
        return false;

        double CpuSeconds() => Servers.Where(server => server.IsRunning).Sum(server => server.CpuSeconds);
    }

    /// <summary>Kills all nodes, starts them again and waits until they are serving.</summary>
    public async Task RestartAllAsync()
    {
        await _cluster.KillAllAsync();
        await StartStoppedNodesAsync();
    }

    public async ValueTask DisposeAsync()
    {
        await _cluster.DisposeAsync();
        _pki?.Dispose();
    }

    private async Task StartStoppedNodesAsync()
    {
        foreach (var node in Enumerable.Range(0, Nodes).Except(_cluster.RunningNodes).ToArray())
            _cluster.Start(node, heapLimit: HeapLimitBytes);
        for (var node = 0; node < Nodes; node++)
            await Readiness.WaitAsync("Firecloud", Servers, () => IsServingAsync(node));
    }

    private async Task<bool> IsServingAsync(int node)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(10));
        await using var client = await LogInAsync(node, User.Victim, timeout.Token);
        return !(await client.ExecuteAsync(["SET", "ready", "yes"], timeout.Token)).IsError;
    }
}

/// <summary>Thrown when a node refuses a login. The message is the node's error.</summary>
internal sealed class LoginRefusedException(string message) : IOException(message);
