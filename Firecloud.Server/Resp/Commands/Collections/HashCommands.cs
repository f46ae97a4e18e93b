using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Collections.CollectionCommands;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Collections;

/// <summary>Implements the Redis hash commands, such as HSET and HGET.</summary>
internal static class HashCommands
{
    private const string Pairs = "key field value [field value …]";
    private const string Fields = "key field [field …]";

    private static readonly Update RemoveFields = new() { Change = UpdateChange.HashRemove };

    public static readonly CommandSpec[] All =
    [
        new("HSET", -4, Writes | Fast)
        {
            Syntax = Pairs,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets one or more fields of a hash and returns the number of fields that were added.",
            Differences = SizeDifference,
            Plan = call => Set(call, (writer, request) => writer.Integer(request.Result.Number)),
        },
        new("HMSET", -4, Writes | Fast)
        {
            Syntax = Pairs,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets one or more fields of a hash like HSET, but returns OK.",
            Plan = call => Set(call, (writer, _) => writer.Ok()),
        },
        new("HSETNX", 4, Writes | Fast)
        {
            Syntax = "key field value",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets a field only if it does not exist. Returns 1 if the field was set, and 0 otherwise.",
            Plan = call =>
                UpdateFields(call, UpdateChange.HashSetAbsent, [(call[2], call[3])], (writer, set) => writer.Flag(set.Applied)),
        },
        new("HDEL", -3, Writes | Fast)
        {
            Syntax = Fields,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes fields from a hash and returns the number of removed fields. Removing the last field deletes the key.",
            Plan = call => Edit(call, CreateRemoval(call.Arguments.Skip(2))),
        },
        new("HINCRBY", 4, Writes | Fast)
        {
            Syntax = "key field number",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Increments a field by an integer and returns the result. A missing field is treated as 0.",
            Plan = Increment,
        },
        new("HINCRBYFLOAT", 4, Writes | Fast)
        {
            Syntax = "key field number",
            Since = "2.6.0",
            Keys = KeyPositions.One,
            Summary = "Increments a field by a decimal number and returns the result. A missing field is treated as 0.",
            Differences = "Firecloud uses exact decimal arithmetic, as in INCRBYFLOAT.",
            Plan = IncrementFloat,
        },
        new("HGET", 3, Reads | Fast)
        {
            Syntax = "key field",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the value of a field, or null if the field does not exist.",
            Plan = Get,
        },
        new("HMGET", -3, Reads | Fast)
        {
            Syntax = Fields,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the values of the given fields, with null for each field that does not exist.",
            Plan = Get,
        },
        DefineReadAll("HGETALL", "Returns all fields of a hash and their values.", CollectionResponses.WriteMap),
        DefineReadAll("HKEYS", "Returns the names of all fields of a hash.", CollectionResponses.WriteNames),
        DefineReadAll("HVALS", "Returns the values of all fields of a hash.", (writer, fields) =>
            writer.StreamArray(fields.Count, i => writer.Bulk(fields[i].Value.AsSpan()))
        ),
        new("HLEN", 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns the number of fields in a hash.",
            Plan = Count,
        },
        new("HEXISTS", 3, Reads | Fast)
        {
            Syntax = "key field",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Returns 1 if the field exists, and 0 otherwise.",
            Plan = Contains,
        },
        new("HSTRLEN", 3, Reads | Fast)
        {
            Syntax = "key field",
            Since = "3.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the length of a field's value in bytes, or 0 if the field does not exist.",
            Plan = call => LookUp(call, (writer, found) => writer.Integer(found?.Value.Count ?? 0)),
        },
        new("HRANDFIELD", -2, Reads)
        {
            Syntax = "key [count [WITHVALUES]]",
            Since = "6.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns a random field, or up to `count` distinct fields. With a negative count, fields may repeat.",
            Differences = RandomDifference,
            Plan = Sample,
        },
        DefineScan("HSCAN", "fields of a hash and their values", " [NOVALUES]") with
        {
            Differences = $"{OrderDifference} NOVALUES requires Redis 7.4 or later.",
        },
    ];

    /// <summary>Creates the operation that removes fields from a hash.</summary>
    public static Operation CreateRemoval(IEnumerable<byte[]> names) =>
        Operation.FromUpdate(RemoveFields, CollectionValue.EncodeSet(names));

    private static CommandSpec DefineReadAll(
        string name,
        string summary,
        Action<RespWriter, ArraySegment<CollectionMember>> respond
    ) =>
        new(name, 2, Reads | Fast)
        {
            Syntax = "key",
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = summary,
            Differences = OrderDifference,
            Plan = call => Read(call, SelectAll, respond),
        };

    private static ResponseWriter Get(CommandCall call) => LookUp(call, CollectionResponses.WriteFieldValue);

    private static ResponseWriter Set(CommandCall call, Action<RespWriter, RespRequest> writeResponse) =>
        call.Count % 2 != 0
            ? Fail(RespErrors.WrongArity(call.Spec.LowerName))
            : UpdateFields(
                call,
                UpdateChange.HashSet,
                Enumerable.Range(1, (call.Count - 2) / 2).Select(i => (call[2 * i], call[(2 * i) + 1])),
                writeResponse
            );

    private static ResponseWriter UpdateFields(
        CommandCall call,
        UpdateChange change,
        IEnumerable<(byte[] Name, byte[] Value)> fields,
        Action<RespWriter, RespRequest> writeResponse,
        bool returnsNew = false
    )
    {
        var update = new Update { Change = change, ReturnsNew = returnsNew };
        return Run(call, Operation.FromUpdate(update, HashValue.Encode(fields)), writeResponse);
    }

    private static ResponseWriter Increment(CommandCall call)
    {
        if (!call.TryGetInteger(3, out _))
            return Fail(RespErrors.NotAnInteger);
        return UpdateFields(call, UpdateChange.HashAdd, [(call[2], call[3])], (writer, request) =>
        {
            var fields = new HashFields(request.Result.Value);
            if (request.Applied)
                writer.Integer(request.Result.Number);
            else if (fields.Find(call[2]) && RespNumber.TryParse(fields.Value, out _))
                writer.Error(RespErrors.Overflow);
            else
                writer.Error("ERR hash value is not an integer");
        });
    }

    private static ResponseWriter IncrementFloat(CommandCall call)
    {
        const string NotAFloat = "ERR hash value is not a float";
        if (!Decimals.TryRead(call[3], out _))
            return Fail(RespFloats.GetIncrementError(call[3], RespErrors.NotAFloat, RespFloats.InfiniteIncrement));
        return UpdateFields(
            call,
            UpdateChange.HashAddDecimal,
            [(call[2], call[3])],
            (writer, request) =>
            {
                var fields = new HashFields(request.Result.Value);
                if (!request.Applied)
                    writer.Error(RespFloats.GetIncrementError(fields.Find(call[2]) ? fields.Value : "0"u8, NotAFloat));
                else if (request.Result.ValueKnown && fields.Find(call[2]))
                    writer.Bulk(fields.Value);
                else
                    writer.Error(RespErrors.ResultUnavailable);
            },
            returnsNew: true
        );
    }
}
