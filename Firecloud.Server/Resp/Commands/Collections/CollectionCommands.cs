using System.Globalization;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Provides the handlers that the commands for hashes, lists, sets and sorted sets share.</summary>
internal static class CollectionCommands
{
    public const CommandFlags Reads = CommandFlags.ReadOnly;
    public const CommandFlags Writes = CommandFlags.Write;
    public const CommandFlags Fast = CommandFlags.Fast;

    /// <summary>
    /// The maximum number of elements that one command may sort or combine, because that work cannot be preempted.
    /// </summary>
    public const int MaxSortedElements = 500_000;

    public const string NoKeys = "ERR numkeys should be greater than 0";

    public const string OrderDifference = "The order of the elements is unspecified, and is not the order of insertion.";
    public const string RandomDifference = "With a negative count, the returned elements together must fit into `limits.value`.";
    public const string SizeDifference =
        "Each element is limited by `limits.value` (1 MiB by default). See [Collections](redis-protocol.md#collections).";

    // The maximum number of glob matching steps per byte of scanned elements. An ordinary pattern takes at most 3.
    private const long MatchStepsPerByte = 6;
    private const long MinMatchSteps = 1 << 20;
    private const long DefaultScanCount = 10;

    // Randomly picking and encoding this many elements takes about a millisecond.
    private const int MaxShortPickCount = 4096;

    private static readonly CollectionQuery AllElements = new();

    /// <summary>Defines HSCAN, SSCAN or ZSCAN.</summary>
    public static CommandSpec DefineScan(string name, string content, string options = "") =>
        new(name, -3, Reads)
        {
            Syntax = $"key cursor [MATCH pattern] [COUNT count]{options}",
            Since = "2.8.0",
            Keys = KeyPositions.One,
            Summary =
                $"Returns a cursor and the next {content}. Start with the cursor 0, and continue at any node until it is 0 again.",
            Differences = OrderDifference,
            Plan = Scan,
            IsExpensive = true,
        };

    /// <summary>
    /// Parses a choice of two keywords. Returns false for the first, true for the second, and null for anything else.
    /// </summary>
    public static bool? ParseChoice(CommandCall call, int index, string first, string second) =>
        call.Is(index, first) ? false
        : call.Is(index, second) ? true
        : null;

    public static ArraySegment<CollectionMember> SelectAll(Collection collection) => collection.Select(AllElements);

    /// <summary>Reads the collection in the command's first key, which is empty if the key does not exist.</summary>
    /// <param name="call">The command.</param>
    /// <param name="read">
    /// Computes the result. It is rerun after missing B-tree pages are fetched, and must select the same elements.
    /// </param>
    /// <param name="respond">Writes the result.</param>
    public static ResponseWriter Read<T>(CommandCall call, Func<Collection, T> read, Action<RespWriter, T> respond)
    {
        T result = default!;
        var operation = CollectionOperation.Read(call.Spec.RequiredKind, collection => result = read(collection));
        return Run(call, operation, (writer, _) => respond(writer, result));
    }

    /// <summary>Runs an operation on the command's first key, and writes either its error or the given response.</summary>
    public static ResponseWriter Run(CommandCall call, Operation operation, Action<RespWriter, RespRequest> respond) =>
        RespondTo(call.Submit(call[1], operation), respond);

    /// <summary>Runs an operation that modifies a collection, and responds with the number of changed elements.</summary>
    public static ResponseWriter Edit(CommandCall call, Operation edit) =>
        Run(call, edit, (writer, request) => writer.Integer(request.Applied ? request.Result.Number : 0));

    /// <summary>Replaces a key with computed elements, or deletes it if there are none, and responds with their number.</summary>
    /// <param name="call">The command, which has already submitted the reads of its inputs.</param>
    /// <param name="key">The destination.</param>
    /// <param name="type">The type of the new collection.</param>
    /// <param name="getResult">Returns the error of the inputs, or the elements.</param>
    public static ResponseWriter Store(
        CommandCall call,
        byte[] key,
        ValueKind type,
        Func<(string? Error, ArraySegment<CollectionMember> Members)> getResult
    )
    {
        call.SubmitDependent(key, () => getResult() is (null, var members) ? CollectionOperation.Replace(type, members) : null);
        return Respond(getResult, (writer, members) => writer.Integer(members.Count));
    }

