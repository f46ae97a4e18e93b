using Firecloud.Actors.Settings;
using Firecloud.Lab.Stores;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Runs Redis libraries together in cluster mode with default settings. See docs/guides/redis-clients.md.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class ClusterClientTests(ITestOutputHelper output) : IAsyncLifetime
{
    private const int Nodes = 2 * ProcessCells.CellSize;

    // The clients must have followed the redirects of one step before the next one begins.
    private const int SettlingMs = 3000;

    private static readonly TimeSpan MaxOutage = TimeSpan.FromSeconds(20) * Polling.TimeFactor;
    private static readonly string[] Libraries = ["StackExchange.Redis", "ioredis", "node-redis", "redis-py"];
    private static readonly string[] IdleKeys = [.. Enumerable.Range(100, 200).Select(i => $"idle:{i}")];
    private static readonly int[] MovedShards = [.. Enumerable.Range(128, 128)];

    private readonly Dictionary<string, DefaultClient> _clients = [];
    private readonly List<string> _failures = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => Task.WhenAll(_clients.Values.Select(client => client.DisposeAsync().AsTask()));

    [ConditionalFact(Needs.CondaPython, Needs.NpmPackages)]
    public async Task Libraries_keep_working_while_a_cell_is_added_and_removed_and_each_master_is_killed()
    {
        using var pki = new TestPki();
        var (password, hash) = PasswordHash.Generate();
        string[] listeners = [.. FreePorts.Tcp(Nodes).Select(port => $"127.0.0.1:{port}")];
        await using var cells = CreateCells(pki, hash, listeners);
        await cells.StartAsync();
        await Task.WhenAll(IdleKeys.Select(key => cells.Client.PutAsync(key, "v")));
        await UntilPrimaryAsync(cells, 0);
        var target = new ClientTarget(IsCluster: true, listeners[..ProcessCells.CellSize], password, pki);
        foreach (var library in Libraries)
            _clients[library] = await DefaultClient.StartAsync(library, target);

        await RunStepAsync("start", () => Task.CompletedTask);
        await RunStepAsync("stop master 0", () => cells.Nodes.Node(0).TerminateAsync());
        await RunStepAsync("start master 0", () => StartMasterAsync(cells, 0));
        await RunStepAsync("add a cell", () => AddCellAsync(cells));
        await CheckScansAsync("two cells");
        foreach (var master in (int[])[0, ProcessCells.CellSize])
        {
            await RunStepAsync($"kill master {master}", () => cells.Nodes.Node(master).KillAsync(), isCrash: true);
            await RunStepAsync($"start master {master}", () => StartMasterAsync(cells, master));
        }
        await RunStepAsync("remove the cell", () => RemoveCellAsync(cells));
        await CheckScansAsync("one cell");

        Assert.True(_failures.Count == 0, string.Join('\n', _failures));
    }

    private static ProcessCells CreateCells(TestPki pki, PasswordHash hash, string[] listeners)
    {
        var options = new ProcessClusterOptions
        {
            OnDisk = true,
            Addresses = [.. FreePorts.Udp(Nodes).Select(port => $"127.0.0.1:{port}")],
            RespPorts = FreePorts.Tcp(Nodes),
            ClientSecret = FirecloudStore.Secret,
            Settings = $"""
                firecloud.security.secrets = ["{FirecloudStore.Secret}"]
                firecloud.security.users = ["app {hash} write"]
                firecloud.advanced.control.enabled = off
                {TestCells.FastMoves}
                {pki.GetSettings(pki.IssueServer())}
                """,
        };
        var cells = new ProcessCells(options, cells: 2);
        foreach (var (node, listener) in listeners.Index())
            File.AppendAllText(cells.Nodes.ConfigFile(node), $"firecloud.resp.cluster.listen = \"{listener}\"\n");
        return cells;
    }

    private static Task UntilPrimaryAsync(ProcessCells cells, int node) =>
        Polling.UntilAsync(() => cells.Nodes.Node(node).Log.Contains("is the primary"), () => cells.Nodes.Node(node).LogTail);

    private static Task StartMasterAsync(ProcessCells cells, int node)
    {
        cells.Nodes.Start(node);
        return UntilPrimaryAsync(cells, node);
    }

    private static async Task AddCellAsync(ProcessCells cells)
    {
        await cells.AddCellsAsync();
        await cells.StartMoveAsync(new ShardMove(0, 1, MovedShards));
        await cells.UntilExportedAsync(cell: 0, remainingShards: MovedShards[0]);
    }

    private static async Task RemoveCellAsync(ProcessCells cells)
    {
        await cells.ExecuteAsync(0, new CellRequest(CellCommand.Drain) { Cell = 1 });
        await cells.StartMoveAsync(new ShardMove(1, 0, MovedShards));
        await cells.UntilMapAsync("cell 1 is removed", map => map.LiveCells.Count() == 1);
        var running = TestCells.GetNodes(1).Select(cells.Nodes.Node).Where(node => node.IsRunning);
        await Task.WhenAll(running.Select(node => node.TerminateAsync()));
    }

    private async Task RunStepAsync(string step, Func<Task> change, bool isCrash = false)
    {
        var startMs = FailoverProbes.NowMs;
        await change();
        var settledMs = FailoverProbes.NowMs + SettlingMs;
        var recoveries = await Task.WhenAll(_clients.Values.Select(client => client.MeasureRecoveryAsync(settledMs, MaxOutage)));
        output.WriteLine($"{step}: {FailoverProbes.NowMs - startMs} ms");
        foreach (var ((library, client), recoveryMs) in _clients.Zip(recoveries))
        {
            if (recoveryMs is null)
                _failures.Add($"{step}: {library} did not recover: {client}");
            else
                CheckOperations($"{step}: {library}", client.ReadOperations(), startMs, isCrash);
        }
    }

    private void CheckOperations(string subject, ClientOperation[] all, long startMs, bool isCrash)
    {
        // Each worker's last result before the step is the baseline for its first result during the step.
        var baseline = all.Where(each => each.EndMs < startMs && each.Value > 0).GroupBy(each => each.Worker);
        ClientOperation[] operations = [.. baseline.Select(worker => worker.Last()), .. all.Where(each => each.EndMs >= startMs)];
        var errors = Array.FindAll(operations, each => each.Value is null);
        var pauseMs = DefaultClientTests.GetLongestPauseMs(operations);
        output.WriteLine($"  {subject}: longest pause {pauseMs} ms, {errors.Length} errors {errors.FirstOrDefault()}");
        foreach (var counter in DefaultClient.Counters)
        {
            var values = DefaultClientTests.GetValues(operations, counter);
            if (values.Zip(values.Skip(1)).Any(pair => pair.Second <= pair.First))
                _failures.Add($"{subject} lost an increment of counter {counter}.");
            if (!isCrash && values[^1] - values[0] >= operations.Count(each => each.Worker == counter))
                _failures.Add($"{subject} repeated an increment of counter {counter}.");
        }
        // A job disappears if the response of its pop is lost, which a library may hide after a crash.
        var popped = DefaultClientTests.GetValues(operations, "pop");
        var missing = DefaultClientTests
            .GetValues(all, "push")
            .Where(job => job > popped[0] && job < popped[^1])
            .Except(popped)
            .ToList();
        if (missing.Count > errors.Count(each => each.Worker == "pop") + (isCrash ? 1 : 0))
            _failures.Add($"{subject} lost the jobs {string.Join(", ", missing)}.");
    }

    private async Task CheckScansAsync(string state)
    {
        foreach (var (library, client) in _clients)
        {
            var keys = Array.FindAll(await client.ScanAsync(), key => !key.StartsWith("app:", StringComparison.Ordinal));
            if (!keys.Order(StringComparer.Ordinal).SequenceEqual(IdleKeys))
                _failures.Add($"With {state}, {library} listed {keys.Length} of {IdleKeys.Length} keys: {keys.FirstOrDefault()}");
        }
    }
}
