using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using static Firecloud.Client.Json.JsonValues;

namespace Firecloud.Client;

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
    /// <param name="options">The serializer options, or null to use the web defaults.</param>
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
    ) => client.PutAsync(key, Serialize(value, type), expiry, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <param name="options">The serializer options, or null to use the web defaults.</param>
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
    ) => client.CompareAndSetAsync(key, expected, Serialize(value, type), expiry, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    /// <typeparam name="T">The type of the value.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="expected">
    /// The version that the key must have, or <see cref="EntryVersion.None"/> if the key must not exist.
    /// </param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="options">The serializer options, or null to use the web defaults.</param>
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

        EntryChange Apply(Entry? entry)
        {
            var value = update(DeserializeForUpdate(entry, type))
                ?? throw new InvalidOperationException(
                    "The update function returned null. Nothing was written. To delete the key, use UpdateAsync and EntryChange.Delete."
                );
            var json = Serialize(value, type);
            // If the value cannot be read back, fail before the write instead of after it.
            _ = Deserialize(new Entry(json, EntryVersion.None), type);
            return EntryChange.Set(json, expiry);
        }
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
    /// <param name="options">The serializer options, or null to use the web defaults.</param>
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

    /// <summary>Reads a key and deserializes its value from JSON, or returns null if the key does not exist.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>?> GetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        CancellationToken cancellationToken
    ) => client.GetJsonAsync(key, GetTypeInfo<T>(null), cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        CancellationToken cancellationToken
    ) => client.PutJsonAsync(key, value, default(Expiry), null, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        Expiry expiry,
        CancellationToken cancellationToken
    ) => client.PutJsonAsync(key, value, expiry, null, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        JsonTypeInfo<T> type,
        CancellationToken cancellationToken
    ) => client.PutJsonAsync(key, value, type, default, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    [OverloadResolutionPriority(1)]
    public static Task<EntryVersion> PutJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        T value,
        JsonSerializerOptions? options,
        CancellationToken cancellationToken = default
    ) => client.PutJsonAsync(key, value, GetTypeInfo<T>(options), default, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        CancellationToken cancellationToken
    ) => client.CompareAndSetJsonAsync(key, expected, value, default(Expiry), null, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        Expiry expiry,
        CancellationToken cancellationToken
    ) => client.CompareAndSetJsonAsync(key, expected, value, expiry, null, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        JsonTypeInfo<T> type,
        CancellationToken cancellationToken
    ) => client.CompareAndSetJsonAsync(key, expected, value, type, default, cancellationToken);

    /// <summary>Serializes a value to JSON and stores it if the key has the expected version.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    [OverloadResolutionPriority(1)]
    public static Task<CompareAndSetResult> CompareAndSetJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        T value,
        JsonSerializerOptions? options,
        CancellationToken cancellationToken = default
    ) => client.CompareAndSetJsonAsync(key, expected, value, GetTypeInfo<T>(options), default, cancellationToken);

    /// <summary>Atomically replaces a JSON value with the result of a function.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        CancellationToken cancellationToken
    ) => client.UpdateJsonAsync(key, update, default(Expiry), null, cancellationToken);

    /// <summary>Atomically replaces a JSON value with the result of a function.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        Expiry expiry,
        CancellationToken cancellationToken
    ) => client.UpdateJsonAsync(key, update, expiry, null, cancellationToken);

    /// <summary>Atomically replaces a JSON value with the result of a function.</summary>
    public static Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        JsonTypeInfo<T> type,
        CancellationToken cancellationToken
    ) => client.UpdateJsonAsync(key, update, type, default, cancellationToken);

    /// <summary>Atomically replaces a JSON value with the result of a function.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    [OverloadResolutionPriority(1)]
    public static Task<JsonEntry<T>> UpdateJsonAsync<T>(
        this IFirecloudClient client,
        StoreKey key,
        Func<T?, T> update,
        JsonSerializerOptions? options,
        CancellationToken cancellationToken = default
    ) => client.UpdateJsonAsync(key, update, GetTypeInfo<T>(options), default, cancellationToken);

    /// <summary>Reads a key in a transaction and deserializes its value, or returns null if the key does not exist.</summary>
    public static async Task<JsonEntry<T>?> GetJsonAsync<T>(this ITransaction transaction, StoreKey key, JsonTypeInfo<T> type) =>
        Deserialize(await transaction.GetAsync(key).ConfigureAwait(false), type);

    /// <summary>Reads a key in a transaction and deserializes its value, or returns null if the key does not exist.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static Task<JsonEntry<T>?> GetJsonAsync<T>(
        this ITransaction transaction,
        StoreKey key,
        JsonSerializerOptions? options = null
    ) => transaction.GetJsonAsync(key, GetTypeInfo<T>(options));

    /// <summary>Serializes a value to JSON, and stores it when the transaction commits.</summary>
    public static void PutJson<T>(
        this ITransaction transaction,
        StoreKey key,
        T value,
        JsonTypeInfo<T> type,
        Expiry expiry = default
    ) => transaction.Put(key, Serialize(value, type), expiry);

    /// <summary>Serializes a value to JSON, and stores it when the transaction commits.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static void PutJson<T>(
        this ITransaction transaction,
        StoreKey key,
        T value,
        Expiry expiry = default,
        JsonSerializerOptions? options = null
    ) => transaction.PutJson(key, value, GetTypeInfo<T>(options), expiry);

    /// <summary>Returns a view of a client whose values are JSON of one type.</summary>
    public static TypedClient<T> As<T>(this IFirecloudClient client, JsonTypeInfo<T> type) => new(client, type);

    /// <summary>Returns a view of a client whose values are JSON of one type. The default options are the web defaults.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static TypedClient<T> As<T>(this IFirecloudClient client, JsonSerializerOptions? options = null) =>
        client.As(GetTypeInfo<T>(options));

    /// <summary>Deserializes the value of an entry, for example from a batch, a scan or a watch.</summary>
    public static T ReadJson<T>(this Entry entry, JsonTypeInfo<T> type) =>
        Deserialize(entry ?? throw new ArgumentNullException(nameof(entry)), type)!.Value;

    /// <summary>Deserializes the value of an entry, for example from a batch, a scan or a watch.</summary>
    [RequiresUnreferencedCode(UsesReflection), RequiresDynamicCode(UsesReflection)]
    public static T ReadJson<T>(this Entry entry, JsonSerializerOptions? options = null) =>
        entry.ReadJson(GetTypeInfo<T>(options));
}
