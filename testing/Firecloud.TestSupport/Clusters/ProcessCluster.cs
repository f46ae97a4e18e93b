// Configures, starts and stops nodes that run as Firecloud.Host processes. The integration tests, the benchmarks and the
// fault-injection tests all use this harness. InProcessCluster is its in-process counterpart.
using System.Collections.Concurrent;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Clusters;

/// <summary>A cluster in which every node is a separate process.</summary>
internal sealed partial class ProcessCluster : IAsyncDisposable
{
    // A small write buffer makes the store flush and compact even in a short test.
    private const string SmallWriteBuffer = "firecloud.advanced.storage.write-buffer = 1 MiB";

    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromMinutes(2) * Polling.TimeFactor;

    private readonly ProcessClusterOptions _options;
    private readonly WorkDirectory? _temporaryDirectory;
    private readonly ConcurrentDictionary<int, ServerProcess> _nodes = [];
    private FirecloudClient? _client;
    private int _spares;

    private ProcessCluster(ProcessClusterOptions options)
    {
        var needsSecret = options.ClientSecret is null && TestSecrets.IsMissingFrom(options.Settings);
        _options = needsSecret
            ? options with
            {
                Settings = TestSecrets.AddIfMissing(options.Settings),
                ClientSecret = TestSecrets.Members,
            }
            : options;
        Addresses = [.. options.Addresses ?? FreePorts.Udp(options.Votes.Count).Select(Loopback)];
        _temporaryDirectory = options.RootDirectory is null ? new WorkDirectory() : null;
        RootDirectory = options.RootDirectory ?? _temporaryDirectory!.Path;
    }

    /// <summary>The number of members, excluding spare nodes.</summary>
    public int Count => Addresses.Length;

    /// <summary>The UDP address (host:port) of each member.</summary>
    public string[] Addresses { get; }

    /// <summary>The UDP port of each member.</summary>
    public int[] Ports => [.. Addresses.Select(a => int.Parse(a[(a.LastIndexOf(':') + 1)..], CultureInfo.InvariantCulture))];

    /// <summary>The directory that contains the configuration files and the data directories.</summary>
    public string RootDirectory { get; }

    /// <summary>A client for the cluster, available after <see cref="UntilReadyAsync"/> has been called.</summary>
    public FirecloudClient Client =>
        _client ?? throw new InvalidOperationException($"The client is not connected. Call {nameof(UntilReadyAsync)} first.");

    /// <summary>The members whose process is running.</summary>
    public IEnumerable<int> RunningNodes =>
        Enumerable.Range(0, Count).Where(i => _nodes.TryGetValue(i, out var node) && node.IsRunning);

    /// <summary>
    /// The combined log output of all nodes. For a restarted node, only the output since its last start is included.
    /// </summary>
    public string Logs =>
        string.Join('\n', _nodes.Keys.Order().Select(i => $"---- node {i}, running: {Node(i).IsRunning}\n{Node(i).Log}"));

    /// <summary>
    /// Creates the cluster's configuration files but does not start the nodes. Call <see cref="Start"/> for each node.
    /// </summary>
    public static ProcessCluster Create(ProcessClusterOptions options)
    {
        var cluster = new ProcessCluster(options);
        for (var node = 0; node < cluster.Count; node++)
            cluster.WriteMemberConfig(node);
        return cluster;
    }

    /// <summary>Starts all nodes and waits until they have formed a cluster.</summary>
    public static Task<ProcessCluster> StartAsync(ProcessClusterOptions options) => Create(options).StartAllAsync();

    /// <summary>Starts a loopback cluster with a small write buffer and waits until it has formed.</summary>
    /// <param name="onDisk">Whether the nodes store their records in a temporary directory instead of in memory.</param>
    /// <param name="respPorts">The RESP port of each node. Null disables RESP.</param>
    /// <param name="dll">The path of an alternative Firecloud.Host build. Restarted nodes use the default build.</param>
    /// <param name="heapLimit">
    /// The heap limit of each node in bytes, or zero for no limit. The limit does not apply to restarted nodes.
    /// </param>
    /// <param name="votes">The votes of each member, with one element per node. The default is 2, 1, 1, 1.</param>
    public static Task<ProcessCluster> StartAsync(
        bool onDisk = false,
        int[]? respPorts = null,
        string? dll = null,
        long heapLimit = 0,
        int[]? votes = null
    )
    {
        var options = new ProcessClusterOptions
        {
            OnDisk = onDisk,
            RespPorts = respPorts,
            Settings = SmallWriteBuffer,
        };
        return Create(options with { Votes = votes ?? options.Votes }).StartAllAsync(dll, heapLimit);
    }

