// Sends the commands that add cells, move shards and drain a cell. During the fault phase, the commands are random, and some are
// concurrent or based on an outdated map. Afterwards, the operator completes the drain as the balancer would, waits for all moves
// to finish, and then starts the final operations.
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class CellOperator(Simulation simulation, SimCells cells, CellOptions options)
{
    private const int HealedIntervalMs = 50;
    private const int LogPollIntervalMs = 5;

    private readonly SimRandom _random = simulation.Random;

    /// <summary>Gets a value indicating whether all moves have finished and the final operations have been scheduled.</summary>
    public bool IsFinished { get; private set; }

    /// <summary>Schedules the first command, after some keys have probably been written.</summary>
    public void Start()
    {
        ScheduleStep(_random.Next(simulation.Options.Operations * simulation.Options.MeanCallIntervalMs / 2));
        cells.Losses.Start();
    }

    /// <summary>Requests the addition of the next cell.</summary>
    /// <returns>False if all cells have been added.</returns>
    public bool TryAddCell()
    {
        if (cells.Map.Cells.Count == cells.Groups.Length)
            return false;
        Execute(
            0,
            new CellRequest(CellCommand.Add) { Members = cells.Groups[cells.Map.Cells.Count].First.Configuration.Members }
        );
        return true;
    }

    /// <summary>Requests the moves that the balancer would start now.</summary>
    /// <returns>False if the balancer has nothing to start.</returns>
    public bool TryBalance()
    {
        var moves = ShardBalance.Plan(cells.Map, _ => true);
        foreach (var move in moves)
            Execute(move.Source, new CellRequest(CellCommand.Move) { Cell = move.Target, Shards = move.Shards });
        return moves.Count > 0;
    }

    private void Step()
    {
        // The log holds a commit only briefly, so a move at a random time would rarely pause a log that is in use.
        if (options.TargetsCommits && !simulation.IsHealed && !cells.HasLoggedCommits && !_random.OneIn(20))
        {
            ScheduleStep(LogPollIntervalMs);
            return;
        }
        var hasAllCells = !TryAddCell();
        if (hasAllCells && simulation.IsHealed)
            Finish();
        else if (hasAllCells)
            SendRandomCommands();
        if (!IsFinished)
            ScheduleStep(simulation.IsHealed ? HealedIntervalMs : 1 + _random.Next(2 * options.MeanCommandIntervalMs));
    }

    private void SendRandomCommands()
    {
        if (options.DrainsLastCell && cells.Map.Cells[^1].State == CellState.Active && _random.OneIn(2))
            Execute(0, new CellRequest(CellCommand.Drain) { Cell = cells.Groups.Length - 1 });
        if (cells.Invariants.MoveCount >= options.Moves)
            return;
        RequestMove();
        if (_random.OneIn(6))
            RequestMove();
    }

    // Before finishing, request a shard move if the run has had none, unless no cell is left that could receive a shard.
    private void Finish()
    {
        var last = cells.Map.Cells[^1];
        if (last.State == CellState.Draining && cells.Map.HasData(last.Id))
            TryBalance();
        else if (
            !options.HasOutage
            && cells.Invariants.MoveCount == 0
            && cells.Map.Cells.Count(cell => cell.State == CellState.Active) > 1
        )
            RequestMove();
        else if (cells.FindUnfinishedWork() is null && !Array.Exists(simulation.Nodes, HasDeferredEvents))
        {
            IsFinished = true;
            simulation.ScheduleFinalOperations();
        }
    }

    // A node whose disk sync is stalled cannot install a pending command's configuration, so it does not count as healthy yet.
    private bool HasDeferredEvents(SimNode node) => node.DeferredUntilMs > simulation.NowMs;

    private void RequestMove()
    {
        var (map, count) = (cells.Map, cells.Groups.Length);
        var shard = simulation.Keys[_random.Next(Math.Min(2, simulation.Keys.Length))].Shard(map.Shards.Count);
        var location = map.Shards[shard];
        // Usually request a valid move, because a cell refuses most commands during a move or for a shard that it does not have.
        if (location.Source is not null && !_random.OneIn(6))
            return;
        var source = _random.OneIn(10) ? _random.Next(count) : location.Cell;
        int[] shards = _random.OneIn(3) ? [.. map.GetShards(source).Where(s => s != ClusterMap.PinnedShard)] : [shard];
        cells.Faults.OnMoveRequested();
        Execute(
            source,
            new CellRequest(CellCommand.Move) { Cell = (source + 1 + _random.Next(count - 1)) % count, Shards = shards }
        );
    }

    /// <summary>Sends a command to a random member of a cell.</summary>
    public void Execute(int cell, CellRequest request)
    {
        var node = _random.Pick(cells.Groups[cell].Nodes);
        if (!node.IsUp || node.PausedUntilMs > simulation.NowMs)
            return;
        simulation.Log?.Add(
            $"{simulation.NowMs, 7} {request.Command} [{string.Join(',', request.Shards)}] cell {request.Cell} at {node.Id}"
        );
        node.Master.Propose(record =>
            IsLateAddition(record) ? null : CellChange.Plan(record, request, SimReplica.ClusterId, simulation.Rules).Record
        );

        // Detects an Add command that arrives after all cells were added. The simulator cannot execute such a command, because it
        // never restarts the nodes of a removed cell.
        bool IsLateAddition(ConfigurationRecord record) =>
            request.Command == CellCommand.Add && record.Configuration.Placement.Map.Cells.Count == cells.Groups.Length;
    }

    private void ScheduleStep(int delayMs) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.CellStep, 0, 0, (Action)Step, -1));
}