    /// <summary>Responds with the computed elements, or with the error if the computation failed.</summary>
    public static ResponseWriter Respond(
        Func<(string? Error, ArraySegment<CollectionMember> Members)> getResult,
        Action<RespWriter, ArraySegment<CollectionMember>> respond
    ) =>
        writer =>
        {
            var (error, members) = getResult();
            if (error is not null)
                writer.Error(error);
            else
                respond(writer, members);
        };

    /// <summary>Handles SREM and ZREM.</summary>
    public static ResponseWriter Remove(CommandCall call) =>
        Edit(call, CollectionEdit.Remove(call.Spec.RequiredKind!.Value, call.Arguments.Skip(2)));

    /// <summary>Handles HLEN, LLEN, SCARD and ZCARD.</summary>
    public static ResponseWriter Count(CommandCall call) =>
        Read(call, collection => collection.Count, (writer, count) => writer.Integer(count));

    /// <summary>
    /// Looks up the fields or members that the arguments name. A command that accepts several names responds with an array.
    /// </summary>
    /// <param name="call">The command.</param>
    /// <param name="respond">Writes the response for one element, which is null if it does not exist.</param>
    public static ResponseWriter LookUp(CommandCall call, Action<RespWriter, CollectionMember?> respond) =>
        call.Spec.Arity > 0
            ? Read(call, collection => collection.Find(call[2]), respond)
            : LookUp(call, call.Arguments[2..], respond);

    /// <summary>Looks up the given fields or members, and responds with an array.</summary>
    public static ResponseWriter LookUp(CommandCall call, byte[][] names, Action<RespWriter, CollectionMember?> respond) =>
        Read(
            call,
            collection => collection.Find(names),
            (writer, found) =>
            {
                // Repeated fields can make the response much larger than the hash.
                var bytes = found.Sum(member => member?.Value.Count ?? 0L);
                var maxBytes = call.Server.Settings.MaxOutputBytes;
                if (bytes <= maxBytes)
                    writer.StreamArray(found.Length, i => respond(writer, found[i]));
                else
                    writer.Error(
                        $"ERR {call.Spec.Name} would return {bytes} bytes, but the limit is {maxBytes} "
                            + $"(firecloud.advanced.resp.max-output). Read fewer fields of '{RespErrors.Excerpt(call[1])}'."
                    );
            }
        );

    /// <summary>Handles SISMEMBER, SMISMEMBER and HEXISTS.</summary>
    public static ResponseWriter Contains(CommandCall call) => LookUp(call, (writer, member) => writer.Flag(member is not null));

    /// <summary>Handles HRANDFIELD, SRANDMEMBER and ZRANDMEMBER.</summary>
    public static ResponseWriter Sample(CommandCall call)
    {
        var count = 1L;
        var type = call.Spec.RequiredKind!.Value;
        var maxBytes = call.Server.Node.Limits.MaxValueBytes;
        var shown = call.Count == 4 && call.Is(3, type == ValueKind.Hash ? "WITHVALUES" : "WITHSCORES") ? type : ValueKind.Set;
        if (call.Count > 3 && shown == ValueKind.Set)
            return Fail(RespErrors.Syntax);
        if (call.Count > 2 && !call.TryGetInteger(2, out count))
            return Fail(RespErrors.NotAnInteger);
        var query = new CollectionQuery { Order = CollectionOrder.Shuffled, Seed = Random.Shared.Next() }.Take(0, count);
        if (count >= 0)
            return Read(call, collection => collection.Select(query), call.Count == 2 ? CollectionResponses.WriteFirst : Write);
        // Cap the count at one more element than can fit, which is enough to trigger the size error below.
        var pickCount = (int)-Math.Max(count, -1 - (maxBytes / HashValue.FieldOverheadBytes));
        call.IsLong = pickCount > MaxShortPickCount;
        // A negative count allows duplicates. Expand them only while writing the response, because memory is reserved only for
        // the elements that are read.
        return Read(call, ReadCandidates, (writer, read) =>
        {
            var (members, areDrawn) = read;
            var picks = areDrawn ? members : Array.ConvertAll(Draw(members.Count), at => members[(int)at]);
            if (picks.Sum(pick => GetSize(pick, shown)) > maxBytes)
            {
                writer.Error(
                    $"ERR {call.Spec.Name} with the count {count} would return more than {maxBytes} bytes "
                        + $"(firecloud.limits.value). Request fewer members of '{RespErrors.Excerpt(call[1])}'."
                );
                return;
            }
            Write(writer, picks);
            writer.WritePending(long.MaxValue);
        });

        void Write(RespWriter writer, ArraySegment<CollectionMember> members) =>
            CollectionResponses.WriteArray(writer, members, shown);

        (ArraySegment<CollectionMember> Members, bool AreDrawn) ReadCandidates(Collection collection) =>
            collection.Count > pickCount ? (collection.GetAt(Draw(collection.Count)), true) : (SelectAll(collection), false);

        long[] Draw(long size)
        {
            var random = new Random((int)query.Seed);
            return [.. Enumerable.Range(0, size == 0 ? 0 : pickCount).Select(_ => random.NextInt64(size))];
        }
    }

