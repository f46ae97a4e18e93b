using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements the Redis commands that compute the union, intersection or difference of sets and sorted sets.</summary>
internal static class CombiningCommands
{
    // The inputs are combined in one step, so their total size is limited to this multiple of the value size limit.
    private const int MaxInputValues = 4;

    private const string Keys = "key [key …]";
    private const string Weighted = $"numkeys {Keys} [WEIGHTS weight [weight …]] [AGGREGATE SUM | MIN | MAX]";

    public static readonly CommandSpec[] All =
    [
        Define("SUNION", -2, "1.0.0", Keys, SetOperator.Union, Output.Members),
        Define("SINTER", -2, "1.0.0", Keys, SetOperator.Intersection, Output.Members),
        Define("SDIFF", -2, "1.0.0", Keys, SetOperator.Difference, Output.Members),
        Define("SUNIONSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Union, Output.Stored),
        Define("SINTERSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Intersection, Output.Stored),
        Define("SDIFFSTORE", -3, "1.0.0", $"destination {Keys}", SetOperator.Difference, Output.Stored),
        Define("SINTERCARD", -3, "7.0.0", $"numkeys {Keys} [LIMIT limit]", SetOperator.Intersection, Output.Count),
        Define("ZUNION", -3, "6.2.0", $"{Weighted} [WITHSCORES]", SetOperator.Union, Output.Members),
        Define("ZINTER", -3, "6.2.0", $"{Weighted} [WITHSCORES]", SetOperator.Intersection, Output.Members),
        Define("ZDIFF", -3, "6.2.0", $"numkeys {Keys} [WITHSCORES]", SetOperator.Difference, Output.Members),
        Define("ZUNIONSTORE", -4, "2.0.0", $"destination {Weighted}", SetOperator.Union, Output.Stored),
        Define("ZINTERSTORE", -4, "2.0.0", $"destination {Weighted}", SetOperator.Intersection, Output.Stored),
        Define("ZDIFFSTORE", -4, "6.2.0", $"destination numkeys {Keys}", SetOperator.Difference, Output.Stored),
        Define("ZINTERCARD", -3, "7.0.0", $"numkeys {Keys} [LIMIT limit]", SetOperator.Intersection, Output.Count),
    ];

    private enum Output
    {
        Members,
        Stored,
        Count,
    }

    /// <summary>
    /// Replaces the command's first key with a computed collection, and responds with its number of members. An empty collection
    /// deletes the key.
    /// </summary>
    /// <param name="call">The command, which has already submitted the reads of its inputs.</param>
    /// <param name="validate">Returns the error of the inputs, or null if they are valid.</param>
    /// <param name="compute">Returns the members to store.</param>
    public static ResponseWriter Store(CommandCall call, Func<string?> validate, Func<ArraySegment<CollectionMember>> compute)
    {
        var (kind, error, count) = (call.Spec.RequiredKind!.Value, default(string), 0);
        call.SubmitDependent(call[1], () =>
        {
            if ((error = validate()) is not null)
                return null;
            var members = compute();
            var value = CollectionValue.Encode(kind, members);
            (count, error) = (members.Count, value.Length > call.Server.Node.Limits.MaxValueBytes ? ValueTooLong(call) : null);
            return error is not null ? null
                : count == 0 ? Operation.Delete()
                : Operation.Put(value) with { ValueKind = kind };
        });
        return writer =>
        {
            if (error is not null)
                writer.Error(error);
            else
                writer.Integer(count);
        };
    }

    private static CommandSpec Define(string name, int arity, string since, string syntax, SetOperator op, Output output)
    {
        var (stores, isSorted) = (output == Output.Stored, name[0] == 'Z');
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
        var differences =
            $"The inputs together may be at most {MaxInputValues} times as large as `limits.value`."
            + (!isSorted && output == Output.Members ? $" {NameOrderDifference}" : "");
        var hasKeyCount = isSorted || output == Output.Count;
        return CollectionCommands.Define(
            name,
            arity,
            stores ? Writes : Reads,
            since,
            syntax,
            summary,
            call => Plan(call, op, output),
            differences
        ) with
        {
            Keys =
                !hasKeyCount ? KeyPositions.All
                : stores ? KeyPositions.One with { CountAt = 2 }
                : new KeyPositions { CountAt = 1 },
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
        var reads = keys.Distinct(BytesComparer.Instance)
            .ToDictionary(key => key, key => call.Submit(key, Operation.Get), BytesComparer.Instance);
        var inputs = Array.ConvertAll(keys, key => reads[key]);
        if (output == Output.Stored)
            return Store(call, () => ValidateInputs(call, inputs), () => Compute());
        return writer =>
        {
            if (ValidateInputs(call, inputs) is { } error)
                writer.Error(error);
            else if (output == Output.Count)
                writer.Integer(Math.Min(Compute().Length, limit == 0 ? long.MaxValue : limit));
            else if (call.Spec.RequiredKind == ValueKind.Set)
                CollectionResponses.WriteSet(writer, Compute());
            else
                CollectionResponses.WriteArray(writer, [.. Compute().Order()], withScores);
        };

        CollectionMember[] Compute() =>
            combination.Compute(Array.ConvertAll(inputs, input => CollectionValue.Decode(input.Result.Value)));
    }

    private static string? ValidateKeyCount(CommandCall call)
    {
        var position = call.Spec.Keys.CountAt;
        if (position == 0)
            return null;
        var (isInteger, isSet) = (call.TryGetInteger(position, out var count), call.Spec.RequiredKind == ValueKind.Set);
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
        (withScores, limit) = (false, 0);
        var (weights, combinesScores) = (
            combination.Weights,
            output != Output.Count && combination.Operator != SetOperator.Difference
        );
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

    // The commands for sorted sets also accept sets, whose members have the score 1.
    private static string? ValidateInputs(CommandCall call, RespRequest[] inputs)
    {
        var bytes = inputs.Sum(input => (long)(input.Result.Value?.Length ?? 0));
        var maxBytes = (long)MaxInputValues * call.Server.Node.Limits.MaxValueBytes;
        return inputs
            .Select(input => input.Result.ValueKind == ValueKind.Set ? input.Failure : input.Error)
            .FirstOrDefault(error => error is not null)
            ?? (
                bytes > maxBytes
                    ? $"ERR The inputs of {call.Spec.Name} have {bytes} bytes, but the limit is {maxBytes} ({MaxInputValues} times firecloud.limits.value). Combine fewer keys at a time."
                    : null
            );
    }
}
