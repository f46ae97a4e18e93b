using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client.Json;

/// <summary>Converts values to and from JSON with the caller's contract, or with the web defaults if there is none.</summary>
internal static class JsonValues
{
    public const string UsesReflection = "This overload uses reflection. Use the overload that takes a JsonTypeInfo instead.";

    private static readonly ConditionalWeakTable<JsonSerializerOptions, JsonSerializerOptions> UpdateOptions = [];

    public static byte[] Serialize<T>(T value, JsonTypeInfo<T> type) =>
        FindMistake(value) is { } mistake
            ? throw new ArgumentException($"{mistake} Nothing was written.", nameof(value))
            : JsonSerializer.SerializeToUtf8Bytes(value, type);

    public static JsonEntry<T>? Deserialize<T>(Entry? entry, JsonTypeInfo<T> type) =>
        entry is null ? null
        : entry.Type != EntryType.String
            ? throw new FirecloudRefusedException(
                RefusalReason.WrongType,
                $"The key has the type {entry.Type} instead of a JSON string. Read it with GetAsync."
            )
        : new JsonEntry<T>(JsonSerializer.Deserialize(entry.Value.Span, type)!, entry.Version) { ExpiresAt = entry.ExpiresAt };

    public static KeyValuePair<StoreKey, JsonEntry<T>> Deserialize<T>(KeyValuePair<StoreKey, Entry> row, JsonTypeInfo<T> type) =>
        new(row.Key, Deserialize(row.Value, type)!);

    public static IReadOnlyList<KeyValuePair<StoreKey, JsonEntry<T>>> Deserialize<T>(
        IReadOnlyList<KeyValuePair<StoreKey, Entry>> rows,
        JsonTypeInfo<T> type
    ) => [.. rows.Select(row => Deserialize(row, type))];

    /// <summary>
    /// Deserializes a value for a read-modify-write update. Throws if the stored JSON has a property that the type does not
    /// declare, because the update would drop that property.
    /// </summary>
    public static T? DeserializeForUpdate<T>(Entry? entry, JsonTypeInfo<T> type)
    {
        try
        {
            return Deserialize(entry, RejectUnknownProperties(type)) is { } current ? current.Value : default;
        }
        catch (JsonException e)
        {
            _ = Deserialize(entry, type); // Rethrows any error other than a JSON property that T does not declare.
            throw new NotSupportedException(
                $"The update would drop the stored property {e.Path}, which {typeof(T)} does not declare. Nothing was written. "
                    + "Keep it with [JsonExtensionData], or drop it with "
                    + "[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Skip)].",
                e
            );
        }
    }

    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static JsonTypeInfo<T> GetTypeInfo<T>(JsonSerializerOptions? options)
    {
        options ??= JsonSerializerOptions.Web;
        options.MakeReadOnly(populateMissingResolver: true);
        return options.GetTypeInfo<T>();
    }

    // Detects a task or an entry that was passed in place of the value it wraps. Such a wrapper serializes without an error, but
    // the stored JSON would be read back as an object with default values.
    private static string? FindMistake<T>(T value)
    {
        var definition = typeof(T).IsGenericType ? typeof(T).GetGenericTypeDefinition() : null;
        return value is Task || definition == typeof(ValueTask<>) ? "The value is a task. Await it first."
            : definition == typeof(JsonEntry<>) ? "The value is a JsonEntry. Pass its Value property."
            : value is Entry ? "The value is an Entry. Pass the result of its ReadJson method."
            : null;
    }

    // Hand-built metadata has no resolver that could recreate it with other options, so it is returned unchanged.
    private static JsonTypeInfo<T> RejectUnknownProperties<T>(JsonTypeInfo<T> type) =>
        type.Options.IsReadOnly && type.Options.TryGetTypeInfo(typeof(T), out var resolved) && resolved == type
            ? UpdateOptions.GetOrAdd(type.Options, CreateUpdateOptions).GetTypeInfo<T>()
            : type;

    private static JsonSerializerOptions CreateUpdateOptions(JsonSerializerOptions options)
    {
        var strict = new JsonSerializerOptions(options) { UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow };
        strict.MakeReadOnly(); // Only read-only options cache their metadata.
        return strict;
    }
}
