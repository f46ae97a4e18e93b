using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the Redis list commands, except those that block and those of <see cref="PopCommands"/>.</summary>
internal static class ListCommands
{
    public static readonly CommandSpec[] All =
    [
        DefinePush(
            "LPUSH",
            "Inserts each element at the start of a list and returns the new length.",
            atEnd: false,
            creates: true
        ),
        DefinePush("RPUSH", "Appends elements to a list and returns the new length.", atEnd: true, creates: true),
        DefinePush("LPUSHX", "Acts like LPUSH if the list exists, and returns 0 otherwise.", atEnd: false, creates: false),
        DefinePush("RPUSHX", "Acts like RPUSH if the list exists, and returns 0 otherwise.", atEnd: true, creates: false),
        new("LLEN", 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the length of a list.",
            Plan = Count,
        },
        new("LINDEX", 3, Reads)
        {
            Syntax = "key index",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the element at a zero-based position, or null if there is none. A negative position counts from the end.",
            Plan = call => WithRange(call, 2, 2, range => Read(call, list => list.Select(range), CollectionResponses.WriteFirst)),
        },
        new("LRANGE", 4, Reads)
        {
            Syntax = "key start stop",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the elements in an inclusive range of positions. A negative position counts from the end.",
            Plan = call => WithRange(call, 2, 3, range => Read(call, list => list.Select(range), CollectionResponses.WriteNames)),
        },
        new("LSET", 4, Writes)
        {
            Syntax = "key index element",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Replaces the element at a position.",
            Plan = call => WithRange(call, 2, 2, range => Set(call, range)),
        },
        new("LTRIM", 4, Writes)
        {
            Syntax = "key start stop",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Removes the elements outside an inclusive range of positions. Removing the last element deletes the key.",
            Plan = call => WithRange(call, 2, 3, range => Trim(call, range)),
        },
        new("LINSERT", 5, Writes)
        {
            Syntax = "key BEFORE | AFTER pivot element",
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Inserts an element next to the first occurrence of `pivot`. Returns the new length, 0 if the key does not exist, "
                + "or -1 if the list does not contain `pivot`.",
            Plan = Insert,
        },
        new("LREM", 4, Writes)
        {
            Syntax = "key count element",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes the first `count` occurrences of an element and returns their number. A negative count searches from the "
                + "end, and 0 removes all occurrences.",
            Plan = RemoveOccurrences,
        },
        new("LPOS", -3, Reads)
        {
            Syntax = "key element [RANK rank] [COUNT count] [MAXLEN length]",
            Since = "6.0.6",
            Keys = KeyPositions.One,
            Summary =
                "Returns the position of an element, or null. RANK selects a later occurrence, and searches from the end if it is "
                + "negative. COUNT returns an array of positions, and MAXLEN limits the search. For both, 0 means no limit.",
            Plan = FindPositions,
        },
        DefineMove(
            "LMOVE",
            5,
            "6.2.0",
            "source destination LEFT | RIGHT LEFT | RIGHT",
            "Moves an element from one end of a list to one end of another or the same list. Returns the element, or null if "
                + "the source does not exist.",
            Move
        ),
        DefineMove("RPOPLPUSH", 3, "1.2.0", "source destination", "Acts like LMOVE with RIGHT and LEFT.", call =>
            Move(call, fromEnd: true, toEnd: false)
        ),
    ];

    /// <summary>
    /// Moves an element between lists. The third and fourth arguments select the LEFT or RIGHT end of each list.
    /// </summary>
    public static ResponseWriter Move(CommandCall call) =>
        ParseChoice(call, 3, "LEFT", "RIGHT") is { } fromEnd && ParseChoice(call, 4, "LEFT", "RIGHT") is { } toEnd
            ? Move(call, fromEnd, toEnd)
            : Fail(RespErrors.Syntax);

    /// <summary>Moves an element from the command's first key to its second. A refused push also undoes the pop.</summary>
    public static ResponseWriter Move(CommandCall call, bool fromEnd, bool toEnd)
    {
        byte[]? element = null;
        call.ReleaseElements = () => element = null;
        // If both keys are the same, rotate the list in one operation. A separate pop would delete a one-element list and lose
        // its expiration.
        var destination = call[1].AsSpan().SequenceEqual(call[2])
            ? null
            : call.Submit(call[2], CollectionOperation.Read(ValueKind.List, _ => { }));
        var source = call.Submit(call[1], CollectionOperation.EditList(Take));
        if (destination is not null)
            call.SubmitDependent(call[2], () => source.Applied ? CollectionOperation.EditList(Add) : null);
        return writer =>
        {
            if ((source.Error ?? (element is null ? null : destination?.Error)) is { } error)
                writer.Error(error);
            else
                writer.Bulk(element);
        };

        TreeCollection Take(TreeCollection list)
        {
            var position = fromEnd ? list.Count - 1 : 0;
            element = list.Count == 0 ? null : list.GetAt([position])[0].Name.AsSpan().ToArray();
            return element is null || destination?.Result.Outcome == Outcome.NotANumber ? list
                : destination is null ? Add(list.RemoveRange(position, 1))
                : list.RemoveRange(position, 1);
        }

        TreeCollection Add(TreeCollection list) => list.Insert(toEnd ? list.Count : 0, new[] { element! });
    }

