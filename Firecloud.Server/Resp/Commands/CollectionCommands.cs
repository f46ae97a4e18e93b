using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// Provides the handlers that the commands for sets and sorted sets share. The key's owner applies a write (see
/// <see cref="CollectionEdit"/>), and a read fetches the entire collection.
/// </summary>
internal static class CollectionCommands
{
    public const CommandFlags Reads = CommandFlags.ReadOnly;
    public const CommandFlags Writes = CommandFlags.Write;
    public const CommandFlags Fast = CommandFlags.Fast;

    public const string NegativeCount = "ERR value is out of range, must be positive";
    public const string NoKeys = "ERR numkeys should be greater than 0";

    public const string NameOrderDifference = "Members are returned in bytewise order.";
    public const string RandomDifference =
        "With a negative count, the returned members together must fit into `limits.value`, like the members of a stored collection.";
    public const string PopDifference =
        "If an internal retry finds that the key has been written since the members were removed, the command returns `UNKNOWN` instead of the members. It never removes members twice.";

    /// <summary>Defines a command on one key. As in Redis, the name of a command for sorted sets starts with Z.</summary>
    public static CommandSpec Define(
        string name,
        int arity,
        CommandFlags flags,
        string since,
        string syntax,
        string summary,
        Func<CommandCall, ResponseWriter> plan,
        string? differences = null
    ) =>
        new(name, arity, flags)
        {
            Syntax = syntax,
            Group = name[0] == 'Z' ? "sorted-set" : "set",
            Since = since,
            Keys = KeyPositions.One,
            Summary = summary,
            Differences = differences,
            Plan = plan,
        };

    /// <summary>Defines SSCAN or ZSCAN.</summary>
    public static CommandSpec DefineScan(string name, string content) =>
        Define(
            name,
            -3,
            Reads,
            "2.8.0",
            "key cursor [MATCH pattern] [COUNT count]",
            $"Returns the {content}. One call returns all matching members, so the returned cursor is always 0.",
            HashCommands.Scan,
            NameOrderDifference
        ) with
        {
            IsExpensive = true,
        };

    /// <summary>Reads the collection. The response receives null if the key does not exist.</summary>
    public static ResponseWriter Read(CommandCall call, Action<RespWriter, byte[]?> respond) =>
        Run(call, Operation.Get, (writer, get) => respond(writer, get.Result.Value));

    /// <summary>Runs an operation on the command's first key, and writes either its error or the given response.</summary>
    public static ResponseWriter Run(CommandCall call, Operation operation, Action<RespWriter, RespRequest> respond)
    {
        var request = call.Submit(call[1], operation);
        return writer =>
        {
            if (GetError(call, request) is { } error)
                writer.Error(error);
            else
                respond(writer, request);
        };
    }

    /// <summary>Returns the error of a completed operation on a collection, or null if there is none.</summary>
    public static string? GetError(CommandCall call, RespRequest request) =>
        request.Error ?? (request.Result.Outcome == Outcome.TooLarge ? ValueTooLong(call) : null);

    /// <summary>Runs an edit and responds with the number of members that it has changed.</summary>
    public static ResponseWriter Edit(CommandCall call, Operation edit) =>
        Run(call, edit, (writer, request) => writer.Integer(request.Applied ? request.Result.Number : 0));

    /// <summary>Handles SREM and ZREM.</summary>
    public static ResponseWriter Remove(CommandCall call) =>
        Edit(call, CollectionEdit.Remove(call.Spec.RequiredKind!.Value, call.Arguments.Skip(2)));

    /// <summary>Handles SCARD and ZCARD.</summary>
    public static ResponseWriter Count(CommandCall call) =>
        Read(call, (writer, value) => writer.Integer(HashValue.CountFields(value)));

    /// <summary>
    /// Looks up the members that follow the key. A command that accepts several members responds with an array.
    /// </summary>
    /// <param name="call">The command.</param>
    /// <param name="respond">Writes the response for one member, given its score or null if it does not exist.</param>
    public static ResponseWriter LookUp(CommandCall call, Action<RespWriter, double?> respond) => Read(call, (writer, value) =>
        {
            var scores = new double?[call.Count];
            var fields = new HashFields(value);
            foreach (var i in Enumerable.Range(2, call.Count - 2).OrderBy(i => call[i], HashValue.ByName))
                scores[i] = fields.Find(call[i]) ? CollectionValue.ReadScore(fields.Value) : null;
            if (call.Spec.Arity < 0)
                writer.Array(call.Count - 2);
            foreach (var score in scores.AsSpan(2))
                respond(writer, score);
        });

