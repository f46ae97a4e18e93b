using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Node;

/// <summary>Implements the commands with which clients read from replicas and wait for them.</summary>
internal static class ReplicationCommands
{
    public static readonly CommandSpec[] All =
    [
        new("READONLY", 1, CommandFlags.Fast)
        {
            Group = "connection",
            Since = "3.0.0",
            Summary = "Allows reads at a replica of the Redis Cluster listener. Elsewhere, every node already serves reads.",
            Plan = call => SetReadsFromReplicas(call, true),
        },
        new("READWRITE", 1, CommandFlags.Fast)
        {
            Group = "connection",
            Since = "3.0.0",
            Summary = "Ends the effect of READONLY.",
            Plan = call => SetReadsFromReplicas(call, false),
        },
        new("WAIT", 3, CommandFlags.None)
        {
            Syntax = "numreplicas timeout",
            Group = "generic",
            Since = "3.0.0",
            Summary = "Returns how many of the requested replicas are certain to have every acknowledged write.",
            Differences = "The command never waits. The result is at most the size of the smallest quorum minus one.",
            Plan = call => ValidateWait(call) is { } error ? Fail(error) : writer => writer.Integer(CountReplicas(call)),
        },
        new("WAITAOF", 4, CommandFlags.None)
        {
            Syntax = "numlocal numreplicas timeout",
            Group = "generic",
            Since = "7.2.0",
            Summary = "Returns 1 and the result of WAIT, because a quorum syncs every write. An in-memory store returns zeros.",
            Differences =
                "The copy that counts as local can be on another member. All members are assumed to have this node's storage kind.",
            Plan = WaitForSync,
        },
    ];

    private static ResponseWriter SetReadsFromReplicas(CommandCall call, bool isEnabled)
    {
        call.Session.Redirects?.ReadsFromReplicas = isEnabled;
        return writer => writer.Ok();
    }

    private static ResponseWriter WaitForSync(CommandCall call)
    {
        if (ValidateWait(call) is { } error)
            return Fail(error);
        var isOnDisk = call.Server.Node.Settings.Storage.IsOnDisk;
        if (!isOnDisk && !call.Is(1, "0"))
            return Fail(
                "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled. See firecloud.storage.kind."
            );
        return writer =>
        {
            writer.Array(2);
            writer.Flag(isOnDisk);
            writer.Integer(isOnDisk ? CountReplicas(call) : 0);
        };
    }

    private static string? ValidateWait(CommandCall call) =>
        !call.Arguments.Skip(1).All(argument => RespNumber.TryParse(argument, out _)) ? RespErrors.NotAnInteger
        : call.Arguments[^1] is [(byte)'-', ..] ? "ERR timeout is negative"
        : null;

    // The result never exceeds the request, because Redisson would then send INFO before each further lock.
    private static long CountReplicas(CommandCall call)
    {
        var node = call.Server.Node;
        var cells = node.Cells.Placement.Map?.Cells.Select(cell => cell.Configuration) ?? [];
        var copies = cells.Append(node.Configuration).Min(configuration => configuration.Votes.GetMinQuorumSize());
        return call.TryGetInteger(call.Count - 2, out var requested) ? Math.Clamp(requested, 0, copies - 1) : 0;
    }
}
