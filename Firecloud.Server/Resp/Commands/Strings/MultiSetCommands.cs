using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements the Redis commands that set several string values at once.</summary>
internal static class MultiSetCommands
{
    private const string Group = "string";
    private const string Pairs = "key value [key value …]";

    // A lower bound for the size of a write in a commit, without its key and its value.
    private const int MinWriteOverheadBytes = 16;

    public static readonly CommandSpec[] All =
    [
        new("MSET", -3, CommandFlags.Write)
        {
            Syntax = Pairs,
            Group = Group,
            Since = "1.0.1",
            Keys = KeyPositions.Pairs,
            Summary = "Sets the values of several keys.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = call => Set(call, new(call.Arguments, 1, call.Count - 1), SetOptions.None, StringCommands.Ok),
        },
        new("MSETNX", -3, CommandFlags.Write)
        {
            Syntax = Pairs,
            Group = Group,
            Since = "1.0.1",
            Keys = KeyPositions.Pairs,
            Summary = "Sets the values only if none of the keys exists. Returns 1 if the values were set, and 0 otherwise.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            IgnoresValues = true,
            MayBeWide = true,
            Plan = call => Set(call, new(call.Arguments, 1, call.Count - 1), SetOptions.IfAbsent, RespondWithApplied),
        },
        new("MSETEX", -4, CommandFlags.Write)
        {
            Syntax = $"numkeys {Pairs} [NX | XX] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]",
            Group = Group,
            Since = "8.4.0",
            Keys = new KeyPositions { FindInOptions = arguments => FindCountedPairs(arguments).Where((_, i) => i % 2 == 0) },
            Summary =
                "Sets the values and the expiration of several keys, optionally only if none (NX) or all (XX) of them exist. "
                + "Returns 1 if the values were set, and 0 otherwise.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences = "Redis has this command only in version 8.4 and later.",
            IgnoresValues = true,
            MayBeWide = true,
            Plan = SetWithOptions,
        },
    ];

    // Returns the keys and values of MSETEX, or nothing if numkeys is invalid.
    private static ArraySegment<byte[]> FindCountedPairs(byte[][] arguments) =>
        arguments is [_, var text, ..] && RespNumber.TryParse(text, out var count) && count > 0 && count < arguments.Length / 2
            ? new(arguments, 2, 2 * (int)count)
            : ArraySegment<byte[]>.Empty;

    private static ResponseWriter SetWithOptions(CommandCall call)
    {
        if (!call.TryGetInteger(1, out var count) || count is < 1 or > int.MaxValue)
            return Fail("ERR invalid numkeys value");
        var pairs = FindCountedPairs(call.Arguments);
        if (pairs.Count == 0)
            return Fail("ERR wrong number of key-value pairs");
        if (SetOptions.TryParse(call, pairs.Offset + pairs.Count, out var error) is not { } options)
            return Fail(error);
        return options.ReturnsPreviousValue || options.Expected is not null
            ? Fail(RespErrors.Syntax)
            : Set(call, pairs, options, RespondWithApplied);
    }

    // The writes share one outcome, because they belong to one transaction. The response therefore needs only one of them.
    private static ResponseWriter Set(
        CommandCall call,
        ArraySegment<byte[]> arguments,
        SetOptions options,
        Func<RespRequest, ResponseWriter> respond
    )
    {
        if (arguments.Count % 2 != 0)
            return Fail(RespErrors.WrongArity(call.Spec.LowerName));
        for (var i = 0; i < arguments.Count; i += 2)
        {
            if (call.Server.Node.Limits.Validate(arguments[i], arguments[i + 1].Length) is { } violation)
                return Fail($"ERR {call.Spec.Name}: {violation}");
        }
        if (ValidateWideCommit(call, arguments) is { } excess)
            return Fail($"ERR {call.Spec.Name}: {excess} Nothing was written.");
        if (options.Condition != UpdateCondition.None && arguments.Count > 2)
            return respond(SubmitIfAllMatch(call, arguments, options));
        RespRequest? last = null;
        for (var i = 0; i < arguments.Count; i += 2)
            last = call.Submit(arguments[i], options.ToOperation(arguments[i + 1]));
        return respond(last!);
    }

    // The transaction would find out that it is too large only after it has spent seconds on its locks.
    private static string? ValidateWideCommit(CommandCall call, ArraySegment<byte[]> arguments)
    {
        if (arguments.Count / 2 <= Transaction.MaxKeys)
            return null;
        var sizes = new Dictionary<byte[], long>(arguments.Count / 2, BytesComparer.Instance);
        for (var i = 0; i < arguments.Count; i += 2)
            sizes[arguments[i]] = arguments[i].Length + arguments[i + 1].Length + MinWriteOverheadBytes;
        return call.Server.Node.Limits.ValidateCommit(sizes.Values.Sum());
    }

    // Returns the first write, which alone checks the condition.
    private static RespRequest SubmitIfAllMatch(CommandCall call, ArraySegment<byte[]> arguments, SetOptions options)
    {
        var mustExist = options.Condition == UpdateCondition.Present;
        var gets = arguments.Where((_, i) => i % 2 == 0).Select(key => call.Submit(key, Operation.Get)).ToArray();
        RespRequest? first = null;
        for (var i = 0; i < arguments.Count; i += 2)
        {
            var leader = first;
            var write = options.ToOperation(arguments[i + 1], UpdateCondition.None);
            var request = call.SubmitDependent(arguments[i], () => leader?.Applied ?? AllMatch() ? write : null);
            first ??= request;
        }
        return first!;

        bool AllMatch() => Array.TrueForAll(gets, get => (get.Result.Value is not null) == mustExist);
    }
}