    /// <summary>
    /// Starts four nodes that are configured with legacy positional command-line arguments instead of configuration files.
    /// </summary>
    /// <param name="order">
    /// The order of the members' ports. Element i is 0 if member i gets the lowest port, 1 for the second lowest, and so on.
    /// </param>
    public static Task<ProcessCluster> StartWithLegacyArgumentsAsync(params int[] order)
    {
        int[] ports = [.. FreePorts.Udp(order.Length).Order()];
        string[] addresses = [.. order.Select(rank => Loopback(ports[rank]))];
        ProcessCluster? cluster = null;
        cluster = new ProcessCluster(
            new ProcessClusterOptions
            {
                Addresses = addresses,
                WrapCommand = (node, _) => Command.Host([$"{node}", .. addresses, "--data", cluster!.GetDataDirectory(node)]),
            }
        );
        return cluster.StartAllAsync();
    }

    /// <summary>Returns the settings of the <c>firecloud</c> section that make a node one of the given members.</summary>
    public static string FormatMembership(int slot, IEnumerable<string> members, IEnumerable<int> votes) =>
        $"""
            node = {slot}
              members = [{string.Join(", ", members.Select(member => $"\"{member}\""))}]
              votes = [{string.Join(", ", votes)}]
            """;

    /// <summary>Returns the most recently started process of a node.</summary>
    public ServerProcess Node(int node) => _nodes[node];

    /// <summary>
    /// Returns the data directory of a node. Each node has its own parent directory, so a test can mount a file system there.
    /// </summary>
    public string GetDataDirectory(int node) => Path.Combine(RootDirectory, $"node-{node}", "data");

    /// <summary>Returns the path of a node's configuration file.</summary>
    public string ConfigFile(int node) => Path.Combine(RootDirectory, $"node-{node}.conf");

    /// <summary>Starts a stopped node. This method does not wait for the node to become ready.</summary>
    /// <param name="node">The index of the node to start.</param>
    /// <param name="dll">The path of an alternative Firecloud.Host build, or null for the default build.</param>
    /// <param name="heapLimit">The heap limit in bytes. Zero means no limit.</param>
    /// <param name="environment">Additional environment variables.</param>
    public ServerProcess Start(
        int node,
        string? dll = null,
        long heapLimit = 0,
        IEnumerable<KeyValuePair<string, string>>? environment = null
    )
    {
        if (_nodes.TryGetValue(node, out var previous) && previous.IsRunning)
            throw new InvalidOperationException($"Node {node} is still running. Kill it first, or call {nameof(RestartAsync)}.");
        var command = _options.WrapCommand(node, Command.Dotnet(dll ?? _options.HostDll, "--config", ConfigFile(node)));
        if (heapLimit > 0)
            command.Environment["DOTNET_GCHeapHardLimit"] = $"0x{heapLimit:X}";
        return _nodes[node] = ServerProcess.Start(command.WithEnvironment(environment ?? []));
    }

    /// <summary>
    /// Starts a spare node that waits to join the cluster. The first spare has the node index <see cref="Count"/>.
    /// </summary>
    /// <param name="slot">
    /// The index of the member that the spare will replace, or <see cref="Count"/> if the spare will be added as a new member
    /// with one vote.
    /// </param>
    /// <param name="address">The spare's UDP address.</param>
    public ServerProcess StartSpare(int slot, string address)
    {
        var node = Count + Interlocked.Increment(ref _spares) - 1;
        WriteConfig(node, slot, [.. Addresses.Take(slot), address, .. Addresses.Skip(slot + 1)], respPort: null);
        return Start(node);
    }

