using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements EVAL, EVALSHA and SCRIPT for the scripts that <see cref="KnownScripts"/> recognizes.</summary>
internal static class ScriptCommands
{
    private const string Group = "scripting";
    private const string UnsupportedScriptError =
        "ERR This script is not supported, because Firecloud does not run server-side code. Use MULTI and EXEC, or a loop of FIRECLOUD.GET and FIRECLOUD.CAS.";

    private const string ScriptDifferences =
        "Firecloud does not execute Lua. It recognizes only the scripts that common lock libraries use to release or extend a lock, and refuses all others.";

    public static readonly CommandSpec[] All =
    [
        new("EVAL", -3, CommandFlags.Write)
        {
            Syntax = "script 1 key argument …",
            Group = Group,
            Since = "2.6.0",
            Keys = new KeyPositions(3, 3, 1),
            Summary = "Performs the atomic operation that is equivalent to a recognized lock script.",
            Differences = ScriptDifferences,
            Run = call =>
                KnownScripts.Find(call[1]) is { } known
                    ? RunAsync(call, known.Script)
                    : Task.FromResult(Fail(UnsupportedScriptError)),
        },
        new("EVALSHA", -3, CommandFlags.Write)
        {
            Syntax = "sha1 1 key argument …",
            Group = Group,
            Since = "2.6.0",
            Keys = new KeyPositions(3, 3, 1),
            Summary = "Acts like EVAL, but takes the SHA-1 hash of a script that was previously sent to this node.",
            Differences = ScriptDifferences,
            Run = call =>
                KnownScripts.FindByHash(call.Text(1)) is { } script
                    ? RunAsync(call, script)
                    : Task.FromResult(Fail("NOSCRIPT No matching script. Please use EVAL.")),
        },
        new("SCRIPT", -2, CommandFlags.None)
        {
            Syntax = "LOAD script | EXISTS sha1 … | FLUSH",
            Group = Group,
            Since = "2.6.0",
            Subcommands = ["EXISTS", "FLUSH", "LOAD"],
            Summary =
                "Manages this node's script cache. LOAD returns the SHA-1 hash of a recognized script, and EXISTS reports which scripts are cached.",
            Differences = ScriptDifferences + " FLUSH has no effect.",
            Plan = Script,
        },
    ];

    private static ResponseWriter Script(CommandCall call)
    {
        if (call.Is(1, "LOAD") && call.Count == 3)
            return KnownScripts.Find(call[2]) is { } known ? writer => writer.Bulk(known.Hash) : Fail(UnsupportedScriptError);
        if (call.Is(1, "FLUSH") && call.Count <= 3)
            return writer => writer.Ok();
        if (!call.Is(1, "EXISTS") || call.Count < 3)
            return Subcommands.HandleUnmatched(call);
        return writer =>
        {
            writer.Array(call.Count - 2);
            for (var i = 2; i < call.Count; i++)
                writer.Flag(KnownScripts.FindByHash(call.Text(i)) is not null);
        };
    }

    private static async Task<ResponseWriter> RunAsync(CommandCall call, KnownScript script)
    {
        if (!call.TryGetInteger(2, out var keyCount))
            return Fail(RespErrors.NotAnInteger);
        var argumentCount = script == KnownScript.DeleteIfEqual ? 1 : 2;
        if (keyCount != 1 || call.Count < 4 + argumentCount)
            return Fail($"ERR This script requires 1 key and {argumentCount} argument(s).");
        var limits = call.Server.Node.Settings.Limits;
        if (limits.Validate(call[3], call[4].Length) is { } violation)
            return Fail($"ERR {call.Spec.Name}: {violation}");
        var (key, holder) = (new Key(call[3]), call[4]);
        if (script == KnownScript.DeleteIfEqual)
            return RespondWithApplied(call, await call.RunAsync(key, Operation.CompareAndSet(holder, null)));
        if (ExpiryTime.Parse(call, 5, ExpiryFormat.Milliseconds, out var time) is { } timeError)
            return Fail(timeError);
        var renew = time.ApplyTo(CreateUpdate(UpdateCondition.ValueEquals, UpdateChange.Keep, null) with { Expected = holder });
        var set = time.ApplyTo(CreateUpdate(UpdateCondition.Absent, UpdateChange.Set, holder));
        while (true)
        {
            // This loop may run several operations, but the script remains atomic because at most one of them changes the key.
            // That single operation has the same effect as the whole script.
            var renewed = await call.RunAsync(key, renew);
            if (script == KnownScript.ExpireIfEqual || renewed is not { Kind: ResultKind.Done, Outcome: Outcome.NotMatched })
                return RespondWithApplied(call, renewed);
            if (renewed.Value is not null)
                return writer => writer.Integer(-1);
            var created = await call.RunAsync(key, set);
            if (created is not { Kind: ResultKind.Done, Outcome: Outcome.NotMatched })
                return RespondWithApplied(call, created);
        }
    }

    private static Operation CreateUpdate(UpdateCondition condition, UpdateChange change, byte[]? value) =>
        Operation.FromUpdate(
            new Update
            {
                If = condition,
                Change = change,
                Expiry = ExpiryRule.At,
            },
            value
        );

    private static ResponseWriter RespondWithApplied(CommandCall call, OperationResult result) =>
        result.Kind == ResultKind.Done
            ? writer => writer.Flag(result.Outcome == Outcome.Applied)
            : Fail(RespErrors.FromResult(call.Spec.Name, result));

    private static ResponseWriter Fail(string error) => writer => writer.Error(error);
}
