using System.Globalization;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Client.Entries;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>
/// Parses a transaction and formats its result in the JSON format of the command line and the HTTP API. See
/// docs/reference/transaction-format.md.
/// </summary>
internal static class TxnJson
{
    /// <summary>The maximum length of the condition list, and of the operation list in each branch.</summary>
    public const int MaxListLength = Transaction.MaxKeys;

    private static readonly string[] ListNames = ["if", "then", "else"];
    private static readonly string[] RangeNames = ["prefix", "start", "end"];
    private static readonly string[] ConditionNames =
    [
        "check",
        "not",
        "key",
        "version",
        "value",
        "name",
        "fencingToken",
        .. RangeNames,
        "equals",
        "below",
    ];
    private static readonly string[] OperationNames =
    [
        "op",
        "key",
        "value",
        "expiresMs",
        "delta",
        .. RangeNames,
        "reverse",
        "limit",
    ];

    /// <summary>Parses a transaction. The input is read as a stream of tokens, so that invalid input costs no memory.</summary>
    /// <param name="json">The UTF-8 text, which may start with a byte order mark.</param>
    /// <exception cref="FormatException">The input is invalid. The message names the JSON path and the remedy.</exception>
    public static Txn Parse(ReadOnlySpan<byte> json)
    {
        var reader = new Utf8JsonReader(json.StartsWith("\uFEFF"u8) ? json["\uFEFF"u8.Length..] : json);
        var txn = new Txn();
        var seen = new HashSet<string>();
        var path = "$";
        try
        {
            reader.Read();
            TxnJsonObject.RequireStart(ref reader, path);
            while (TxnJsonObject.ReadName(ref reader, path = "$", ListNames, seen.Contains) is { } name)
            {
                seen.Add(name);
                txn = name switch
                {
                    "if" => txn.If(ReadList(ref reader, name, ref path, ConditionNames, ToCondition)),
                    "then" => txn.Then(ReadList(ref reader, name, ref path, OperationNames, ToOperation)),
                    _ => txn.Else(ReadList(ref reader, name, ref path, OperationNames, ToOperation)),
                };
            }
            reader.Read(); // Throws if any text follows the object.
            return txn;
        }
        catch (JsonException e)
        {
            throw TxnJsonObject.CreateError(
                path,
                $"The text is not valid JSON at line {e.LineNumber + 1}, byte {e.BytePositionInLine + 1}. Specify one complete "
                    + "object, without comments or trailing commas."
            );
        }
    }

    /// <summary>Writes the properties "succeeded" and "results" to the current JSON object.</summary>
    public static void WriteResult(Utf8JsonWriter json, Txn txn, TxnResult result)
    {
        json.WriteBoolean("succeeded", result.Succeeded);
        json.WriteStartArray("results");
        var ranges = new Queue<TxnRangeResult>(result.Ranges);
        foreach (var (step, entry) in txn.GetBranch(result.Succeeded).Zip(result.Entries))
        {
            json.WriteStartObject();
            if (step.Range is { } range)
                WriteResult(json, range.Action, ranges.Dequeue());
            else
                WriteResult(json, step.Operation, entry);
            json.WriteEndObject();
        }
        json.WriteEndArray();
    }

    private static void WriteResult(Utf8JsonWriter json, RangeAction action, TxnRangeResult result)
    {
        json.WriteNumber("count", result.Count);
        if (action != RangeAction.List)
            return;
        json.WriteStartArray("entries");
        foreach (var (key, entry) in result.Entries)
        {
            json.WriteStartObject();
            ValueFormat.WriteBytes(json, "key", key.Bytes);
            WriteEntry(json, ClientOperations.Get, entry);
            json.WriteEndObject();
        }
        json.WriteEndArray();
    }

    private static void WriteResult(Utf8JsonWriter json, Operation operation, Entry? entry)
    {
        if (operation.IsGet || operation.DeletesKey)
            json.WriteBoolean("found", entry is not null);
        if (entry is not null && !operation.DeletesKey)
            WriteEntry(json, operation, entry);
    }

    private static void WriteEntry(Utf8JsonWriter json, Operation operation, Entry entry)
    {
        if (operation.Kind == OperationKind.Increment)
            json.WriteNumber("number", long.Parse(entry.Value.Span, CultureInfo.InvariantCulture));
        else if (operation.IsGet && entry.Type != EntryType.String)
            ValueFormat.WriteJsonProperties(json, entry.StoredBytes.Span, entry.ValueKind);
        else if (operation.IsGet && Utf8.IsValid(entry.Value.Span))
            ValueFormat.WriteText(json, "value", entry.Value.Span);
        else if (operation.IsGet)
            json.WriteBase64String("valueBase64", entry.Value.Span);
        json.WriteString("version", entry.Version.ToString());
        if (entry.ExpiresAt is { } time)
            json.WriteNumber("expiresAtMs", time.ToUnixTimeMilliseconds());
    }

    // Updates the JSON path as the reader advances, so that the caller can report the location of a syntax error.
    private static List<T> ReadList<T>(
        ref Utf8JsonReader reader,
        string name,
        ref string path,
        string[] propertyNames,
        Func<TxnJsonObject, T> convert
    )
    {
        path = $"$.{name}";
        if (!reader.Read() || reader.TokenType != JsonTokenType.StartArray)
            throw TxnJsonObject.CreateError(
                path,
                "The value is not an array. Specify an array of objects, or omit the property."
            );
        var list = new List<T>();
        while (reader.Read() && reader.TokenType != JsonTokenType.EndArray)
        {
            path = $"$.{name}[{list.Count}]";
            if (list.Count == MaxListLength)
                throw TxnJsonObject.CreateError(path, $"The limit is {MaxListLength} elements. Split the transaction.");
            var element = TxnJsonObject.Read(ref reader, path, propertyNames);
            list.Add(convert(element));
            element.RequireAllTaken();
        }
        return list;
    }

