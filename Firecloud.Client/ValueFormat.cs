using System.Buffers;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Unicode;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Formats a value of any type for the command line, the HTTP API and exports.</summary>
internal static class ValueFormat
{
    private const int TextSegmentBytes = 4 << 10;

    private static readonly JsonWriterOptions WriterOptions = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>
    /// Returns the bytes to display for a value. A string is returned unchanged. A hash is returned as a JSON object, in which
    /// bytes that are not valid UTF-8 are replaced with U+FFFD.
    /// </summary>
    public static ReadOnlyMemory<byte> ToDisplayBytes(ReadOnlyMemory<byte> value, ValueKind kind)
    {
        if (kind == ValueKind.String)
            return value;
        var output = new ArrayBufferWriter<byte>();
        using (var json = new Utf8JsonWriter(output, WriterOptions))
        {
            json.WriteStartObject();
            for (var fields = new HashFields(value.Span); fields.MoveNext(); )
                json.WriteString(Encoding.UTF8.GetString(fields.Name), Encoding.UTF8.GetString(fields.Value));
            json.WriteEndObject();
        }
        return output.WrittenMemory;
    }

    /// <summary>
    /// Returns the JSON properties that represent a value exactly, in the form that an import reads. A string has "value" or
    /// "valueBase64". A hash has "type", and either "fields" or "fieldsBase64".
    /// </summary>
    public static (string Name, JsonNode? Value)[] ToJsonProperties(ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind == ValueKind.Hash)
            return [("type", "hash"), CreateFieldsProperty(value)];
        var isText = Utf8.IsValid(value);
        (string, JsonNode?) property = (isText ? "value" : "valueBase64", Encode(value, isText));
        // Without the type, an import would take this string for a hash from an old export.
        return LegacyHash.Matches(value) ? [("type", "string"), property] : [property];
    }

    /// <summary>Writes the properties of <see cref="ToJsonProperties"/> to the current JSON object.</summary>
    public static void WriteJsonProperties(Utf8JsonWriter json, ReadOnlySpan<byte> value, ValueKind kind)
    {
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
    private static (string Name, JsonNode? Value) CreateFieldsProperty(ReadOnlySpan<byte> hash)
    {
        var isText = true;
        for (var fields = new HashFields(hash); isText && fields.MoveNext(); )
            isText = Utf8.IsValid(fields.Name) && Utf8.IsValid(fields.Value);
        var json = new JsonObject();
        for (var fields = new HashFields(hash); fields.MoveNext(); )
            json[Encode(fields.Name, isText)] = Encode(fields.Value, isText);
        return (isText ? "fields" : "fieldsBase64", json);
    }

    private static string Encode(ReadOnlySpan<byte> bytes, bool isText) =>
        isText ? Encoding.UTF8.GetString(bytes) : Convert.ToBase64String(bytes);
}
