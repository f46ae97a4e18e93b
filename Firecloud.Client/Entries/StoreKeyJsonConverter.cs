using System.ComponentModel;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Unicode;

namespace Firecloud.Client;

/// <summary>Converts a <see cref="StoreKey"/> to and from a JSON string. Source-generated serializers use this class.</summary>
[EditorBrowsable(EditorBrowsableState.Never)]
public sealed class StoreKeyJsonConverter : JsonConverter<StoreKey>
{
    /// <inheritdoc/>
    public override StoreKey Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        reader.GetString() ?? throw new JsonException();

    /// <inheritdoc/>
    public override void Write(Utf8JsonWriter writer, StoreKey value, JsonSerializerOptions options) =>
        writer.WriteStringValue(JsonText.RequireUtf8(value.Bytes));

    /// <inheritdoc/>
    public override StoreKey ReadAsPropertyName(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        reader.GetString() ?? throw new JsonException();

    /// <inheritdoc/>
    public override void WriteAsPropertyName(Utf8JsonWriter writer, StoreKey value, JsonSerializerOptions options) =>
        writer.WritePropertyName(JsonText.RequireUtf8(value.Bytes));
}

/// <summary>Converts a <see cref="StoreValue"/> to and from a JSON string. Source-generated serializers use this class.</summary>
[EditorBrowsable(EditorBrowsableState.Never)]
public sealed class StoreValueJsonConverter : JsonConverter<StoreValue>
{
    /// <inheritdoc/>
    public override StoreValue Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        reader.GetString() ?? throw new JsonException();

    /// <inheritdoc/>
    public override void Write(Utf8JsonWriter writer, StoreValue value, JsonSerializerOptions options) =>
        writer.WriteStringValue(JsonText.RequireUtf8(value.Bytes));
}

file static class JsonText
{
    // Utf8JsonWriter would silently replace invalid UTF-8, so different keys could serialize to the same string.
    public static ReadOnlySpan<byte> RequireUtf8(ReadOnlySpan<byte> bytes) =>
        Utf8.IsValid(bytes)
            ? bytes
            : throw new JsonException("The key or value is not UTF-8 text. Serialize its Bytes property instead.");
}
