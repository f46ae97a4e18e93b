using Firecloud.Actors.Runtime;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Provides the shared handling of HELP and of invalid subcommands for container commands such as CLIENT, COMMAND, CONFIG and
/// MEMORY.
/// </summary>
internal static class Subcommands
{
    // The subcommands that Redis has and Firecloud lacks. Only these are counted by name.
    private static readonly Dictionary<string, string[]> Missing = new()
    {
        ["CLIENT"] = ["PAUSE", "UNPAUSE", "UNBLOCK", "MAINT_NOTIFICATIONS"],
        ["CONFIG"] = ["REWRITE", "RESETSTAT"],
        ["COMMAND"] = ["GETKEYSANDFLAGS"],
        ["LATENCY"] = ["DOCTOR", "GRAPH", "HISTORY", "RESET"],
        ["MODULE"] = ["LOAD", "LOADEX", "UNLOAD"],
        ["MEMORY"] = ["DOCTOR", "MALLOC-STATS", "PURGE", "STATS"],
        ["SCRIPT"] = ["DEBUG"],
    };

    /// <summary>Returns the refusal of a subcommand that the command's definition does not list, or null.</summary>
    public static CommandRefusal? FindUnsupported(CommandCall call)
    {
        var spec = call.Spec;
        if (call.Is(1, "HELP") || Find(spec.Subcommands, call) is not null)
            return null;
        var name = Find(Missing.GetValueOrDefault(spec.Name, []), call) ?? RefusedCommands.Unknown;
        return new($"{spec.Name} {name}", $"ERR unknown subcommand '{RespErrors.Excerpt(call[1])}'.", $"Try {spec.Name} HELP.");
    }

    /// <summary>
    /// Handles a subcommand that the command's own handler did not match. HELP returns the command's documentation, and anything
    /// else has a wrong argument count.
    /// </summary>
    /// <param name="call">The command, whose first argument is the subcommand name.</param>
    public static ResponseWriter HandleUnmatched(CommandCall call) =>
        call.Is(1, "HELP") && call.Count == 2
            ? Help(call.Spec)
            : Responses.Fail(RespErrors.WrongArity($"{call.Spec.LowerName}|{call.Text(1).ToLowerInvariant()}"));

    private static string? Find(IReadOnlyList<string> names, CommandCall call) => names.FirstOrDefault(name => call.Is(1, name));

    private static ResponseWriter Help(CommandSpec spec)
    {
        string[] lines =
        [
            $"{spec.Name} {spec.Syntax}",
            spec.Summary,
            .. spec.Differences is null ? [] : new[] { $"Differences from Redis: {spec.Differences}" },
            $"{spec.Name} HELP",
            "Prints this help.",
        ];
        return writer =>
        {
            writer.Array(lines.Length);
            foreach (var line in lines)
                writer.Simple(line);
        };
    }
}
