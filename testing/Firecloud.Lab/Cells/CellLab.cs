using System.Globalization;
using Firecloud.Lab.Bank;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Network;
using Firecloud.Lab.Runs;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Cells;

/// <summary>Runs fault-injection trials on a cluster under load, and then verifies the results of all clients.</summary>
internal sealed class CellLab
{
    private const int LockHolders = 2;
    private const int Accounts = 32;
    private const long SlowOperationUs = 300_000;

    private static readonly TimeSpan OperationTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(10);

    // Keep the load light, because the nodes nearly saturate two cores, and CPU contention inflates the measured downtime.
    private static readonly TimeSpan OperationInterval = TimeSpan.FromMilliseconds(100);

    private readonly LabNetwork _network;
    private readonly LabLoad _load;
    private readonly int _clients;
    private readonly List<Trial> _trials = [];
    private readonly List<int> _retired = [];
    private readonly string _logPrefix;
    private (Outage Outage, string Note, long HealedUs) _current = (Outage.None, "", 0);

    private CellLab(LabNetwork network, ProcessCells cells, LabLoad load, int clients, string logPrefix) =>
        (_network, Cells, _load, _clients, _logPrefix) = (network, cells, load, clients, logPrefix);

    public ProcessCells Cells { get; }

    /// <summary>Gets the optional Redis workloads that a scenario can run in addition to the base load.</summary>
    public required RedisWorkloads Redis { get; init; }

    /// <summary>Starts a cluster, runs the trials of a scenario on it and adds the results to a report.</summary>
    /// <exception cref="TimeoutException">The cluster did not reach a state that the scenario expects.</exception>
    /// <exception cref="SetupException">A process exited unexpectedly.</exception>
    public static async Task RunAsync(CellScenario scenario, LabArguments arguments, CellReport report, CancellationToken stop)
    {
        var logPrefix = Path.Combine(Directory.CreateDirectory(Path.Combine(arguments.Out, "logs")).FullName, scenario.Name);
        await using var network = await LabNetwork.CreateAsync(scenario.Nodes);
        var options = FirecloudStore.CreateOptions(network, scenario.Nodes, arguments.Settings);
        await using var cells = new ProcessCells(
            options with
            {
                Settings = $"{scenario.Settings}\n{options.Settings}",
            },
            scenario.Cells
        )
        {
            Stop = stop,
        };
        for (var node = 0; node < scenario.Nodes; node++)
            File.Delete($"{logPrefix}-{node}.log");
        try
        {
            await cells.StartAsync();
            await scenario.PrepareAsync(cells);
            await RunLoadAsync(scenario, network, cells, arguments.Seed ?? Random.Shared.Next(1_000_000), logPrefix, report);
        }
        finally
        {
            for (var node = 0; node < scenario.Nodes; node++)
                SaveLog(cells, logPrefix, node);
        }
    }

    /// <summary>Runs a trial, and waits until the cluster is healthy and every client is served.</summary>
    public async Task RunTrialAsync(string name, Func<Task> steps)
    {
        var fromUs = _trials.Count > 0 ? _trials[^1].Time.ToUs : 0;
        _current = (Outage.None, "", 0);
        Console.WriteLine(
            string.Create(CultureInfo.InvariantCulture, $"{DateTime.UtcNow:HH:mm:ss.fff} {fromUs / 1000, 7} ms  {name}")
        );
        await steps();
        await Cells.UntilHealthyAsync();
        var healthyUs = _load.NowUs;
        await Cells.UntilAsync(
            () => $"A client was not served again after the trial '{name}'.",
            () => Task.FromResult(Enumerable.Range(0, _clients).All(client => _load.HasSucceededSince(client, healthyUs)))
        );
        _trials.Add(new Trial(name + _current.Note, new Interval(fromUs, _load.NowUs), _current.Outage, _current.HealedUs));
    }

    /// <summary>Starts an outage by killing its nodes and failing its links. The note is appended to the trial name.</summary>
    public Task InjectAsync(Outage outage, string note = "")
    {
        _current = (outage, note, 0);
        return Task.WhenAll([.. outage.Killed.Select(node => Cells.Nodes.Node(node).KillAsync()), CutAsync(outage.Cut)]);
    }

    /// <summary>Restores the links and starts the killed nodes, without waiting for them.</summary>
    public async Task HealAsync()
    {
        _current.HealedUs = _load.NowUs;
        await CutAsync([]);
        foreach (var node in _current.Outage.Killed)
        {
            SaveLog(Cells, _logPrefix, node);
            Cells.Nodes.Start(node);
        }
    }

    /// <summary>Marks a killed node as permanently down, so that healing does not restart it.</summary>
    public void Retire(int node) => _retired.Add(node);

