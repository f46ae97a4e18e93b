// Converts the commands of simulated connections into transactions for the serializability checker.
//
// The checker models neither WATCH nor published messages, so both are encoded as operations on auxiliary keys. A WATCH creates
// such a key, every write of the watched key deletes it, and a successful EXEC must find it. To check message order, a command
// that writes a key and publishes a message replaces the value that the previous such command left in another auxiliary key.
using Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

internal static class GroupHistory
{
    private const string Unchanged = "unchanged";

    /// <summary>
    /// Returns the operations that may have taken effect. An operation has a result only if its command succeeded.
    /// </summary>
    public static IEnumerable<ClientOperation> GetOperations(GroupWorkload workload) =>
        workload
            .Commands.Where(command => command.MayHaveEffect)
            .SelectMany(
                command => command.GetOperations(),
                (command, step) =>
                    command.IsDone ? step : new(-1, step.Endpoint, step.Key, step.Operation) { CalledAt = step.CalledAt }
            );

    /// <summary>Adds the commands to the history of the run's other operations and transactions.</summary>
    public static List<HistoryTransaction> AddCommands(Simulation simulation, IEnumerable<HistoryTransaction> others)
    {
        var workload = simulation.Transactions!.Groups!;
        var commands = workload.Commands.FindAll(command => command.MayHaveEffect);
        var watches = commands.Select(command => command.Watch).OfType<SimCommand>().ToList();
        var operations = commands.ToDictionary(c => c, c => c.GetHistory());
        // Check the order of published messages only in fault-free runs, because losing a lock can reorder them.
        if (simulation.Options.FaultFreeLatencyLimitMs > 0)
            AddMessages(workload.Published, operations);
        foreach (var command in commands)
        {
            if (watches.Contains(command))
                operations[command].Add(Create(GetFlagKey(command), OperationKind.Put, Unchanged));
            if (command.Watch is { } watch)
                operations[command].Insert(0, Create(GetFlagKey(watch), OperationKind.Get, null, returned: Unchanged));
        }
        var history = commands.Select(command =>
            new HistoryTransaction(
                operations[command],
                command.IsDone ? Outcome.Done : Outcome.Unknown,
                command.CalledAt,
                command.ReturnedAt ?? Operation.Never
            )
            {
                GivenUpAt = command.GivenUpAt,
            }.SentOn(command.Connection, command.CalledAt)
        );
        return [.. others.Concat(history).Select(transaction => ClearFlags(transaction, watches))];
    }

    private static void AddMessages(List<SimCommand> published, Dictionary<SimCommand, List<Operation>> operations)
    {
        var lastByKey = new Dictionary<string, string>();
        foreach (var command in published)
        {
            if (operations[command].Find(StoresValue) is not { Key: var key })
                continue;
            var (message, previous) = ($"{command.CalledAt}", lastByKey.GetValueOrDefault(key));
            operations[command].Add(Create($"messages-{key}", OperationKind.PutReturningOld, message, previous));
            lastByKey[key] = message;
        }
    }

    // Deletes the auxiliary key of each WATCH whose key the transaction writes. Deletions of the watched key need no such step,
    // because EXEC also reads the watched value.
    private static HistoryTransaction ClearFlags(HistoryTransaction transaction, List<SimCommand> watches)
    {
        var changed = watches.FindAll(watch =>
            transaction.Operations.Any(operation => StoresValue(operation) && operation.Key == watch.Steps[0].Key.ToString())
        );
        var deletions = changed.Select(watch => Create(GetFlagKey(watch), OperationKind.Delete, null));
        return changed.Count == 0 ? transaction : transaction with { Operations = [.. transaction.Operations, .. deletions] };
    }

    private static bool StoresValue(Operation operation) =>
        operation
            is { Kind: OperationKind.Put or OperationKind.PutReturningOld or OperationKind.Increment }
                or { Kind: OperationKind.Append or OperationKind.SetRange }
                or { Kind: OperationKind.CompareAndSet, Value: not null, Response.Applied: true };

    private static string GetFlagKey(SimCommand watch) => $"watch-{watch.CalledAt}";

    private static Operation Create(string key, OperationKind kind, string? value, string? returned = null) =>
        new(-1, key, kind)
        {
            Value = value,
            Return = 0,
            Access = Access.Unsettling,
            Response = new Response
            {
                Outcome = Outcome.Done,
                Value = returned,
                ValueKnown = kind is OperationKind.Get or OperationKind.PutReturningOld,
            },
        };
}
