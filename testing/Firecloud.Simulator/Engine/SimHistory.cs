// Converts the operations of a simulation run into a history for the linearizability checker.
//
// Some results are incomplete. For example, a blind put or delete does not return the previous value. The history marks such
// missing information as unknown.
using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Checker;
using Operation = Firecloud.TestSupport.Checker.Operation;
using OperationKind = Firecloud.TestSupport.Checker.OperationKind;
using Outcome = Firecloud.Protocol.Model.Outcome;
using ProtocolKind = Firecloud.Protocol.Model.OperationKind;

namespace Firecloud.Simulator.Engine;

internal static class SimHistory
{
    /// <summary>
    /// The number of low bits of a history timestamp that order events within one millisecond. The high bits hold the virtual
    /// time in milliseconds.
    /// </summary>
    public const int SequenceBits = 20;

    /// <summary>
    /// Builds the history from the client operations. For each write of an expiring value, the history also contains an expire
    /// operation. That operation may take effect at any time after the fastest clock reaches the expiration time, or never.
    /// </summary>
    public static List<Operation> ToHistory(Simulation simulation, IReadOnlyList<ClientOperation> source) =>
        [
            .. source.Select(a => ToHistory(a) with { GivenUpAt = GetGivenUpAt(simulation, a) }),
            .. source.Where(MayExpire).Select(a => CreateExpireOperation(simulation, a)),
        ];

    /// <summary>Checks the given operations together with the run's transactions, if it has any.</summary>
    public static CheckResult Check(Simulation simulation, IReadOnlyList<ClientOperation> source, CheckerOptions? options = null)
    {
        var strictness = simulation.Options.FailsOneMemberAtATime ? Strictness.WritesAndReads : Strictness.Writes;
        if (simulation.Transactions is null)
        {
            var strictOptions = (options ?? CheckerOptions.Default) with { Strictness = strictness };
            return LinearizabilityChecker.Check(ToHistory(simulation, source), strictOptions);
        }
        var history = simulation.Cells?.Losses.HistoryBeforeLoss ?? ToTransactions(simulation, source);
        return SerializabilityChecker.Check(history, strictness: strictness);
    }

    /// <summary>Builds the history of a run that has transactions. Work that is in flight has an unknown outcome.</summary>
    public static IEnumerable<HistoryTransaction> ToTransactions(Simulation simulation, IReadOnlyList<ClientOperation> source)
    {
        var (history, transactions) = (ToHistory(simulation, source), simulation.Transactions!);
        history.AddRange(transactions.Steps.Where(MayExpire).Select(a => CreateExpireOperation(simulation, a)));
        history.AddRange(transactions.Trees?.History ?? []);
        var all = history.Select(HistoryTransaction.Of).Concat(transactions.All.SelectMany(t => t.ToHistory()));
        return transactions.Groups is null ? all : GroupHistory.AddCommands(simulation, all);
    }

    /// <summary>
    /// Returns an error message if an operation returned an expired value, or null otherwise. A value counts as expired only if
    /// every node's clock had passed its expiration time when the operation started.
    /// </summary>
    public static string? FindExpiredRead(Simulation simulation, IReadOnlyList<ClientOperation> operations)
    {
        if (simulation.Transactions is { } transactions)
            operations = [.. operations, .. transactions.Steps];
        // Skip keys whose expiration may have been changed, because their expiration time is not known.
        var touched = operations.Where(a => IsTouch(a.Operation)).Select(a => a.Key).ToHashSet();
        var expiresBy = operations
            .Where(a => a.Operation.ExpiresAt != 0 && !IsTouch(a.Operation))
            .ToDictionary(
                a => (a.Key, GetWriteId(Decode(a.Operation.Value)!)),
                a => GetLatestExpiration(simulation, a, operations)
            );
        // A node that cannot tell which clock is wrong lets values expire late.
        if (expiresBy.Count == 0 || simulation.Nodes.Any(node => node.HadUncertainTime))
            return null;
        var late = operations.FirstOrDefault(a =>
            a.HasReturned
            && a.Result.Kind == ResultKind.Done
            && !touched.Contains(a.Key)
            && GetResult(a) is { } returnedValue
            && expiresBy.TryGetValue((a.Key, GetWriteId(returnedValue)), out var last)
            && a.CalledAt > last
        );
        return late is null ? null : $"{late}: returned a value that had expired according to every node's clock.";
    }

