using System.Globalization;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Client.Keys;
using Firecloud.Client.Transactions;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Shell;

/// <summary>
/// Prints results as text or JSON and returns the exit code. Keys and values are escaped when they are printed alongside other
/// text. In JSON, data that is not valid UTF-8 is printed as Base64. A collection is printed as JSON.
/// </summary>
/// <remarks>
/// A failure to write a result throws an <see cref="IOException"/>. A failure to write an error message is ignored, because the
/// exit code also reports the error.
/// </remarks>
internal static partial class Printer
{
    private const string Absent = "(absent)";
    private const string NoValue = "nothing";
    private const string PreviousValueUnknown = "(the write succeeded, but the previous value is no longer available)";

    private static readonly JsonSerializerOptions RelaxedJsonOptions = new()
    {
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
    };

    /// <summary>Formats a number with a singular or plural noun, for example "1 key" or "2 keys".</summary>
    public static string FormatCount(long number, string singularNoun) => $"{number} {singularNoun}{(number == 1 ? "" : "s")}";

    /// <summary>Prints the whole value of a key. A large collection is streamed one chunk at a time.</summary>
    public static async Task<int> PrintValueAsync(CollectionReader reader, bool json, bool raw)
    {
        var entry = ResultConverter.ToEntry(reader.State);
        var isFirst = true;
        if (entry is not { IsSummary: true })
            return PrintEntry(entry, json, raw);
        var type = ValueKinds.ToType(entry.ValueKind);
        await foreach (var (elements, next) in reader.ReadChunksAsync())
        {
            if (json)
            {
                // Print each chunk as a separate JSON line, because a later chunk may need Base64 even if this one does not.
                entry = ResultConverter.ToEntry(reader.State)!;
                var content = ValueFormat.ToJsonProperties(type, elements);
                PrintResult(json, 0, "", [("found", true), .. content, ("count", entry.Count), ("version", $"{entry.Version}")]);
                continue;
            }
            // Strip the brackets between chunks, so that the output is one JSON array or object.
            var text = ValueFormat.ToDisplayBytes(type, elements)[(isFirst ? 0 : 1)..^(next == 0 ? 0 : 1)];
            if (!isFirst && elements.Count > 0)
                StandardOutput.Write(","u8);
            StandardOutput.Write(raw || Console.IsOutputRedirected ? text.Span : EscapeValue(text, Absent));
            isFirst = false;
        }
        if (!json && !raw)
            StandardOutput.Write("\n"u8);
        return ExitCodes.Success;
    }

    public static int PrintEntry(Entry? entry, bool json, bool raw)
    {
        var bytesOnly = raw && !json;
        if (entry is null)
            return bytesOnly ? ExitCodes.NegativeResult : PrintResult(json, ExitCodes.NegativeResult, Absent, ("found", false));
        if (bytesOnly)
            StandardOutput.Write(entry.DisplayBytes.Span);
        else
            PrintResult(
                json,
                ExitCodes.Success,
                json || Console.IsOutputRedirected ? entry.DisplayBytes : EscapeValue(entry.DisplayBytes, Absent),
                [("found", true), .. CreateValueFields(entry), ("version", $"{entry.Version}")]
            );
        return ExitCodes.Success;
    }

    public static int PrintTimeToLive(Entry? entry, bool json, TimeProvider clock)
    {
        if (entry is null)
            return PrintResult(json, ExitCodes.NegativeResult, "absent");
        if (entry.ExpiresAt is not { } time)
            return PrintResult(json, ExitCodes.Success, "never", ("seconds", null));
        var seconds = Math.Round((time - clock.GetUtcNow()).TotalSeconds, 3);
        return PrintResult(json, ExitCodes.Success, seconds.ToString(CultureInfo.InvariantCulture), ("seconds", seconds));
    }

    public static int PrintVersion(EntryVersion version, bool json) =>
        PrintResult(json, ExitCodes.Success, "done", ("version", $"{version}"));

    public static int PrintDone(bool json) => PrintResult(json, ExitCodes.Success, "done");

    public static int PrintPutResult(ReplaceResult result, bool json) => PrintPreviousValue(result, json, ExitCodes.Success);

    public static int PrintDeleteResult(ReplaceResult result, bool json) =>
        PrintPreviousValue(
            result,
            json,
            result is { IsPreviousValueKnown: true, PreviousMembers: null } && result.PreviousValue is null
                ? ExitCodes.NegativeResult
                : ExitCodes.Success
        );

    public static int PrintCompareAndSetResult(CompareAndSetResult swap, bool json) =>
        swap.Swapped
            ? PrintResult(json, ExitCodes.Success, "swapped", ("swapped", true), ("version", $"{swap.Version}"))
            : PrintResult(
                json,
                ExitCodes.NegativeResult,
                (byte[])[.. "not swapped; current value: "u8, .. EscapeValue(swap.Current?.DisplayBytes, NoValue)],
                [("swapped", false), .. CreateValueFields(swap.Current), ("version", swap.Current?.Version.ToString())]
            );

