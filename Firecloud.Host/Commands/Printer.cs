using System.Globalization;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Protocol;

namespace Firecloud.Host.Commands;

/// <summary>
/// Prints answers, as text or JSON, and says the exit code. Bytes that are no UTF-8 text are printed as they are, and as base64
/// in JSON.
/// </summary>
/// <remarks>
/// An answer that can't be written ends in an <see cref="IOException"/>; what only explains an exit code never does.
/// </remarks>
internal static class Printer
{
    private static readonly JsonSerializerOptions Readable = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>"1 key", "2 keys".</summary>
    public static string Count(long number, string one) => $"{number} {one}{(number == 1 ? "" : "s")}";

    public static int Entry(Answer<Entry?> answer, bool json, bool raw) => Print(answer, json, entry =>
        {
            var bytesOnly = raw && !json;
            if (entry is null)
                return bytesOnly ? ExitCodes.No : Answered(json, ExitCodes.No, "(absent)", ("found", false));
            if (bytesOnly)
                StandardOutput.Write(entry.Value.Span);
            else
                Answered(
                    json,
                    ExitCodes.Done,
                    entry.Value,
                    ("found", true),
                    Field("value", entry.Value),
                    ("version", $"{entry.Version}")
                );
            return ExitCodes.Done;
        });

    public static int TimeLeft(Answer<Entry?> answer, bool json) => Print(answer, json, entry =>
        {
            if (entry is null)
                return Answered(json, ExitCodes.No, "absent");
            if (entry.ExpiresAt is not { } time)
                return Answered(json, ExitCodes.Done, "never", ("seconds", null));
            var seconds = Math.Round((time - DateTimeOffset.UtcNow).TotalSeconds, 3);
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
                    (byte[])[.. "not swapped; there is "u8, .. swap.Current is { } current ? current.Value.Span : "nothing"u8],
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

    public static int Failure(string status, string message, bool json, int code)
    {
        try
        {
            if (json)
                Console.WriteLine(new JsonObject { ["status"] = status, ["message"] = message }.ToJsonString(Readable));
            else
                Console.Error.WriteLine($"{status}: {message}");
        }
        catch (IOException)
        {
            // The code says it too.
        }
        return code;
    }

    /// <summary>Says on the error stream why the program ends.</summary>
    public static void Error(string message)
    {
        try
        {
            Console.Error.WriteLine($"firecloud: {message}");
        }
        catch (IOException)
        {
            // The code says it too.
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

    private static int Old(Replaced old, bool json, int code)
    {
        var shown = old.OldKnown
            ? old.Old ?? "(absent)"u8.ToArray()
            : "(done; the value before is not known any more)"u8.ToArray();
        return Answered(json, code, shown, Field("old", old.Old), ("oldKnown", old.OldKnown), ("version", $"{old.Version}"));
    }

    private static int Print<T>(Answer<T> answer, bool json, Func<T, int> done) =>
        answer switch
        {
            Done<T> result => done(result.Value),
            Refused<T> refused => Failure("refused", refused.Message, json, ExitCodes.Refused),
            Unknown<T> unknown => Failure("unknown", unknown.Message, json, ExitCodes.Unknown),
            _ => throw new InvalidOperationException("There are three kinds of answer."),
        };
}
