// The scenarios with cells (see docs/internals/fault-injection.md). Their faults depend on the progress of a move instead of on
// the clock, so they are code and not scenario files. Each scenario reuses one cluster for many trials.
using Firecloud.Client;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Stores;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using static Firecloud.TestSupport.Clusters.ProcessCells;

namespace Firecloud.Lab.Cells;

/// <summary>A sequence of trials on one cluster.</summary>
/// <param name="Name">The prefix of the scenario's log files and messages.</param>
/// <param name="Nodes">The number of nodes.</param>
/// <param name="Cells">The number of initial cells. The other nodes are spares.</param>
/// <param name="Settings">Additional HOCON for all nodes.</param>
/// <param name="RedisNodes">For each shard group, the node to which its Redis client connects.</param>
/// <param name="PrepareAsync">The steps that run before the load starts.</param>
/// <param name="RunAsync">The trials.</param>
internal sealed record CellScenario(
    string Name,
    int Nodes,
    int Cells,
    string Settings,
    IReadOnlyList<int> RedisNodes,
    Func<ProcessCells, Task> PrepareAsync,
    Func<CellLab, Task> RunAsync
);

/// <summary>Defines, selects and runs the multi-cell scenarios.</summary>
internal static class CellScenarios
{
    private const int CellCount = 3;
    private const int MaxGrownCells = 4;
    private const string Growth = "growth";

    // These settings shorten only the delays between shard move steps. Timeouts that affect availability keep their defaults.
    private const string FastMoves = "firecloud.advanced.coordinator.tombstone-purge-delay = 500 ms";
    private const string FastBalancer =
        FastMoves + "\nfirecloud { advanced.control.move-interval = 1 s, control.replace-after = 30 s }";
    private const string NoBalancer = FastMoves + "\nfirecloud.advanced.control.enabled = off";

    // An outage of a cell lasts longer than the three seconds after which a gateway gives up on the cell.
    private static readonly TimeSpan OutageDuration = TimeSpan.FromSeconds(3.5);
    private static readonly TimeSpan SealPollInterval = TimeSpan.FromMilliseconds(100);

    // The fraction of the shards that has been copied at each step of a move.
    private static readonly (string Name, double Copied)[] Steps = [("seal", 0), ("copy", 0.3), ("release", 1)];

    private static readonly (string Name, string Description, Func<int, int, Outage> Create)[] Faults =
    [
        ("nodes", "A non-master node of the source and one of the target are killed", (s, t) =>
            new([s * CellSize + 1, t * CellSize + 1], [])
        ),
        ("masters", "The masters of the source and of the target are killed", (s, t) => new([s * CellSize, t * CellSize], [])),
        ("source", "All nodes of the source are killed", (s, _) => new(TestCells.GetNodes(s), [s, ShardGroups.Moving])),
        ("target", "All nodes of the target are killed", (_, t) => new(TestCells.GetNodes(t), [t, ShardGroups.Moving])),
        ("partition", "All links between the source and the target fail", (s, t) =>
            new([], [ShardGroups.Moving]) { Cut = GetLinks(TestCells.GetNodes(s), TestCells.GetNodes(t)) }
        ),
    ];

    /// <summary>Gets the names that select trials, with a description of each.</summary>
    public static IReadOnlyList<(string Name, string Description)> Descriptions { get; } =
    [
        .. Faults.Select(fault => (fault.Name, $"{fault.Description} at each step of a move")),
        (Growth, "The cluster grows to four cells and shrinks to one under kills and partitions, and a spare replaces a member"),
    ];

    /// <summary>Returns the scenarios that contain the named trials, or all trials if the list is empty.</summary>
    /// <exception cref="ScenarioException">A name is unknown.</exception>
    public static IReadOnlyList<CellScenario> Select(IReadOnlyList<string> names)
    {
        string[] valid = [.. Descriptions.Select(entry => entry.Name)];
        if (names.Except(valid).FirstOrDefault() is { } unknown)
            throw new ScenarioException($"Unknown scenario 'cells {unknown}'. Valid names: {string.Join(", ", valid)}.");
        names = names.Count > 0 ? names : valid;
        List<CellScenario> scenarios = [];
        if (names.Any(name => name != Growth))
            scenarios.Add(
                new("moves", CellCount * CellSize, CellCount, NoBalancer, [3, 7, 11, 2], DistributeAsync, lab =>
                    InterruptMovesAsync(lab, names)
                )
            );
        if (names.Contains(Growth))
            scenarios.Add(
                new(
                    Growth,
                    MaxGrownCells * CellSize,
                    1,
                    FastBalancer,
                    [0, 1, 2, 3],
                    cells => cells.UntilSparesAsync((MaxGrownCells - 1) * CellSize),
                    lab => lab.Redis.RunAsync(() => GrowAndShrinkAsync(lab))
                )
            );
        return scenarios;
    }

