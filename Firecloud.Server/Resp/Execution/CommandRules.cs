using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Validates a command before it runs. Arity, authentication and permissions are checked in the same order as in Redis.
/// Firecloud's limit on the number of keys is checked last.
/// </summary>
internal static class CommandRules
{
    /// <summary>The maximum argument length, in bytes, for commands that take only options and no keys or values.</summary>
    public const int MaxOptionBytes = RespParser.MaxLineLength;

    /// <summary>
    /// The maximum number of arguments in a command that cannot be wide, including its name. The limit bounds how long one
    /// command can occupy a thread without yielding. An inline command is too short to exceed it.
    /// </summary>
    public const int MaxArguments = 32 * 1024;

    /// <summary>
    /// Returns an error if the argument count or length in a RESP header exceeds its limit, and null otherwise.
    /// </summary>
    public static string? ValidateSize(CommandSpec? spec, long count, long bytes)
    {
        var subject = spec?.Name ?? "An unknown command";
        var maxCount = spec is { MayBeWide: true } ? KeyLimits.MaxWideArguments : MaxArguments;
        if (count > maxCount)
            return $"ERR {subject} was called with {count} arguments, but the limit is {maxCount}. {KeyLimits.GetRemedy(spec)}";
        return bytes > MaxOptionBytes && (spec is null || HasOnlyOptions(spec))
            ? $"ERR {subject} was called with an argument of {bytes} bytes, but the limit is {MaxOptionBytes}. Use a shorter argument."
            : null;
    }

    /// <summary>Returns the error with which the command must be rejected, or null if the command may run.</summary>
    public static string? GetRejectionReason(CommandCall call)
    {
        var spec = call.Spec;
        if (!spec.AcceptsArgumentCount(call.Count))
            return RespErrors.WrongArity(spec.LowerName);
        // A subscribed RESP2 client cannot distinguish responses from published messages, so most commands are not allowed in
        // that state.
        if (
            call.Session.Protocol == 2
            && call.Client.Notifications.SubscriptionCount > 0
            && !(spec.Group == "pubsub" && spec.Name.EndsWith("SUBSCRIBE", StringComparison.Ordinal))
            && spec.Name is not ("PING" or "QUIT" or "RESET")
        )
        {
            return $"ERR Can't execute '{spec.LowerName}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
        }
        if (Authorize(call) is { } denied)
            return denied;
        if (
            spec.Group == CommandSpec.ScriptingGroup
            && !(call.Server.Settings.Scripts.IsEnabled && call.Session.User!.MayRunScripts)
        )
            return $"NOPERM User {call.Session.User!.Name} has no permissions to run the '{spec.LowerName}' command. Scripts need firecloud.resp.scripts.enabled and a user without /no-scripts.";
        return GetDatabaseError(call) ?? KeyLimits.Validate(call);
    }

    /// <summary>Returns true if a command remains available during an outage, because logins and diagnoses need it.</summary>
    public static bool IsAvailableInOutage(CommandSpec spec) =>
        (spec.Flags & (CommandFlags.NoAuth | CommandFlags.Admin)) != 0
        || spec.Name
            is "INFO"
                or "SELECT"
                or "CLIENT"
                or "COMMAND"
                or "CONFIG"
                or "SENTINEL"
                or "FIRECLOUD.STATUS"
                or "FIRECLOUD.NODES";

    // Refuses key access after a failed SELECT, because some clients ignore that error and would use the wrong database.
    private static string? GetDatabaseError(CommandCall call) =>
        call.Session.RefusedDatabase is { } database && !call.IsInScript && UsesKeys(call.Spec)
            ? $"ERR {call.Spec.Name} was refused, because this connection selected database {database}, which does not exist. "
                + (
                    call.Session.IsCluster
                        ? "Send SELECT 0 first."
                        : $"Select a database from 0 to {DatabaseKeys.Count - 1} first."
                )
            : null;

    private static bool UsesKeys(CommandSpec spec) =>
        !spec.Keys.IsEmpty
        || (
            (spec.Flags & (CommandFlags.Write | CommandFlags.ReadOnly)) != 0
            && spec.Group != "pubsub"
            && spec.Name != "FIRECLOUD.UNWATCH"
        );

    // True for the commands to which MaxOptionBytes applies. Handlers decode, copy and compare options, so long ones are costly.
    private static bool HasOnlyOptions(CommandSpec spec) =>
        spec.Keys.IsEmpty
        && spec.Name is not ("PING" or "ECHO")
        && spec.Group is not (CommandSpec.ScriptingGroup or "pubsub" or CommandSpec.UnsupportedGroup);

    // Checks the user's rights for a command. Commands inside MULTI and scripts are also checked here, before they are queued or
    // run.
    private static string? Authorize(CommandCall call)
    {
        var spec = call.Spec;
        var user = call.Session.User;
        var required =
            spec.Flags.HasFlag(CommandFlags.NoAuth) ? AccessLevel.None
            : call.IsAdmin ? AccessLevel.Admin
            : spec.Flags.HasFlag(CommandFlags.Write) ? AccessLevel.Write
            : spec.Name is "PING" or "INFO" ? AccessLevel.Status
            : AccessLevel.Read;
        var decision = AccessPolicy.Authorize(user, required);
        if (decision == AccessDecision.Allowed)
            return user is { Prefixes.Count: > 0 } ? AuthorizeKeys(user, required, call) : null;
        if (user is null)
            return RespErrors.NotLoggedIn;
        var isSubcommand = call.IsAdmin && spec.AdminSubcommands.Count > 0;
        var command = isSubcommand ? $"{spec.LowerName}|{call.Text(1).ToLowerInvariant()}" : spec.LowerName;
        var error = $"NOPERM User {user.Name} has no permissions to run the '{command}' command";
        if (call is { IsAdmin: true, IsInScript: false })
            new CommandRefusal(command.ToUpperInvariant(), error, "The command requires the admin permission.").Report(call);
        return decision == AccessDecision.Unauthenticated ? $"{error}. {AccessPolicy.Remedy}" : error;
    }

    private static string? AuthorizeKeys(Principal user, AccessLevel required, CommandCall call) =>
        call.Spec.HasChannel && AccessPolicy.Authorize(user, required, call[1]) != AccessDecision.Allowed
            ? ChannelNames.NoPermission
        : call.Spec.Keys.GetKeys(call.Arguments).All(key => AccessPolicy.Authorize(user, required, key) == AccessDecision.Allowed)
            ? null
        : "NOPERM No permissions to access a key";
}
