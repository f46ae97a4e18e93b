using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Simulates clients that have given up a write, and that undo or check it at another endpoint. Most calls change nothing
/// if the write has not taken effect, so only the strict mode of the checkers notices if it does so later.
/// </summary>
internal sealed class UndoWorkload(Simulation simulation)
{
    private const int MaxDelayMs = 300;
    private const int TimeoutMs = 2000;

    // No write stores this value.
    private static readonly byte[] UnusedValue = "1"u8.ToArray();

    private readonly SimRandom _random = simulation.Random;

    /// <summary>Follows up on a write with an unknown outcome, with the probability <see cref="SimOptions.UndoRate"/>.</summary>
    public void OnUnknownOutcome(Key key, int endpoint)
    {
        if (simulation.IsHealed || !_random.Chance(simulation.Options.UndoRate))
            return;
        // An immediate call races with attempts that still wait inside a node.
        var delayMs = _random.Next(_random.Pick(5, MaxDelayMs));
        simulation.Schedule(delayMs, new SimEvent(EventKind.FaultStep, 0, 0, (Action)Undo, -1));

        void Undo()
        {
            if (!simulation.IsHealed)
                Start(key, endpoint);
        }
    }

    /// <summary>Undoes or checks a write at any endpoint other than the one that its client has left.</summary>
    public void Start(Key key, int leftEndpoint)
    {
        if (Array.FindAll(simulation.Endpoints, e => e.IsUp && e.Id != leftEndpoint) is not [_, ..] others)
            return;
        var endpoint = _random.Pick(others);
        var transactions = simulation.Transactions;
        if (!simulation.Keys.Contains(key))
        {
            var steps = transactions!.Trees!.Steps;
            SendCommand(endpoint, [_random.OneIn(3) ? steps.Read(key) : steps.Remove(key)]);
            return;
        }
        var operation = _random.Next(4) switch
        {
            0 => Operation.Get,
            1 => Operation.Delete(returnsOld: _random.OneIn(2)),
            _ => Operation.CompareAndSet(UnusedValue, null),
        };
        CommandStep[] all = [new(key, operation), new(_random.Pick(simulation.Keys), Operation.Get)];
        if (transactions is null || _random.OneIn(3))
            simulation.Workload.Call(endpoint.Id, key, operation, TimeoutMs);
        else if (transactions.Groups is not null && endpoint is SimNode && _random.OneIn(2))
            SendCommand(endpoint, all);
        else
            transactions.Start(
                endpoint,
                [.. all.DistinctBy(step => step.Key).Select(s => (s.Key!.Value, s.Operation))],
                TimeoutMs
            );
    }

    private void SendCommand(ISimEndpoint endpoint, CommandStep[] steps)
    {
        if (endpoint is SimNode node)
            simulation.Transactions!.Groups!.StartCommand(node, steps);
    }
}