    /// <summary>Prints whether the conditions of a transaction held, and then one line for each operation that ran.</summary>
    public static int PrintTxnResult(Txn txn, TxnResult result, bool json)
    {
        using var output = new MemoryStream();
        if (json)
        {
            using var writer = new Utf8JsonWriter(output, new JsonWriterOptions { Encoder = RelaxedJsonOptions.Encoder });
            writer.WriteStartObject();
            writer.WriteString("status", "done");
            TxnJson.WriteResult(writer, txn, result);
            writer.WriteEndObject();
        }
        else
        {
            output.Write(result.Succeeded ? "succeeded"u8 : "condition failed"u8);
            var ranges = new Queue<TxnRangeResult>(result.Ranges);
            foreach (var (step, entry) in txn.GetBranch(result.Succeeded).Zip(result.Entries))
            {
                var printsValue = entry is null || step.Operation.Kind is OperationKind.Get or OperationKind.Increment;
                output.WriteByte((byte)'\n');
                if (step.Range is not null)
                    WriteRangeResult(output, ranges.Dequeue());
                else
                    output.Write(printsValue ? EscapeValue(entry?.DisplayBytes, Absent) : "done"u8);
            }
        }
        output.WriteByte((byte)'\n');
        StandardOutput.Write(output.GetBuffer().AsSpan(0, (int)output.Length));
        return result.Succeeded ? ExitCodes.Success : ExitCodes.NegativeResult;
    }

    public static int PrintNumber(long number, bool json) =>
        PrintResult(json, ExitCodes.Success, $"{number}", ("number", number));

    /// <summary>
    /// Prints a failure. The status is "unknown" if the operation may have taken effect, and "refused" otherwise.
    /// </summary>
    public static int PrintFailure(FirecloudException e, bool json) =>
        e.IsOutcomeUnknown
            ? PrintFailure("unknown", e.Message, json, ExitCodes.Unknown)
            : PrintFailure("refused", e.Message, json, ExitCodes.Refused);

    // Writes the number of keys, and then one line for each key that was read.
    private static void WriteRangeResult(MemoryStream output, TxnRangeResult result)
    {
        output.Write(Encoding.ASCII.GetBytes($"{result.Count}"));
        foreach (var (key, entry) in result.Entries)
            output.Write([
                (byte)'\n',
                .. EscapeValue(new ReadOnlyMemory<byte>(key.Bytes), Absent),
                (byte)'\t',
                .. EscapeValue(entry.DisplayBytes, Absent),
            ]);
    }

    /// <summary>Prints escaped texts in aligned columns, followed by an empty line.</summary>
    public static void PrintTable(string[] titles, IEnumerable<string[]> rows)
    {
        string[][] lines = [titles, .. rows];
        int[] widths = [.. titles.Select((_, column) => lines.Max(line => line[column].Length))];
        foreach (var line in lines)
            Console.WriteLine(string.Join("  ", line.Zip(widths, (text, width) => text.PadRight(width))).TrimEnd());
        Console.WriteLine();
    }

    /// <summary>Prints one line of scan or watch output as escaped fields or as JSON. Null arguments are omitted.</summary>
    public static void PrintRow(bool json, string? eventName, byte[]? key, Entry? entry)
    {
        if (!json)
        {
            string?[] fields =
            [
                eventName,
                key is null ? null : Escaping.Field(key),
                entry is null ? null : Escaping.Field(entry.DisplayBytes.Span),
            ];
            WriteLine(string.Join('\t', fields.OfType<string>()));
            return;
        }
        var row = new JsonObject();
        if (eventName is not null)
            row["event"] = eventName;
        if (key is not null)
            Add(CreateJsonField("key", new ReadOnlyMemory<byte>(key)));
        if (entry is not null)
        {
            foreach (var field in CreateValueFields(entry))
                Add(field);
            row["version"] = $"{entry.Version}";
            if (entry.ExpiresAt is { } time)
                row["expiresAtMs"] = time.ToUnixTimeMilliseconds();
        }
        WriteLine(row.ToJsonString(RelaxedJsonOptions));

        void Add((string Name, JsonNode? Value) field) => row[field.Name] = field.Value;

        static void WriteLine(string line) => StandardOutput.Write(Encoding.UTF8.GetBytes(line + '\n'));
    }

    /// <summary>Prints the result of comparing one key as escaped fields or as JSON. An empty reason is omitted.</summary>
    public static void PrintFinding(bool json, string finding, byte[] key, string reason)
    {
        var (name, value) = CreateJsonField("key", new ReadOnlyMemory<byte>(key));
        var row = new JsonObject { ["finding"] = finding, [name] = value };
        if (reason.Length > 0)
            row["reason"] = reason;
        var line = json ? row.ToJsonString(RelaxedJsonOptions) : $"{finding}\t{Escaping.Field(key)}\t{Escaping.Line(reason)}";
        try
        {
            StandardOutput.Write(Encoding.UTF8.GetBytes(line.TrimEnd('\t') + '\n'));
        }
        catch (IOException e)
        {
            throw new OutputFailedException(e.Message, e);
        }
    }

