using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Commands.Streams.StreamResponse;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Implements the Redis XGROUP command.</summary>
internal static class StreamGroupCommand
{
    public static readonly CommandSpec[] All =
    [
        new("XGROUP", -2, Writes)
        {
            Syntax =
                "CREATE key group id [MKSTREAM] [ENTRIESREAD count] | SETID key group id [ENTRIESREAD count] | DESTROY key group "
                + "| CREATECONSUMER key group consumer | DELCONSUMER key group consumer",
            Since = "5.0.0",
            Keys = new KeyPositions(2, 2, 1),
            Summary = "Manages consumer groups. A group receives the entries after `id`, where `$` is the last ID.",
            Differences = "The name of a group or a consumer has at most 512 bytes.",
            Plan = Plan,
            Subcommands = ["CREATE", "CREATECONSUMER", "DELCONSUMER", "DESTROY", "SETID"],
        },
    ];

    private static ResponseWriter Plan(CommandCall call)
    {
        var arguments = new StreamArguments(call, 3);
        var name = arguments.ReadName();
        if (call.Count >= 5 && (call.Is(1, "CREATE") || call.Is(1, "SETID")))
            return SetPosition(arguments, name, isNew: call.Is(1, "CREATE"));
        if (call.Count == 4 && call.Is(1, "DESTROY"))
            return arguments.RunIfExists(stream => Destroy(stream.FindGroup(name)), StreamErrors.NoStream);
        var consumer = arguments.ReadName();
        if (call.Count == 5 && call.Is(1, "CREATECONSUMER"))
            return RunOnGroup(arguments, name, group => group.TryAddConsumer(consumer, call.GetNowMs()) ? 1L : 0L);
        if (call.Count == 5 && call.Is(1, "DELCONSUMER"))
            return RunOnGroup(arguments, name, group => group.RemoveConsumer(consumer));
        return Subcommands.HandleUnmatched(call);
    }

    private static ResponseWriter SetPosition(StreamArguments arguments, byte[] name, bool isNew)
    {
        StreamId? id =
            arguments.TryRead("$") ? null
            : isNew ? arguments.ReadId()
            : arguments.ReadBound(isEnd: false);
        var createsStream = false;
        var entriesRead = StreamGroup.UnknownCount;
        while (arguments.Remaining > 0)
        {
            if (isNew && arguments.TryRead("MKSTREAM"))
                createsStream = true;
            else if (arguments.TryRead("ENTRIESREAD", 1))
                entriesRead = arguments.ReadAtLeast(StreamGroup.UnknownCount, StreamErrors.NegativeEntriesRead);
            else
                arguments.RequireEndOfSubcommand();
        }
        return arguments.Run(stream =>
        {
            if (!stream.Exists && !createsStream)
                return Error(StreamErrors.NoStream);
            var group = stream.FindGroup(name);
            if (isNew != (group is null))
                return Error(isNew ? StreamErrors.GroupExists : StreamErrors.NoGroup(arguments.Call[2], name));
            var state = new StreamGroup(name, id ?? stream.Metadata.LastId, Math.Min(entriesRead, stream.Metadata.EntriesAdded));
            if (group is null)
                stream.AddGroup(state);
            else
                group.SetState(state);
            return Ok;
        });
    }

    private static long Destroy(ConsumerGroup? group)
    {
        group?.Destroy();
        return group is null ? 0 : 1;
    }

    private static ResponseWriter RunOnGroup(StreamArguments arguments, byte[] name, Func<ConsumerGroup, long> run) =>
        arguments.RunIfExists(
            stream => stream.FindGroup(name) is { } group ? run(group) : Error(StreamErrors.NoGroup(arguments.Call[2], name)),
            StreamErrors.NoStream
        );
}
