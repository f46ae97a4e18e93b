using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements SORT and SORT_RO. BY and GET patterns that refer to other keys are not supported.</summary>
internal static class SortCommands
{
    private const string Syntax = "key [BY nosort] [LIMIT offset count] [GET #] [ASC | DESC] [ALPHA]";
    private const string UnsupportedPattern =
        "ERR Firecloud supports BY only without '*', and GET only once and with '#'. Read the other keys with MGET.";

    public static readonly CommandSpec[] All =
    [
        new("SORT", -2, Writes)
        {
            Syntax = $"{Syntax} [STORE destination]",
            Group = "generic",
            Keys = KeyPositions.One with { FindInOptions = FindDestinations },
            Summary =
                "Returns the elements of a list, set or sorted set in numeric order, or in bytewise order with ALPHA. "
                + "STORE saves them as a list and returns their number.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences = $"BY and GET cannot refer to other keys. The command sorts at most {MaxSortedElements:N0} elements.",
            IsExpensive = true,
            Plan = Plan,
        },
        new("SORT_RO", -2, Reads)
        {
            Syntax = Syntax,
            Group = "generic",
            Since = "7.0.0",
            Keys = KeyPositions.One,
            Summary = "Acts like SORT without STORE.",
            IsExpensive = true,
            Plan = Plan,
        },
    ];

    // The handler and the authorization share this method, so that they agree on which arguments are keys.
    private static IEnumerable<(int At, int ValueCount)> GetOptions(byte[][] arguments)
    {
        for (var i = 2; i < arguments.Length; i++)
        {
            var count =
                Is("LIMIT") ? 2
                : Is("BY") || Is("GET") || Is("STORE") ? 1
                : 0;
            yield return (i, i + count < arguments.Length ? count : 0);
            i += count;

            bool Is(string word) => CommandCall.Is(arguments[i], word);
        }
    }

    private static IEnumerable<byte[]> FindDestinations(byte[][] arguments) =>
        GetOptions(arguments)
            .Where(option => option.ValueCount == 1 && CommandCall.Is(arguments[option.At], "STORE"))
            .Select(option => arguments[option.At + 1]);

    private static ResponseWriter Plan(CommandCall call)
    {
        var offset = 0L;
        var count = -1L;
        byte[]? destination = null;
        var isDescending = false;
        var isAlpha = false;
        var keepsOrder = false;
        var hasGet = false;
        foreach (var (i, valueCount) in GetOptions(call.Arguments))
        {
            if (ParseChoice(call, i, "ASC", "DESC") is { } choice)
                isDescending = choice;
            else if (call.Is(i, "ALPHA"))
                isAlpha = true;
            else if (valueCount == 0 || (call.Is(i, "STORE") && call.Spec.Keys.FindInOptions is null))
                return Fail(RespErrors.Syntax);
            else if (call.Is(i, "STORE"))
                destination = call[i + 1];
            else if (call.Is(i, "BY") && !call[i + 1].Contains((byte)'*'))
                keepsOrder = true;
            else if (call.Is(i, "GET") && call.Is(i + 1, "#") && !hasGet)
                hasGet = true;
            else if (valueCount == 1)
                return Fail(UnsupportedPattern);
            else if (!call.TryGetInteger(i + 1, out offset) || !call.TryGetInteger(i + 2, out count))
                return Fail(RespErrors.NotAnInteger);
        }
        var order = isDescending ? CollectionOrder.Descending : CollectionOrder.Ascending;
        var query = new CollectionQuery { Order = order }.Take(Math.Max(0, offset), count);
        (string? Error, ArraySegment<CollectionMember> Members) result = default;
        // A set is unordered, so it is sorted alphabetically even with BY nosort, as Redis does for STORE and in scripts.
        var read = CollectionOperation.Read(null, collection => result =
                collection.Type is ValueKind.Hash or ValueKind.Stream ? (RespErrors.WrongType, default)
                : keepsOrder && collection.Type != ValueKind.Set ? (null, collection.Select(query))
                : Sort(call, collection, query, isAlpha || keepsOrder));
        var source = call.Submit(call[1], read);
        return destination is null
            ? Respond(GetResult, CollectionResponses.WriteNames)
            : Store(call, destination, ValueKind.List, GetResult);

        (string?, ArraySegment<CollectionMember>) GetResult() => (source.Error ?? result.Error, result.Members);
    }

    private static (string?, ArraySegment<CollectionMember>) Sort(
        CommandCall call,
        Collection collection,
        CollectionQuery query,
        bool isAlpha
    )
    {
        if (collection.Count > MaxSortedElements)
            return (
                $"ERR {call.Spec.Name} would sort the {collection.Count} elements of '{RespErrors.Excerpt(call[1])}', but the "
                    + $"limit is {MaxSortedElements}. Keep them in a sorted set, and use ZRANGE.",
                default
            );
        var members = SelectAll(collection).ToArray();
        foreach (ref var member in members.AsSpan())
        {
            var score = 0.0;
            if (
                !isAlpha
                && member.Name.Count > 0
                && !RespScore.TryParse(member.Name.AsSpan().TrimStart(" \t\n\v\f\r"u8), out score)
            )
                return (RespFloats.GetScoreError(member.Name, "ERR One or more scores can't be converted into double"), default);
            member = member with { Score = score };
        }
        return (null, query.SelectFrom(members));
    }
}
