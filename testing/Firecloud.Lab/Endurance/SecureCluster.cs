using System.Diagnostics;
using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Endurance;

/// <summary>
/// Four members and four spares with a member secret, a client secret, TLS, users and otherwise default settings.
/// </summary>
internal sealed class SecureCluster : IAsyncDisposable
{
    public const int Members = ProcessCells.CellSize;
    public const int Nodes = 2 * Members;

    /// <summary>The prefix of all keys that the user of the workloads may access.</summary>
    public const string Prefix = "app/";

    public const string ClientExit = "client exit";

    private const int HttpPort = 9808;
    private const string Password = TestSecrets.Other;
    private static readonly TimeSpan RecoveryTimeout = TimeSpan.FromMinutes(10);

    private readonly TestPki _pki = new();
    private readonly HttpClient _http;
    private readonly RunLog _log;
    private readonly string _secretFile;
    private readonly Lock _gate = new();

    // The processes that are expected to run.
    private readonly ServerProcess?[] _processes = new ServerProcess?[Nodes];

    public SecureCluster(LabNetwork network, string? settings, RunLog log, CancellationToken stop)
    {
        (Network, _log, _secretFile) = (network, log, _pki.Write("secret", FirecloudStore.Secret));
        var hash = PasswordHash.Create(Password);
        var options = FirecloudStore.CreateOptions(network, Nodes, null) with
        {
            Settings = $$"""
                firecloud.security.secrets = ["file:{{_secretFile}}"]
                firecloud.security.client-secrets = [{ name = "app", secret = "{{TestSecrets.Clients}}" }]
                firecloud.security.users = ["app {{hash}} write {{Prefix}}", "monitor {{hash}} status"]
                # The defaults assume one node per machine, and a cache that is still filling would look like a leak.
                firecloud.storage.block-cache = 64 MiB
                firecloud.advanced.coordinator.max-cached-keys = 5000
                firecloud.http.listen = "*:{{HttpPort}}"
                # The receive buffer has the size from troubleshooting.md, because a warning about drops would fail the run.
                akka.remote.firecloud-udp.advanced.send-buffer = {{FirecloudStore.DefaultSocketBufferBytes}} B
                {{_pki.GetSettings(_pki.IssueServer())}}
                {{(settings is null ? "" : $"include \"{settings}\"")}}
                """,
        };
        Cells = new ProcessCells(options, cells: 1) { Stop = stop };
        _http = _pki.CreateHttpClient();
        _http.Timeout = TimeSpan.FromSeconds(2);
        _http.DefaultRequestHeaders.Host = "localhost"; // All nodes share one certificate for this name.
        _http.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue(
            "Basic",
            Convert.ToBase64String(Encoding.UTF8.GetBytes($"monitor:{Password}"))
        );
    }

    public LabNetwork Network { get; }

    /// <summary>Gets the cluster's node processes, together with a client that authenticates with the member secret.</summary>
    public ProcessCells Cells { get; }

    /// <summary>Starts the members, but not the spares.</summary>
    public async Task StartAsync()
    {
        for (var node = 0; node < Nodes; node++)
        {
            File.Delete(GetLogFile(node));
            GetClock(node).SetOffset(0);
        }
        for (var node = 0; node < Members; node++)
            Start(node);
        await Cells.ConnectAsync();
        await Cells.DeclareClusterIdAsync();
    }

    public void Start(int node)
    {
        lock (_gate)
            _processes[node] ??= Cells.Nodes.Start(node, environment: GetClock(node).CreateEnvironment());
    }

    public FakeClock GetClock(int node) => new(Path.Combine(Network.Slot.WorkDirectory, $"clock-{node}"));

    public async Task StopAsync(int node, bool isGraceful = false)
    {
        ServerProcess? process;
        lock (_gate)
        {
            CollectLogs();
            (process, _processes[node]) = (_processes[node], null);
        }
        if (process is null)
            return;
        if (!isGraceful)
            await process.KillAsync();
        else if (await process.TerminateAsync() is (not 0 and var exitCode, _))
            _log.Add(EventKind.Failure, $"node {node}", $"The node exited with code {exitCode} on SIGTERM.");
        lock (_gate)
            SaveLog(node, process);
    }

    /// <summary>Saves the new output of all nodes, and records their warnings, errors and unexpected exits.</summary>
    public void CollectLogs()
    {
        lock (_gate)
        {
            for (var node = 0; node < Nodes; node++)
            {
                if (_processes[node] is not { } process)
                    continue;
                if (!process.IsRunning)
                {
                    _log.Add(EventKind.Failure, $"node {node}", $"The node exited with code {process.Exited.Result.ExitCode}.");
                    _processes[node] = null;
                }
                SaveLog(node, process);
            }
        }
    }

    /// <summary>Starts any stopped members, and waits until each member is serving and reports all members as healthy.</summary>
    public async Task RecoverAsync()
    {
        for (var node = 0; node < Members; node++)
            Start(node);
        var clock = Stopwatch.StartNew();
        foreach (var address in Cells.Seeds)
        {
            while (
                await Cells.Client.StatusAsync(address, TimeSpan.FromSeconds(1)).AsResult() is not Done<NodeStatus>(var status)
                || !status.Serving
                || !status.Members.All(member => member is { Reachable: true, Voting: true, HealthProblem: null, Demoted: false })
            )
            {
                if (clock.Elapsed > RecoveryTimeout)
                    throw new TimeoutException($"{address} did not report all members as healthy within {RecoveryTimeout}.");
                await Task.Delay(500, Cells.Stop);
            }
        }
    }

    /// <summary>Runs a <c>firecloud</c> command with the member secret.</summary>
    /// <exception cref="InvalidOperationException">The command failed.</exception>
    public async Task RunCommandAsync(params string[] arguments)
    {
        var command = Command.Host([.. arguments, "--secret-file", _secretFile]);
        command.Environment["FIRECLOUD_NODES"] = string.Join(' ', Cells.Seeds);
        if (await Command.RunAsync(command) is { ExitCode: not 0 } result)
            throw new InvalidOperationException($"'firecloud {string.Join(' ', arguments)}' failed with {result}");
        _log.Add(EventKind.Condition, ClientExit, "firecloud");
    }

    public Task<FirecloudClient> ConnectAsync() =>
        FirecloudClient.ConnectAsync(
            Cells.Seeds,
            new FirecloudClientOptions { Secret = TestSecrets.Clients, ConnectTimeout = TimeSpan.FromMinutes(1) }
        );

    public RespLabClient CreateRedisClient(int node) =>
        new(Network.Address(node), FirecloudStore.RespPort) { Tls = _pki.CreateClientOptions(), Login = ("app", Password) };

    public Task<string> GetMetricsAsync(int node) => _http.GetStringAsync($"https://{Network.Address(node)}:{HttpPort}/metrics");

    public async ValueTask DisposeAsync()
    {
        CollectLogs();
        await Cells.DisposeAsync();
        _http.Dispose();
        _pki.Dispose();
    }

    private string GetLogFile(int node) => Path.Combine(_log.OutputDirectory, $"node-{node}.log");

    private void SaveLog(int node, ServerProcess process)
    {
        var lines = process.DrainLog();
        File.AppendAllLines(GetLogFile(node), lines);
        foreach (var warning in lines.Select(line => ErrorClassifier.ParseWarning(node, line)).OfType<RunEvent>())
            _log.Add(warning);
    }
}
