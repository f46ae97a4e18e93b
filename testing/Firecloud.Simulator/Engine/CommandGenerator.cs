using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>Creates the random commands of simulated connections.</summary>
internal sealed class CommandGenerator(Simulation simulation)
{
    // Two commands of this estimated size do not fit into one transaction.
    private const int LargeCommandBytes = 20_000;

    private static readonly Key ScriptName = new("script");

    private readonly SimRandom _random = simulation.Random;

    private bool HasFaults => simulation.Options.FaultFreeLatencyLimitMs == 0 && !simulation.IsHealed;

    public SimCommand CreateWatch() => CreatePlain(_random.Pick(simulation.Keys), TransactionStep.WaitingPeek);

    public SimCommand CreatePlain(Key key, Operation operation) => CreateCommand([new(key, operation)]);

    public SimCommand CreateCommand(CommandStep[] steps) => Declare(new SimCommand(simulation, steps));

    public SimCommand CreateRead(Key key) =>
        simulation.Keys.Contains(key)
            ? CreatePlain(key, Operation.Get)
            : Declare(new SimCommand(simulation, [simulation.Transactions!.Trees!.Steps.Read(key)]));

    /// <summary>Creates commands that a connection receives together.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="watch">A successful WATCH, on which the last command then depends, or null.</param>
    public List<SimCommand> CreateBatch(SimConnection connection, SimCommand? watch)
    {
        if (watch is null && _random.Chance(simulation.Options.ReadOnlyBatchRate))
        {
            var all = simulation.Keys.OrderBy(_ => _random.Next());
            return _random.OneIn(2)
                ? [.. all.Select(CreateRead)]
                : [Declare(new SimCommand(simulation, [.. all.Select(key => new CommandStep(key, Operation.Get))]))];
        }
        // Half of the batches use only one key, to cover the path that commits a single-key batch with a compare-and-set.
        Key[] keys = _random.OneIn(2) ? [watch?.Steps[0].Key ?? _random.Pick(simulation.Keys)] : simulation.Keys;
        var count = _random.Pick(1, 1, 2, 2, watch is null ? 3 : 1);
        return [.. Enumerable.Range(1, count).Select(number => Create(connection, keys, number == count ? watch : null))];
    }

    private SimCommand Create(SimConnection connection, Key[] keys, SimCommand? watch)
    {
        var isScript = _random.Chance(simulation.Options.ScriptRate);
        var steps = simulation.Transactions!.Trees?.Steps.Choose(connection.MayWrite);
        if (!isScript && watch is null && !_random.OneIn(3))
        {
            return steps is null
                ? CreatePlain(_random.Pick(keys), ChooseOperation(connection, isLast: true))
                : Declare(new SimCommand(simulation, steps) { NeedsLock = !steps[0].Operation.IsRead && _random.OneIn(2) });
        }
        steps ??= ChooseSteps(connection, keys, isScript);
        var command = new SimCommand(simulation, steps)
        {
            Watch = watch,
            AbortsAfter = _random.OneIn(8) ? 1 + _random.Next(steps.Length) : 0,
            HasMessage = _random.OneIn(HasFaults ? 8 : 2),
            NeedsReservation = _random.OneIn(6),
            IsSlow = HasFaults && _random.OneIn(20),
            PrefersHints = _random.OneIn(4),
            MayUseAnyKey = isScript,
            Bytes = _random.OneIn(4) ? LargeCommandBytes : 0,
        };
        if (watch is not null)
            command.Keys.Add(new KeyUse(watch.Steps[0].Key!.Value, MayWrite: false, NeedsValue: false));
        // The server learns that a script publishes or uses undeclared keys only when the script first does so.
        command.Publishes = command.HasMessage && (!isScript || _random.OneIn(2));
        if (!isScript)
            return Declare(command);
        command.UndeclaredKeys = _random.OneIn(2) ? ScriptName : null;
        if (!_random.OneIn(6))
            command.Keys.Add(new KeyUse(steps[0].Key!.Value, connection.MayWrite && _random.OneIn(2), NeedsValue: true));
        return command;
    }

    private CommandStep[] ChooseSteps(SimConnection connection, Key[] keys, bool isScript)
    {
        var steps = new CommandStep[isScript ? _random.Next(2, simulation.Keys.Length + 2) : _random.Next(1, 4)];
        for (var i = 0; i < steps.Length; i++)
        {
            var isLast = i == steps.Length - 1;
            var operation = isScript && !isLast && !_random.OneIn(3) ? Operation.Get : ChooseOperation(connection, isLast);
            steps[i] = new CommandStep(isScript && i > 0 && !_random.OneIn(4) ? null : _random.Pick(keys), operation);
        }
        return steps;
    }

    private static SimCommand Declare(SimCommand command)
    {
        foreach (var (key, operation) in command.Steps)
            command.Keys.Add(new KeyUse(key!.Value, MayWrite: !operation.IsRead, NeedsValue: true));
        command.IsBlind = command.Watch is null && command.Steps.All(step => step.Operation.IsPlainPut);
        return command;
    }

    // Replaces unsupported operations with a plain put. Redis commands use neither versions nor leases, and only the last
    // operation may set an expiration time, because the checker cannot model expiration in the middle of a command.
    private Operation ChooseOperation(SimConnection connection, bool isLast)
    {
        var operation = connection.MayWrite ? simulation.Workload.ChooseOperation(connection.Node.Id) : Operation.Get;
        return operation.Kind == OperationKind.CompareVersionAndSet || operation.IsLease || (operation.ExpiresAt != 0 && !isLast)
            ? Operation.Put(simulation.Workload.NewValue())
            : operation;
    }
}