    private static async Task RunLoadAsync(
        CellScenario scenario,
        LabNetwork network,
        ProcessCells cells,
        int seed,
        string logPrefix,
        CellReport report
    )
    {
        CellClient[] clients =
        [
            .. scenario.RedisNodes.SelectMany((node, group) => (CellClient[])[new(group, null), new(group, node)]),
        ];
        // All .NET callers share one client, to reveal whether requests to an unavailable cell delay requests to other cells.
        var library = cells.Client;
        await using var load = new LabLoad(
            [.. clients.Select(ILabClient (c) => c.Node is { } node ? Connect(node) : new LibraryLabClient(library))],
            supportsIncrement: true,
            seed,
            OperationTimeout
        )
        {
            OperationInterval = OperationInterval,
            MapKey = (client, name) => ShardGroups.GetKey(clients[client].Group, name),
        };
        await using var locks = await LabLocks.StartAsync(
            Enumerable.Range(0, LockHolders).Select(i => LockHolder.CreateStartInfo(seed + i, cells.Seeds, FirecloudStore.Secret))
        );
        await using var bank = await LabBank.CreateAsync(
            library,
            [.. scenario.RedisNodes.Skip(1).Take(2).Select(Connect)],
            Accounts,
            OperationTimeout
        );
        (bank.OperationInterval, bank.BackupInterval) = (8 * OperationInterval, TimeSpan.FromSeconds(8));
        // The next two are created last, because they must stop before the bank and the load dispose the shared client.
        await using var ledger = new Ledger(library);
        await ledger.StartAsync(OperationTimeout);
        await using var undo = new UndoLoad(
            [.. scenario.RedisNodes.Select(Func<ILabClient> (node) => () => Connect(node))],
            library,
            "undone/",
            10 * OperationInterval,
            seed
        );
        load.Start();
        bank.Start(seed);
        await Task.Delay(WarmUp, cells.Stop);
        load.MarkScenarioStart();
        using var machine = new StallRecorder(network.Slot.WorkDirectory, () => load.NowUs);
        var lab = new CellLab(network, cells, load, clients.Length, logPrefix) { Redis = new(network, seed, OperationTimeout) };
        try
        {
            await scenario.RunAsync(lab);
        }
        finally
        {
            await load.StopAsync();
            var samples = load.Samples;
            foreach (var trial in lab._trials)
                report.Add(trial, clients, samples, machine.Syncs);
            await File.WriteAllLinesAsync(
                $"{logPrefix}.slow.txt",
                samples
                    .Where(s => s.IsUnknown || s.ReturnUs - s.CallUs > SlowOperationUs)
                    .Select(s =>
                        $"{s.CallUs / 1000, 7} ms, {(s.ReturnUs - s.CallUs) / 1000, 5} ms, {clients[s.Client].Name}, {s.Error ?? "done"}: {s.Text}"
                    )
            );
        }
        // If only a few trials were selected, the bank workload may still need to reach its minimum operation count.
        (bank.OperationInterval, bank.BackupInterval) = (OperationInterval, OperationInterval);
        await cells.UntilAsync(() => "The bank completed too few operations.", () => Task.FromResult(bank.HasEnoughLoad));
        var (acquisitions, lockViolations) = await locks.StopAsync();
        var lateWrite = await undo.StopAsync(Strictness.Writes);
        var lost = await ledger.StopAsync();
        var bankCheck = await bank.StopAsync();
        var check = LinearizabilityChecker.Check(load.History);
        string[] failures =
        [
            .. lateWrite is null ? (string[])[] : [lateWrite],
            .. lockViolations,
            .. bankCheck.Problems,
            .. lab.Redis.Violations,
            .. lost.Take(1).Select(first => $"{lost.Count} acknowledged writes cannot be read; the first one: {first}"),
            .. check.IsOk ? (string[])[] : [$"not linearizable ({check.Verdict}): {check}"],
            .. Enumerable
                .Range(0, scenario.Nodes)
                .Except([.. cells.Nodes.RunningNodes, .. lab._retired])
                .Select(node => $"node {node} exited unexpectedly"),
        ];
        report.Failures.AddRange(failures.Select(failure => $"{scenario.Name}: {failure}"));
        Console.WriteLine(
            $"{scenario.Name}: {(failures.Length > 0 ? "FAILED" : "correct")}; seed {seed}, {load.History.Count} operations, "
                + $"{ledger.Count} keys written once, {acquisitions} lock acquisitions, {bankCheck.Summary}, stall {machine.StallMs:0} ms"
        );

        RespLabClient Connect(int node) => new(network.Address(node), FirecloudStore.RespPort);
    }

    private static void SaveLog(ProcessCells cells, string prefix, int node) =>
        File.AppendAllText($"{prefix}-{node}.log", cells.Nodes.Node(node).Log + "\n");

    private Task CutAsync(IReadOnlyList<(int From, int To)> links) =>
        _network.ApplyAsync(
            FaultState.Healthy(Cells.Nodes.Count).With(new Fault(FaultKind.Cut, "cut") { Arcs = links }),
            [.. Enumerable.Range(0, Cells.Nodes.Count)]
        );
}