    private static TxnCondition ToCondition(TxnJsonObject json)
    {
        var condition = json.TakeChoice("check", "exists", "absent", "version", "value", "lock", "count") switch
        {
            "exists" => TxnCondition.Exists(TakeKey(json)),
            "absent" => TxnCondition.Absent(TakeKey(json)),
            "version" => TxnCondition.VersionEquals(TakeKey(json), TakeVersion(json)),
            "value" => TxnCondition.ValueEquals(TakeKey(json), json.TakeBytes("value")),
            "count" => ToCountCondition(json),
            _ => TxnCondition.LockHeld(
                json.TakeBytes("name") is { Length: > 0 } name ? name : throw json.Fail("name", LockNames.EmptyNameError),
                json.TakeText("fencingToken") is { Length: > 0 } token
                    ? token
                    : throw json.Fail("fencingToken", "The token is empty. Specify the token that the lock holder received.")
            ),
        };
        return TakeFlag(json, "not") ? TxnCondition.Not(condition) : condition;
    }

    private static TxnCondition ToCountCondition(TxnJsonObject json) =>
        (TakeNumber(json, "equals", 0, long.MaxValue), TakeNumber(json, "below", 0, long.MaxValue)) switch
        {
            ({ } count, null) => TxnCondition.CountEquals(TakeRange(json), count),
            (null, { } count) => TxnCondition.CountBelow(TakeRange(json), count),
            _ => throw json.Fail("equals", "A count needs one comparison. Specify either \"equals\" or \"below\"."),
        };

    private static TxnOperation ToOperation(TxnJsonObject json) =>
        json.TakeChoice("op", "get", "put", "delete", "increment", "entries", "count", "deleteRange") switch
        {
            "get" => TxnOperation.Get(TakeKey(json)),
            "put" => TxnOperation.Put(TakeKey(json), json.TakeBytes("value"), TakeExpiry(json)),
            "delete" => TxnOperation.Delete(TakeKey(json)),
            "entries" => TxnOperation.Entries(
                TakeRange(json) with
                {
                    IsReverse = TakeFlag(json, "reverse"),
                },
                (int?)TakeNumber(json, "limit", 1, int.MaxValue)
            ),
            "count" => TxnOperation.Count(TakeRange(json)),
            "deleteRange" => TakeRange(json) is var range && !TransactionRanges.HasAllKeys(range)
                ? TxnOperation.DeleteRange(range)
                : throw json.Fail("prefix", TransactionRanges.AllKeysError),
            _ => TxnOperation.Increment(
                TakeKey(json),
                (json.Take("delta") ?? 1L) as long?
                    ?? throw json.Fail("delta", "The value is not a 64-bit integer. Specify a whole number without quotes.")
            ),
        };

    private static bool TakeFlag(TxnJsonObject json, string name) =>
        (json.Take(name) ?? false) as bool? ?? throw json.Fail(name, "The value is not a Boolean. Specify true or false.");

    private static long? TakeNumber(TxnJsonObject json, string name, long min, long max) =>
        json.Take(name) switch
        {
            null => null,
            long number when number >= min && number <= max => number,
            _ => throw json.Fail(name, $"The value is not valid. Specify a whole number from {min} to {max}, without quotes."),
        };

    private static KeyRange TakeRange(TxnJsonObject json) =>
        (json.TakeOptionalBytes("prefix"), json.TakeOptionalBytes("start"), json.TakeOptionalBytes("end")) switch
        {
            ({ } prefix, null, null) => KeyRange.Prefix(prefix),
            (null, { } start, null) => KeyRange.From(start),
            (null, var start, { } end) => new KeyInterval(start ?? [], end).ValidationError is { } error
                ? throw json.Fail("end", error)
                : KeyRange.Between(start ?? [], end),
            _ => throw json.Fail("prefix", "A range needs either \"prefix\", or the bounds \"start\" and \"end\"."),
        };

    private static StoreKey TakeKey(TxnJsonObject json) =>
        json.TakeBytes("key") switch
        {
            [] => throw json.Fail("key", SizeLimits.EmptyKeyError),
            var key when ReservedKeys.Contains(key.AsSpan()) => throw json.Fail("key", ReservedKeys.Error),
            var key when DatabaseKeys.Contains(key.AsSpan()) => throw json.Fail("key", DatabaseKeys.Error),
            var key => key,
        };

    private static EntryVersion TakeVersion(TxnJsonObject json) =>
        EntryVersion.TryParse(json.TakeText("version"), out var version)
            ? version
            : throw json.Fail("version", "The value is not a version. Specify the version that a read returned, or \"none\".");

    private static Expiry TakeExpiry(TxnJsonObject json) =>
        json.Take("expiresMs") switch
        {
            null => default,
            long ms and >= 1 and <= Expiry.MaxExpiresMs => Expiry.After(TimeSpan.FromMilliseconds(ms)),
            byte[] text when text.AsSpan().SequenceEqual("keep"u8) => Expiry.Keep,
            _ => throw json.Fail(
                "expiresMs",
                $"The value is not a valid duration. Specify 1 to {Expiry.MaxExpiresMs} milliseconds, or \"keep\"."
            ),
        };
}