    private static CommandSpec DefinePush(string name, string summary, bool atEnd, bool creates) =>
        new(name, -3, Writes | Fast)
        {
            Syntax = "key element [element …]",
            Since = creates ? "1.0.0" : "2.2.0",
            Keys = KeyPositions.One,
            Summary = summary,
            Differences = creates ? SizeDifference : null,
            Plan = call =>
                EditList(
                    call,
                    list =>
                        list.Count == 0 && !creates ? list
                        : atEnd ? list.Insert(list.Count, call.Arguments.Skip(2))
                        : list.Insert(0, call.Arguments.Skip(2).Reverse()),
                    (writer, push) => writer.Integer(push.Result.Number)
                ),
        };

    private static CommandSpec DefineMove(
        string name,
        int arity,
        string since,
        string syntax,
        string summary,
        Func<CommandCall, ResponseWriter> plan
    ) =>
        new(name, arity, Writes)
        {
            Syntax = syntax,
            Since = since,
            Keys = new KeyPositions(1, 2, 1),
            Summary = summary,
            Plan = plan,
            Atomicity = CommandSpec.AtomicOverAllKeys,
        };

    // Modifies a list. The operation's result contains the new length of the list.
    private static ResponseWriter EditList(
        CommandCall call,
        Func<TreeCollection, TreeCollection> edit,
        Action<RespWriter, RespRequest> respond
    ) => Run(call, CollectionOperation.EditList(edit), respond);

    private static ResponseWriter WithRange(
        CommandCall call,
        int firstAt,
        int lastAt,
        Func<CollectionQuery, ResponseWriter> plan
    ) =>
        call.TryGetInteger(firstAt, out var first) && call.TryGetInteger(lastAt, out var last)
            ? plan(new CollectionQuery { First = first, Last = last })
            : Fail(RespErrors.NotAnInteger);

    private static ResponseWriter Set(CommandCall call, CollectionQuery range) =>
        EditList(
            call,
            list => range.GetRange(list.Count) is (var at, 1) ? list.RemoveRange(at, 1).Insert(at, call.Arguments[3..]) : list,
            (writer, set) =>
            {
                if (set.Applied)
                    writer.Ok();
                else
                    writer.Error(set.Result.Number == 0 ? "ERR no such key" : "ERR index out of range");
            }
        );

    private static ResponseWriter Trim(CommandCall call, CollectionQuery range)
    {
        return EditList(call, Keep, (writer, _) => writer.Ok());

        TreeCollection Keep(TreeCollection list)
        {
            var (first, count) = range.GetRange(list.Count);
            return list.RemoveRange(first + count, list.Count - first - count).RemoveRange(0, first);
        }
    }

    private static ResponseWriter Insert(CommandCall call) =>
        ParseChoice(call, 2, "BEFORE", "AFTER") is not { } isAfter
            ? Fail(RespErrors.Syntax)
            : EditList(
                call,
                list =>
                    list.Search(call[3], fromEnd: false).FirstOrDefault(-1) is >= 0 and var pivot
                        ? list.Insert(isAfter ? pivot + 1 : pivot, call.Arguments[4..])
                        : list,
                (writer, insert) => writer.Integer(insert.Applied || insert.Result.Number == 0 ? insert.Result.Number : -1)
            );

    private static ResponseWriter RemoveOccurrences(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var count))
            return Fail(RespErrors.NotAnInteger);
        var lengthBefore = 0L;
        return EditList(call, RemoveFrom, (writer, remove) => writer.Integer(lengthBefore - remove.Result.Number));

        TreeCollection RemoveFrom(TreeCollection list)
        {
            lengthBefore = list.Count;
            var positions = list.Search(call[3], fromEnd: count < 0).Take(ToLimit(count));
            return list.RemoveAt(count < 0 ? positions.Reverse() : positions);
        }
    }

    private static ResponseWriter FindPositions(CommandCall call)
    {
        var rank = 1L;
        long? count = null;
        var maxLength = 0L;
        for (var i = 3; i < call.Count; i += 2)
        {
            var isRank = call.Is(i, "RANK");
            var isCount = call.Is(i, "COUNT");
            if (i + 1 == call.Count || !(isRank || isCount || call.Is(i, "MAXLEN")))
                return Fail(RespErrors.Syntax);
            var isInteger = call.TryGetInteger(i + 1, out var number);
            if (isRank && (!isInteger || number == 0))
                return Fail(isInteger ? RespErrors.ZeroRank : RespErrors.NotAnInteger);
            if (isRank)
                rank = number;
            else if (!isInteger || number < 0)
                return Fail(isCount ? "ERR COUNT can't be negative" : "ERR MAXLEN can't be negative");
            else if (isCount)
                count = number;
            else
                maxLength = number;
        }
        return Read(call, Search, (writer, positions) =>
        {
            if (count is not null)
                writer.StreamArray(positions.Length, i => writer.Integer(positions[i]));
            else if (positions is [var position])
                writer.Integer(position);
            else
                writer.Null();
        });

        long[] Search(Collection list) =>
            [.. ((TreeCollection)list).Search(call[2], rank < 0, maxLength).Skip(ToLimit(rank) - 1).Take(ToLimit(count ?? 1))];
    }

    // Converts a Redis count argument to a limit. The sign is ignored, because it only selects the direction. 0 means no limit.
    private static int ToLimit(long count) =>
        count is 0 or > int.MaxValue or < -int.MaxValue ? int.MaxValue : (int)Math.Abs(count);
}
