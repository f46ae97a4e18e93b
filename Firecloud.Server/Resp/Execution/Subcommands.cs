using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Provides the shared handling of HELP and of invalid subcommands for container commands such as CLIENT, COMMAND, CONFIG and
/// MEMORY.
/// </summary>
internal static class Subcommands
{
    // The subcommands that Redis has and Firecloud lacks.
    private static readonly Dictionary<string, string[]> Missing = new()
    {
        ["CLIENT"] = ["PAUSE", "UNPAUSE", "UNBLOCK"],
        ["COMMAND"] = ["GETKEYSANDFLAGS"],
        ["MEMORY"] = ["DOCTOR", "MALLOC-STATS", "PURGE", "STATS"],
        ["SCRIPT"] = ["DEBUG"],
    };

    /// <summary>
    /// Handles a subcommand that the command's own handler did not match. HELP returns the command's documentation, and anything
    /// else returns an error.
    /// </summary>
    /// <param name="call">The command, whose first argument is the subcommand name.</param>
    public static ResponseWriter HandleUnmatched(CommandCall call)
    {
        var spec = call.Spec;
        var name = call.Text(1).ToUpperInvariant();
        if (name == "HELP" && call.Count == 2)
            return Help(spec);
        var error =
            name == "HELP" || spec.Subcommands.Contains(name)
                ? RespErrors.WrongArity($"{spec.LowerName}|{name.ToLowerInvariant()}")
            : Missing.GetValueOrDefault(spec.Name, []).Contains(name)
                ? $"ERR {spec.Name} {name} is not supported by Firecloud. {spec.Name} HELP lists the supported subcommands."
            : RespErrors.UnknownSubcommand(spec.Name, call[1]);
        return writer => writer.Error(error);
    }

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
