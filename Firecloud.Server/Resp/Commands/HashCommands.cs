using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// Implements the Redis hash commands, such as HSET and HGET. A hash is stored as a single value (see <see cref="HashValue"/>).
/// The key's owner applies field updates, and reads fetch the entire hash.
/// </summary>
internal static class HashCommands
{
    private const string Group = "hash";
    private const CommandFlags Write = CommandFlags.Write | CommandFlags.Fast;

    // The number of matching steps that an HSCAN may take per byte of the hash. An ordinary pattern takes at most 3.
    private const long MatchStepsPerByte = 6;
    private const long MinMatchSteps = 1 << 20;
    private const string FieldOrderDifference = "Fields are returned in bytewise order of their names.";

    public static readonly CommandSpec[] All =
    [
        new("HSET", -4, Write)
        {
            Syntax = "key field value [field value …]",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets one or more fields of a hash and returns the number of fields that were added.",
            Differences =
                "A hash is stored as a single value, so its total size, including 8 bytes of overhead per field, is limited by `limits.value` (1 MiB by default). "
                + "Every change rewrites the entire hash. Use separate keys for large amounts of data.",
            Plan = call => Set(call, (writer, request) => writer.Integer(request.Result.Number)),
        },
        new("HMSET", -4, Write)
        {
            Syntax = "key field value [field value …]",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets one or more fields of a hash like HSET, but returns OK.",
            Plan = call => Set(call, (writer, _) => writer.Ok()),
        },
        new("HSETNX", 4, Write)
        {
            Syntax = "key field value",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Sets a field only if it does not exist. Returns 1 if the field was set, and 0 otherwise.",
            Plan = call =>
                UpdateFields(call, UpdateChange.HashSetAbsent, [(call[2], call[3])], (writer, request) =>
                    writer.Flag(request.Applied)
                ),
        },
        new("HDEL", -3, Write)
        {
            Syntax = "key field [field …]",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes fields from a hash and returns the number of removed fields. Removing the last field deletes the key.",
            Plan = call =>
                UpdateFields(
                    call,
                    UpdateChange.HashRemove,
                    call.Arguments.Skip(2).Select(name => (name, Array.Empty<byte>())),
                    (writer, request) => writer.Integer(request.Applied ? request.Result.Number : 0)
                ),
        },
        new("HINCRBY", 4, Write)
        {
            Syntax = "key field number",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Increments a field by an integer and returns the result. A missing field is treated as 0.",
            Plan = Increment,
        },
        new("HINCRBYFLOAT", 4, Write)
        {
            Syntax = "key field number",
            Group = Group,
            Since = "2.6.0",
            Keys = KeyPositions.One,
            Summary = "Increments a field by a decimal number and returns the result. A missing field is treated as 0.",
            Differences = "Firecloud uses exact decimal arithmetic, as in INCRBYFLOAT.",
            Plan = IncrementFloat,
        },
        CreateReadSpec(
            "HGET",
            3,
            "key field",
            "2.0.0",
            "Returns the value of a field, or null if the field does not exist.",
            null,
            (writer, hash, call) =>
            {
                var fields = new HashFields(hash);
                if (fields.Find(call[2]))
                    writer.Bulk(fields.Value);
                else
                    writer.Null();
            }
        ),
        CreateReadSpec(
            "HMGET",
            -3,
            "key field [field …]",
            "2.0.0",
            "Returns the values of the given fields, with null for each field that does not exist.",
            null,
            WriteFieldValues
        ),
        CreateReadSpec(
            "HGETALL",
            2,
            "key",
            "2.0.0",
            "Returns all fields of a hash and their values.",
            FieldOrderDifference,
            (writer, hash, _) => CollectionResponses.WriteValue(writer, hash, ValueKind.Hash)
        ),
        CreateReadSpec(
            "HKEYS",
            2,
            "key",
            "2.0.0",
            "Returns the names of all fields of a hash.",
            FieldOrderDifference,
            (writer, hash, _) =>
            {
                writer.Array(HashValue.CountFields(hash));
                for (var fields = new HashFields(hash); fields.MoveNext(); )
                    writer.Bulk(fields.Name);
            }
        ),
        CreateReadSpec(
            "HVALS",
            2,
            "key",
            "2.0.0",
            "Returns the values of all fields of a hash.",
            FieldOrderDifference,
            (writer, hash, _) =>
            {
                writer.Array(HashValue.CountFields(hash));
                for (var fields = new HashFields(hash); fields.MoveNext(); )
                    writer.Bulk(fields.Value);
            }
        ),
        CreateReadSpec("HLEN", 2, "key", "2.0.0", "Returns the number of fields in a hash.", null, (writer, hash, _) =>
            writer.Integer(HashValue.CountFields(hash))
        ),
        CreateReadSpec(
            "HEXISTS",
            3,
            "key field",
            "2.0.0",
            "Returns 1 if the field exists, and 0 otherwise.",
            null,
            (writer, hash, call) =>
            {
                var fields = new HashFields(hash);
                writer.Flag(fields.Find(call[2]));
            }
        ),
        CreateReadSpec(
            "HSTRLEN",
            3,
            "key field",
            "3.2.0",
            "Returns the length of a field's value in bytes, or 0 if the field does not exist.",
            null,
            (writer, hash, call) =>
            {
                var fields = new HashFields(hash);
                writer.Integer(fields.Find(call[2]) ? fields.Value.Length : 0);
            }
        ),
        new("HSCAN", -3, CommandFlags.ReadOnly)
        {
            Syntax = "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
            Group = Group,
            Since = "2.8.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the fields of a hash and their values. One call returns all matching fields, so the returned cursor is always 0.",
            Differences = FieldOrderDifference + " NOVALUES requires Redis 7.4 or later.",
            IsExpensive = true,
            Plan = Scan,
        },
    ];

