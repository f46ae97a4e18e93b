using Firecloud.Protocol.Collections;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Streams.StreamOperations;
using static Firecloud.Server.Resp.Commands.Streams.StreamResponse;

namespace Firecloud.Server.Resp.Commands.Streams;

/// <summary>Plans the attempts of one XREAD or XREADGROUP command.</summary>
/// <remarks>
/// An attempt sets the properties when its response is written, because the results of its operations can be released afterwards.
/// </remarks>
internal sealed class StreamRead(StreamReadOptions options)
{
    public static readonly CommandSpec[] All =
    [
        Define(
            "XREAD",
            -4,
            CommandFlags.ReadOnly,
            "[COUNT count] [BLOCK ms]",
            "Returns the entries after an ID in each stream, or null. `$` is the last ID, and `+` selects the newest entry."
        ),
        Define(
            "XREADGROUP",
            -7,
            CommandFlags.Write,
            "GROUP group consumer [COUNT count] [BLOCK ms] [NOACK]",
            "Delivers entries to a consumer: new ones for `>`, or its pending ones after an ID.",
            " The CLAIM option is not supported. Use XAUTOCLAIM instead."
        ),
    ];

    /// <summary>Gets the IDs after which the latest attempt of XREAD has read.</summary>
    public StreamId[] Positions { get; private set; } = [];

    /// <summary>Gets the largest number of undelivered entries that the latest probe has found in one stream.</summary>
    public long UndeliveredCount { get; private set; }

    /// <summary>Gets a value indicating whether the attempts belong to a command that blocks if they find no entry.</summary>
    public bool IsBlocking { get; init; }

    /// <summary>Gets a value indicating whether an attempt of a blocking command has found an outdated idle time.</summary>
    public bool MustMarkSeen { get; private set; }

    public ResponseWriter Plan(CommandCall call) =>
        options.Error is { } error ? Responses.Fail(error)
        : options.Group is null ? PlanRead(call)
        : PlanDelivery(call);

    /// <summary>Plans a read that sets <see cref="UndeliveredCount"/>. Its response is null or an error.</summary>
    public ResponseWriter PlanProbe(CommandCall call)
    {
        var counts = new long[options.Sources.Length];
        var getError = SubmitToGroups(call, CreateRead, (i, group) =>
        {
            counts[i] = group.Stream.CountAfter(group.State.LastId);
            OnAttempt(call, group);
        });
        return writer =>
        {
            UndeliveredCount = counts.Max();
            Respond(writer, getError(), []);
        };
    }

    /// <summary>Plans the write that resets the consumer's idle time. Its response is null or an error.</summary>
    public ResponseWriter PlanMarkSeen(CommandCall call)
    {
        var getError = SubmitToGroups(call, CreateEdit, (_, group) => group.MarkSeen(options.Consumer, call.GetNowMs()));
        return writer => Respond(writer, getError(), []);
    }

    private static CommandSpec Define(
        string name,
        int arity,
        CommandFlags flags,
        string syntax,
        string summary,
        string differences = ""
    ) =>
        new(name, arity, flags | CommandFlags.Blocking)
        {
            Since = "5.0.0",
            Syntax = $"{syntax} STREAMS key [key …] id [id …]",
            Keys = new KeyPositions { FindInOptions = StreamReadOptions.FindKeys },
            Summary = summary,
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences =
                "A call whose entries exceed [64 MiB](redis-protocol.md#collections) is refused, so read a larger backlog with COUNT. See [Blocking commands](redis-protocol.md#blocking-commands)."
                + differences,
            Plan = call => new StreamRead(new(call)).Plan(call),
            RunsWhen = call => call.IsOutsideTransaction && new StreamReadOptions(call).MayBlock,
            Run = call => new BlockingStreamRead(call, new(call)).RunAsync(),
        };

