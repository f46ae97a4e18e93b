using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Decides which commands a script may call.</summary>
internal static class ScriptRules
{
    private const string NotAllowed = "ERR This Redis command is not allowed from script";

    /// <summary>
    /// Returns a refusal if a script calls a command that Redis may allow but Firecloud cannot run, and null otherwise.
    /// </summary>
    /// <remarks>This includes unknown commands, because a newer Redis version or a module may provide them.</remarks>
    public static CommandRefusal? FindUnsupported(CommandCall call)
    {
        if ((call.Spec.Subcommands.Count == 0 && IsAllowed(call)) || IsForbiddenByRedis(call))
            return null;
        if (CommandRefusal.FindUnsupported(call) is { } refusal)
            return refusal with { Prefix = $"ERR Unknown Redis command called from script: '{RespErrors.Excerpt(call[0])}'." };
        return IsAllowed(call) ? null : new(call.Spec.Name, $"{NotAllowed}.", $"Call {call.Spec.Name} outside the script.");
    }

    /// <summary>
    /// Returns the error that a script receives instead of the command's response, or null if the command may run.
    /// </summary>
    /// <param name="call">The command that the script has called.</param>
    /// <param name="isReadOnly">True if the script must not write, whatever the rights of its user are.</param>
    public static string? GetRejectionReason(CommandCall call, bool isReadOnly) =>
        !call.Spec.AcceptsArgumentCount(call.Count) ? "ERR Wrong number of args calling Redis command from script"
        : !IsAllowed(call) ? NotAllowed
        : isReadOnly && call.Spec.Flags.HasFlag(CommandFlags.Write) ? "ERR Write commands are not allowed from read-only scripts."
        : CommandRules.GetRejectionReason(call);

    private static bool IsForbiddenByRedis(CommandCall call) => HasNoScriptFlag(call.Spec) && !IsHelpSubcommand(call);

    // These are the supported commands that have the noscript flag in Redis.
    private static bool HasNoScriptFlag(CommandSpec spec) =>
        spec.Group is "transactions" or CommandSpec.ScriptingGroup
        || spec.Name is "AUTH" or "HELLO" or "QUIT" or "RESET" or "CLIENT" or "CONFIG"
        || spec.Name.EndsWith("SUBSCRIBE", StringComparison.Ordinal);

    private static bool IsHelpSubcommand(CommandCall call) =>
        call.Spec.Subcommands.Count > 0 && call.Count == 2 && call.Is(1, "HELP");

    // This is an allowlist of command categories, so that new connection or server commands are forbidden in scripts by default.
    private static bool IsAllowed(CommandCall call) =>
        !call.IsAdmin
        && (
            (call.Spec.Plan is not null && IsDataCommand(call.Spec))
            || call.Spec.PlanInScript is not null
            || call.Spec.Name is "PING" or "ECHO" or "SELECT" or "TIME" or "INFO" or "PUBLISH" or "SPUBLISH"
        );

    private static bool IsDataCommand(CommandSpec spec) =>
        spec is { RequiredKind: not null } or { Group: "generic" } && !spec.Keys.IsEmpty;
}
