using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the Redis commands that read, count, store or remove a range of a sorted set.</summary>
internal static class SortedSetRangeCommands
{
    private const string Limit = "[LIMIT offset count]";

    public static readonly CommandSpec[] All =
    [
        new("ZRANGE", -4, Reads)
        {
            Syntax = $"key start stop [BYSCORE | BYLEX] [REV] {Limit} [WITHSCORES]",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the members in a range of positions, scores (BYSCORE) or names (BYLEX). A negative position counts from the end. "
                + "A bound that starts with `(` is exclusive. An inclusive name starts with `[`, and `-` and `+` are the lowest and the highest name.",
            Plan = call => Range(call, null, null),
        },
        new("ZRANGESTORE", -5, Writes)
        {
            Syntax = $"destination source start stop [BYSCORE | BYLEX] [REV] {Limit}",
            Since = "6.2.0",
            Keys = new KeyPositions(1, 2, 1),
            Summary = "Stores the result of ZRANGE in a key and returns the number of members.",
            Plan = call => Range(call, null, null, stores: true),
            Atomicity = CommandSpec.AtomicOverAllKeys,
        },
        new("ZREVRANGE", -4, Reads)
        {
            Syntax = "key start stop [WITHSCORES]",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary = "Acts like ZRANGE with REV.",
            Plan = call => Range(call, By.Rank, true),
        },
        new("ZRANGEBYSCORE", -4, Reads)
        {
            Syntax = $"key min max [WITHSCORES] {Limit}",
            Since = "1.0.5",
            Keys = KeyPositions.One,
            Summary = "Acts like ZRANGE with BYSCORE.",
            Plan = call => Range(call, By.Score, false),
        },
        new("ZREVRANGEBYSCORE", -4, Reads)
        {
            Syntax = $"key max min [WITHSCORES] {Limit}",
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary = "Acts like ZRANGE with BYSCORE and REV.",
            Plan = call => Range(call, By.Score, true),
        },
        new("ZRANGEBYLEX", -4, Reads)
        {
            Syntax = $"key min max {Limit}",
            Since = "2.8.9",
            Keys = KeyPositions.One,
            Summary = "Acts like ZRANGE with BYLEX.",
            Plan = call => Range(call, By.Name, false),
        },
        new("ZREVRANGEBYLEX", -4, Reads)
        {
            Syntax = $"key max min {Limit}",
            Since = "2.8.9",
            Keys = KeyPositions.One,
            Summary = "Acts like ZRANGE with BYLEX and REV.",
            Plan = call => Range(call, By.Name, true),
        },
        new("ZCOUNT", 4, Reads | Fast)
        {
            Syntax = "key min max",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the number of members in a range of scores.",
            Plan = call => CountRange(call, By.Score),
        },
        new("ZLEXCOUNT", 4, Reads | Fast)
        {
            Syntax = "key min max",
            Since = "2.8.9",
            Keys = KeyPositions.One,
            Summary = "Returns the number of members in a range of names.",
            Plan = call => CountRange(call, By.Name),
        },
        new("ZREMRANGEBYRANK", 4, Writes)
        {
            Syntax = "key start stop",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Removes the members in a range of positions and returns their number.",
            Plan = call => RemoveRange(call, By.Rank),
        },
        new("ZREMRANGEBYSCORE", 4, Writes)
        {
            Syntax = "key min max",
            Since = "1.2.0",
            Keys = KeyPositions.One,
            Summary = "Removes the members in a range of scores and returns their number.",
            Plan = call => RemoveRange(call, By.Score),
        },
        new("ZREMRANGEBYLEX", 4, Writes)
        {
            Syntax = "key min max",
            Since = "2.8.9",
            Keys = KeyPositions.One,
            Summary = "Removes the members in a range of names and returns their number.",
            Plan = call => RemoveRange(call, By.Name),
        },
    ];

    private enum By
    {
        Rank,
        Score,
        Name,
    }

    private static ResponseWriter CountRange(CommandCall call, By by) =>
        ParseRange(by, call[2], call[3]) is { } query
            ? Read(call, set => set.CountOf(query), (writer, count) => writer.Integer(count))
            : FailRange(by, call[2], call[3]);

    private static ResponseWriter RemoveRange(CommandCall call, By by) =>
        ParseRange(by, call[2], call[3]) is { } query
            ? Edit(call, CollectionEdit.Remove(ValueKind.SortedSet, query))
            : FailRange(by, call[2], call[3]);

