// Runs single operations, transactions and pipelines on the keys of all cells, and takes one whole cell down in the middle. An
// operation may fail only if it needs that cell, and its error must name the cell.
//
// Each cell has two keys. Atomic operations across cells use only the first one, which they can leave locked during the outage.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class CellOutage(Simulation simulation, SimCells cells)
{
    private const int Operations = 50;
    private const int Callers = 3;

    private readonly SimRandom _random = simulation.Random;
    private readonly ISimEndpoint?[] _callers = new ISimEndpoint?[Callers]; // Where each caller's operation is pending.
    private int _started;
    private int _outageAt;
    private int _failedCell = -1;

    /// <summary>Gets a value indicating whether all operations have ended, so that the cluster may heal.</summary>
    public bool IsFinished => _started >= Operations && _failedCell >= 0 && Array.TrueForAll(_callers, caller => caller is null);

    private int CellCount => cells.Groups.Length;

    public void Start()
    {
        _outageAt = _random.Next(8, 36);
        for (var caller = 0; caller < Callers; caller++)
            ScheduleCall(caller);
    }

    private void ScheduleCall(int caller)
    {
        _callers[caller] = null;
        Schedule(_random.Next(10), () => Call(caller));
    }

    private void Call(int caller)
    {
        if (_started >= Operations)
            return;
        if (_started >= _outageAt)
        {
            _outageAt = int.MaxValue;
            Schedule(_random.Next(30), Fail);
        }
        var endpoint = _callers[caller] = _random.Pick(Array.FindAll(simulation.Endpoints, IsHealthy));
        if (endpoint is SimNode node && !_random.OneIn(5))
        {
            List<SimCommand> commands = [.. Enumerable.Range(0, _random.Pick(1, 1, 2, 3, 5)).Select(_ => CreateCommand(node))];
            _started += commands.Count;
            simulation
                .Transactions!.Groups!.Connect(node, mayWrite: true)
                .Enqueue(
                    () => commands,
                    _ =>
                        OnEnded(
                            caller,
                            endpoint,
                            commands.Select(c => ((object)c, c.Keys.Select(use => use.Key), c.Result!.Value))
                        )
                );
            return;
        }
        var keys = ChooseKeys(isSingle: false);
        _started++;
        simulation.Transactions!.Start(
            endpoint,
            _random.OneIn(5),
            SimOptions.HealedTimeoutMs,
            stopRate: 0,
            transaction => OnEnded(caller, endpoint, [(transaction, keys, transaction.Result!.Value)]),
            keys
        );
    }

    private SimCommand CreateCommand(SimNode node)
    {
        var steps = Array.ConvertAll(ChooseKeys(!_random.OneIn(5)), key => new CommandStep(
            key,
            simulation.Workload.ChooseOperation(node.Id)
        ));
        var command = new SimCommand(simulation, steps);
        command.Keys.AddRange(steps.Select(step => new KeyUse(step.Key!.Value, !step.Operation.IsRead, NeedsValue: true)));
        return command;
    }

    // The keys of the run are ordered by cell.
    private Key[] ChooseKeys(bool isSingle)
    {
        var (keys, cell) = (simulation.Keys, _random.Next(CellCount));
        return isSingle ? [_random.Pick(keys)] : [keys[2 * cell], keys[((2 * cell) + _random.Pick(1, 1, 2)) % keys.Length]];
    }

    private bool IsHealthy(ISimEndpoint endpoint) =>
        _failedCell < 0 || endpoint is not SimNode || endpoint.Group != cells.Groups[_failedCell];

    // Crashes or isolates one cell. An isolated cell keeps processing its side of any cross-cell transactions.
    private void Fail()
    {
        _failedCell = _random.Next(CellCount);
        simulation.Log?.Add($"{simulation.NowMs, 7} cell {_failedCell} fails");
        var crashes = !_random.OneIn(3);
        foreach (var node in cells.Groups[_failedCell].Nodes)
        {
            if (crashes)
                simulation.Remove(node);
            foreach (var other in simulation.Endpoints.Where(IsHealthy))
            {
                simulation.Network.Cut(node.Id, other.Id, true);
                simulation.Network.Cut(other.Id, node.Id, true);
            }
        }
        simulation.ScheduleViewUpdates();
        for (var caller = 0; caller < Callers; caller++)
        {
            if (_callers[caller] is { } endpoint && !IsHealthy(endpoint))
                ScheduleCall(caller);
        }
    }

    private void OnEnded(
        int caller,
        ISimEndpoint endpoint,
        IEnumerable<(object Name, IEnumerable<Key> Keys, OperationResult Result)> operations
    )
    {
        if (!IsHealthy(endpoint))
            return;
        // Skip this check if the run injects stalls and lost replies into transactions, because any operation can then fail.
        foreach (var (name, keys, result) in simulation.Options.TransactionStopRate > 0 ? [] : operations)
        {
            // A connection cannot continue after an unknown write to the failed cell. That write is checked like any other.
            if (result.Kind == ResultKind.Done || result.Message == SimConnection.FenceFailure.Message)
                continue;
            var isLocked = result.Message!.Contains("is locked by", StringComparison.Ordinal);
            if (
                !keys.Any(key =>
                    cells.Map.Locate(key).Cell == _failedCell || (isLocked && Array.IndexOf(simulation.Keys, key) % 2 == 0)
                )
            )
                throw new InvariantViolationException($"The {name} failed, although the cells of its keys are healthy.");
            if (!result.Message.Contains($"cell {_failedCell}", StringComparison.Ordinal))
                throw new InvariantViolationException($"The {name} failed, but its error omits cell {_failedCell}.");
        }
        ScheduleCall(caller);
    }

    private void Schedule(int delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.CellStep, 0, 0, step, -1));
}
