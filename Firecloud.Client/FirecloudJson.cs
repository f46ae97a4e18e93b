using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>A value that was deserialized from JSON, together with its version.</summary>
/// <typeparam name="T">The type to which the JSON was deserialized.</typeparam>
/// <param name="Value">The deserialized value.</param>
/// <param name="Version">The version of the value, which increases with every write to the key.</param>
public sealed record JsonEntry<T>(T Value, RecordVersion Version);

/// <summary>
/// Provides extension methods that store values as JSON. The methods use type metadata from a <c>JsonSerializerContext</c>
/// instead of reflection, so they are compatible with trimming.
/// </summary>
public static class FirecloudJson
{
    /// <summary>Reads a key and deserializes its value from JSON.</summary>
    /// <typeparam name="T">The type to which the JSON is deserialized.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key to read.</param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled read returns Refused instead of throwing.
    /// </param>
    /// <returns>A result that contains the deserialized value and its version, or null if the key does not exist.</returns>
    /// <exception cref="JsonException">The stored value is not valid JSON for the requested type.</exception>
    public static async ValueTask<FirecloudResult<JsonEntry<T>?>> GetJsonAsync<T>(
        this FirecloudClient client,
        StoreKey key,
        JsonTypeInfo<T> type,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var result = await client.RunAsync(key, ClientOperations.Get, timeout, cancellationToken).ConfigureAwait(false);
        return ResultConverter.ToResult(result, found =>
            found.Value is null ? null : new JsonEntry<T>(JsonSerializer.Deserialize(found.Value, type)!, found.Version)
        );
    }

    /// <summary>Serializes a value to JSON and stores it under a key.</summary>
    /// <typeparam name="T">The type of the value to serialize.</typeparam>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key to write.</param>
    /// <param name="value">The value to serialize and store.</param>
    /// <param name="type">The JSON metadata of the type, for example <c>MyContext.Default.Order</c>.</param>
    /// <param name="expires">The expiration of the value. By default, the value never expires.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    /// <returns>A result that contains the version of the new value.</returns>
    public static ValueTask<FirecloudResult<RecordVersion>> PutJsonAsync<T>(
        this FirecloudClient client,
        StoreKey key,
        T value,
        JsonTypeInfo<T> type,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => client.PutAsync(key, JsonSerializer.SerializeToUtf8Bytes(value, type), expires, timeout, cancellationToken);
}
