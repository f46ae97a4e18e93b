// SimHistory.cs - what the callers asked and were told, in the checker's words.
//
// WATCH    a blind put or delete does not tell what was there; what an answer does not tell must stay "not known" here.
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
    /// A moment of a history is the time in virtual milliseconds and, in so many low bits, its place among those of one time.
    /// </summary>
    public const int MomentsBits = 20;

    /// <summary>
    /// What the callers asked, and that what they gave an expiry may go away by itself: not before it, by the fastest of all
    /// clocks.
    /// </summary>
    public static List<Operation> Of(Simulation world, IReadOnlyList<Asked> asked) =>
        [.. asked.Select(Of), .. asked.Where(MayExpire).Select(a => Expiry(world, a))];

    /// <summary>An answer with a value that had expired by every clock before it was asked for, or null.</summary>
    public static string? LateAnswer(Simulation world, IReadOnlyList<Asked> asked)
    {
        // A later expiry may have been set for what is there: then nothing is known of it.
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
        return late is null ? null : $"{late}: told a value that had expired by every clock.";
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

    // "From now on" is decided by an owner's clock before the answer, and judged by that of another one.
    private static long LastMoment(Simulation world, Asked asked)
    {
        // Each owner counts a lease anew.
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
                    throw new InvalidOperationException($"Every value is a number, but an increment was told {result.Outcome}.");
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
