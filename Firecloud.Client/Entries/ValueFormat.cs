using System.Buffers;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Unicode;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Entries;

/// <summary>Formats a value of any type for the command line, the HTTP API and exports.</summary>
internal static class ValueFormat
{
    private const int TextSegmentBytes = 4 << 10;

    private static readonly JsonWriterOptions WriterOptions = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>
    /// Returns the bytes to display for a value. A string is returned unchanged. Any other value is returned as JSON, in which
    /// bytes that are not valid UTF-8 are replaced with U+FFFD.
    /// </summary>
    public static ReadOnlyMemory<byte> ToDisplayBytes(ReadOnlyMemory<byte> value, ValueKind kind) =>
        kind == ValueKind.String ? value : ToJson(value.Span, kind, isText: true);

    /// <summary>
    /// Returns the JSON properties that represent a value exactly, in the form that an import reads. A string has "value" or
    /// "valueBase64". Any other value has "type" and the property that <see cref="GetContentName"/> names.
    /// </summary>
    public static (string Name, JsonNode? Value)[] ToJsonProperties(ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind != ValueKind.String)
        {
            var hasOnlyText = HasOnlyText(value, kind);
            var content = JsonNode.Parse(ToJson(value, kind, hasOnlyText).Span);
            return [("type", ValueKinds.GetName(kind)), (GetContentName(kind, hasOnlyText), content)];
        }
        var isText = Utf8.IsValid(value);
        (string, JsonNode?) property = (isText ? "value" : "valueBase64", Encode(value, isText));
        // Without the type, an import would take this string for a hash from an old export.
        return LegacyHash.Matches(value) ? [("type", "string"), property] : [property];
    }

    /// <summary>Writes the properties of <see cref="ToJsonProperties"/> to the current JSON object.</summary>
    public static void WriteJsonProperties(Utf8JsonWriter json, ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind != ValueKind.String)
        {
            var hasOnlyText = HasOnlyText(value, kind);
            json.WriteString("type", ValueKinds.GetName(kind));
            json.WritePropertyName(GetContentName(kind, hasOnlyText));
            WriteContent(json, value, kind, hasOnlyText);
            return;
        }
        foreach (var (name, node) in ToJsonProperties(value, kind))
        {
            json.WritePropertyName(name);
            node!.WriteTo(json);
        }
    }

    /// <summary>
    /// Writes a property whose value is UTF-8 text. The text is escaped in segments, because the writer would otherwise leave a
    /// buffer of six times its size in each thread's pool.
    /// </summary>
    public static void WriteText(Utf8JsonWriter json, string name, ReadOnlySpan<byte> text)
    {
        json.WritePropertyName(name);
        for (; text.Length > TextSegmentBytes; text = text[TextSegmentBytes..])
        {
            json.WriteStringValueSegment(text[..TextSegmentBytes], isFinalSegment: false);
            json.Flush();
        }
        json.WriteStringValueSegment(text, isFinalSegment: true);
    }

    // If any name or value is not valid UTF-8, all names and values are encoded as Base64.
    private static bool HasOnlyText(ReadOnlySpan<byte> value, ValueKind kind)
    {
        var isText = true;
        for (var fields = new HashFields(value); isText && fields.MoveNext(); )
            isText = Utf8.IsValid(fields.Name) && (kind != ValueKind.Hash || Utf8.IsValid(fields.Value));
        return isText;
    }

    private static string GetContentName(ValueKind kind, bool isText) =>
        kind switch
        {
            ValueKind.Hash => "fields",
            ValueKind.Set => "members",
            _ => "scores",
        } + (isText ? "" : "Base64");

    private static ReadOnlyMemory<byte> ToJson(ReadOnlySpan<byte> value, ValueKind kind, bool isText)
    {
        var output = new ArrayBufferWriter<byte>();
        using (var json = new Utf8JsonWriter(output, WriterOptions))
            WriteContent(json, value, kind, isText);
        return output.WrittenMemory;
    }

    // A set is an array, and a hash or a sorted set is an object. An infinite score is a string, because JSON has no such number.
    private static void WriteContent(Utf8JsonWriter json, ReadOnlySpan<byte> value, ValueKind kind, bool isText)
    {
        if (kind == ValueKind.Set)
        {
            json.WriteStartArray();
            for (var members = new HashFields(value); members.MoveNext(); )
                json.WriteStringValue(Encode(members.Name, isText));
            json.WriteEndArray();
            return;
        }
        json.WriteStartObject();
        for (var fields = new HashFields(value); fields.MoveNext(); )
        {
            json.WritePropertyName(Encode(fields.Name, isText));
            if (kind == ValueKind.Hash)
                json.WriteStringValue(Encode(fields.Value, isText));
            else if (CollectionValue.ReadScore(fields.Value) is var score && double.IsFinite(score))
                json.WriteNumberValue(score);
            else
                json.WriteStringValue(score > 0 ? "inf" : "-inf");
        }
        json.WriteEndObject();
    }

    private static string Encode(ReadOnlySpan<byte> bytes, bool isText) =>
        isText ? Encoding.UTF8.GetString(bytes) : Convert.ToBase64String(bytes);
}
