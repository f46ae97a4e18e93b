using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Commands.Streams.StreamResponse;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Implements the Redis XINFO command.</summary>
internal static class StreamInfoCommand
{
    private const int DefaultCount = 10;

    public static readonly CommandSpec[] All =
    [
        new("XINFO", -2, Reads)
        {
            Syntax = "STREAM key [FULL [COUNT count]] | GROUPS key | CONSUMERS key group",
            Since = "5.0.0",
            Keys = new KeyPositions(2, 2, 1),
            Summary = "Describes a stream, its groups or the consumers of a group.",
            Differences =
                "The fields are those of Redis 7.0, but `entries-read` and `lag` are computed as in Redis 8. "
                + $"A read or claim without a result resets a consumer's `idle` time once that has reached {ConsumerIdleTime.ResolutionMs} ms. `radix-tree-*` counts pages.",
            Plan = Plan,
            Subcommands = ["CONSUMERS", "GROUPS", "STREAM"],
        },
    ];

    private static ResponseWriter Plan(CommandCall call)
    {
        var arguments = new StreamArguments(call, 3);
        if (call.Count == 3 && call.Is(1, "GROUPS"))
            return arguments.RunIfExists(stream => Row(Array.ConvertAll(stream.GetGroups(), DescribeGroup)));
        if (call.Count == 4 && call.Is(1, "CONSUMERS"))
            return arguments.RunIfExists(stream =>
                stream.FindGroup(call[3]) is { } group
                    ? DescribeConsumers(group, call.GetNowMs())
                    : Error(StreamErrors.NoGroup(call[2], call[3]))
            );
        if (call.Count < 3 || !call.Is(1, "STREAM"))
            return Subcommands.HandleUnmatched(call);
        var isFull = arguments.TryRead("FULL");
        var requested = isFull && arguments.TryRead("COUNT", 1) ? arguments.ReadInteger() : DefaultCount;
        var count = requested < 0 ? DefaultCount : requested;
        arguments.RequireEndOfSubcommand();
        return arguments.RunIfExists(stream =>
            isFull ? DescribeInFull(stream, count == 0 ? long.MaxValue : count) : Describe(stream)
        );
    }

    private static (StreamResponse, StreamResponse)[] GetCommonFields(StreamTree stream) =>
        [
            ("length", stream.Length),
            ("radix-tree-keys", stream.Tree.Root!.PageCount),
            ("radix-tree-nodes", stream.Tree.Root.PageCount + 1),
            ("last-generated-id", stream.Metadata.LastId),
            ("max-deleted-entry-id", stream.Metadata.MaxDeletedId),
            ("entries-added", stream.Metadata.EntriesAdded),
            ("recorded-first-entry-id", stream.FirstEntryId),
        ];

    private static StreamResponse Describe(StreamTree stream) =>
        Map([
            .. GetCommonFields(stream),
            ("groups", stream.CountGroups()),
            ("first-entry", stream.GetRange(default, StreamId.Max, 1) is [var first] ? first : Null),
            ("last-entry", stream.GetRange(default, StreamId.Max, 1, isDescending: true) is [var last] ? last : Null),
        ]);

    private static StreamResponse DescribeInFull(StreamTree stream, long count) =>
        Map([
            .. GetCommonFields(stream),
            ("entries", stream.GetRange(default, StreamId.Max, count)),
            ("groups", Row(Array.ConvertAll(stream.GetGroups(), group => DescribeInFull(group, count)))),
        ]);

    private static (StreamResponse, StreamResponse)[] GetProgress(ConsumerGroup group) =>
        [
            ("last-delivered-id", group.State.LastId),
            ("entries-read", group.State.EntriesRead == StreamGroup.UnknownCount ? Null : group.State.EntriesRead),
            ("lag", new StreamCounter(group.Stream).GetLag(group.State) is { } lag ? lag : Null),
        ];

    private static StreamResponse DescribeGroup(ConsumerGroup group) =>
        Map([
            ("name", group.State.Name),
            ("consumers", group.CountConsumers()),
            ("pending", group.CountPending()),
            .. GetProgress(group),
        ]);

    private static StreamResponse DescribeInFull(ConsumerGroup group, long count)
    {
        var consumers = Array.ConvertAll(group.GetConsumers(), each =>
            Map(
                ("name", each.Consumer.Name),
                ("seen-time", each.Consumer.SeenAtMs),
                ("pel-count", each.PendingCount),
                ("pending", Sequence(GetPending(each.Consumer.Name), e => Row(e.Id, e.DeliveredAtMs, e.DeliveryCount)))
            )
        );
        return Map([
            ("name", group.State.Name),
            .. GetProgress(group),
            ("pel-count", group.CountPending()),
            ("pending", Sequence(GetPending(null), e => Row(e.Id, e.Consumer, e.DeliveredAtMs, e.DeliveryCount))),
            ("consumers", Row(consumers)),
        ]);

        StreamPendingEntry[] GetPending(byte[]? consumer) => group.GetPending(consumer, default, StreamId.Max, count);
    }

    private static StreamResponse DescribeConsumers(ConsumerGroup group, long nowMs) =>
        Sequence(group.GetConsumers(), each =>
            Map(
                ("name", each.Consumer.Name),
                ("pending", each.PendingCount),
                ("idle", Math.Max(0, nowMs - each.Consumer.SeenAtMs))
            )
        );
}
