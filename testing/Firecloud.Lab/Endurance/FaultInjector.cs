using System.Diagnostics;
using Firecloud.Lab.Faults;
using Firecloud.Protocol.Cells;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using static Firecloud.Lab.Endurance.SecureCluster;

namespace Firecloud.Lab.Endurance;

/// <summary>A fault of an endurance run.</summary>
/// <param name="At">The earliest start, measured from the start of the load.</param>
/// <param name="Name">One of the constants of <see cref="FaultInjector"/>.</param>
/// <param name="Nodes">The nodes that are stopped or separated from the others, or the two ends of a link.</param>
/// <param name="Duration">The time after which the fault is healed.</param>
internal sealed record PlannedFault(TimeSpan At, string Name, IReadOnlyList<int> Nodes, TimeSpan Duration);

/// <summary>Injects one fault at a time, and meanwhile moves half of the shards to a second cell and back.</summary>
internal sealed class FaultInjector(SecureCluster cluster, RunLog log, TimeSpan duration, DeploymentProfile profile) : IDisposable
{
    public const string Kill = "kill";
    public const string Pause = "pause";
    public const string Partition = "partition";
    public const string LinkFailure = "link failure";
    public const string LostDisk = "lost disk";
    public const string NoQuorum = "no quorum";
    public const string Restart = "planned restart";
    public const string HungSyncs = "hung syncs";
    public const string HungReads = "hung reads";
    public const string SlowSyncs = "slow syncs";
    public const string SlowLinks = "slow links";
    public const string Throttle = "slow processor";
    public const string ClockAhead = "clock ahead";
    public const string ClockBehind = "clock behind";
    public const string CellChange = "cell change";
    public const string Move = "move";
    public const string Startup = "startup";
    public const int Master = 0;

    /// <summary>The faults that make a running node slow.</summary>
    public static readonly string[] Slowdowns = [HungSyncs, HungReads, SlowSyncs, SlowLinks, Throttle];

    private static readonly string[] Degradations = [.. Slowdowns, ClockAhead, ClockBehind];
    private static readonly TimeSpan RoundDuration = TimeSpan.FromMinutes(10);
    private static readonly TimeSpan MoveTimeout = TimeSpan.FromMinutes(30);
    private static readonly int[] AllMembers = [.. Enumerable.Range(0, Members)];
    private static readonly int[] Spares = [.. Enumerable.Range(Members, Nodes - Members)];

    private readonly SemaphoreSlim _turn = new(1);
    private readonly Stopwatch _clock = Stopwatch.StartNew();

    /// <summary>
    /// Schedules the faults in rounds, each of which contains every kind of fault. A restart would hide a resource leak, so the
    /// nodes 0 and 1 are restarted only in the first quarter of the rounds.
    /// </summary>
    public static IEnumerable<PlannedFault> Plan(int seed, TimeSpan duration)
    {
        var (random, rounds) = (new Random(seed), Math.Max(1, (int)(duration / RoundDuration)));
        for (var round = 0; round < rounds; round++)
        {
            var restartsMaster = round < Math.Max(1, rounds / 4);
            (string Name, int[] Nodes)[] faults =
            [
                (Kill, restartsMaster ? [Master] : Choose(1, 2, 3)),
                (Kill, [2, 3]),
                (LostDisk, round == 0 ? [Master] : Choose(1, 2, 3)),
                (Pause, Choose(1, Master, Master, 1, 2, 3)),
                (Partition, Choose(1, Master, Master, 1, 2, 3)),
                (Partition, Choose(2, 1, 2, 3)),
                (LinkFailure, Choose(2, [.. AllMembers])),
                (NoQuorum, AllMembers),
                (Restart, restartsMaster ? [3, 2, 1, Master] : [3, 2]),
                .. from name in Degradations select (name, Choose(1, Master, Master, Master, 1, 2, 3)),
            ];
            random.Shuffle(faults);
            var interval = duration / (rounds * faults.Length + 1);
            foreach (var (index, (name, nodes)) in faults.Index())
            {
                var at = interval * (round * faults.Length + index + 0.5 + random.NextDouble() / 2);
                var seconds = 1 + random.NextDouble() * Math.Min(14, interval.TotalSeconds / 3);
                yield return new PlannedFault(at, name, nodes, TimeSpan.FromSeconds(seconds));
            }
        }

        int[] Choose(int count, params int[] nodes)
        {
            random.Shuffle(nodes);
            return nodes[..count];
        }
    }

    public static TimeSpan GetClockOffset(string? name) =>
        name switch
        {
            ClockAhead => TimeSpan.FromDays(1),
            ClockBehind => TimeSpan.FromSeconds(-30),
            _ => TimeSpan.Zero,
        };

    public async Task InjectAllAsync(int seed)
    {
        foreach (var fault in Plan(seed, duration))
        {
            await UntilAsync(fault.At);
            if (fault.Name == Restart)
            {
                foreach (var node in fault.Nodes)
                    await RunExclusivelyAsync(Restart, $"node {node}", [node], () => RestartAsync(node));
                continue;
            }
            var text = $"nodes {string.Join(", ", fault.Nodes)} for {fault.Duration.TotalSeconds:0.0} s";
            await RunExclusivelyAsync(fault.Name, text, fault.Nodes, () => InjectAsync(fault));
        }
    }

