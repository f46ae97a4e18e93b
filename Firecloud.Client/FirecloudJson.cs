using System.Diagnostics.CodeAnalysis;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace Firecloud.Client;

/// <summary>A value that was deserialized from JSON, together with its version.</summary>
/// <typeparam name="T">The type to which the JSON was deserialized.</typeparam>
/// <param name="Value">The deserialized value.</param>
/// <param name="Version">The version of the value, which increases with every write to the key.</param>
public sealed record JsonEntry<T>(T Value, EntryVersion Version)
{
    /// <inheritdoc cref="Entry.ExpiresAt"/>
    public DateTimeOffset? ExpiresAt { get; init; }
}

/// <summary>
/// Provides extension methods that store values as JSON. Each method has an overload that takes source-generated type metadata,
/// for applications that are trimmed or compiled ahead of time.
/// </summary>
/// <example>
/// <code>
/// await store.PutJsonAsync("order:1", new Order("new", 3));
/// await store.UpdateJsonAsync&lt;Order&gt;("order:1", order => order! with { State = "paid" });
/// </code>
/// </example>
public static class FirecloudJson
{
    private const string UsesReflection = "This overload uses reflection. Use the overload that takes a JsonTypeInfo instead.";

    /// <summary>Reads a key and deserializes its value from JSON.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The deserialized value and its version, or null if the key does not exist.</returns>
    /// <exception cref="JsonException">The stored value is not valid JSON for the type.</exception>
    /// <inheritdoc cref="IFirecloudClient.GetAsync" path="/exception"/>
    public static async Task<JsonEntry<T>?> GetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        JsonTypeInfo<T> type,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(type);
        return Deserialize(await client.GetAsync(key, cancellationToken).ConfigureAwait(false), type);
    }

    /// <summary>Reads a key and deserializes its value from JSON.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="options">The serializer options, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The deserialized value and its version, or null if the key does not exist.</returns>
    /// <exception cref="JsonException">The stored value is not valid JSON for the type.</exception>
    /// <inheritdoc cref="IFirecloudClient.GetAsync" path="/exception"/>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>?> GetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        JsonSerializerOptions? options = null,
        CancellationToken cancellationToken = default
    ) => client.GetJsonAsync(key, GetTypeInfo<T>(options), cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The version of the new value.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        JsonTypeInfo<T> type,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => client.PutAsync(key, JsonSerializer.SerializeToUtf8Bytes(value, type), expiry, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <param name="options">The serializer options, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The version of the new value.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        Expiry expiry = default,
        JsonSerializerOptions? options = null,
        CancellationToken cancellationToken = default
    ) => client.PutJsonAsync(key, value, GetTypeInfo<T>(options), expiry, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="expected">
    /// The version that the key must have, or <see cref="EntryVersion.None"/> if the key must not exist.
    /// </param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The result of the comparison. A failed comparison does not throw.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        JsonTypeInfo<T> type,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => client.CompareAndSetAsync(key, expected, JsonSerializer.SerializeToUtf8Bytes(value, type), expiry, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="expected">
    /// The version that the key must have, or <see cref="EntryVersion.None"/> if the key must not exist.
    /// </param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="options">The serializer options, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The result of the comparison. A failed comparison does not throw.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        Expiry expiry = default,
        JsonSerializerOptions? options = null,
        CancellationToken cancellationToken = default
    ) => client.CompareAndSetJsonAsync(key, expected, value, GetTypeInfo<T>(options), expiry, cancellationToken);

    /// <summary>
    /// Atomically replaces a JSON value with the result of a function. To delete the key or to skip the write, use
    /// <see cref="IFirecloudClient.UpdateAsync"/>.
    /// </summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="update">
    /// A function without side effects that receives the current value, or the default value of the type if the key does not
    /// exist, and returns the new value. The function may be called several times.
    /// </param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The new value and its version.</returns>
    /// <exception cref="JsonException">The stored value is not valid JSON for the type.</exception>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public static async Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        JsonTypeInfo<T> type,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(update);
        ArgumentNullException.ThrowIfNull(type);
        return Deserialize(await client.UpdateAsync(key, Apply, cancellationToken).ConfigureAwait(false), type)!;

        EntryChange Apply(Entry? entry) =>
            update(Deserialize(entry, type) is { } current ? current.Value : default) is { } value
                ? EntryChange.Set(JsonSerializer.SerializeToUtf8Bytes(value, type), expiry)
                : throw new InvalidOperationException(
                    "The update function returned null. Nothing was written. To delete the key, use UpdateAsync and EntryChange.Delete."
                );
    }

    /// <summary>
    /// Atomically replaces a JSON value with the result of a function. To delete the key or to skip the write, use
    /// <see cref="IFirecloudClient.UpdateAsync"/>.
    /// </summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="update">
    /// A function without side effects that receives the current value, or the default value of the type if the key does not
    /// exist, and returns the new value. The function may be called several times.
    /// </param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="options">The serializer options, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The new value and its version.</returns>
    /// <exception cref="JsonException">The stored value is not valid JSON for the type.</exception>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        Expiry expiry = default,
        JsonSerializerOptions? options = null,
        CancellationToken cancellationToken = default
    ) => client.UpdateJsonAsync(key, update, GetTypeInfo<T>(options), expiry, cancellationToken);

    private static JsonEntry<T>? Deserialize<T>(Entry? entry, JsonTypeInfo<T> type) =>
        entry is null ? null
        : entry.Type != EntryType.String
            ? throw new FirecloudRefusedException(
                RefusalReason.WrongType,
                $"The key has the type {entry.Type} instead of a JSON string. Read it with GetAsync."
            )
        : new JsonEntry<T>(JsonSerializer.Deserialize(entry.Value.Span, type)!, entry.Version) { ExpiresAt = entry.ExpiresAt };

    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    private static JsonTypeInfo<T> GetTypeInfo<T>(JsonSerializerOptions? options)
    {
        options ??= JsonSerializerOptions.Default;
        options.MakeReadOnly(populateMissingResolver: true);
        return (JsonTypeInfo<T>)options.GetTypeInfo(typeof(T));
    }
}
