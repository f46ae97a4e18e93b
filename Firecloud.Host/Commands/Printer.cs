using System.Globalization;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Protocol;
using Firecloud.Transport.Logs;

namespace Firecloud.Host.Commands;

/// <summary>
/// Prints results as text or JSON and returns the exit code. Stored data is escaped wherever it shares the output with other
/// text. In JSON, bytes that are not UTF-8 are printed as base64.
/// </summary>
/// <remarks>
/// A failure to write a result throws an <see cref="IOException"/>. A failure to write an error message is ignored, because the
/// exit code also reports the error.
/// </remarks>
internal static class Printer
{
    private const string Absent = "(absent)";
    private const string NoValue = "nothing";
    private const string OldValueUnknown = "(done; the previous value is no longer available)";

    private static readonly JsonSerializerOptions Readable = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>Formats a number with a singular or plural noun, for example "1 key" or "2 keys".</summary>
    public static string Count(long number, string one) => $"{number} {one}{(number == 1 ? "" : "s")}";

    public static int Entry(Answer<Entry?> answer, bool json, bool raw) => Print(answer, json, entry =>
        {
            var bytesOnly = raw && !json;
            if (entry is null)
                return bytesOnly ? ExitCodes.No : Answered(json, ExitCodes.No, Absent, ("found", false));
            if (bytesOnly)
                StandardOutput.Write(entry.Value.Span);
            else
                Answered(
                    json,
                    ExitCodes.Done,
                    json || Console.IsOutputRedirected ? entry.Value : Escaped(entry.Value, Absent),
                    ("found", true),
                    Field("value", entry.Value),
                    ("version", $"{entry.Version}")
                );
            return ExitCodes.Done;
        });

    public static int TimeLeft(Answer<Entry?> answer, bool json, TimeProvider clock) => Print(answer, json, entry =>
        {
            if (entry is null)
                return Answered(json, ExitCodes.No, "absent");
            if (entry.ExpiresAt is not { } time)
                return Answered(json, ExitCodes.Done, "never", ("seconds", null));
            var seconds = Math.Round((time - clock.GetUtcNow()).TotalSeconds, 3);
            return Answered(json, ExitCodes.Done, seconds.ToString(CultureInfo.InvariantCulture), ("seconds", seconds));
        });

    public static int Written(Answer<EntryVersion> answer, bool json) =>
        Print(answer, json, version => Answered(json, ExitCodes.Done, "done", ("version", $"{version}")));

    public static int Done(Answer<bool> answer, bool json) => Print(answer, json, _ => Answered(json, ExitCodes.Done, "done"));

    public static int Replaced(Answer<Replaced> answer, bool json) => Print(answer, json, old => Old(old, json, ExitCodes.Done));

    public static int Removed(Answer<Replaced> answer, bool json) =>
        Print(answer, json, old => Old(old, json, old is { OldKnown: true, Old: null } ? ExitCodes.No : ExitCodes.Done));

    public static int Swap(Answer<Swap> answer, bool json) =>
        Print(answer, json, swap =>
            swap.Swapped
                ? Answered(json, ExitCodes.Done, "swapped", ("swapped", true), ("version", $"{swap.Version}"))
                : Answered(
                    json,
                    ExitCodes.No,
                    (byte[])[.. "not swapped; current value: "u8, .. Escaped(swap.Current?.Value, NoValue)],
                    ("swapped", false),
                    Field("value", swap.Current?.Value),
                    ("version", swap.Current?.Version.ToString())
                )
        );

    public static int Number(Answer<long> answer, bool json) =>
        Print(answer, json, number => Answered(json, ExitCodes.Done, $"{number}", ("number", number)));

    /// <summary>Prints a failure as unknown if the operation may have taken effect, and otherwise as refused.</summary>
    public static int Failure(FirecloudException e, bool json) =>
        e.MayHaveHappened
            ? Failure("unknown", e.Message, json, ExitCodes.Unknown)
            : Failure("refused", e.Message, json, ExitCodes.Refused);