    /// <summary>Runs scenarios in sequence. A scenario that cannot be completed is reported as a failure.</summary>
    public static async Task<CellReport> RunAsync(
        IReadOnlyList<CellScenario> scenarios,
        LabArguments arguments,
        CancellationToken stop
    )
    {
        var report = new CellReport();
        foreach (var scenario in scenarios)
        {
            try
            {
                await CellLab.RunAsync(scenario, arguments, report, stop);
            }
            catch (Exception e) when (e is InvalidOperationException or TimeoutException or SetupException or FirecloudException)
            {
                report.Failures.Add($"{scenario.Name}: could not be completed: {e.Message}");
            }
            finally
            {
                // The results of the finished trials are kept even if the run is interrupted.
                await File.WriteAllTextAsync(Path.Combine(arguments.Out, "cells.md"), report.Table, CancellationToken.None);
            }
        }
        return report;
    }

    private static (int, int)[] GetLinks(int[] left, int[] right) =>
        [.. left.SelectMany(a => right.SelectMany(b => new[] { (a, b), (b, a) }))];

    private static async Task DistributeAsync(ProcessCells cells)
    {
        await cells.AddCellsAsync();
        for (var cell = 1; cell < CellCount; cell++)
        {
            await cells.StartMoveAsync(new ShardMove(0, cell, ShardGroups.GetShards(cell)));
            await cells.UntilMovesFinishedAsync();
        }
    }

    // For each fault, moves the shards from cell to cell in a cycle, so that the fault hits each cell once. The move step at
    // which the fault is injected varies with both the cell and the fault.
    private static async Task InterruptMovesAsync(CellLab lab, IReadOnlyList<string> names)
    {
        foreach (var (index, fault) in Faults.Index().Where(fault => names.Contains(fault.Item.Name)))
        {
            for (var source = 0; source < CellCount; source++)
            {
                var move = new ShardMove(source, (source + 1) % CellCount, ShardGroups.GetShards(ShardGroups.Moving));
                var (step, outage) = (Steps[(source + index) % Steps.Length], fault.Create(move.Source, move.Target));
                var remainingShards = ShardGroups.GetShards(source).Length;
                await lab.RunTrialAsync($"{fault.Name}, {move.Source} to {move.Target}", async () =>
                {
                    await lab.Cells.StartMoveAsync(move);
                    await InjectAtAsync(lab, step, move.Source * CellSize, remainingShards, outage);
                    await HealAsync(lab, outage, move.Source, remainingShards);
                    await lab.Cells.UntilExportedAsync(move.Source, remainingShards);
                });
            }
        }
    }

    private static async Task InjectAtAsync(
        CellLab lab,
        (string Name, double Copied) step,
        int sourceMaster,
        int remainingShards,
        Outage outage
    )
    {
        var copied = step.Copied == 0 ? 0 : await lab.Cells.UntilCopiedAsync(sourceMaster, remainingShards, step.Copied);
        await lab.InjectAsync(outage, $", {step.Name} ({(copied is { } fraction ? $"{100 * fraction:0}% copied" : "released")})");
    }

    // Ends an outage. If no shards became unavailable, first waits for the shard move to finish, which verifies that the move
    // does not need the killed nodes.
    private static async Task HealAsync(CellLab lab, Outage outage, int source, int remainingShards)
    {
        if (outage.UnavailableGroups.Count > 0)
            await Task.Delay(OutageDuration, lab.Cells.Stop);
        else
            await lab.Cells.UntilExportedAsync(source, remainingShards);
        await lab.HealAsync();
    }