    // A script sends its attempts without a gateway, and can repeat them at any time.
    private static long GetGivenUpAt(Simulation simulation, ClientOperation clientOperation) =>
        clientOperation.HasClientLeft ? clientOperation.ReturnedAt
        : clientOperation.Submissions.Count == 0 ? Operation.Never
        : simulation.Lifetimes.GetGivenUpAt(clientOperation.Submissions);

    private static string? GetResult(ClientOperation clientOperation) =>
        clientOperation.Operation.Kind == ProtocolKind.Increment ? $"{clientOperation.Result.Number}"
        : clientOperation.Result.ValueKnown ? Decode(clientOperation.Result.Value)
        : null;

    private static long GetWriteId(string text) =>
        long.Parse(text, System.Globalization.CultureInfo.InvariantCulture) / RegisterModel.CounterRange;

    private static bool IsTouch(Firecloud.Protocol.Model.Operation operation) =>
        operation.Update is { Change: UpdateChange.Keep };

    private static bool MayExpire(ClientOperation clientOperation) =>
        clientOperation.Operation.ExpiresAt != 0
        && !(clientOperation.HasReturned && clientOperation.Result.Kind == ResultKind.Refused);

    private static Operation CreateExpireOperation(Simulation simulation, ClientOperation clientOperation)
    {
        var touched =
            IsTouch(clientOperation.Operation) && clientOperation.HasReturned && clientOperation.Result.Kind == ResultKind.Done
                ? Decode(clientOperation.Result.Value)
                : null;
        var first =
            clientOperation.HasLease ? (clientOperation.CalledAt >> SequenceBits) + clientOperation.Operation.ExpiresAt
            : clientOperation.Operation.ExpiresFromNow
                ? (clientOperation.CalledAt >> SequenceBits)
                    + clientOperation.Operation.ExpiresAt
                    - 2 * simulation.Options.MaxClockSkewMs
            : clientOperation.Operation.ExpiresAt - simulation.Options.MaxClockSkewMs - Simulation.StartWallMs;
        return new Operation(clientOperation.Number, clientOperation.Key.ToString(), OperationKind.Expire)
        {
            Expected = touched ?? Decode(clientOperation.Operation.Value),
            Call = Math.Max(clientOperation.CalledAt, first << SequenceBits),
        };
    }

    // Returns the time in the operation history by which the written value has expired on every node's clock. For a time-to-live,
    // the clock skew is added twice, because one node may compute the expiration time and another may check it.
    private static long GetLatestExpiration(
        Simulation simulation,
        ClientOperation clientOperation,
        IReadOnlyList<ClientOperation> all
    )
    {
        // The expiration time of a lease has no upper bound, because the lease restarts whenever the shard gets a new owner.
        if (
            clientOperation.HasLease
            || clientOperation.Operation.ExpiresFromNow && clientOperation.Result.Kind != ResultKind.Done
        )
            return Operation.Never;
        var last = clientOperation.Operation.ExpiresFromNow
            ? (clientOperation.ReturnedAt >> SequenceBits)
                + clientOperation.Operation.ExpiresAt
                + 2 * simulation.Options.MaxClockSkewMs
            : clientOperation.Operation.ExpiresAt + simulation.Options.MaxClockSkewMs - Simulation.StartWallMs;
        if (clientOperation.Operation.IsLease && !TryExtendSlidingExpiration(simulation, clientOperation, all, ref last))
            return Operation.Never;
        return (last + 1 << SequenceBits) - 1;
    }

    // Each change of a part of the value restarts a sliding expiration. Returns false if the time of such a change is unknown.
    private static bool TryExtendSlidingExpiration(
        Simulation simulation,
        ClientOperation write,
        IReadOnlyList<ClientOperation> all,
        ref long lastMs
    )
    {
        if (simulation.Transactions is not null)
            return false;
        var changes = all.Where(a =>
            a.Key == write.Key && (a.Operation.Kind == ProtocolKind.Increment || a.Operation.Update?.Expiry == ExpiryRule.Keep)
        );
        foreach (var change in changes.OrderBy(a => a.CalledAt))
        {
            if (change.CalledAt >> SequenceBits > lastMs)
                break;
            if (!change.HasReturned || change.Result.Kind == ResultKind.Unknown)
                return false;
            var extendedMs =
                (change.ReturnedAt >> SequenceBits) + write.Operation.LeaseMs + 2 * simulation.Options.MaxClockSkewMs;
            lastMs = Math.Max(lastMs, extendedMs);
        }
        return true;
    }

