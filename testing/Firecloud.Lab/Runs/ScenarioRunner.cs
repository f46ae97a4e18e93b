using System.Globalization;
using Firecloud.Lab.Bank;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Health;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Network;

namespace Firecloud.Lab.Runs;

/// <summary>
/// Runs a scenario on a new cluster: starts the client load, applies the faults at their scheduled times and checks the recorded
/// history.
/// </summary>
/// <param name="storeName">The store under test: "firecloud" or "etcd".</param>
/// <param name="members">The cluster size, 3 or 4.</param>
/// <param name="outputDirectory">The directory for node logs and failed histories, or null to write no files.</param>
internal sealed class ScenarioRunner(string storeName, int members, string? outputDirectory)
{
    private const double SlowOperationMs = 150;
    private const string SessionReset = "Resetting the session";
    private const string UnhealthyEvent = "F217";
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan StartTimeout = TimeSpan.FromSeconds(60);

    /// <summary>Gets the timeout of each client operation.</summary>
    public TimeSpan OperationTimeout { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>
    /// Gets the path of a HOCON file with additional settings for the Firecloud nodes, or null if there is none.
    /// </summary>
    public string? Settings { get; init; }

    /// <summary>Runs one scenario.</summary>
    /// <param name="scenario">The scenario to run. It may refer only to nodes that exist in a cluster of this size.</param>
    /// <param name="seed">The seed of the load.</param>
    /// <param name="stop">A token that cancels the run.</param>
    /// <exception cref="InvalidOperationException">The test infrastructure failed, or a node exited during startup.</exception>
    /// <exception cref="TimeoutException">The nodes did not start serving before the timeout.</exception>
    public async Task<ScenarioResult> RunAsync(Scenario scenario, int seed, CancellationToken stop)
    {
        var hasDelays = scenario.Profile != DeploymentProfile.Local || scenario.Steps.Any(step => step.Fault.IsDelay);
        await using var network = await (
            hasDelays ? LabNetwork.CreateAsync(members, scenario.Profile) : LabNetwork.CreateAsync(members)
        );
        // The control planes would start during the scenario, and on one machine their CPU time would distort the latencies.
        var settings = scenario.Settings + (scenario.Diagnosis is null ? "" : "firecloud.advanced.control.enabled = off");
        await using var store = LabStore.Create(storeName, network, members, Settings, settings);
        await using var nodes = await LabNodes.StartAsync(store, scenario);
        try
        {
            await store.WaitUntilReadyAsync().WaitAsync(stop);
            var memberOfNode = MapNodesToMembers(await store.GetMasterAsync());
            var clients = new List<ILabClient>(memberOfNode.Select(store.CreateNodeClient))
            {
                await store.CreateClusterClientAsync(),
            };
            await using var locks =
                scenario.Locks > 0 && store is FirecloudStore firecloud
                    ? await LabLocks.StartAsync(
                        Enumerable.Range(0, scenario.Locks).Select(i => firecloud.CreateLockClientStartInfo(seed + i))
                    )
                    : null;
            await using var watchers =
                scenario.Watchers > 0 && store is FirecloudStore watched
                    ? await LabWatchers.StartAsync(watched.ConnectAsync, scenario.Watchers, seed)
                    : null;
            await using var clientMachines =
                scenario.ClientMachines > 0 && store is FirecloudStore contacted
                    ? await ClientMachines.StartAsync(contacted, scenario.ClientMachines)
                    : null;
            var timeout = scenario.OperationTimeout ?? OperationTimeout;
            await using var bank =
                scenario.BankAccounts > 0 && store is FirecloudStore banked
                    ? await LabBank.CreateAsync(
                        await banked.ConnectAsync(),
                        [.. Enumerable.Range(0, members).Select(banked.CreateNodeClient)],
                        scenario.BankAccounts,
                        timeout
                    )
                    : null;
            await using var health =
                (scenario.Diagnosis is not null || scenario.SaturatingClients > 0) && store is FirecloudStore diagnosed
                    ? await HealthTrial.CreateAsync(diagnosed, scenario, memberOfNode, timeout)
                    : null;
            await using var load = new LabLoad(clients, store.SupportsIncrement, seed, timeout)
            {
                // Latencies are comparable only if the machine is not saturated.
                OperationInterval = TimeSpan.FromMilliseconds(scenario.Diagnosis is null ? 5 : 250),
                Recorder = new HistoryRecorder { TransitTime = RespLabClient.ForwardingTime + scenario.TransitTime },
            };
            await using var undoClient = store is FirecloudStore undone ? await undone.ConnectAsync() : null;
            await using var undo = undoClient is null
                ? null
                : new UndoLoad(
                    [.. memberOfNode.Select(Func<ILabClient> (member) => () => store.CreateNodeClient(member))],
                    undoClient,
                    "undone/",
                    TimeSpan.FromMilliseconds(scenario.Diagnosis is null ? 100 : 1000),
                    seed,
                    scenario.TransitTime
                );
            load.Start();
            await Task.Delay(WarmUp, stop);
            load.MarkScenarioStart();
            bank?.Start(seed);
            health?.Start(() => load.NowUs);
            var earlierResets = CountInLogs(nodes, SessionReset);
            using var machine = new StallRecorder(network.Slot.WorkDirectory, () => load.NowUs);
            var appliedFaults = await ApplyFaultsAsync(scenario, load, nodes, clientMachines, network, memberOfNode, stop);
            var endUs = load.NowUs;
            var exitedMembers = nodes.GetExitedMembers(_ => true);
            await load.StopAsync();
            var lateWrite = undo is null ? null : await undo.StopAsync(scenario.Strictness);
            var (healthSummary, healthProblems, missedHealthTargets) = health is null ? (null, [], []) : await health.StopAsync();
            var (acquisitions, lockViolations) = locks is null ? (0, []) : await locks.StopAsync();
            var (watchEvents, gaps, watchViolations) = watchers is null ? (0, 0, []) : await watchers.StopAsync();
            var votes = memberOfNode.Select(p => store.Votes[p]).ToList();
            var result = Evaluate(scenario, seed, load, machine, votes, appliedFaults, endUs, exitedMembers, memberOfNode);
            var resets = CountInLogs(nodes, SessionReset) - earlierResets;
            var isOnlyStarved = scenario.Steps.Count > 0 && scenario.Steps.All(s => IsStarvation(s.Fault));
            string[] resetProblems = isOnlyStarved && resets > 0 ? [$"the starved nodes reset {resets} sessions"] : [];
            var reports = scenario.Steps.Count == 0 ? CountInLogs(nodes, UnhealthyEvent) : 0;
            string[] falseReports = reports > 0 ? [$"the nodes reported {reports} health problems without a fault"] : [];
            var bankCheck = bank is null ? null : await bank.StopAsync();
            return result with
            {
                Problems =
                [
                    .. result.Problems,
                    .. lateWrite is null ? (string[])[] : [lateWrite],
                    .. lockViolations,
                    .. watchViolations,
                    .. resetProblems,
                    .. healthProblems,
                    .. bankCheck?.Problems ?? [],
                ],
                MissedHealthTargets = [.. missedHealthTargets, .. falseReports],
                HealthSummary = healthSummary,
                BankSummary = bankCheck?.Summary,
                AbandonedWrites = undo?.AbandonedKeys ?? 0,
                LockAcquisitions = acquisitions,
                WatchEvents = watchEvents,
                WatchGaps = gaps,
            };
        }
        finally
        {
            if (outputDirectory is not null)
                SaveLogs(scenario, nodes);
        }
    }

    private static bool IsStarvation(Fault fault) => fault.Kind is FaultKind.Starve or FaultKind.Relieve;

    private int CountInLogs(LabNodes nodes, string text) =>
        Enumerable.Range(0, members).Sum(member => nodes.LogOf(member).AsSpan().Count(text));

    // Returns the member index of each scenario node. Scenario node 0 must be the master, so the master swaps positions with
    // member 0.
    private int[] MapNodesToMembers(int master)
    {
        var memberOfNode = Enumerable.Range(0, members).ToArray();
        (memberOfNode[0], memberOfNode[master]) = (memberOfNode[master], memberOfNode[0]);
        return memberOfNode;
    }

    private static async Task<List<AppliedFault>> ApplyFaultsAsync(
        Scenario scenario,
        LabLoad load,
        LabNodes nodes,
        ClientMachines? clientMachines,
        LabNetwork network,
        int[] memberOfNode,
        CancellationToken stop
    )
    {
        var appliedFaults = new List<AppliedFault>();
        var state = FaultState.Healthy(memberOfNode.Length);
        // Faults with the same scheduled time are applied concurrently.
        var scheduleDelayUs = 0L;
        foreach (var group in scenario.Steps.GroupBy(s => s.AtMs))
        {
            await DelayUntilAsync(group.Key);
            await WaitForStartedNodesAsync();
            var beginUs = load.NowUs;
            foreach (var step in group)
                state = state.With(step.Fault);
            if (clientMachines is not null && group.Any(s => s.Fault.Kind == FaultKind.Vanish))
                await clientMachines.VanishAsync();
            await Task.WhenAll([
                network.ApplyAsync(state, memberOfNode),
                .. group.SelectMany(s => s.Fault.Nodes).Distinct().Select(ApplyNodeFaultsAsync),
            ]);
            appliedFaults.AddRange(group.Select(s => new AppliedFault(beginUs, load.NowUs, s.Fault)));

            async Task ApplyNodeFaultsAsync(int node)
            {
                foreach (var step in group.Where(s => s.Fault.Nodes.Contains(node)))
                    await nodes.ApplyAsync(step.Fault, memberOfNode[node]);
            }
        }
        await WaitForStartedNodesAsync();
        await DelayUntilAsync(scenario.EndMs);
        return appliedFaults;

        // Waits until every node that was just started is serving. Startup time depends on the machine, so the remaining faults
        // are postponed by the time spent waiting.
        async Task WaitForStartedNodesAsync()
        {
            var fromUs = load.NowUs;
            foreach (var node in Enumerable.Range(0, memberOfNode.Length).Where(n => state.Node(n) == NodeState.Starting))
            {
                var startedUs = appliedFaults.Last(c => c.Fault.Nodes.Contains(node)).EndUs;
                while (!load.HasSucceededSince(node, startedUs))
                {
                    if (nodes.GetExitedMembers(member => member == memberOfNode[node]).Count > 0)
                        throw new InvalidOperationException(
                            $"Node {Scenario.NodeNames[node]} exited:\n{nodes.LogOf(memberOfNode[node])}"
                        );
                    if (load.NowUs - startedUs > StartTimeout.TotalMicroseconds)
                        throw new TimeoutException(
                            $"Node {Scenario.NodeNames[node]} did not serve within {StartTimeout.TotalSeconds} s of its start."
                        );
                    await Task.Delay(10, stop);
                }
            }
            scheduleDelayUs += load.NowUs - fromUs;
        }

        Task DelayUntilAsync(long ms)
        {
            var remaining = TimeSpan.FromMicroseconds(ms * 1000 + scheduleDelayUs - load.NowUs);
            return Task.Delay(remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero, stop);
        }
    }

    private ScenarioResult Evaluate(
        Scenario scenario,
        int seed,
        LabLoad load,
        StallRecorder machine,
        List<int> votes,
        List<AppliedFault> appliedFaults,
        long endUs,
        IReadOnlyList<int> exitedMembers,
        int[] memberOfNode
    )
    {
        var samples = load.Samples;
        var expectations = ExpectedAvailability.Compute(
            votes,
            appliedFaults,
            samples,
            samples.Count > 0 ? Math.Min(0, samples[0].CallUs) : 0,
            endUs
        );
        var syncs = machine.Syncs;
        var history = load.History;
        // etcd does not limit how late an unknown write takes effect.
        var strictness = storeName == "etcd" ? Strictness.Off : scenario.Strictness;
        var check = LinearizabilityChecker.Check(history, new CheckerOptions { Strictness = strictness });
        if (!check.IsOk && outputDirectory is not null)
            File.WriteAllLines(Path.Combine(outputDirectory, $"{scenario.Name}.history.txt"), history.Select(o => o.ToString()));
        if (outputDirectory is not null)
            File.WriteAllLines(Path.Combine(outputDirectory, $"{scenario.Name}.slow.txt"), DescribeSlowEvents(samples, machine));
        var last = expectations.FaultStates[^1].Now;
        var problems = Enumerable
            .Range(0, members)
            .Where(n => last.Node(n) != NodeState.Up)
            .Select(n => $"node {Scenario.NodeNames[n]} did not recover before the scenario ended")
            .Concat(
                exitedMembers.Select(m =>
                    $"the process of node {Scenario.NodeNames[Array.IndexOf(memberOfNode, m)]} exited unexpectedly"
                )
            )
            .ToList();
        return new ScenarioResult
        {
            Scenario = scenario.Name,
            Description = scenario.Description,
            Store = storeName,
            Members = members,
            Seed = seed,
            TargetMs = scenario.TargetMs,
            RecoveryTargetMs = scenario.RecoveryTargetMs,
            AlwaysServed = expectations.AlwaysServed(members, endUs),
            Clients = Analyze([]),
            ClientsWithoutStalls = Analyze([.. machine.ProcessorStalls, .. machine.SlowSyncs]),
            Operations = history.Count,
            CheckerVerdict = check.Verdict.ToString(),
            CheckerDetails = check.IsOk ? null : check.ToString(),
            StallMs = machine.StallMs,
            SlowestSyncMs = syncs.Count > 0 ? syncs.Max(s => s.Length) / 1000.0 : null,
            StartupMs = expectations.StartupTimesUs.Count > 0 ? expectations.StartupTimesUs.Max() / 1000.0 : null,
            Problems = problems,
            Timeline = new Timeline(appliedFaults, samples, expectations, endUs),
        };

        List<ClientResult> Analyze(IReadOnlyList<Interval> stalls) =>
            [
                .. Enumerable
                    .Range(0, members + 1)
                    .Select(c => GapAnalyzer.Analyze(c, members, samples, expectations, endUs, stalls)),
            ];
    }

    // Lists the operations that were slow or had an unknown outcome. Stalls and slow disk syncs are listed too, so that delays
    // can be attributed to the machine.
    private IEnumerable<string> DescribeSlowEvents(IReadOnlyList<Sample> samples, StallRecorder machine) =>
        samples
            .Where(s => s.ReturnUs >= 0 && (s.IsUnknown || s.ReturnUs - s.CallUs > SlowOperationMs * 1000))
            .Select(s =>
                (
                    Of: new Interval(s.CallUs, s.ReturnUs),
                    Text: $"client {GapAnalyzer.NameOf(s.Client, members), -3} {s.Error ?? "done"}: {s.Text}"
                )
            )
            .Concat(machine.SlowSyncs.Select(s => (Of: s, Text: "slow disk sync")))
            .Concat(machine.ProcessorStalls.Select(s => (Of: s, Text: "processor stall")))
            .OrderBy(each => each.Of.FromUs)
            .Select(each =>
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"{each.Of.FromUs / 1000, 7} ms, {each.Of.Length / 1000, 5} ms, {each.Text}"
                )
            );

    private void SaveLogs(Scenario scenario, LabNodes nodes)
    {
        var logs = Directory.CreateDirectory(Path.Combine(outputDirectory!, "logs")).FullName;
        for (var member = 0; member < members; member++)
            File.WriteAllText(Path.Combine(logs, $"{scenario.Name}-{member}.log"), nodes.LogOf(member));
    }
}
