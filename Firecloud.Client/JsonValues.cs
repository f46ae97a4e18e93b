using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client;

/// <summary>Converts values to and from JSON, with the defaults of ASP.NET Core.</summary>
internal static class JsonValues
{
    public const string UsesReflection = "This overload uses reflection. Use the overload that takes a JsonTypeInfo instead.";

    private static readonly ConditionalWeakTable<JsonSerializerOptions, JsonSerializerOptions> WebOptions = [];

    public static byte[] Serialize<T>(T value, JsonTypeInfo<T> type) =>
        FindMistake(value) is { } mistake
            ? throw new ArgumentException($"{mistake} Nothing was written.", nameof(value))
            : JsonSerializer.SerializeToUtf8Bytes(value, WithWebDefaults(type));

    public static JsonEntry<T>? Deserialize<T>(Entry? entry, JsonTypeInfo<T> type) =>
        entry is null ? null
        : entry.Type != EntryType.String
            ? throw new FirecloudRefusedException(
                RefusalReason.WrongType,
                $"The key has the type {entry.Type} instead of a JSON string. Read it with GetAsync."
            )
        : new JsonEntry<T>(JsonSerializer.Deserialize(entry.Value.Span, WithWebDefaults(type))!, entry.Version)
        {
            ExpiresAt = entry.ExpiresAt,
        };

    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static JsonTypeInfo<T> GetTypeInfo<T>(JsonSerializerOptions? options)
    {
        options ??= JsonSerializerOptions.Web;
        options.MakeReadOnly(populateMissingResolver: true);
        var type = (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T));
        return
            type is { Kind: JsonTypeInfoKind.Object, Properties.Count: 0, PolymorphismOptions: null }
            && typeof(T).GetFields().Any(member => !member.IsStatic)
            ? throw new NotSupportedException(
                $"{typeof(T)} has only fields, which JSON ignores, so its data would be lost. Use a type with properties, "
                    + "such as a record, or pass options that set IncludeFields."
            )
            : type;
    }

    // These wrappers serialize without an error, but the stored JSON would be read back as an object with default values.
    private static string? FindMistake<T>(T value)
    {
        var definition = typeof(T).IsGenericType ? typeof(T).GetGenericTypeDefinition() : null;
        return value is Task || definition == typeof(ValueTask<>) ? "The value is a task. Await it first."
            : definition == typeof(JsonEntry<>) ? "The value is a JsonEntry. Pass its Value property."
            : value is Entry ? "The value is an Entry. Pass the result of its ReadJson method."
            : null;
    }

    // A generated context that does not configure names would ignore every property that the reflection overloads have written.
    private static JsonTypeInfo<T> WithWebDefaults<T>(JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        return
            type.Options
                is {
                    PropertyNamingPolicy: null,
                    PropertyNameCaseInsensitive: false,
                    TypeInfoResolver: JsonSerializerContext context
                }
            && context.Options == type.Options
            ? (JsonTypeInfo<T>)WebOptions.GetValue(type.Options, CreateWebOptions).GetTypeInfo(typeof(T))
            : type;
    }

    private static JsonSerializerOptions CreateWebOptions(JsonSerializerOptions options)
    {
        var web = new JsonSerializerOptions(options)
        {
            PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
            PropertyNameCaseInsensitive = true,
            NumberHandling = options.NumberHandling | JsonNumberHandling.AllowReadingFromString,
        };
        web.MakeReadOnly(); // Only read-only options cache their metadata.
        return web;
    }
}
