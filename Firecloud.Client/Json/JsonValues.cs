using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client.Json;

/// <summary>Converts values to and from JSON, with the defaults of ASP.NET Core.</summary>
internal static class JsonValues
{
    public const string UsesReflection = "This overload uses reflection. Use the overload that takes a JsonTypeInfo instead.";

    private static readonly ConditionalWeakTable<JsonSerializerOptions, JsonSerializerOptions> AdaptedOptions = [];

    public static byte[] Serialize<T>(T value, JsonTypeInfo<T> type) =>
        FindMistake(value) is { } mistake
            ? throw new ArgumentException($"{mistake} Nothing was written.", nameof(value))
            : JsonSerializer.SerializeToUtf8Bytes(value, Adapt(type));

    public static JsonEntry<T>? Deserialize<T>(Entry? entry, JsonTypeInfo<T> type) =>
        entry is null ? null
        : entry.Type != EntryType.String
            ? throw new FirecloudRefusedException(
                RefusalReason.WrongType,
                $"The key has the type {entry.Type} instead of a JSON string. Read it with GetAsync."
            )
        : new JsonEntry<T>(JsonSerializer.Deserialize(entry.Value.Span, Adapt(type))!, entry.Version)
        {
            ExpiresAt = entry.ExpiresAt,
        };

    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static JsonTypeInfo<T> GetTypeInfo<T>(JsonSerializerOptions? options)
    {
        options ??= JsonSerializerOptions.Web;
        options.MakeReadOnly(populateMissingResolver: true);
        return (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T));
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

    // Metadata that the application has built by hand cannot be resolved again, so it is used as it is.
    private static JsonTypeInfo<T> Adapt<T>(JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        return type.Options.IsReadOnly && type.Options.TryGetTypeInfo(typeof(T), out var resolved) && resolved == type
            ? (JsonTypeInfo<T>)AdaptedOptions.GetValue(type.Options, AdaptOptions).GetTypeInfo(typeof(T))
            : type;
    }

    private static JsonSerializerOptions AdaptOptions(JsonSerializerOptions options)
    {
        var adapted = new JsonSerializerOptions(options)
        {
            TypeInfoResolver = options.TypeInfoResolver!.WithAddedModifier(JsonContracts.PreventDataLoss),
        };
        // A generated context that does not configure names would ignore every property that the reflection overloads write.
        if (
            options
                is {
                    PropertyNamingPolicy: null,
                    PropertyNameCaseInsensitive: false,
                    TypeInfoResolver: JsonSerializerContext context
                }
            && context.Options == options
        )
        {
            adapted.PropertyNamingPolicy = JsonNamingPolicy.CamelCase;
            adapted.PropertyNameCaseInsensitive = true;
            adapted.NumberHandling |= JsonNumberHandling.AllowReadingFromString;
        }
        adapted.MakeReadOnly(); // Only read-only options cache their metadata.
        return adapted;
    }
}
