// Converts the operations of a simulation run into a history for the linearizability checker.
//
// A blind put or delete does not return the previous value. Information that a result does not contain must be marked as unknown
// in the history.
using System.Text;
using Firecloud.Protocol;
using Firecloud.Testing.Checker;
using Operation = Firecloud.Testing.Checker.Operation;
using OperationKind = Firecloud.Testing.Checker.OperationKind;
using Outcome = Firecloud.Protocol.Outcome;
using ProtocolKind = Firecloud.Protocol.OperationKind;

namespace Firecloud.Simulator.Simulation;

internal static class SimHistory
{
    /// <summary>
    /// The number of low bits of a history timestamp that order events within one millisecond. The high bits hold the virtual
    /// time in milliseconds.
    /// </summary>
    public const int MomentsBits = 20;

    /// <summary>
    /// Builds the history from the client operations. Each write with an expiration adds an optional expire operation, which
    /// cannot occur before the fastest clock reaches the expiration time.
    /// </summary>
    public static List<Operation> Of(Simulation world, IReadOnlyList<Asked> asked) =>
        [.. asked.Select(Of), .. asked.Where(MayExpire).Select(a => Expiry(world, a))];

    /// <summary>
    /// Returns an error message if an operation returned a value that had expired according to every clock before the operation
    /// started. Otherwise returns null.
    /// </summary>
    public static string? LateAnswer(Simulation world, IReadOnlyList<Asked> asked)
    {
        // Skip keys whose expiration may have been changed, because their expiration time is not known.
        var touched = asked.Where(a => IsTouch(a.Operation)).Select(a => a.Key).ToHashSet();
        var over = asked
            .Where(a => a.Operation.ExpiresAt != 0 && !IsTouch(a.Operation))
            .ToDictionary(a => (a.Key, Number(Text(a.Operation.Value)!)), a => LastMoment(world, a));
        if (over.Count == 0)
            return null;
        var late = asked.FirstOrDefault(a =>
            a.HasReturned
            && a.Result.Kind == ResultKind.Done
            && !touched.Contains(a.Key)
            && Told(a) is { } told
            && over.TryGetValue((a.Key, Number(told)), out var last)
            && a.CalledAt > last
        );
        return late is null ? null : $"{late}: returned a value that had expired according to every node's clock.";
    }

    private static string? Told(Asked asked) =>
        asked.Operation.Kind == ProtocolKind.Increment ? $"{asked.Result.Number}"
        : asked.Result.ValueKnown ? Text(asked.Result.Value)
        : null;

    private static long Number(string text) =>
        long.Parse(text, System.Globalization.CultureInfo.InvariantCulture) / RegisterModel.CountedUpTo;

    private static bool IsTouch(Firecloud.Protocol.Operation operation) => operation.Update is { Change: UpdateChange.Keep };

    private static bool MayExpire(Asked asked) =>
        asked.Operation.ExpiresAt != 0 && !(asked.HasReturned && asked.Result.Kind == ResultKind.Refused);

    private static Operation Expiry(Simulation world, Asked asked)
    {
        var touched =
            IsTouch(asked.Operation) && asked.HasReturned && asked.Result.Kind == ResultKind.Done
                ? Text(asked.Result.Value)
                : null;
        var first =
            asked.Operation.IsLease ? (asked.CalledAt >> MomentsBits) + asked.Operation.ExpiresAt
            : asked.Operation.ExpiresFromNow
                ? (asked.CalledAt >> MomentsBits) + asked.Operation.ExpiresAt - 2 * world.Options.ClockSkew
            : asked.Operation.ExpiresAt - world.Options.ClockSkew - Simulation.WallAtStart;
        return new Operation(asked.Number, asked.Key.ToString(), OperationKind.Expire)
        {
            Expected = touched ?? Text(asked.Operation.Value),
            Call = Math.Max(asked.CalledAt, first << MomentsBits),
        };
    }

    // A relative expiration is computed with one owner's clock and may be evaluated with another owner's clock, so the skew
    // counts twice.
    private static long LastMoment(Simulation world, Asked asked)
    {
        // A lease has no latest expiration time, because each new owner restarts it.
        if (asked.Operation.IsLease || asked.Operation.ExpiresFromNow && asked.Result.Kind != ResultKind.Done)
            return Operation.Never;
        var last = asked.Operation.ExpiresFromNow
            ? (asked.ReturnedAt >> MomentsBits) + asked.Operation.ExpiresAt + 2 * world.Options.ClockSkew
            : asked.Operation.ExpiresAt + world.Options.ClockSkew - Simulation.WallAtStart;
        return (last + 1 << MomentsBits) - 1;
    }

    private static Operation Of(Asked asked)
    {
        var operation = asked.Operation;
        return new Operation(asked.Number, asked.Key.ToString(), Kind(operation))
        {
            Value = Text(operation.Value),
            Expected = Text(operation.Expected),
            ExpectedVersion = Seen(operation.ExpectedVersion),
            Delta = operation.Update switch
            {
                { Change: UpdateChange.SetRange } range => range.Offset,
                { Change: UpdateChange.AddDecimal } => long.Parse(
                    Text(operation.Value)!,
                    System.Globalization.CultureInfo.InvariantCulture
                ),
                _ => operation.Delta,
            },
            Call = asked.CalledAt,
            Return = asked.ReturnedAt,
            Answer = asked.HasReturned ? Told(operation, asked.Result) : Answer.Unknown,
        };
    }

    private static OperationKind Kind(Firecloud.Protocol.Operation operation) =>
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

    private static Answer Told(Firecloud.Protocol.Operation operation, in OperationResult result)
    {
        if (result.Kind == ResultKind.Refused)
            return Answer.Refused;
        if (result.Kind == ResultKind.Unknown)
            return Answer.Unknown;
        var said = new Answer { Outcome = Testing.Checker.Outcome.Done, Version = Seen(result.Version) };
        var seen = said with { Value = Text(result.Value), ValueKnown = result.ValueKnown };
        var applied = result.Outcome == Outcome.Applied;
        switch (operation.Kind)
        {
            case ProtocolKind.Get:
                return seen;
            case ProtocolKind.Put:
                return operation.ReturnsOld ? seen : said;
            case ProtocolKind.Delete:
                return operation.ReturnsOld ? seen with { Applied = applied } : said;
            case ProtocolKind.Increment:
                if (!applied)
                    throw new InvalidOperationException($"An increment returned {result.Outcome}, although every value in the workload is a number.");
                return said with { Number = result.Number };
            case ProtocolKind.Update when operation.Update is { Change: UpdateChange.Append or UpdateChange.SetRange }:
                return seen;
            case ProtocolKind.Update when operation.Update is { Change: UpdateChange.AddDecimal }:
                return result.ValueKnown
                    ? said with
                    {
                        Number = long.Parse(Text(result.Value)!, System.Globalization.CultureInfo.InvariantCulture),
                    }
                    : said;
            default:
                return (applied && !IsTouch(operation) ? said : seen) with { Applied = applied };
        }
    }

    private static string? Text(byte[]? value) => value is null ? null : Encoding.ASCII.GetString(value);

    private static HistoryVersion? Seen(EntryVersion version) =>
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