    private ResponseWriter PlanRead(CommandCall call)
    {
        var positions = new StreamId[options.Sources.Length];
        var results = new StreamEntry[]?[positions.Length];
        RespRequest[] reads =
        [
            .. options.Sources.Select((source, i) => call.Submit(source.Key, CreateRead(stream => Read(i, stream)))),
        ];
        return writer =>
        {
            Positions = [.. positions];
            Respond(writer, Array.Find(reads, read => read.Error is not null)?.Error, results);
        };

        void Read(int index, StreamTree stream)
        {
            var source = options.Sources[index];
            var startsAtLast = source.IncludesLast && stream.Length > 0;
            positions[index] = source.After ?? (startsAtLast ? new(stream.LastEntryId.Value - 1) : stream.Metadata.LastId);
            results[index] = NullIfEmpty(stream.GetAfter(positions[index], options.Count, maxBytes: long.MaxValue));
        }
    }

    private ResponseWriter PlanDelivery(CommandCall call)
    {
        var results = new StreamEntry[]?[options.Sources.Length];
        call.ReleaseElements = () => Array.Clear(results);
        // A command that fails must deliver nothing, so several streams are all checked first.
        var getError =
            results.Length == 1 ? SubmitToGroups(call, CreateEdit, Deliver) : SubmitToGroups(call, CreateRead, (_, _) => { });
        var isValid = false;
        foreach (var (index, source) in results.Length == 1 ? [] : options.Sources.Index())
        {
            call.SubmitDependent(source.Key, () =>
            {
                if (index == 0)
                    isValid = getError() is null;
                return isValid ? CreateEdit(stream => TryUseGroup(stream, index, Deliver)) : null;
            });
        }
        return writer => Respond(writer, getError(), results);

        void Deliver(int index, ConsumerGroup group)
        {
            var delivery = new StreamDelivery(group, options, call.GetNowMs());
            results[index] = options.Sources[index].After is { } after
                ? delivery.DeliverPending(after)
                : NullIfEmpty(delivery.DeliverNew());
            OnAttempt(call, group);
        }
    }

    // Even an attempt without a delivery resets the idle time. A write would end a blocking command, which therefore
    // makes that write separately.
    private void OnAttempt(CommandCall call, ConsumerGroup group)
    {
        if (IsBlocking)
            MustMarkSeen |= group.IsSeenTimeOutdated(options.Consumer, call.GetNowMs());
        else
            group.MarkSeen(options.Consumer, call.GetNowMs());
    }

    // Submits an operation on the group in each stream. The returned function provides their first error.
    private Func<string?> SubmitToGroups(
        CommandCall call,
        Func<Action<StreamTree>, CollectionOperation> create,
        Action<int, ConsumerGroup> use
    )
    {
        var sources = options.Sources;
        var hasGroup = new bool[sources.Length];
        RespRequest[] requests =
        [
            .. sources.Select(
                (source, i) => call.Submit(source.Key, create(stream => hasGroup[i] = TryUseGroup(stream, i, use)))
            ),
        ];
        return () => requests.Select(GetError).FirstOrDefault(error => error is not null);

        string? GetError(RespRequest request, int i) =>
            request.Error
            ?? (
                hasGroup[i]
                    ? null
                    : $"{StreamErrors.NoKeyOrGroup(sources[i].Key, options.Group!)} in XREADGROUP with GROUP option"
            );
    }

    private bool TryUseGroup(StreamTree stream, int index, Action<int, ConsumerGroup> use)
    {
        if (stream.FindGroup(options.Group!) is not { } group)
            return false;
        use(index, group);
        return true;
    }

    private static StreamEntry[]? NullIfEmpty(StreamEntry[] entries) => entries.Length == 0 ? null : entries;

    private void Respond(RespWriter writer, string? error, StreamEntry[]?[] results)
    {
        (StreamResponse Key, StreamResponse Entries)[] streams =
        [
            .. options.Sources.Zip(results).Where(each => each.Second is not null).Select(each => (each.First.Key, each.Second!)),
        ];
        if (error is not null)
            writer.Error(error);
        else if (streams.Length == 0)
            writer.NullArray();
        else
            (writer.Protocol == 3 ? Map(streams) : Sequence(streams, each => Row(each.Key, each.Entries))).WriteTo(writer);
    }
}