    /// <summary>Changes the address of a member that is not running. Only that member's configuration file is updated.</summary>
    public void ChangeAddress(int node, string address)
    {
        Addresses[node] = address;
        WriteMemberConfig(node);
    }

    /// <summary>Kills a node and starts it again. This method does not wait for the node to become ready.</summary>
    public async Task RestartAsync(int node)
    {
        await Node(node).KillAsync();
        Start(node);
    }

    /// <summary>Sends SIGKILL to all nodes in immediate succession, then waits until they have exited.</summary>
    public Task KillAllAsync() => Task.WhenAll(_nodes.Values.Select(node => node.KillAsync()));

    /// <summary>
    /// Connects <see cref="Client"/> and waits until every member serves and reports that all members are reachable and voting. A
    /// member votes before its listeners have started, but serves only afterwards.
    /// </summary>
    /// <exception cref="InvalidOperationException">A node has exited. The message contains its log.</exception>
    public async Task UntilReadyAsync()
    {
        _client ??= await ConnectAsync();
        for (var node = 0; node < Count; node++)
        {
            await UntilAsync(node, status =>
            {
                ThrowIfAnyExited();
                return status.Serving && Settling.AllVote(status);
            });
        }
    }

    /// <summary>Closes <see cref="Client"/>, so that its heartbeats do not affect a measurement.</summary>
    public async Task DisconnectAsync()
    {
        if (Interlocked.Exchange(ref _client, null) is { } client)
            await client.DisposeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        try
        {
            await DisconnectAsync();
        }
        finally
        {
            await KillAllAsync();
            await KillLaunchedNodesAsync();
            _temporaryDirectory?.Dispose();
        }
    }

    private static string Loopback(int port) => $"127.0.0.1:{port}";

    private async Task<ProcessCluster> StartAllAsync(string? dll = null, long heapLimit = 0)
    {
        try
        {
            for (var node = 0; node < Count; node++)
                Start(node, dll, heapLimit);
            await UntilReadyAsync();
            return this;
        }
        catch
        {
            await DisposeAsync();
            throw;
        }
    }

    private async Task<FirecloudClient> ConnectAsync()
    {
        using var abort = new CancellationTokenSource();
        var options = new FirecloudClientOptions { ConnectTimeout = DefaultTimeout, Secret = _options.ClientSecret };
        var connecting = FirecloudClient.ConnectAsync(Addresses, options, abort.Token);
        Task[] outcomes = [connecting, .. Enumerable.Range(0, Count).Select(node => Node(node).Exited)];
        if (await Task.WhenAny(outcomes) != connecting)
            await abort.CancelAsync();
        try
        {
            return await connecting;
        }
        catch (Exception e) when (e is OperationCanceledException or FirecloudException)
        {
            ThrowIfAnyExited();
            throw new TimeoutException($"The client could not connect: {e.Message}\n{Logs}", e);
        }
    }

    private void ThrowIfAnyExited()
    {
        for (var node = 0; node < Count; node++)
            ThrowIfExited(node);
    }

    private void ThrowIfExited(int node)
    {
        if (!Node(node).IsRunning)
            throw new InvalidOperationException($"Node {node} has exited:\n{Node(node).Log}");
    }

    private void WriteMemberConfig(int node) => WriteConfig(node, node, Addresses, _options.RespPorts?[node]);

    private void WriteConfig(int node, int slot, string[] members, int? respPort)
    {
        var votes = members.Select((_, i) => i < Count ? _options.Votes[i] : 1);
        var host = members[slot][..members[slot].LastIndexOf(':')];
        File.WriteAllText(
            ConfigFile(node),
            $$"""
            firecloud {
              {{_options.GetMembership?.Invoke(node) ?? FormatMembership(slot, members, votes)}}
              storage.kind = {{(_options.OnDisk ? "disk" : "memory")}}
              storage.data-dir = {{Hocon.Quote(GetDataDirectory(node))}}
              resp.listen = "{{(respPort is null ? "" : $"{host}:{respPort}")}}"
            }
            {{_options.Settings}}

            """
        );
    }
}
