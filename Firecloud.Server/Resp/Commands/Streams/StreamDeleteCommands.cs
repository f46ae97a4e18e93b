using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Implements the Redis commands that remove stream entries by ID.</summary>
internal static class StreamDeleteCommands
{
    private const string Options = $"{StreamArguments.PolicySyntax} IDS numids id [id …]";
    private const string Difference = "Redis has this command only in version 8.2 and later.";

    public static readonly CommandSpec[] All =
    [
        new("XDEL", -3, Writes | Fast)
        {
            Syntax = "key id [id …]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Removes entries and returns their number.",
            Plan = Delete,
        },
        new("XDELEX", -5, Writes | Fast)
        {
            Syntax = $"key {Options}",
            Since = "8.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes entries. They remain pending in their groups (KEEPREF, the default), or are acknowledged in all groups "
                + "(DELREF). ACKED removes only the entries that every group has received and acknowledged. "
                + "Returns 1 for each removed entry, 2 for each that a group still needs, and -1 for each that does not exist.",
            Differences = Difference,
            Plan = DeleteWithPolicy,
        },
        new("XACKDEL", -6, Writes | Fast)
        {
            Syntax = $"key group {Options}",
            Since = "8.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Acknowledges pending entries and removes them like XDELEX. Returns -1 for each entry that is not pending in the group.",
            Differences = Difference,
            Plan = AcknowledgeAndDelete,
        },
    ];

    private static ResponseWriter Delete(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var ids = arguments.ReadIds();
        arguments.RequireEnd(StreamErrors.InvalidId);
        return arguments.Run(stream => stream.Remove(ids).Count);
    }

    private static ResponseWriter DeleteWithPolicy(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var (policy, ids) = ReadOptions(arguments);
        return arguments.Run(stream => Describe(new StreamRemoval(stream, policy).Remove(ids)));
    }

    private static ResponseWriter AcknowledgeAndDelete(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var name = arguments.ReadName();
        var (policy, ids) = ReadOptions(arguments);
        return arguments.Run(stream =>
            Describe(
                stream.FindGroup(name) is { } group
                    ? new StreamRemoval(stream, policy).AcknowledgeAndRemove(group, ids)
                    : Array.ConvertAll(ids, _ => RemovalResult.NotFound)
            )
        );
    }

    private static (ReferencePolicy Policy, StreamId[] Ids) ReadOptions(StreamArguments arguments)
    {
        ReferencePolicy? policy = null;
        StreamId[] ids = [];
        while (arguments.Remaining > 0)
        {
            if (arguments.TryRead("IDS", 1))
                ids = ReadCountedIds(arguments);
            else if (policy is null && arguments.TryReadPolicy() is { } chosen)
                policy = chosen;
            else
                arguments.Fail(RespErrors.Syntax);
        }
        arguments.Require(ids.Length > 0, RespErrors.Syntax);
        return (policy ?? ReferencePolicy.Keep, ids);
    }

    private static StreamId[] ReadCountedIds(StreamArguments arguments)
    {
        var count = arguments.ReadInteger(StreamErrors.InvalidIdCount);
        arguments.Require(count > 0, StreamErrors.InvalidIdCount);
        arguments.Require(count <= arguments.Remaining, StreamErrors.TooFewIds);
        return arguments.Error is null ? [.. Enumerable.Range(0, (int)count).Select(_ => arguments.ReadId())] : [];
    }

    private static StreamResponse Describe(RemovalResult[] results) => StreamResponse.Sequence(results, result => (long)result);
}
