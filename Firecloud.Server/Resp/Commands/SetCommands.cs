using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.CollectionCommands;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements the Redis set commands, except those that <see cref="CombiningCommands"/> implements.</summary>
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
            "A set is stored as a single value, so its total size, including 8 bytes of overhead per member, is limited by `limits.value` (1 MiB by default). "
                + "Every change rewrites the entire set. See [Sets and sorted sets](redis-protocol.md#sets-and-sorted-sets)."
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
            call => Read(call, (writer, value) => CollectionResponses.WriteValue(writer, value, ValueKind.Set)),
            NameOrderDifference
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
            "SPOP",
            -2,
            Writes | Fast,
            "1.0.0",
            "key [count]",
            "Removes and returns a random member, or up to `count` random members.",
            call => Pop(call, CollectionOrder.Shuffled),
            PopDifference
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

    private static ResponseWriter Contains(CommandCall call) => LookUp(call, (writer, score) => writer.Flag(score is not null));

    private static ResponseWriter Move(CommandCall call)
    {
        var (source, destination) = (call.Submit(call[1], Operation.Get), call.Submit(call[2], Operation.Get));
        var (error, isFound) = (default(string), false);
        var add = call.SubmitDependent(call[2], () =>
        {
            error = source.Error ?? (source.Result.Value is null ? null : destination.Error);
            isFound = error is null && new HashFields(source.Result.Value).Find(call[3]);
            return isFound ? CollectionEdit.Add([call[3]]) : null;
        });
        call.SubmitDependent(call[1], () =>
            isFound && GetError(call, add) is null && source.Key != destination.Key
                ? CollectionEdit.Remove(ValueKind.Set, [call[3]])
                : null
        );
        return writer =>
        {
            if ((error ?? GetError(call, add)) is { } failure)
                writer.Error(failure);
            else
                writer.Flag(isFound);
        };
    }
}