    private static long GetSize(CollectionMember member, ValueKind type) =>
        HashValue.FieldOverheadBytes + member.Name.Count + CollectionValue.GetField(member, type).Count;

    private static ResponseWriter Scan(CommandCall call)
    {
        // Redis parses the cursor with strtoul, which also accepts an empty string and a negative number.
        var isSigned = long.TryParse(call[2], out var signed);
        if (!ulong.TryParse(call[2], out var cursor))
            cursor = unchecked((ulong)signed);
        if (cursor == 0 && !isSigned && call[2].Length > 0)
            return Fail("ERR invalid cursor");
        var kind = call.Spec.RequiredKind!.Value;
        byte[]? pattern = null;
        var includeValues = kind != ValueKind.Set;
        var count = DefaultScanCount;
        var next = 0UL;
        for (var i = 3; i < call.Count; i++)
        {
            if (kind == ValueKind.Hash && call.Is(i, "NOVALUES"))
            {
                includeValues = false;
            }
            else if (call.Is(i, "MATCH") && i + 1 < call.Count)
            {
                pattern = call[++i];
            }
            else if (call.Is(i, "COUNT") && i + 1 < call.Count)
            {
                if (!call.TryGetInteger(++i, out count))
                    return Fail(RespErrors.NotAnInteger);
                if (count < 1)
                    return Fail(RespErrors.Syntax);
            }
            else
            {
                return Fail(RespErrors.Syntax);
            }
        }
        if (Glob.Validate(pattern) is { } invalid)
            return Fail(invalid);
        return Read(
            call,
            collection => collection.Scan(cursor, count, out next),
            (writer, members) => WriteScan(writer, next, members, pattern, includeValues ? kind : ValueKind.Set)
        );
    }

    private static void WriteScan(
        RespWriter writer,
        ulong next,
        ArraySegment<CollectionMember> members,
        byte[]? pattern,
        ValueKind shown
    )
    {
        var bytes = members.Sum(member => GetSize(member, ValueKind.Hash));
        var budget = MinMatchSteps + (MatchStepsPerByte * bytes);
        if (pattern is not null)
            members = members.Where(member => budget >= 0 && Glob.Matches(pattern, member.Name, ref budget)).ToArray();
        if (budget < 0)
        {
            writer.Error(
                $"ERR A pattern of {pattern!.Length} bytes is too long to match against elements of {bytes} bytes. "
                    + "Use a shorter pattern or a lower COUNT."
            );
            return;
        }
        writer.Array(2);
        writer.Bulk(next.ToString(CultureInfo.InvariantCulture));
        writer.Array(shown == ValueKind.Set ? members.Count : 2 * members.Count);
        writer.Stream(members.Count, i =>
        {
            writer.Bulk(members[i].Name.AsSpan());
            if (shown == ValueKind.SortedSet)
                writer.Bulk(RespScore.Format(members[i].Score)); // The score is a string even in RESP3.
            else if (shown == ValueKind.Hash)
                writer.Bulk(members[i].Value.AsSpan());
        });
    }
}
