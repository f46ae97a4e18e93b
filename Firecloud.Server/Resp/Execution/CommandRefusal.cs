using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The refusal of a command that Redis may accept. It is counted, because many libraries hide such errors.</summary>
/// <param name="Command">The name in the metric and the status, which must contain no text from the client.</param>
/// <param name="Prefix">The start of the error. It has the words of Redis, because libraries fall back only on those.</param>
/// <param name="Advice">The rest of the error, which must contain no text from the client either.</param>
internal sealed record CommandRefusal(string Command, string Prefix, string Advice)
{
    private const string SeeReference = "docs/reference/redis-commands.md lists the supported commands.";

    public string Error => $"{Prefix.TrimEnd()} {Advice}";

    /// <summary>Returns the refusal of a command or subcommand that Firecloud lacks, or null if it is supported.</summary>
    public static CommandRefusal? FindUnsupported(CommandCall call)
    {
        var spec = call.Spec;
        if (ReferenceEquals(spec, CommandSpec.Unknown))
            return new(RefusedCommands.Unknown, RespErrors.UnknownCommand(call.Arguments), SeeReference);
        if (spec.Group == CommandSpec.UnsupportedGroup)
            return new(spec.Name, RespErrors.UnknownCommand(call.Arguments), spec.Summary);
        return spec.Subcommands.Count > 0 && call.Count > 1 ? Subcommands.FindUnsupported(call) : null;
    }

    /// <summary>Counts the refusal if the client may run commands at all, and returns the error.</summary>
    public string Report(CommandCall call)
    {
        // Libraries send these commands whenever they connect, to detect the kind of server. Redis refuses them too.
        var isDetection = call.Session.IsSentinel || Command is "CLUSTER" or "SENTINEL" or "CLIENT MAINT_NOTIFICATIONS";
        if (!isDetection && AccessPolicy.Authorize(call.Session.User, AccessLevel.Read) == AccessDecision.Allowed)
            call.Server.Node.Counters.RefusedCommands.Add(Command, Advice, call.Server.Time.UnixMs());
        return Error;
    }
}
