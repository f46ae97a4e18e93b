using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the Redis commands that compute the union, intersection or difference of sets and sorted sets.</summary>
internal static class CombiningCommands
{
    private const string Keys = "key [key …]";
    private const string Weighted = $"numkeys {Keys} [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]";

    public static readonly CommandSpec[] ForSets =
    [
        Define("SUNION", -2, "1.0.0", Keys, SetOperator.Union, Output.Members),
        Define("SINTER", -2, "1.0.0", Keys, SetOperator.Intersection, Output.Members),
        Define("SDIFF", -2, "1.0.0", Keys, SetOperator.Difference, Output.Members),
        Define("SUNIONSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Union, Output.Stored),
        Define("SINTERSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Intersection, Output.Stored),
        Define("SDIFFSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Difference, Output.Stored),
        Define("SINTERCARD", -3, "7.0.0", $"numkeys {Keys} [LIMIT limit]", SetOperator.Intersection, Output.Count, countAt: 1),
    ];

    public static readonly CommandSpec[] ForSortedSets =
    [
        Define("ZUNION", -3, "6.2.0", $"{Weighted} [WITHSCORES]", SetOperator.Union, Output.Members, countAt: 1),
        Define("ZINTER", -3, "6.2.0", $"{Weighted} [WITHSCORES]", SetOperator.Intersection, Output.Members, countAt: 1),
        Define("ZDIFF", -3, "6.2.0", $"numkeys {Keys} [WITHSCORES]", SetOperator.Difference, Output.Members, countAt: 1),
        Define("ZUNIONSTORE", -4, "2.0.0", $"destination {Weighted}", SetOperator.Union, Output.Stored, countAt: 2),
        Define("ZINTERSTORE", -4, "2.0.0", $"destination {Weighted}", SetOperator.Intersection, Output.Stored, countAt: 2),
        Define("ZDIFFSTORE", -4, "6.2.0", $"destination numkeys {Keys}", SetOperator.Difference, Output.Stored, countAt: 2),
        Define("ZINTERCARD", -3, "7.0.0", $"numkeys {Keys} [LIMIT limit]", SetOperator.Intersection, Output.Count, countAt: 1),
    ];

    private enum Output
    {
        Members,
        Stored,
        Count,
    }

    private static CommandSpec Define(
        string name,
        int arity,
        string since,
        string syntax,
        SetOperator op,
        Output output,
        int countAt = 0
    )
    {
        var stores = output == Output.Stored;
        var members = op switch
        {
            SetOperator.Union => "the members that any of the keys contains",
            SetOperator.Intersection => "the members that all of the keys contain",
            _ => "the members of the first key that none of the other keys contains",
        };
        var summary = output switch
        {
            Output.Members => $"Returns {members}.",
            Output.Stored => $"Replaces the destination with {members}, and returns their number.",
            _ => $"Returns the number of {members["the ".Length..]}, but at most a nonzero limit.",
        };
        return new(name, arity, stores ? Writes : Reads)
        {
            Syntax = syntax,
            Since = since,
            Keys =
                countAt == 0 ? KeyPositions.All
                : stores ? KeyPositions.One with { CountAt = countAt }
                : new KeyPositions { CountAt = countAt },
            Summary = summary,
            Differences =
                "The number of members that the command reads is limited. See [Collections](redis-protocol.md#collections).",
            Plan = call => Plan(call, op, output),
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IsExpensive = true,
        };
    }

    private static ResponseWriter Plan(CommandCall call, SetOperator op, Output output)
    {
        if (ValidateKeyCount(call) is { } invalidCount)
            return Fail(invalidCount);
        var keys = call.Spec.Keys.GetKeys(call.Arguments).Skip(output == Output.Stored ? 1 : 0).ToArray();
        var combination = new Combination(op, keys.Length);
        var firstOption = call.Spec.Keys.CountAt == 0 ? call.Count : call.Spec.Keys.CountAt + keys.Length + 1;
        if (ParseOptions(call, firstOption, combination, output, out var withScores, out var limit) is { } invalidOption)
            return Fail(invalidOption);
        var type = call.Spec.RequiredKind!.Value;
        var getResult = ReadInputs(call, keys, inputs =>
        {
            var members = combination.Compute(inputs, limit, call.Server.Node.Limits.MaxTreeReadBytes);
            if (type == ValueKind.SortedSet && output == Output.Members)
                Array.Sort(members);
            return members;
        });
        if (output == Output.Stored)
            return Store(call, call[1], type, getResult);
        return Respond(getResult, (writer, members) =>
        {
            if (output == Output.Count)
                writer.Integer(Math.Min(members.Count, limit == 0 ? long.MaxValue : limit));
            else if (type == ValueKind.Set)
                CollectionResponses.WriteSet(writer, members);
            else
                CollectionResponses.WriteArray(writer, members, withScores ? type : ValueKind.Set);
        });
    }

    // Submits one read per key. The last read computes the result, because the sizes of all collections determine what to read
    // from each. The reads specify no collection type, so that B-tree page prefetching does not run them out of order.
    private static Func<(string?, ArraySegment<CollectionMember>)> ReadInputs(
        CommandCall call,
        byte[][] keys,
        Func<Combination.Input[], CollectionMember[]> compute
    )
    {
        byte[][] distinct = [.. keys.Distinct(BytesComparer.Instance)];
        var gets = Array.ConvertAll(distinct, key => call.Submit(key, Operation.Get));
        var inputs = new Dictionary<byte[], Combination.Input>(BytesComparer.Instance);
        CollectionMember[] result = [];
        foreach (var key in distinct)
            call.Submit(key, CollectionOperation.Read(null, collection => Add(key, collection)));
        return () => (GetError(), result);

        void Add(byte[] key, Collection collection)
        {
            if (key == distinct[0] ? GetError() is not null : inputs.Count == 0)
                return;
            inputs[key] = new(new Key(key), collection, collection.Count);
            if (key != distinct[^1])
                return;
            result = GetError() is null ? compute(Array.ConvertAll(keys, name => inputs[name])) : [];
            inputs.Clear(); // Frees the fetched B-tree pages, which the collections would keep alive.
        }

        // The commands for sorted sets also accept sets, whose members have the score 1.
        string? GetError() =>
            gets.Select(get => ValueKinds.ToType(get.Result.ValueKind) == ValueKind.Set ? get.Failure : get.Error)
                .FirstOrDefault(error => error is not null);
    }

    private static string? ValidateKeyCount(CommandCall call)
    {
        var position = call.Spec.Keys.CountAt;
        if (position == 0)
            return null;
        var isInteger = call.TryGetInteger(position, out var count);
        var isSet = call.Spec.RequiredKind == ValueKind.Set;
        return count >= call.Count - position
                ? (isSet ? "ERR Number of keys can't be greater than number of args" : RespErrors.Syntax)
            : count > 0 ? null
            : isSet ? NoKeys
            : isInteger ? $"ERR at least 1 input key is needed for '{call.Spec.LowerName}' command"
            : RespErrors.NotAnInteger;
    }

    private static string? ParseOptions(
        CommandCall call,
        int first,
        Combination combination,
        Output output,
        out bool withScores,
        out long limit
    )
    {
        withScores = false;
        limit = 0;
        var weights = combination.Weights;
        var combinesScores = output != Output.Count && combination.Operator != SetOperator.Difference;
        for (var i = first; i < call.Count; i++)
        {
            if (combinesScores && call.Is(i, "WEIGHTS") && i + weights.Length < call.Count)
            {
                foreach (ref var weight in weights.AsSpan())
                {
                    if (!RespScore.TryParse(call[++i], out weight))
                        return RespFloats.GetScoreError(call[i], "ERR weight value is not a float");
                }
            }
            else if (combinesScores && call.Is(i, "AGGREGATE") && i + 1 < call.Count)
            {
                if (!combination.TrySetAggregate(call[++i]))
                    return RespErrors.Syntax;
            }
            else if (output == Output.Count && call.Is(i, "LIMIT") && i + 1 < call.Count)
            {
                if (!call.TryGetInteger(++i, out limit) || limit < 0)
                    return "ERR LIMIT can't be negative";
            }
            else if (output == Output.Members && call.Is(i, "WITHSCORES"))
            {
                withScores = true;
            }
            else
            {
                return RespErrors.Syntax;
            }
        }
        return null;
    }
}
