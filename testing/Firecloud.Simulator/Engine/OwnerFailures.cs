using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Runs the rounds of a run with <see cref="SimOptions.OwnerFailures"/>. In each round, the owner is cut off or crashes while it
/// writes, so that a record stays on a minority. The clients undo their writes elsewhere, the node returns, and each key is read.
/// </summary>
internal sealed class OwnerFailures(Simulation simulation, OwnerFailureOptions options, FaultInjector faults)
{
    private const int WarmUpMs = 200;
    private const int MaxWaitForAcceptMs = 100;
    private const int WriteTimeoutMs = 200;
    private const int UndoAfterMs = 350;

    private readonly SimRandom _random = simulation.Random;
    private int _roundsLeft = options.Rounds;

    // The number of Accept messages that the owner may still send before it fails, or null if no failure is due.
    private int? _acceptsLeft;

    public bool IsFinished { get; private set; }

    private Key[] Keys => [.. simulation.Keys, .. simulation.Transactions?.Trees?.Keys ?? []];

    public void Start()
    {
        simulation.Workload.Call(0, simulation.Keys[0], Operation.Delete(), SimOptions.HealedTimeoutMs);
        Schedule(WarmUpMs, StartRound);
    }

    /// <summary>May cut off an owner just before it sends a message.</summary>
    public void OnReplicaRequest(SimNode sender, ReplicaRequest request)
    {
        if (_acceptsLeft is null || !request.Items.Any(item => item.Operation == ReplicaOperation.Accept))
            return;
        if (_acceptsLeft == 0)
            Fail(sender);
        else
            _acceptsLeft--;
    }

    private void StartRound()
    {
        IsFinished = _roundsLeft == 0;
        if (IsFinished)
            return;
        _roundsLeft--;
        if (!options.AreOnlyFaults && _random.OneIn(4))
            InterruptTakeover(simulation.Nodes[0]);
        else
            InterruptOwner();
    }

    // The master does not notice its isolation. Unless it is the owner already, its write waits for a takeover until it returns.
    private void InterruptTakeover(SimNode master)
    {
        faults.IsolateUndetected(master);
        Write(master);
        ScheduleUndoAndReturn(master);
    }

    private void InterruptOwner()
    {
        var owner = faults.FindLatestOwner();
        _acceptsLeft = simulation.Transactions is null ? 0 : _random.Pick(0, 0, 0, 1, 2, 3);
        Schedule(MaxWaitForAcceptMs, () =>
        {
            if (_acceptsLeft is not null)
                Fail(faults.FindLatestOwner());
        });
        // The last round only changes the owner, so that a record that has survived becomes visible.
        for (var writes = _roundsLeft == 0 ? 0 : _random.Pick(1, 1, 2, 3); writes > 0; writes--)
            Write(_random.OneIn(4) ? _random.Pick(simulation.Endpoints) : owner);
    }

    private void Write(ISimEndpoint endpoint)
    {
        if (!endpoint.IsUp)
            return;
        var transactions = simulation.Transactions;
        var keys = simulation.Keys.OrderBy(_ => _random.Next()).Take(_random.Pick(1, 2));
        (Key Key, Operation Operation)[] writes = [.. keys.Select(key => (key, Operation.Put(simulation.Workload.NewValue())))];
        if (transactions?.Trees is { } trees && endpoint is SimNode host)
            transactions.Groups!.StartCommand(host, [trees.Steps.Add(_random.Pick(trees.Keys))]);
        else if (transactions is null || _random.OneIn(4))
            simulation.Workload.Call(endpoint.Id, writes[0].Key, ChooseWrite(endpoint), WriteTimeoutMs);
        else if (transactions.Groups is { } groups && endpoint is SimNode node && _random.OneIn(2))
            groups.StartCommand(node, [.. writes.Select(write => new CommandStep(write.Key, write.Operation))]);
        else
            transactions.Start(endpoint, writes, WriteTimeoutMs);
    }

    private Operation ChooseWrite(ISimEndpoint endpoint) =>
        simulation.Workload.ChooseOperation(endpoint.Id) is { IsGet: false } write
            ? write
            : Operation.Put(simulation.Workload.NewValue());

    private void Fail(SimNode node)
    {
        _acceptsLeft = null;
        faults.Isolate(node);
        // The node has time to store its own copy of the record.
        if (_random.OneIn(2))
            Schedule(10 + _random.Next(50), () => faults.CrashWithoutRestart(node));
        ScheduleUndoAndReturn(node);
    }

    private void ScheduleUndoAndReturn(SimNode node)
    {
        Schedule(UndoAfterMs, () => Undo(node));
        Schedule(UndoAfterMs + _random.Next(200, 500), () => Return(node));
    }

    private void Undo(SimNode failed)
    {
        foreach (var key in Keys)
            simulation.Undo.Start(key, failed.Id);
    }

    private void Return(SimNode node)
    {
        faults.HealLinks();
        faults.Restart(node);
        Schedule(_random.Next(options.PauseMs + 1), ReadAll);
        Schedule(options.PauseMs + WarmUpMs, StartRound);
    }

    private void ReadAll()
    {
        foreach (var key in Keys)
        {
            var node = _random.Pick(simulation.Nodes);
            if (simulation.Keys.Contains(key))
                simulation.Workload.Call(node.Id, key, Operation.Get, SimOptions.HealedTimeoutMs);
            else
                simulation.Transactions!.Groups!.StartRead(key);
        }
    }

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.FaultStep, 0, 0, step, -1));
}