    private static async Task GrowAndShrinkAsync(CellLab lab)
    {
        await lab.Cells.DeclareClusterIdAsync();
        var (seal, copy, release) = (Steps[0], Steps[1], Steps[2]);
        await lab.RunTrialAsync("add cell 1, kill the balancer", () => ResizeAsync(lab, 2, seal, KillBalancer, "add"));
        await lab.RunTrialAsync("add cell 2, partition", () => ResizeAsync(lab, 3, seal, Partition, "add"));
        await lab.RunTrialAsync("add cell 3, kill the balancer", () => ResizeAsync(lab, 4, copy, KillBalancer, "add"));
        await lab.RunTrialAsync("remove cell 3, kill both masters", () => ResizeAsync(lab, 3, seal, KillMasters, "remove", "3"));
        await lab.RunTrialAsync("remove cell 2, kill the balancer", () =>
            ResizeAsync(lab, 2, release, KillBalancer, "remove", "2")
        );
        await lab.RunTrialAsync("replace the dead master of cell 1", () => ReplaceAsync(lab));
        await lab.RunTrialAsync("remove cell 1, partition", () => ResizeAsync(lab, 1, seal, Partition, "remove", "1"));

        static Outage KillBalancer(MoveNodes move) => new([move.Balancer], []);

        static Outage KillMasters(MoveNodes move) => new([move.Source[0], move.Target[0]], []);

        // The partition can affect every shard group, because the balancer may place shards of any group in the two partitioned
        // cells.
        static Outage Partition(MoveNodes move) =>
            new([], [0, 1, 2, ShardGroups.Moving]) { Cut = GetLinks(move.Source, move.Target) };
    }

    // Runs a 'firecloud cell' command, and injects an outage when the first resulting shard move reaches the given step.
    private static async Task ResizeAsync(
        CellLab lab,
        int count,
        (string, double) step,
        Func<MoveNodes, Outage> createOutage,
        params string[] arguments
    )
    {
        var cells = lab.Cells;
        var control = await cells.UntilSparesAsync(arguments[0] == "add" ? CellSize : 0);
        var secretFile = Path.Combine(cells.Nodes.RootDirectory, "secret");
        await File.WriteAllTextAsync(secretFile, FirecloudStore.Secret, cells.Stop);
        FileModes.Set(secretFile, FileModes.OwnerOnlyFile);
        var info = Command.Host(["cell", .. arguments, "--secret-file", secretFile]);
        info.Environment["FIRECLOUD_NODES"] = string.Join(' ', cells.Seeds);
        await using var command = ServerProcess.Start(info);
        var status = await cells.UntilAsync(
            0,
            "knows of a move",
            s => HasFailed() || FindSource(s) is not null,
            SealPollInterval
        );
        if (FindSource(status) is { } source)
        {
            var target = status.ScaleOut!.Cells.First(cell => cell.Importing > 0);
            var move = new MoveNodes(GetNodes(source), GetNodes(target), cells.IndexOf(control.BalancerNode!));
            var outage = createOutage(move);
            await InjectAtAsync(lab, step, move.Source[0], source.Shards, outage);
            await HealAsync(lab, outage, source.Id, source.Shards);
        }
        await cells.UntilAsync(() => $"The command did not finish: {command.Log}", () => Task.FromResult(!command.IsRunning));
        if (HasFailed())
            throw new InvalidOperationException($"'firecloud cell {string.Join(' ', arguments)}' failed: {command.Log}");
        await cells.UntilMapAsync($"{count} cells have equal shares", map =>
            map.LiveCells.Count() == count
            && map.LiveCells.All(cell => !map.IsMoving(cell.Id))
            && ShardBalance.GetSurpluses(map).Values.All(surplus => surplus == 0)
        );

        bool HasFailed() => command.Exited is { IsCompletedSuccessfully: true, Result.ExitCode: not 0 };

        int[] GetNodes(CellStatus cell) =>
            [
                .. cell
                    .Members.Zip(cell.Votes)
                    .OrderByDescending(member => member.Second)
                    .Select(member => cells.IndexOf(member.First)),
            ];

        static CellStatus? FindSource(NodeStatus status) => status.ScaleOut?.Cells.FirstOrDefault(cell => cell.Exporting > 0);
    }

    private static async Task ReplaceAsync(CellLab lab)
    {
        var cells = lab.Cells;
        await cells.UntilSparesAsync(1);
        var dead = cells.GetMembers((await cells.UntilMovesFinishedAsync()).FindCell(1)!)[0];
        await lab.InjectAsync(new Outage([dead], []));
        await cells.UntilMapAsync("a spare has replaced the dead member", map =>
            !cells.GetMembers(map.FindCell(1)!).Contains(dead)
        );
        await cells.UntilHealthyAsync();
        lab.Retire(dead);
    }

    // The nodes that take part in a shard move. The first node in each array is that cell's master.
    private sealed record MoveNodes(int[] Source, int[] Target, int Balancer);
}
