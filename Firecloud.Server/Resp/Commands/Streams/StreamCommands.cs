using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Commands.Streams.StreamResponse;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Implements the Redis commands that add, list and trim the entries of one stream.</summary>
internal static class StreamCommands
{
    public static readonly CommandSpec[] All =
    [
        new("XADD", -5, Writes | Fast)
        {
            Syntax = $"key [NOMKSTREAM] [{StreamTrim.Syntax}] * | id field value [field value …]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Appends an entry, trims like XTRIM and returns the ID. `*` is the cluster time, or the next ID if that is higher.",
            Differences = SizeDifference,
            Plan = Add,
        },
        new("XTRIM", -4, Writes)
        {
            Syntax = $"key {StreamTrim.Syntax}",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Removes the oldest entries and returns their number. XDELEX describes KEEPREF, DELREF and ACKED.",
            Differences = StreamTrim.Difference,
            Plan = Trim,
        },
        new("XLEN", 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the number of entries.",
            Plan = call => new StreamArguments(call, 2).Run(stream => stream.Length),
        },
        new("XRANGE", -4, Reads)
        {
            Syntax = "key start end [COUNT count]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the entries in a range of IDs.",
            Plan = call => GetRange(call, isDescending: false),
        },
        new("XREVRANGE", -4, Reads)
        {
            Syntax = "key end start [COUNT count]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Acts like XRANGE in descending order.",
            Plan = call => GetRange(call, isDescending: true),
        },
        new("XSETID", -3, Writes | Fast)
        {
            Syntax = "key id [ENTRIESADDED count] [MAXDELETEDID id]",
            Since = "5.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets the last ID of a stream.",
            Plan = SetId,
        },
    ];

    private static ResponseWriter Add(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var trim = new StreamTrim();
        var creates = true;
        while (true)
        {
            if (arguments.TryRead("NOMKSTREAM"))
                creates = false;
            else if (!trim.TryReadOption(arguments))
                break;
        }
        var (lowest, highest) = ReadNewId(arguments);
        trim.Validate(arguments, needsStrategy: false);
        if (arguments.Remaining == 0 || arguments.Remaining % 2 != 0)
            arguments.Fail(RespErrors.WrongArity(call.Spec.LowerName));
        arguments.Require(highest != default, StreamErrors.ZeroId);
        var entry = StreamEntry.Create(default, call.Arguments.AsSpan(call.Count - arguments.Remaining));
        return arguments.Run(stream =>
        {
            if (!stream.Exists && !creates)
                return Null;
            var last = stream.Metadata.LastId;
            if (last.Value >= highest.Value)
                return Error(last == StreamId.Max ? StreamErrors.IdsExhausted : StreamErrors.IdTooLow);
            var id = stream.GetNextId(lowest ?? new StreamId((ulong)call.GetNowMs(), 0));
            stream.Append(entry with { Id = id });
            trim.Apply(stream);
            return id;
        });
    }

    // Returns the range of IDs that the client accepts. Without a lower bound, it starts at the current time.
    private static (StreamId? Lowest, StreamId Highest) ReadNewId(StreamArguments arguments)
    {
        if (arguments.Remaining == 0 || arguments.TryRead("*"))
            return (null, StreamId.Max);
        var text = arguments.Read().AsSpan();
        if (text.EndsWith("-*"u8) && text.Count((byte)'-') == 1)
            return (arguments.ParseId(text[..^2]), arguments.ParseId(text[..^2], ulong.MaxValue));
        var id = arguments.ParseId(text);
        return (id, id);
    }

    private static ResponseWriter Trim(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var trim = new StreamTrim();
        while (arguments.Remaining > 0)
            arguments.Require(trim.TryReadOption(arguments), RespErrors.Syntax);
        trim.Validate(arguments, needsStrategy: true);
        return arguments.Run(stream => trim.Apply(stream));
    }

    private static ResponseWriter GetRange(CommandCall call, bool isDescending)
    {
        var arguments = new StreamArguments(call, 2);
        var from = arguments.ReadBound(isEnd: isDescending);
        var to = arguments.ReadBound(isEnd: !isDescending);
        var count = long.MaxValue;
        while (arguments.TryRead("COUNT", 1))
            count = Math.Max(0, arguments.ReadInteger());
        arguments.RequireEnd();
        return arguments.Run(stream =>
            count == 0 && stream.Exists
                ? NullArray
                : stream.GetRange(isDescending ? to : from, isDescending ? from : to, count, isDescending)
        );
    }

    private static ResponseWriter SetId(CommandCall call)
    {
        var arguments = new StreamArguments(call, 2);
        var id = arguments.ReadId();
        long? added = null;
        StreamId deleted = default;
        while (arguments.Remaining > 0)
        {
            if (arguments.TryRead("ENTRIESADDED", 1))
                added = arguments.ReadAtLeast(0, StreamErrors.NegativeEntriesAdded);
            else if (arguments.TryRead("MAXDELETEDID", 1))
                deleted = arguments.ReadId();
            else
                arguments.Fail(RespErrors.Syntax);
        }
        arguments.Require(id.Value >= deleted.Value, StreamErrors.IdBelowDeleted);
        return arguments.RunIfExists(stream =>
        {
            if (id.Value < stream.LastEntryId.Value)
                return Error(StreamErrors.IdBelowEntry);
            if (added < stream.Length)
                return Error(StreamErrors.AddedBelowLength);
            var old = stream.Metadata;
            stream.SetMetadata(new(id, deleted == default ? old.MaxDeletedId : deleted, added ?? old.EntriesAdded));
            return Ok;
        });
    }
}