    public static int PrintFailure(string status, string message, bool json, int code)
    {
        message = HidePasswords(message);
        try
        {
            if (json)
                Console.WriteLine(new JsonObject { ["status"] = status, ["message"] = message }.ToJsonString(RelaxedJsonOptions));
            else
                Console.Error.WriteLine($"{status}: {EscapeAndIndent(message)}");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The error message could not be printed. The exit code still tells the caller that the command failed.
        }
        return code;
    }

    /// <summary>Prints a fatal error message to standard error.</summary>
    public static void PrintError(string message)
    {
        try
        {
            Console.Error.WriteLine($"firecloud: {EscapeAndIndent(HidePasswords(message))}");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The error message could not be printed. The exit code still tells the caller that the command failed.
        }
    }

    /// <summary>
    /// Masks the passwords in Redis URLs, connection strings and options, because an error message can quote any argument.
    /// </summary>
    public static string HidePasswords(string message) => Password().Replace(message, "$1$2***");

    public static int PrintResult(bool json, int code, string text, params (string Name, JsonNode? Value)[] fields) =>
        PrintResult(json, code, Encoding.UTF8.GetBytes(text), fields);

    private static int PrintResult(bool json, int code, ReadOnlyMemory<byte> text, params (string Name, JsonNode? Value)[] fields)
    {
        if (json)
        {
            var output = new JsonObject { ["status"] = "done" };
            foreach (var (name, value) in fields)
                output[name] = value;
            text = Encoding.UTF8.GetBytes(output.ToJsonString(RelaxedJsonOptions));
        }
        StandardOutput.Write([.. text.Span, (byte)'\n']);
        return code;
    }

    private static (string Name, JsonNode? Value)[] CreateValueFields(Entry? entry) =>
        entry is null ? [("value", null)] : ValueFormat.ToJsonProperties(entry.StoredBytes.Span, entry.ValueKind);

    private static (string Name, JsonNode? Value) CreateJsonField(string name, ReadOnlyMemory<byte>? bytes) =>
        bytes is not { } presentBytes ? (name, null)
        : Utf8.IsValid(presentBytes.Span) ? (name, Encoding.UTF8.GetString(presentBytes.Span))
        : (name + "Base64", Convert.ToBase64String(presentBytes.Span));

    // Escapes a value, or returns the placeholder text if there is no value. A stored value that looks like a placeholder, such
    // as "(absent)", has its first byte escaped so that the two can be distinguished.
    private static byte[] EscapeValue(ReadOnlyMemory<byte>? value, string placeholder)
    {
        if (value is not { } bytes)
            return Encoding.UTF8.GetBytes(placeholder);
        var text = Escaping.Field(bytes.Span);
        return Encoding.UTF8.GetBytes(
            text == placeholder || text == PreviousValueUnknown ? $@"\x{(int)text[0]:x2}{text[1..]}" : text
        );
    }

    // One slash is enough to match, because converting a URL to a full file path collapses "//".
    [GeneratedRegex(@"(rediss?:[/\\]+[^\s:/\\]*:).*(?=@)|(password=)(?:.*(?=')|\S*)", RegexOptions.IgnoreCase)]
    private static partial Regex Password();

    // Escapes a message and indents its continuation lines. A message can quote untrusted arguments or file contents, and the
    // indentation prevents a quoted line from being mistaken for a separate message.
    private static string EscapeAndIndent(string message) => string.Join("\n  ", message.Split('\n').Select(Escaping.Line));

    private static int PrintPreviousValue(ReplaceResult replaceResult, bool json, int code)
    {
        var type = (ValueKind)replaceResult.PreviousType;
        var members = replaceResult.PreviousMembers;
        ReadOnlyMemory<byte>? previous =
            type == ValueKind.String ? replaceResult.PreviousValue?.Bytes.AsMemory() : default(Memory<byte>?);
        var old = CreateJsonField("old", previous);
        if (members is not null && json)
            old = ("old", new JsonObject(ValueFormat.ToJsonProperties(type, members).ToDictionary()));
        else if (members is not null)
            previous = ValueFormat.ToDisplayBytes(type, members);
        var text = replaceResult.IsPreviousValueKnown
            ? EscapeValue(previous, Absent)
            : Encoding.UTF8.GetBytes(PreviousValueUnknown);
        return PrintResult(
            json,
            code,
            text,
            [old, ("oldKnown", replaceResult.IsPreviousValueKnown), ("version", $"{replaceResult.Version}")]
        );
    }
}