    // The options BYSCORE, BYLEX and REV are allowed only if the command name does not already imply the range type and
    // direction.
    private static ResponseWriter Range(CommandCall call, By? by, bool? isReversed, bool stores = false)
    {
        var start = stores ? 3 : 2;
        var withScores = false;
        var offset = 0L;
        var count = -1L;
        for (var i = start + 2; i < call.Count; i++)
        {
            if (!stores && call.Is(i, "WITHSCORES"))
                withScores = true;
            else if (isReversed is null && call.Is(i, "REV"))
                isReversed = true;
            else if (by is null && (call.Is(i, "BYSCORE") || call.Is(i, "BYLEX")))
                by = call.Is(i, "BYLEX") ? By.Name : By.Score;
            else if (!call.Is(i, "LIMIT") || i + 2 >= call.Count)
                return Fail(RespErrors.Syntax);
            else if (!call.TryGetInteger(++i, out offset) || !call.TryGetInteger(++i, out count))
                return Fail(RespErrors.NotAnInteger);
        }
        by ??= By.Rank;
        if (by == By.Rank && count != -1)
            return Fail($"{RespErrors.Syntax}, LIMIT is only supported in combination with either BYSCORE or BYLEX");
        if (by == By.Name && withScores)
            return Fail($"{RespErrors.Syntax}, WITHSCORES not supported in combination with BYLEX");
        var (min, max) = isReversed == true && by != By.Rank ? (start + 1, start) : (start, start + 1);
        if (ParseRange(by.Value, call[min], call[max]) is not { } range)
            return FailRange(by.Value, call[min], call[max]);
        var query = (by == By.Rank ? range : range.Take(offset, count)) with
        {
            Order = isReversed == true ? CollectionOrder.Descending : CollectionOrder.Ascending,
        };
        var shown = withScores ? ValueKind.SortedSet : ValueKind.Set;
        if (!stores)
            return Read(call, set => set.Select(query), (writer, found) => CollectionResponses.WriteArray(writer, found, shown));
        ArraySegment<CollectionMember> members = default;
        var source = call.Submit(call[2], CollectionOperation.Read(ValueKind.SortedSet, set => members = set.Select(query)));
        return Store(call, call[1], ValueKind.SortedSet, () => (source.Error, members));
    }

    // Returns null if a bound is invalid.
    private static CollectionQuery? ParseRange(By by, byte[] min, byte[] max) =>
        by switch
        {
            By.Rank when RespNumber.TryParse(min, out var first) && RespNumber.TryParse(max, out var last) => new()
            {
                Order = CollectionOrder.Ascending,
                First = first,
                Last = last,
            },
            By.Score when TryParseScore(min, isMax: false, out var low) && TryParseScore(max, isMax: true, out var high) => new()
            {
                MinScore = low,
                MaxScore = high,
            },
            By.Name when TryParseName(min, isMax: false, out var from) && TryParseName(max, isMax: true, out var end) => new()
            {
                MinName = from ?? [],
                EndName = from is null ? [] : end,
            },
            _ => null,
        };

    private static ResponseWriter FailRange(By by, byte[] min, byte[] max) =>
        Fail(
            by == By.Rank ? RespErrors.NotAnInteger
            : by == By.Name ? "ERR min or max not valid string range item"
            : RespFloats.TryGetBoundError(min, out var error) || RespFloats.TryGetBoundError(max, out error) ? error
            : "ERR min or max is not a float"
        );

    // Converts a bound to an inclusive one, which is NaN if no score can satisfy it. As in Redis, an empty number means 0.
    private static bool TryParseScore(byte[] bound, bool isMax, out double score)
    {
        var isExclusive = bound is [(byte)'(', ..];
        var number = bound.AsSpan(isExclusive ? 1 : 0);
        if (!RespScore.TryParse(number.IsEmpty ? "0"u8 : number, out score, allowsOutOfRange: true))
            return false;
        var next = isMax ? Math.BitDecrement(score) : Math.BitIncrement(score);
        if (isExclusive)
            score = next == score ? double.NaN : next;
        return true;
    }

    // Converts a lexicographic bound to an inclusive minimum or an exclusive maximum, or to null for "+". Appending a zero byte
    // to a name gives the next possible name.
    private static bool TryParseName(byte[] bound, bool isMax, out byte[]? name)
    {
        name = bound switch
        {
            [(byte)'-'] => [],
            [(byte)'[' or (byte)'(', .. var rest] => (bound[0] == '[') == isMax ? [.. rest, 0] : rest,
            _ => null,
        };
        return name is not null || bound is [(byte)'+'];
    }
}
