using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Defines the blocking pop commands, such as BLPOP. Inside a transaction or a script, they do not block.</summary>
internal static class BlockingCommands
{
    private const string PopSyntax = "key [key …] timeout";

    private static readonly KeyPositions PopKeys = new(1, -2, 1);
    private static readonly KeyPositions MoveKeys = new(1, 2, 1);
    private static readonly KeyPositions CountedKeys = new() { CountAt = 2 };

    public static readonly CommandSpec[] ForLists =
    [
        Define("BLPOP", -3, "2.0.0", PopSyntax, PopKeys, call => PopOne(call, fromEnd: false)),
        Define("BRPOP", -3, "2.0.0", PopSyntax, PopKeys, call => PopOne(call, fromEnd: true)),
        Define("BLMOVE", 6, "6.2.0", "source destination LEFT | RIGHT LEFT | RIGHT timeout", MoveKeys, ListCommands.Move),
        Define("BRPOPLPUSH", 4, "2.2.0", "source destination timeout", MoveKeys, call =>
            ListCommands.Move(call, fromEnd: true, toEnd: false)
        ),
        Define(
            "BLMPOP",
            -5,
            "7.0.0",
            "timeout numkeys key [key …] LEFT | RIGHT [COUNT count]",
            CountedKeys,
            PopCommands.PopFirst
        ),
    ];

    public static readonly CommandSpec[] ForSortedSets =
    [
        Define("BZPOPMIN", -3, "5.0.0", PopSyntax, PopKeys, call => PopOne(call, fromEnd: false)),
        Define("BZPOPMAX", -3, "5.0.0", PopSyntax, PopKeys, call => PopOne(call, fromEnd: true)),
        Define("BZMPOP", -5, "7.0.0", "timeout numkeys key [key …] MIN | MAX [COUNT count]", CountedKeys, PopCommands.PopFirst),
    ];

    private static CommandSpec Define(
        string name,
        int arity,
        string since,
        string syntax,
        KeyPositions keys,
        Func<CommandCall, ResponseWriter> pop
    ) =>
        new(name, arity, CommandFlags.Write | CommandFlags.Blocking)
        {
            Since = since,
            Syntax = syntax,
            Keys = keys,
            Summary =
                $"Acts like {name[1..]}{(keys == PopKeys ? " on the first key that exists, and also returns that key" : "")}. "
                + "Waits up to `timeout` seconds for an element and then returns null. A timeout of 0 never ends.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences =
                "Waiters are ordered for each node and user. See [Blocking commands](redis-protocol.md#blocking-commands).",
            Plan = call => ParseTimeout(call, out _) is { } error ? Responses.Fail(error) : pop(call),
            RunsWhen = call => call.IsOutsideTransaction,
            Run = call =>
                ParseTimeout(call, out var timeout) is { } error
                    ? Task.FromResult(Responses.Fail(error))
                    : new BlockingPop(call).RunAsync(keys == MoveKeys ? [call[1]] : keys.GetKeys(call.Arguments), timeout),
        };

    // Parses the timeout argument. Returns an error message, or null if the timeout is valid.
    private static string? ParseTimeout(CommandCall call, out TimeSpan timeout)
    {
        var text = call.Spec.Keys == CountedKeys ? call[1] : call.Arguments[^1];
        var isNumber = RespScore.TryParse(text, out var seconds);
        var ms = Math.Ceiling(seconds * 1000);
        timeout = BlockingCommand.ToTimeout(ms);
        return !isNumber ? RespFloats.GetScoreError(text, "ERR timeout is not a float or out of range")
            : ms < 0 ? "ERR timeout is negative"
            : ms > long.MaxValue ? "ERR timeout is out of range"
            : null;
    }

    private static ResponseWriter PopOne(CommandCall call, bool fromEnd) =>
        PopCommands.PopFirst(call, fromEnd, count: 1, (writer, key, members) =>
        {
            var hasScore = call.Spec.RequiredKind == ValueKind.SortedSet;
            writer.Array(hasScore ? 3 : 2);
            writer.Bulk(key.Span);
            writer.Bulk(members[0].Name.AsSpan());
            if (hasScore)
                writer.Score(members[0].Score);
        });
}