    /// <summary>
    /// Adds a cell and removes it again. Both happen early in the run, so that shard moves do not distort later measurements.
    /// </summary>
    public async Task MoveAsync()
    {
        await UntilAsync(duration / 20);
        await RunExclusivelyAsync(CellChange, "add cell 1", [], async () =>
        {
            Array.ForEach(Spares, cluster.Start);
            await cluster.Cells.UntilSparesAsync(Spares.Length);
            await cluster.RunCommandAsync("cell", "add", "--no-wait");
            foreach (var node in Spares)
                await cluster.Cells.UntilAsync(node, "serves", status => status.Serving);
        });
        await RecordAsync(Move, "to cell 1", [], () => UntilBalancedAsync(cells: 2));
        await UntilAsync(duration / 7);
        await RunExclusivelyAsync(CellChange, "remove cell 1", [], () =>
            cluster.RunCommandAsync("cell", "remove", "1", "--no-wait")
        );
        if (!await RecordAsync(Move, "to cell 0", [], () => UntilBalancedAsync(cells: 1)))
            return;
        await RecordAsync(CellChange, "stop the spares", [], () => RunExclusivelyAsync(async () =>
            {
                await cluster.Cells.UntilSparesAsync(Spares.Length);
                await Task.WhenAll(Spares.Select(node => cluster.StopAsync(node, isGraceful: true)));
            }));
    }

    public void Dispose() => _turn.Dispose();

    private Task UntilAsync(TimeSpan at) =>
        Task.Delay(TimeSpan.FromTicks(Math.Max(0, (at - _clock.Elapsed).Ticks)), cluster.Cells.Stop);

    private async Task UntilBalancedAsync(int cells)
    {
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < MoveTimeout; await Task.Delay(1000, cluster.Cells.Stop))
        {
            if (
                await cluster.Cells.TryGetMapAsync(1) is { } map
                && map.LiveCells.Count() == cells
                && map.LiveCells.All(cell => !map.IsMoving(cell.Id))
                && ShardBalance.GetSurpluses(map).Values.All(surplus => surplus == 0)
            )
                return;
        }
        throw new TimeoutException($"The shards were not balanced among {cells} cells within {MoveTimeout}.");
    }

    private Task RunExclusivelyAsync(string name, string text, IReadOnlyList<int> nodes, Func<Task> steps) =>
        RunExclusivelyAsync(() => RecordAsync(name, text, nodes, steps));

    private async Task RunExclusivelyAsync(Func<Task> steps)
    {
        await _turn.WaitAsync(cluster.Cells.Stop);
        try
        {
            await steps();
        }
        finally
        {
            _turn.Release();
        }
    }

    private async Task<bool> RecordAsync(string name, string text, IReadOnlyList<int> nodes, Func<Task> steps)
    {
        var begin = new RunEvent(DateTime.UtcNow, DateTime.MaxValue, EventKind.Fault, name, text) { Nodes = nodes };
        log.Add(begin);
        var hasSucceeded = await log.TryAsync(name, steps);
        log.Add(
            begin with
            {
                To = DateTime.UtcNow,
                Text = $"{text}, over after {(DateTime.UtcNow - begin.From).TotalSeconds:0.0} s",
            }
        );
        return hasSucceeded;
    }

    private async Task RestartAsync(int node)
    {
        await cluster.StopAsync(node, isGraceful: true);
        await cluster.RecoverAsync();
    }

    private async Task InjectAsync(PlannedFault fault)
    {
        ServerProcess[] paused = fault.Name == Pause ? [.. fault.Nodes.Select(cluster.Cells.Nodes.Node)] : [];
        try
        {
            await using var throttle =
                fault.Name == Throttle ? ProcessThrottle.StartQuota(cluster.Cells.Nodes.Node(fault.Nodes[0]).Id) : null;
            SetDegradation(fault.Nodes[0], fault.Name);
            await ServerProcess.PauseAsync(paused, pause: true);
            await CutAsync(
                (from, to) =>
                    fault.Name switch
                    {
                        Partition => fault.Nodes.Contains(from) != fault.Nodes.Contains(to),
                        LinkFailure or NoQuorum => from != to && fault.Nodes.Contains(from) && fault.Nodes.Contains(to),
                        _ => false,
                    }
            );
            if (fault.Name is Kill or LostDisk)
                await Task.WhenAll(fault.Nodes.Select(node => cluster.StopAsync(node)));
            if (fault.Name == LostDisk)
                Directory.Delete(cluster.Cells.Nodes.GetDataDirectory(fault.Nodes[0]), recursive: true);
            await Task.Delay(fault.Duration, cluster.Cells.Stop);
        }
        finally
        {
            SetDegradation(fault.Nodes[0], null);
            await ServerProcess.PauseAsync(paused, pause: false);
            await CutAsync((_, _) => false);
        }
        await cluster.RecoverAsync();
    }

    // Applies a fault of the disk, the links or the clock, and removes any other.
    private void SetDegradation(int node, string? name)
    {
        var delays = cluster.Network.Delays!;
        var syncDelay = name switch
        {
            HungSyncs => DelayedDisks.Hung,
            SlowSyncs => TimeSpan.FromMilliseconds(200),
            _ => profile.SyncDelay,
        };
        delays.Disks.SetSyncDelay(node, syncDelay);
        delays.Disks.SetReadDelay(node, name == HungReads ? DelayedDisks.Hung : TimeSpan.Zero);
        delays.SetExtraDelay(node, TimeSpan.FromMilliseconds(name == SlowLinks ? 100 : 0));
        cluster.GetClock(node).SetOffset(GetClockOffset(name).TotalSeconds);
    }

    private Task CutAsync(Func<int, int, bool> isCut)
    {
        int[] all = [.. AllMembers, .. Spares];
        var cut = new Fault(FaultKind.Cut, "cut") { Arcs = [.. from a in all from b in all where isCut(a, b) select (a, b)] };
        return cluster.Network.ApplyAsync(FaultState.Healthy(Nodes).With(cut), all);
    }
}