    private delegate void HashResponseWriter(RespWriter writer, ReadOnlySpan<byte> hash, CommandCall call);

    private static CommandSpec CreateReadSpec(
        string name,
        int arity,
        string syntax,
        string since,
        string summary,
        string? differences,
        HashResponseWriter writeResponse
    ) =>
        new(name, arity, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = syntax,
            Group = Group,
            Since = since,
            Keys = KeyPositions.One,
            Summary = summary,
            Differences = differences,
            Plan = call => Read(call, writeResponse),
        };

    private static ResponseWriter Read(CommandCall call, HashResponseWriter writeResponse)
    {
        var get = call.Submit(call[1], Operation.Get);
        return writer =>
        {
            if (get.Error is { } error)
                writer.Error(error);
            else
                writeResponse(writer, get.Result.Value, call);
        };
    }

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
        var request = call.Submit(call[1], Operation.FromUpdate(update, HashValue.Encode(fields)));
        return writer =>
        {
            if (request.Error is { } error)
                writer.Error(error);
            else if (request.Result.Outcome == Outcome.TooLarge)
                writer.Error(ValueTooLong(call));
            else
                writeResponse(writer, request);
        };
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
            return Fail(RespFloats.GetIncrementError(call[3], RespErrors.NotAFloat));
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

    private static void WriteFieldValues(RespWriter writer, ReadOnlySpan<byte> hash, CommandCall call)
    {
        var (found, bytes) = (new byte[]?[call.Count], 0L);
        var fields = new HashFields(hash);
        // Look up the fields in the hash's sort order, so that one pass finds all of them. A field that is requested twice is
        // copied only once.
        var previousIndex = 0;
        foreach (var i in Enumerable.Range(2, call.Count - 2).OrderBy(i => call[i], HashValue.ByName))
        {
            found[i] =
                !fields.Find(call[i]) ? null
                : previousIndex > 0 && call[previousIndex].AsSpan().SequenceEqual(call[i]) ? found[previousIndex]
                : fields.Value.ToArray();
            bytes += found[i]?.Length ?? 0;
            previousIndex = i;
        }
        var maxBytes = call.Server.Settings.MaxOutputBytes;
        if (bytes > maxBytes)
        {
            writer.Error(
                $"ERR HMGET would return {bytes} bytes, but the limit is {maxBytes} (firecloud.advanced.resp.max-output)."
            );
            return;
        }
        // Only the size of the hash is reserved, and repeated fields can make the response much larger.
        writer.StreamArray(found.AsMemory(2));
    }

    /// <summary>Handles HSCAN, and also SSCAN and ZSCAN, whose values have the encoding of a hash.</summary>
    public static ResponseWriter Scan(CommandCall call)
    {
        // The response is always complete, so the cursor has no effect. Redis parses it with strtoul.
        if (call[2].Length > 0 && !ulong.TryParse(call[2], out _) && !long.TryParse(call[2], out _))
            return Fail("ERR invalid cursor");
        var kind = call.Spec.RequiredKind;
        var (pattern, includeValues) = (default(byte[]), kind != ValueKind.Set);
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
                if (!call.TryGetInteger(++i, out var count))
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
        return Read(call, (writer, hash, _) =>
        {
            var (matches, budget) = (new List<bool>(), MinMatchSteps + (MatchStepsPerByte * hash.Length));
            for (var fields = new HashFields(hash); budget >= 0 && fields.MoveNext(); )
                matches.Add(pattern is null || Glob.Matches(pattern, fields.Name, ref budget));
            if (budget < 0)
            {
                writer.Error(
                    $"ERR A pattern of {pattern!.Length} bytes is too long to match against a value of {hash.Length} bytes. Use a shorter pattern."
                );
                return;
            }
            var (count, index) = (matches.Count(isMatch => isMatch), 0);
            writer.Array(2);
            writer.Bulk("0");
            writer.Array(includeValues ? 2 * count : count);
            for (var fields = new HashFields(hash); fields.MoveNext(); )
            {
                if (!matches[index++])
                    continue;
                writer.Bulk(fields.Name);
                if (kind == ValueKind.SortedSet)
                    writer.Bulk(RespScore.Format(CollectionValue.ReadScore(fields.Value)));
                else if (includeValues)
                    writer.Bulk(fields.Value);
            }
        });
    }
}
