using System.Diagnostics;
using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>Implements EVAL, EVALSHA, their read-only forms and SCRIPT. See docs/internals/lua.md.</summary>
internal static class ScriptCommands
{
    private const int HashLength = 40;

    // Compiling a script of up to this length costs no more than an ordinary command.
    private const int MaxCheapBytes = 1024;

    public static readonly CommandSpec[] All =
    [
        CreateSpec("EVAL", CommandFlags.None, "Runs a Lua script.") with
        {
            Differences =
                "Scripts are limited in size, instructions, time and memory, and a script that exceeds a limit writes nothing. The "
                + "coroutine library and loadstring are missing. A script that calls a missing function or "
                + "command also writes nothing, even with pcall. See [Lua scripts](../guides/lua.md).",
        },
        CreateSpec("EVAL_RO", CommandFlags.ReadOnly, "Runs a Lua script that must not write."),
        CreateSpec("EVALSHA", CommandFlags.None, "Runs a cached script, or returns NOSCRIPT if this node does not have it."),
        CreateSpec("EVALSHA_RO", CommandFlags.ReadOnly, "Runs a cached script that must not write."),
        new("SCRIPT", -2, CommandFlags.None)
        {
            Syntax = "LOAD script | EXISTS sha1 … | FLUSH [ASYNC | SYNC] | KILL",
            Group = CommandSpec.ScriptingGroup,
            Since = "2.6.0",
            Subcommands = ["EXISTS", "FLUSH", "KILL", "LOAD"],
            Summary = "Manages the script cache. LOAD compiles a script and returns its SHA-1 hash.",
            Differences =
                "Each user has a separate cache on each node, which is emptied when it exceeds 4 MiB. KILL always returns NOTBUSY, "
                + "because a script never blocks the server and ends at its limits.",
            Plan = Manage,
        },
    ];

    private static bool TakesHash(string name) => name is "EVALSHA" or "EVALSHA_RO";

    private static Script? FindByHash(CommandCall call, int index) =>
        call[index].Length == HashLength ? call.Server.GetScripts(call.Session).Find(call.Text(index)) : null;

    // The commands have no write flag, because permissions are checked for each command that the script calls.
    private static CommandSpec CreateSpec(string name, CommandFlags flags, string summary) =>
        new(name, -3, flags)
        {
            Syntax = $"{(TakesHash(name) ? "sha1" : "script")} numkeys [key …] [argument …]",
            Group = CommandSpec.ScriptingGroup,
            Since = flags == CommandFlags.ReadOnly ? "7.0.0" : "2.6.0",
            Keys = new KeyPositions { CountAt = 2 },
            Summary = summary,
            Atomicity = "Atomic over all keys that the script uses.",
            Plan = call =>
            {
                call.Command = Prepare(call, out var error);
                return call.Command?.Response ?? Fail(error!);
            },
        };

    private static ScriptInvocation? Prepare(CommandCall call, out string? error)
    {
        error =
            !call.TryGetInteger(2, out var keyCount) ? RespErrors.NotAnInteger
            : keyCount > call.Count - 3 ? "ERR Number of keys can't be greater than number of args"
            : keyCount < 0 ? "ERR Number of keys can't be negative"
            : null;
        var script =
            error is not null ? null
            : TakesHash(call.Spec.Name) ? FindByHash(call, 1)
            : Load(call, call[1], out error);
        if (script is not null)
            return new ScriptInvocation(call, script, (int)keyCount);
        error ??= "NOSCRIPT No matching script. Please use EVAL.";
        return null;
    }

    private static Script? Load(CommandCall call, byte[] text, out string? error)
    {
        var scripts = call.Server.GetScripts(call.Session);
        var isLimited = text.Length > MaxCheapBytes && call.Client.HasLeft() && scripts.Find(Script.ComputeHash(text)) is null;
        if (isLimited && !scripts.Abandoned.TryCharge(TimeSpan.Zero, call.Server.Time.MonotonicMs()))
        {
            error = $"ERR {AbandonedScripts.Reason} Nothing was written.";
            return null;
        }
        var startedAt = Stopwatch.GetTimestamp();
        var script = scripts.Load(text, out error);
        if (isLimited)
            scripts.Abandoned.TryCharge(Stopwatch.GetElapsedTime(startedAt), call.Server.Time.MonotonicMs());
        return script;
    }

    private static ResponseWriter Manage(CommandCall call)
    {
        var scripts = call.Server.GetScripts(call.Session);
        if (call.Is(1, "LOAD") && call.Count == 3)
            return Load(call, call[2], out var error) is { } script ? writer => writer.Bulk(script.Hash) : Fail(error!);
        if (call.Is(1, "KILL") && call.Count == 2)
            return Fail("NOTBUSY No scripts in execution right now.");
        if (call.Is(1, "FLUSH"))
        {
            if (call.Count > 3 || (call.Count == 3 && !call.Is(2, "SYNC") && !call.Is(2, "ASYNC")))
                return Fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
            scripts.Flush();
            return writer => writer.Ok();
        }
        if (!call.Is(1, "EXISTS") || call.Count < 3)
            return Subcommands.HandleUnmatched(call);
        bool[] areCached = [.. Enumerable.Range(2, call.Count - 2).Select(i => FindByHash(call, i) is not null)];
        return writer =>
        {
            writer.Array(areCached.Length);
            Array.ForEach(areCached, writer.Flag);
        };
    }
}