    /// <summary>Handles SPOP, ZPOPMIN and ZPOPMAX, which remove the first members in the given order.</summary>
    public static ResponseWriter Pop(CommandCall call, CollectionOrder order)
    {
        var count = 1L;
        if (call.Count > 3)
            return Fail(RespErrors.Syntax);
        if (call.Count == 3 && (!call.TryGetInteger(2, out count) || count < 0))
            return Fail(NegativeCount);
        return Run(call, CreatePop(call, order, count), (writer, pop) =>
        {
            if (GetPopped(pop, order) is not { } members)
                writer.Error(RespErrors.ResultUnavailable);
            else if (call.Spec.RequiredKind == ValueKind.SortedSet)
                CollectionResponses.WriteArray(writer, members, withScores: true, asPairs: call.Count == 3 ? null : false);
            else if (call.Count == 3)
                CollectionResponses.WriteSet(writer, members);
            else
                writer.Bulk(members.Count == 0 ? null : members[0].Name.ToArray());
        });
    }

    /// <summary>Creates an operation that removes and returns the first members in the given order.</summary>
    public static Operation CreatePop(CommandCall call, CollectionOrder order, long count) =>
        CollectionEdit.Remove(call.Spec.RequiredKind!.Value, CreateQuery(order, count)) with
        {
            ReturnsOld = true,
        };

    /// <summary>Returns the members that a pop has removed, or null if a retry has lost them.</summary>
    public static ArraySegment<CollectionMember>? GetPopped(RespRequest pop, CollectionOrder order) =>
        pop is { Applied: true, Result.ValueKnown: false }
            ? default(ArraySegment<CollectionMember>?)
            : new CollectionQuery { Order = order }.Select(pop.Applied ? pop.Result.Value : null);

    /// <summary>Handles SRANDMEMBER and ZRANDMEMBER.</summary>
    public static ResponseWriter Sample(CommandCall call)
    {
        var (count, kind) = (1L, call.Spec.RequiredKind);
        var withScores = kind == ValueKind.SortedSet && call.Count == 4 && call.Is(3, "WITHSCORES");
        if (call.Count > 3 && !withScores)
            return Fail(RespErrors.Syntax);
        if (call.Count > 2 && !call.TryGetInteger(2, out count))
            return Fail(RespErrors.NotAnInteger);
        var query = CreateQuery(CollectionOrder.Shuffled, count);
        return Read(call, (writer, value) =>
        {
            var members = query.Select(value);
            if (call.Count == 2)
                writer.Bulk(members.Count == 0 ? null : members[0].Name.ToArray());
            else if (count >= 0 || members.Count == 0)
                CollectionResponses.WriteArray(writer, members, withScores);
            else
                WriteWithRepeats(writer, call, members, count, withScores);
        });
    }

    private static CollectionQuery CreateQuery(CollectionOrder order, long count) =>
        new CollectionQuery { Order = order, Seed = order == CollectionOrder.Shuffled ? Random.Shared.NextInt64() : 0 }.Take(
            0,
            count
        );

    private static void WriteWithRepeats(
        RespWriter writer,
        CommandCall call,
        ArraySegment<CollectionMember> members,
        long negativeCount,
        bool withScores
    )
    {
        var (picks, bytes, maxBytes) = (new List<CollectionMember>(), 0L, call.Server.Node.Limits.MaxValueBytes);
        for (var i = negativeCount; i < 0 && bytes <= maxBytes; i++)
        {
            picks.Add(members[Random.Shared.Next(members.Count)]);
            bytes += picks[^1].Name.Count + HashValue.FieldOverheadBytes + (withScores ? CollectionValue.ScoreBytes : 0);
        }
        if (bytes <= maxBytes)
            CollectionResponses.WriteArray(writer, [.. picks], withScores);
        else
            writer.Error(
                $"ERR {call.Spec.Name} with the count {negativeCount} would return more than {maxBytes} bytes (firecloud.limits.value). Request fewer members."
            );
    }
}
