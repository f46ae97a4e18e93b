using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Commands.Streams.StreamResponse;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Implements the Redis commands for the entries that a consumer group has delivered.</summary>
internal static class PendingEntryCommands
{
    private const int DefaultClaimCount = 100;

    public static readonly CommandSpec[] All =
    [
        new("XACK", -4, Writes | Fast)
        {
            Syntax = "key group id [id …]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Acknowledges pending entries and returns their number.",
            Plan = Acknowledge,
        },
        new("XPENDING", -3, Reads)
        {
            Syntax = "key group [[IDLE ms] start end count [consumer]]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Summarizes or lists the pending entries of a group.",
            Plan = GetPending,
        },
        new("XCLAIM", -6, Writes | Fast)
        {
            Syntax =
                "key group consumer min-idle-ms id [id …] [IDLE ms] [TIME unix-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Transfers pending entries to a consumer and returns them.",
            Plan = Claim,
        },
        new("XAUTOCLAIM", -6, Writes | Fast)
        {
            Syntax = "key group consumer min-idle-ms start [COUNT count] [JUSTID]",
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Acts like XCLAIM on the next pending entries. Returns a cursor, the entries and the IDs of deleted entries.",
            Differences = "One call claims at most 10,000 entries.",
            Plan = ClaimNext,
        },
    ];

    private static ResponseWriter Acknowledge(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var name = arguments.ReadName();
        var ids = arguments.ReadIds();
        arguments.RequireEnd(StreamErrors.InvalidId);
        return arguments.Run(stream => stream.FindGroup(name)?.Acknowledge(ids) ?? 0);
    }

    private static ResponseWriter GetPending(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var name = arguments.ReadName();
        if (arguments.Remaining == 0)
            return RunOnGroup(arguments, name, Summarize);
        var minIdleMs = arguments.TryRead("IDLE") ? arguments.ReadInteger() : 0;
        arguments.Require(arguments.Remaining is 3 or 4, RespErrors.Syntax);
        var first = arguments.ReadBound(isEnd: false);
        var last = arguments.ReadBound(isEnd: true);
        var count = (int)Math.Clamp(arguments.ReadInteger(), 0, int.MaxValue);
        var consumer = arguments.Remaining > 0 ? arguments.ReadName() : null;
        return RunOnGroup(arguments, name, group =>
        {
            var nowMs = call.GetNowMs();
            var idle = group.ScanPending(consumer, first, last, count).Where(entry => entry.GetIdleMs(nowMs) >= minIdleMs);
            StreamPendingEntry[] entries = [.. idle.Take(count)];
            return Sequence(entries, entry => Row(entry.Id, entry.Consumer, entry.GetIdleMs(nowMs), entry.DeliveryCount));
        });
    }

    private static StreamResponse Summarize(ConsumerGroup group)
    {
        if (group.GetPendingBounds() is not [var first, var last])
            return Row(0, Null, Null, NullArray);
        var owners = Array.FindAll(group.GetConsumers(), each => each.PendingCount > 0);
        return Row(group.CountPending(), first, last, Sequence(owners, each => Row(each.Consumer.Name, $"{each.PendingCount}")));
    }

    private static ResponseWriter Claim(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var name = arguments.ReadName();
        var claim = ReadClaim(arguments);
        var ids = arguments.ReadIds();
        StreamId lastId = default;
        while (arguments.Remaining > 0)
        {
            if (arguments.TryRead("FORCE"))
                claim = claim with { IsForced = true };
            else if (arguments.TryRead("JUSTID"))
                claim = claim with { ReturnsOnlyIds = true };
            else if (ReadOption("IDLE") is { } idleMs)
                claim = claim with { IdleMs = idleMs, DeliveredAtMs = null };
            else if (ReadOption("TIME") is { } timeMs)
                claim = claim with { DeliveredAtMs = timeMs };
            else if (ReadOption("RETRYCOUNT") is { } count)
                claim = claim with { DeliveryCount = count };
            else if (arguments.TryRead("LASTID", 1))
                lastId = arguments.ReadId();
            else
                arguments.Fail($"ERR Unrecognized XCLAIM option '{RespErrors.Excerpt(arguments.Read())}'");
        }
        return RunOnGroup(arguments, name, group =>
        {
            if (lastId.Value > group.State.LastId.Value)
                group.SetState(group.State with { LastId = lastId });
            group.MarkSeen(claim.Consumer, call.GetNowMs());
            return Describe(claim, claim.Claim(group, ids, call.GetNowMs()));
        });

        long? ReadOption(string option) =>
            arguments.TryRead(option, 1) ? arguments.ReadInteger($"ERR Invalid {option} option argument for XCLAIM") : null;
    }

    private static ResponseWriter ClaimNext(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var name = arguments.ReadName();
        var claim = ReadClaim(arguments);
        var first = arguments.ReadBound(isEnd: false);
        long count = DefaultClaimCount;
        while (arguments.Remaining > 0)
        {
            if (arguments.TryRead("COUNT", 1))
                count = arguments.ReadInteger(StreamErrors.InvalidCount);
            else if (arguments.TryRead("JUSTID"))
                claim = claim with { ReturnsOnlyIds = true };
            else
                arguments.Fail(RespErrors.Syntax);
        }
        arguments.Require(count > 0, StreamErrors.InvalidCount);
        return RunOnGroup(arguments, name, group =>
        {
            group.MarkSeen(claim.Consumer, call.GetNowMs());
            var (cursor, claimed, deleted) = claim.ClaimNext(group, first, count, call.GetNowMs());
            return Row(cursor, Describe(claim, claimed), Sequence(deleted, id => id));
        });
    }

    private static StreamClaim ReadClaim(StreamArguments arguments) =>
        new(arguments.ReadName(), arguments.ReadInteger($"ERR Invalid min-idle-time argument for {arguments.Call.Spec.Name}"));

    private static StreamResponse Describe(StreamClaim claim, List<StreamEntry> entries) =>
        claim.ReturnsOnlyIds ? Sequence(entries, entry => entry.Id) : Sequence(entries, entry => entry);

    private static ResponseWriter RunOnGroup(StreamArguments arguments, byte[] name, Func<ConsumerGroup, StreamResponse> run) =>
        arguments.Run(stream =>
            stream.FindGroup(name) is { } group ? run(group) : Error(StreamErrors.NoKeyOrGroup(arguments.Call[1], name))
        );
}
