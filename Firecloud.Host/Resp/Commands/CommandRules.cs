using System.Text;

namespace Firecloud.Host.Resp;

/// <summary>
/// What is checked before a command runs, in Redis' order: arity, password, rights, and our bound on keys.
/// </summary>
internal static class CommandRules
{
    /// <summary>Why a command is not run, or null.</summary>
    public static string? WhyNot(CommandCall call)
    {
        var spec = call.Spec;
        if (!spec.Takes(call.Count))
            return RespErrors.WrongArity(spec.LowerName);
        // Clients of RESP2 take whatever comes then for a message.
        if (
            call.Session.Protocol == 2
            && call.Connection.Pushes.Subscriptions > 0
            && spec.Group != "pubsub"
            && spec.Name is not ("PING" or "QUIT" or "RESET")
        )
        {
            return $"ERR Can't execute '{spec.LowerName}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
        }
        if (call.Session.User is not { } user)
        {
            if (!spec.Flags.HasFlag(CommandFlags.NoAuth))
                return RespErrors.NotLoggedIn;
        }
        else if (WhyNot(user, call) is { } denied)
        {
            return denied;
        }
        if (spec.Keys.First == 0)
            return null;
        var most = call.Server.Settings.MaxPipeline;
        var keys = (call.Count - spec.Keys.First + spec.Keys.Step - 1) / spec.Keys.Step;
        return spec.Keys.Last < 0 && keys > most
            ? $"ERR {spec.Name} names {keys} keys; at most {most} are taken at a time (firecloud.resp.max-pipeline). Name fewer."
            : null;
    }

    private static string? WhyNot(RespUser user, CommandCall call)
    {
        var spec = call.Spec;
        if (spec.Flags.HasFlag(CommandFlags.Write) && !user.MayWrite)
            return NoPermission(user, spec.LowerName);
        if (call.IsAdmin && !user.IsAdmin)
        {
            return NoPermission(
                user,
                spec.AdminSubcommands.Count > 0 ? $"{spec.LowerName}|{call.Text(1).ToLowerInvariant()}" : spec.LowerName
            );
        }
        if (user.Prefixes.Count == 0)
            return null;
        return spec.Keys.Of(call.Arguments).All(user.MayName) ? null : "NOPERM No permissions to access a key";
    }

    private static string NoPermission(RespUser user, string command) =>
        $"NOPERM User {user.Name} has no permissions to run the '{command}' command";
}

/// <summary>Who a client is.</summary>
/// <param name="Name">As in AUTH.</param>
/// <param name="MayWrite">May change keys.</param>
/// <param name="IsAdmin">May look at and end other clients, and empty the store.</param>
/// <param name="Prefixes">Keys that it may name begin with one of these; none: all keys.</param>
internal sealed record RespUser(string Name, bool MayWrite, bool IsAdmin, IReadOnlyList<byte[]> Prefixes)
{
    /// <summary>Everybody, where no users are set up.</summary>
    public static RespUser Everybody { get; } = new("default", true, true, []);

    /// <summary>True for a key that it may name.</summary>
    public bool MayName(byte[] key) => Prefixes.Count == 0 || Prefixes.Any(p => key.AsSpan().StartsWith(p));

    /// <summary>Returns whether the user may access at least one key with the given prefix.</summary>
    public bool MayNameAnyWith(byte[] prefix) => MayName(prefix) || Prefixes.Any(p => p.AsSpan().StartsWith(prefix));

    /// <summary>One of the settings.</summary>
    public static RespUser From(Actors.Settings.RespUserSettings settings) =>
        new(settings.Name, settings.MayWrite, settings.IsAdmin, [.. settings.Prefixes.Select(Encoding.UTF8.GetBytes)]);
}
