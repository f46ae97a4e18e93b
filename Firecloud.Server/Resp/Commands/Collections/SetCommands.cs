using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the set commands, except those of <see cref="CombiningCommands"/> and <see cref="PopCommands"/>.</summary>
internal static class SetCommands
{
    public static readonly CommandSpec[] All =
    [
        new("SADD", -3, Writes | Fast)
        {
            Syntax = "key member [member …]",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Adds members to a set and returns the number of members that were added.",
            Differences = SizeDifference,
            Plan = call => Edit(call, CollectionEdit.Add(call.Arguments.Skip(2))),
        },
        new("SREM", -3, Writes | Fast)
        {
            Syntax = "key member [member …]",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes members from a set and returns the number of removed members. Removing the last member deletes the key.",
            Plan = Remove,
        },
        new("SCARD", 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the number of members of a set.",
            Plan = Count,
        },
        new("SMEMBERS", 2, Reads)
        {
            Syntax = "key",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns all members of a set.",
            Differences = OrderDifference,
            Plan = call => Read(call, SelectAll, CollectionResponses.WriteSet),
        },
        new("SISMEMBER", 3, Reads | Fast)
        {
            Syntax = "key member",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns 1 if the set contains the member, and 0 otherwise.",
            Plan = Contains,
        },
        new("SMISMEMBER", -3, Reads | Fast)
        {
            Syntax = "key member [member …]",
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns 1 for each member that the set contains, and 0 for each other member.",
            Plan = Contains,
        },
        new("SRANDMEMBER", -2, Reads)
        {
            Syntax = "key [count]",
            Since = "1.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns a random member, or up to `count` distinct members. With a negative count, members may repeat.",
            Differences = RandomDifference,
            Plan = Sample,
        },
        new("SMOVE", 4, Writes | Fast)
        {
            Syntax = "source destination member",
            Since = "1.0.0",
            Keys = new KeyPositions(1, 2, 1),
            Summary = "Moves a member to another set. Returns 1 if the source contained the member, and 0 otherwise.",
            Plan = Move,
            Atomicity = CommandSpec.AtomicOverAllKeys,
        },
        DefineScan("SSCAN", "members of a set"),
    ];

    // Handles SMOVE. If either write is refused, both are rolled back, so the member is never lost.
    private static ResponseWriter Move(CommandCall call)
    {
        var exists = false;
        var isFound = false;
        var find = CollectionOperation.Read(ValueKind.Set, set =>
        {
            exists = set.Count > 0;
            isFound = set.Find(call[3]) is not null;
        });
        var source = call.Submit(call[1], find);
        var destination = call.Submit(call[2], Operation.Get);
        call.SubmitDependent(call[2], () => Moves() ? CollectionEdit.Add([call[3]]) : null);
        call.SubmitDependent(call[1], () => Moves() ? CollectionEdit.Remove(ValueKind.Set, [call[3]]) : null);
        return writer =>
        {
            if (GetError() is { } error)
                writer.Error(error);
            else
                writer.Flag(isFound);
        };

        string? GetError() => source.Error ?? (exists ? destination.Error : null);

        bool Moves() => isFound && GetError() is null && source.Key != destination.Key;
    }
}
