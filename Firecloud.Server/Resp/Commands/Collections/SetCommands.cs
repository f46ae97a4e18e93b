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
        Define(
            "SADD",
            -3,
            Writes | Fast,
            "1.0.0",
            "key member [member …]",
            "Adds members to a set and returns the number of members that were added.",
            call => Edit(call, CollectionEdit.Add(call.Arguments.Skip(2))),
            SizeDifference
        ),
        Define(
            "SREM",
            -3,
            Writes | Fast,
            "1.0.0",
            "key member [member …]",
            "Removes members from a set and returns the number of removed members. Removing the last member deletes the key.",
            Remove
        ),
        Define("SCARD", 2, Reads | Fast, "1.0.0", "key", "Returns the number of members of a set.", Count),
        Define(
            "SMEMBERS",
            2,
            Reads,
            "1.0.0",
            "key",
            "Returns all members of a set.",
            call => Read(call, SelectAll, CollectionResponses.WriteSet),
            OrderDifference
        ),
        Define(
            "SISMEMBER",
            3,
            Reads | Fast,
            "1.0.0",
            "key member",
            "Returns 1 if the set contains the member, and 0 otherwise.",
            Contains
        ),
        Define(
            "SMISMEMBER",
            -3,
            Reads | Fast,
            "6.2.0",
            "key member [member …]",
            "Returns 1 for each member that the set contains, and 0 for each other member.",
            Contains
        ),
        Define(
            "SRANDMEMBER",
            -2,
            Reads,
            "1.0.0",
            "key [count]",
            "Returns a random member, or up to `count` distinct members. With a negative count, members may repeat.",
            Sample,
            RandomDifference
        ),
        Define(
            "SMOVE",
            4,
            Writes | Fast,
            "1.0.0",
            "source destination member",
            "Moves a member to another set. Returns 1 if the source contained the member, and 0 otherwise.",
            Move
        ) with
        {
            Keys = new KeyPositions(1, 2, 1),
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