    public static Operation ToHistory(ClientOperation source)
    {
        var operation = source.Operation;
        return new Operation(source.Number, source.Key.ToString(), ConvertKind(operation))
        {
            Value = Decode(operation.Value),
            Expected = Decode(operation.Expected),
            ExpectedVersion = ConvertVersion(operation.ExpectedVersion),
            Delta = operation.Update switch
            {
                { Change: UpdateChange.SetRange } range => range.Offset,
                { Change: UpdateChange.AddDecimal } => long.Parse(
                    Decode(operation.Value)!,
                    System.Globalization.CultureInfo.InvariantCulture
                ),
                _ => operation.Delta,
            },
            Call = source.CalledAt,
            Return = source.ReturnedAt,
            Response = source.HasReturned ? GetResult(operation, source.Result) : Response.Unknown,
        };
    }

    private static OperationKind ConvertKind(Firecloud.Protocol.Model.Operation operation) =>
        operation.Kind switch
        {
            ProtocolKind.Get => OperationKind.Get,
            ProtocolKind.Put => operation.ReturnsOld ? OperationKind.PutReturningOld : OperationKind.Put,
            ProtocolKind.Delete => operation.ReturnsOld ? OperationKind.DeleteReturningOld : OperationKind.Delete,
            ProtocolKind.CompareAndSet => OperationKind.CompareAndSet,
            ProtocolKind.CompareVersionAndSet => OperationKind.CompareAndSetByVersion,
            ProtocolKind.Update => operation.Update!.Change switch
            {
                UpdateChange.Keep => OperationKind.Touch,
                UpdateChange.Append => OperationKind.Append,
                UpdateChange.SetRange => OperationKind.SetRange,
                UpdateChange.AddDecimal => OperationKind.Increment,
                _ => OperationKind.CompareAndSet,
            },
            _ => OperationKind.Increment,
        };

    private static Response GetResult(Firecloud.Protocol.Model.Operation operation, in OperationResult result)
    {
        if (result.Kind == ResultKind.Refused)
            return Response.Refused;
        if (result.Kind == ResultKind.Unknown)
            return Response.Unknown;
        var baseResult = new Response { Outcome = TestSupport.Checker.Outcome.Done, Version = ConvertVersion(result.Version) };
        var resultWithValue = baseResult with { Value = Decode(result.Value), ValueKnown = result.ValueKnown };
        var applied = result.Outcome == Outcome.Applied;
        switch (operation.Kind)
        {
            case ProtocolKind.Get:
                return resultWithValue;
            case ProtocolKind.Put:
                return operation.ReturnsOld ? resultWithValue : baseResult;
            case ProtocolKind.Delete:
                return operation.ReturnsOld ? resultWithValue with { Applied = applied } : baseResult;
            case ProtocolKind.Increment:
                if (!applied)
                    throw new InvalidOperationException(
                        $"An increment returned {result.Outcome}, although every value in the workload is a number."
                    );
                return baseResult with { Number = result.Number };
            case ProtocolKind.Update when operation.Update is { Change: UpdateChange.Append or UpdateChange.SetRange }:
                return resultWithValue;
            case ProtocolKind.Update when operation.Update is { Change: UpdateChange.AddDecimal }:
                return result.ValueKnown
                    ? baseResult with
                    {
                        Number = long.Parse(Decode(result.Value)!, System.Globalization.CultureInfo.InvariantCulture),
                    }
                    : baseResult;
            default:
                return (applied && !IsTouch(operation) ? baseResult : resultWithValue) with { Applied = applied };
        }
    }

    private static string? Decode(byte[]? value) => value is null ? null : Encoding.ASCII.GetString(value);

    private static HistoryVersion? ConvertVersion(RecordVersion version) =>
        version.IsNone
            ? null
            : new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            );
}