    /// <summary>Prints one line of scan or watch output as escaped fields or as JSON. Null arguments are omitted.</summary>
    public static void Row(bool json, string? eventName, byte[]? key, Entry? entry)
    {
        if (!json)
        {
            string?[] fields =
            [
                eventName,
                key is null ? null : Escaping.Field(key),
                entry is null ? null : Escaping.Field(entry.Value.Span),
            ];
            WriteLine(string.Join('\t', fields.OfType<string>()));
            return;
        }
        var row = new JsonObject();
        if (eventName is not null)
            row["event"] = eventName;
        if (key is not null)
            Add(Field("key", new ReadOnlyMemory<byte>(key)));
        if (entry is not null)
        {
            Add(Field("value", entry.Value));
            row["version"] = $"{entry.Version}";
            if (entry.ExpiresAt is { } time)
                row["expiresAtMs"] = time.ToUnixTimeMilliseconds();
        }
        WriteLine(row.ToJsonString(Readable));

        void Add((string Name, JsonNode? Value) field) => row[field.Name] = field.Value;

        static void WriteLine(string line) => StandardOutput.Write(Encoding.UTF8.GetBytes(line + '\n'));
    }

    public static int Failure(string status, string message, bool json, int code)
    {
        try
        {
            if (json)
                Console.WriteLine(new JsonObject { ["status"] = status, ["message"] = message }.ToJsonString(Readable));
            else
                Console.Error.WriteLine($"{status}: {Indented(message)}");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Ignore the write error, because the exit code still reports the failure.
        }
        return code;
    }

    /// <summary>Prints a fatal error message to standard error.</summary>
    public static void Error(string message)
    {
        try
        {
            Console.Error.WriteLine($"firecloud: {Indented(message)}");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Ignore the write error, because the exit code still reports the failure.
        }
    }

    public static int Answered(bool json, int code, string text, params (string Name, JsonNode? Value)[] fields) =>
        Answered(json, code, Encoding.UTF8.GetBytes(text), fields);

    private static int Answered(bool json, int code, ReadOnlyMemory<byte> text, params (string Name, JsonNode? Value)[] fields)
    {
        if (json)
        {
            var answer = new JsonObject { ["status"] = "done" };
            foreach (var (name, value) in fields)
                answer[name] = value;
            text = Encoding.UTF8.GetBytes(answer.ToJsonString(Readable));
        }
        StandardOutput.Write([.. text.Span, (byte)'\n']);
        return code;
    }

    private static (string Name, JsonNode? Value) Field(string name, ReadOnlyMemory<byte>? bytes) =>
        bytes is not { } some ? (name, null)
        : Utf8.IsValid(some.Span) ? (name, Encoding.UTF8.GetString(some.Span))
        : (name + "Base64", Convert.ToBase64String(some.Span));

    // Escapes a value, or returns the placeholder if there is no value. If a stored value has the same text as a placeholder, its
    // first byte is escaped so that a reader can distinguish the two.
    private static byte[] Escaped(ReadOnlyMemory<byte>? value, string placeholder)
    {
        if (value is not { } bytes)
            return Encoding.UTF8.GetBytes(placeholder);
        var text = Escaping.Field(bytes.Span);
        return Encoding.UTF8.GetBytes(text == placeholder || text == OldValueUnknown ? $@"\x{(int)text[0]:x2}{text[1..]}" : text);
    }

    // Escapes a message and indents its continuation lines. A message can quote untrusted arguments or file contents, and the
    // indentation prevents a quoted line from being mistaken for a separate message.
    private static string Indented(string message) => string.Join("\n  ", message.Split('\n').Select(Escaping.Line));

    private static int Old(Replaced old, bool json, int code)
    {
        var shown = old.OldKnown ? Escaped(old.Old, Absent) : Encoding.UTF8.GetBytes(OldValueUnknown);
        return Answered(json, code, shown, Field("old", old.Old), ("oldKnown", old.OldKnown), ("version", $"{old.Version}"));
    }

    private static int Print<T>(Answer<T> answer, bool json, Func<T, int> done) =>
        answer switch
        {
            Done<T> result => done(result.Value),
            Refused<T> refused => Failure("refused", refused.Message, json, ExitCodes.Refused),
            Unknown<T> unknown => Failure("unknown", unknown.Message, json, ExitCodes.Unknown),
            _ => throw new InvalidOperationException("Unexpected result type. A result must be Done, Refused or Unknown."),
        };
}
