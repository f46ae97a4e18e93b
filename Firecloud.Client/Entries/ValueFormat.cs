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
    /// Returns the bytes to display for a value. A string is unchanged, and a small collection is formatted as JSON. A B-tree
    /// collection shows only its type and count, deliberately not as JSON, so that a parser cannot mistake them for the elements.
    /// </summary>
    public static ReadOnlyMemory<byte> ToDisplayBytes(ReadOnlyMemory<byte> value, ValueKind kind) =>
        kind == ValueKind.String ? value
        : ValueKinds.IsTree(kind)
            ? Encoding.ASCII.GetBytes($"({ValueKinds.GetName(kind)}, count {TreeRoot.GetCount(value.Span)})")
        : ToDisplayBytes(kind, Decode(value.Span, kind));

    /// <summary>Returns elements as a JSON array or object. Bytes that are not valid UTF-8 are replaced with U+FFFD.</summary>
    public static ReadOnlyMemory<byte> ToDisplayBytes(ValueKind type, IReadOnlyList<CollectionMember> elements) =>
        ToJson(type, elements, isText: true);

    /// <summary>
    /// Returns the JSON properties that represent a value: "value" or "valueBase64" for a string, and the output of
    /// <see cref="WriteElements"/> for a small collection. Both forms are lossless and can be imported. A B-tree collection has
    /// only "type" and "count".
    /// </summary>
    public static (string Name, JsonNode? Value)[] ToJsonProperties(ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (ValueKinds.IsTree(kind))
            return [("type", ValueKinds.GetName(kind)), ("count", TreeRoot.GetCount(value))];
        if (kind != ValueKind.String)
            return ToJsonProperties(kind, Decode(value, kind));
        var isText = Utf8.IsValid(value);
        return [(isText ? "value" : "valueBase64", Encode(value, isText))];
    }

    /// <summary>Returns the JSON properties that <see cref="WriteElements"/> writes for the given elements.</summary>
    public static (string Name, JsonNode? Value)[] ToJsonProperties(ValueKind type, IReadOnlyList<CollectionMember> elements)
    {
        var isText = HasOnlyText(type, elements);
        var content = JsonNode.Parse(ToJson(type, elements, isText).Span);
        return [("type", ValueKinds.GetName(type)), (GetContentName(type, isText), content)];
    }

    /// <summary>
    /// Writes some or all elements of a collection to the current JSON object. The properties are "type" and one of "fields",
    /// "members", "scores" and, for a list, "elements". That name ends in "Base64" unless all bytes are valid UTF-8. A stream has
    /// "entries" (see <see cref="StreamJson"/>).
    /// </summary>
    /// <param name="json">The writer.</param>
    /// <param name="type">The result of <see cref="ValueKinds.ToType"/> for the collection.</param>
    /// <param name="elements">The elements.</param>
    public static void WriteElements(Utf8JsonWriter json, ValueKind type, IReadOnlyList<CollectionMember> elements)
    {
        var isText = HasOnlyText(type, elements);
        json.WriteString("type", ValueKinds.GetName(type));
        json.WritePropertyName(GetContentName(type, isText));
        WriteContent(json, type, elements, isText);
    }

    /// <summary>Writes the JSON properties of a value to the current JSON object.</summary>
    public static void WriteJsonProperties(Utf8JsonWriter json, ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind != ValueKind.String && !ValueKinds.IsTree(kind))
        {
            WriteElements(json, kind, Decode(value, kind));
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

    /// <summary>Writes a property as text, or with the suffix "Base64" if the bytes are not valid UTF-8.</summary>
    public static void WriteBytes(Utf8JsonWriter json, string name, byte[] bytes)
    {
        if (Utf8.IsValid(bytes))
            json.WriteString(name, bytes);
        else
            json.WriteBase64String(name + "Base64", bytes);
    }

    private static CollectionMember[] Decode(ReadOnlySpan<byte> value, ValueKind kind) =>
        CollectionValue.Decode(value.ToArray(), kind);

    private static bool HasOnlyText(ValueKind type, IReadOnlyList<CollectionMember> elements) =>
        type == ValueKind.Stream
        || elements.All(element => Utf8.IsValid(element.Name) && (type != ValueKind.Hash || Utf8.IsValid(element.Value)));

    private static string GetContentName(ValueKind type, bool isText) =>
        type switch
        {
            ValueKind.Hash => "fields",
            ValueKind.Set => "members",
            ValueKind.List => "elements",
            ValueKind.Stream => "entries",
            _ => "scores",
        } + (isText ? "" : "Base64");

    private static ReadOnlyMemory<byte> ToJson(ValueKind type, IReadOnlyList<CollectionMember> elements, bool isText)
    {
        var output = new ArrayBufferWriter<byte>();
        using (var json = new Utf8JsonWriter(output, WriterOptions))
            WriteContent(json, type, elements, isText);
        return output.WrittenMemory;
    }

    // Infinite sorted-set scores are written as strings, because JSON numbers cannot represent infinity.
    private static void WriteContent(Utf8JsonWriter json, ValueKind type, IReadOnlyList<CollectionMember> elements, bool isText)
    {
        if (type == ValueKind.Stream)
        {
            StreamJson.Write(json, elements);
            return;
        }
        if (type is ValueKind.Set or ValueKind.List)
        {
            json.WriteStartArray();
            foreach (var element in elements)
                json.WriteStringValue(Encode(element.Name, isText));
            json.WriteEndArray();
            return;
        }
        json.WriteStartObject();
        foreach (var element in elements)
        {
            json.WritePropertyName(Encode(element.Name, isText));
            if (type == ValueKind.Hash)
                json.WriteStringValue(Encode(element.Value, isText));
            else if (double.IsFinite(element.Score))
                json.WriteNumberValue(element.Score);
            else
                json.WriteStringValue(element.Score > 0 ? "inf" : "-inf");
        }
        json.WriteEndObject();
    }

    internal static string Encode(ReadOnlySpan<byte> bytes, bool isText) =>
        isText ? Encoding.UTF8.GetString(bytes) : Convert.ToBase64String(bytes);
}
