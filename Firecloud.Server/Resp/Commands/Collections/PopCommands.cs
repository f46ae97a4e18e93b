using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the non-blocking Redis pop commands, such as LPOP, SPOP and ZPOPMIN.</summary>
internal static class PopCommands
{
    public static readonly CommandSpec[] ForLists =
    [
        DefinePop("LPOP", "1.0.0", CollectionOrder.Ascending, "the first element of a list, or up to `count` elements"),
        DefinePop("RPOP", "1.0.0", CollectionOrder.Descending, "the last element of a list, or up to `count` elements"),
        DefinePopFirst("LMPOP", "LEFT | RIGHT", "LPOP or RPOP"),
    ];

    public static readonly CommandSpec[] ForSets =
    [
        DefinePop("SPOP", "1.0.0", CollectionOrder.Shuffled, "a random member, or up to `count` random members"),
    ];

    public static readonly CommandSpec[] ForSortedSets =
    [
        DefinePop("ZPOPMIN", "5.0.0", CollectionOrder.Ascending, "the lowest member, or up to `count` members, with the scores"),
        DefinePop(
            "ZPOPMAX",
            "5.0.0",
            CollectionOrder.Descending,
            "the highest member, or up to `count` members, with the scores"
        ),
        DefinePopFirst("ZMPOP", "MIN | MAX", "ZPOPMIN or ZPOPMAX"),
    ];

    /// <summary>Handles LMPOP, ZMPOP and their blocking forms, which take the same arguments from numkeys onward.</summary>
    public static ResponseWriter PopFirst(CommandCall call)
    {
        var start = call.Spec.Keys.CountAt + 1;
        var isList = call.Spec.RequiredKind == ValueKind.List;
        if (!call.TryGetInteger(start - 1, out var keyCount) || keyCount < 1)
            return Fail(NoKeys);
        var end = start + (int)Math.Min(keyCount, call.Count);
        var count = 1L;
        if (end >= call.Count || ParseChoice(call, end, isList ? "LEFT" : "MIN", isList ? "RIGHT" : "MAX") is not { } fromEnd)
            return Fail(RespErrors.Syntax);
        var hasCount = end + 2 < call.Count && call.Is(end + 1, "COUNT");
        if (hasCount && (!call.TryGetInteger(end + 2, out count) || count < 1))
            return Fail("ERR count should be greater than 0");
        if (call.Count != end + (hasCount ? 3 : 1))
            return Fail(RespErrors.Syntax);
        return PopFirst(call, fromEnd, count, (writer, key, members) =>
        {
            writer.Array(2);
            writer.Bulk(key.Span);
            CollectionResponses.WriteArray(writer, members, isList ? ValueKind.List : ValueKind.SortedSet, asPairs: true);
        });
    }

    /// <summary>Pops from the first of the command's keys that exists. The response is a null array if none exists.</summary>
    public static ResponseWriter PopFirst(
        CommandCall call,
        bool fromEnd,
        long count,
        Action<RespWriter, Key, ArraySegment<CollectionMember>> respond
    )
    {
        var (operation, getPopped) = CreatePop(call, fromEnd ? CollectionOrder.Descending : CollectionOrder.Ascending, count);
        byte[][] keys = [.. call.Spec.Keys.GetKeys(call.Arguments).Distinct(BytesComparer.Instance)];
        List<RespRequest> pops = [call.Submit(keys[0], operation)];
        var hasEnded = false;
        foreach (var key in keys.Skip(1))
        {
            var previous = pops[^1];
            call.Submit(key, Operation.Get);
            pops.Add(call.SubmitDependent(key, () =>
                {
                    hasEnded = EndsSearch(previous) || (hasEnded && previous != pops[0]); // Resets when the transaction retries.
                    return hasEnded ? null : operation;
                }));
        }
        return writer =>
        {
            if (pops.Find(EndsSearch) is not { } pop)
                writer.NullArray();
            else if (pop.Error is { } error)
                writer.Error(error);
            else
                respond(writer, DatabaseKeys.ToName(pop.Key), getPopped(pop));
        };

        static bool EndsSearch(RespRequest pop) => pop.Result is not { Kind: ResultKind.Done, Outcome: Outcome.NotMatched };
    }

    private static CommandSpec DefinePop(string name, string since, CollectionOrder order, string result) =>
        new(name, -2, Writes | Fast)
        {
            Syntax = "key [count]",
            Since = since,
            Keys = KeyPositions.One,
            Summary = $"Removes and returns {result}.",
            Plan = call => Pop(call, order),
        };

    private static CommandSpec DefinePopFirst(string name, string ends, string commands) =>
        new(name, -4, Writes)
        {
            Syntax = $"numkeys key [key …] {ends} [COUNT count]",
            Since = "7.0.0",
            Keys = new KeyPositions { CountAt = 1 },
            Summary =
                $"Acts like {commands} on the first key that exists. Returns that key and the elements, or null if no key exists.",
            Plan = PopFirst,
            Atomicity = CommandSpec.AtomicOverAllKeys,
        };

    private static ResponseWriter Pop(CommandCall call, CollectionOrder order)
    {
        var count = 1L;
        var hasCount = call.Count == 3;
        var type = call.Spec.RequiredKind!.Value;
        if (call.Count > 3)
            return Fail(type == ValueKind.List ? RespErrors.WrongArity(call.Spec.LowerName) : RespErrors.Syntax);
        if (hasCount && (!call.TryGetInteger(2, out count) || count < 0))
            return Fail("ERR value is out of range, must be positive");
        var (operation, getPopped) = CreatePop(call, order, count);
        return Run(call, operation, (writer, pop) =>
        {
            var members = getPopped(pop);
            if (type == ValueKind.SortedSet)
                CollectionResponses.WriteArray(writer, members, type, asPairs: hasCount ? null : false);
            else if (!hasCount)
                CollectionResponses.WriteFirst(writer, members);
            else if (type == ValueKind.Set)
                CollectionResponses.WriteSet(writer, members);
            else if (members.Count + pop.Result.Number == 0)
                writer.NullArray(); // The list does not exist.
            else
                CollectionResponses.WriteNames(writer, members);
        });
    }

    private static (Operation Operation, Func<RespRequest, ArraySegment<CollectionMember>> GetPopped) CreatePop(
        CommandCall call,
        CollectionOrder order,
        long count
    )
    {
        var all = new CollectionQuery { Order = order, Seed = Random.Shared.NextInt64() };
        var query = all.Take(0, count);
        var type = call.Spec.RequiredKind!.Value;
        if (type != ValueKind.List)
            return (CollectionEdit.Remove(type, query) with { ReturnsOld = true }, pop =>
                all.Select(pop.Applied ? pop.Result.Value : null)
            );
        ArraySegment<CollectionMember> popped = default;
        call.ReleaseElements = () => popped = default;
        var edit = CollectionOperation.EditList(list =>
        {
            popped = list.Select(query);
            return list.RemoveRange(order == CollectionOrder.Descending ? list.Count - popped.Count : 0, popped.Count);
        });
        return (edit, _ => popped);
    }
}
