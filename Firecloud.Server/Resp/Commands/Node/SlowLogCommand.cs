using Firecloud.Actors.Access;
using Firecloud.Protocol.Cluster;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements the Redis SLOWLOG command.</summary>
internal static class SlowLogCommand
{
    public static readonly CommandSpec Spec = new("SLOWLOG", -2, CommandFlags.None)
    {
        Syntax = "GET [count] | LEN | RESET",
        Group = "server",
        Since = "2.2.12",
        Subcommands = ["GET", "LEN", "RESET"],
        Summary = "Reads or clears the node's log of slow requests, which covers all protocols.",
        Differences =
            "An entry has only the command, the script hash and the first key. The duration includes waits. "
            + "The client name starts with the user name. Only an administrator sees or clears the entries of other users.",
        Plan = Plan,
    };

    private const int DefaultCount = 10;

    private static ResponseWriter Plan(CommandCall call)
    {
        var log = call.Server.Node.Load.SlowLog;
        var user = StatusFilter.GetView(call.Session.User!) == StatusView.Full ? null : call.Session.User!.Name;
        if (call.Is(1, "LEN") && call.Count == 2)
            return writer => writer.Integer(log.GetEntries(user).Length);
        if (call.Is(1, "RESET") && call.Count == 2)
        {
            return writer =>
            {
                log.Clear(user);
                writer.Simple("OK");
            };
        }
        if (!call.Is(1, "GET") || call.Count > 3)
            return Subcommands.HandleUnmatched(call);
        long count = DefaultCount;
        if (call.Count == 3 && (!call.TryGetInteger(2, out count) || count < -1))
            return Responses.Fail("ERR count should be greater than or equal to -1");
        return writer => Write(writer, [.. log.GetEntries(user).Take(count < 0 ? int.MaxValue : int.CreateSaturating(count))]);
    }

    private static void Write(RespWriter writer, SlowRequest[] entries)
    {
        writer.Array(entries.Length);
        foreach (var entry in entries)
        {
            writer.Array(6);
            writer.Integer(entry.Id);
            writer.Integer(entry.AtMs / 1000);
            writer.Integer(entry.DurationMicros);
            string[] arguments = [.. new[] { entry.Command, entry.Script, entry.Key }.OfType<string>()];
            writer.Array(arguments.Length);
            foreach (var argument in arguments)
                writer.Bulk(argument);
            writer.Bulk(entry.Client);
            writer.Bulk($"{entry.User} {entry.ClientName}".TrimEnd());
        }
    }
}
