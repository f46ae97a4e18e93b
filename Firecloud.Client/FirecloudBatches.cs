using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// Provides extension methods that read, write or delete multiple keys. The requests are sent together for efficiency, but a
/// batch is not atomic. Each key is an independent operation with its own result, and other clients may observe some writes of a
/// batch before the rest.
/// </summary>
public static class FirecloudBatches
{
    private const int MaxBatchSize = 4096; // A quarter of the client's limit on in-flight requests.

    /// <summary>Reads multiple keys. Each key is read independently, so the results are not a snapshot.</summary>
    /// <param name="client">The client that executes the operations.</param>
    /// <param name="keys">The keys to read. Duplicate keys are allowed.</param>
    /// <param name="timeout">
    /// The timeout for each key, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the operations that have not completed yet.</param>
    /// <returns>One result per key, in the order of the input. The value of a result is null if the key does not exist.</returns>
    public static Task<IReadOnlyList<FirecloudResult<Entry?>>> GetManyAsync(
        this FirecloudClient client,
        IEnumerable<StoreKey> keys,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => RunAsync(client, keys.Select(k => (k, ClientOperations.Get)), ResultConverter.CreateEntry, timeout, cancellationToken);

    /// <summary>Sets the values of multiple keys. The writes are not atomic as a group.</summary>
    /// <param name="client">The client that executes the operations.</param>
    /// <param name="entries">
    /// The keys and values to write. The arrays are not copied, so do not modify them until the task completes.
    /// </param>
    /// <param name="expires">The expiration of the values. By default, the values never expire.</param>
    /// <param name="timeout">
    /// The timeout for each key, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the operations that have not completed yet.</param>
    /// <returns>
    /// One result per key, in the order of the input. A successful result contains the version of the new value.
    /// </returns>
    public static Task<IReadOnlyList<FirecloudResult<RecordVersion>>> PutManyAsync(
        this FirecloudClient client,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) =>
        RunAsync(
            client,
            entries.Select(e => (e.Key, ClientOperations.CreatePut(e.Value, expires))),
            r => r.Version,
            timeout,
            cancellationToken
        );

    /// <summary>
    /// Deletes multiple keys. Deleting a key that does not exist succeeds. The deletes are not atomic as a group.
    /// </summary>
    /// <param name="client">The client that executes the operations.</param>
    /// <param name="keys">The keys to delete.</param>
    /// <param name="timeout">
    /// The timeout for each key, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the operations that have not completed yet.</param>
    /// <returns>One result per key, in the order of the input.</returns>
    public static Task<IReadOnlyList<FirecloudResult<bool>>> DeleteManyAsync(
        this FirecloudClient client,
        IEnumerable<StoreKey> keys,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => RunAsync(client, keys.Select(k => (k, Operation.Delete())), _ => true, timeout, cancellationToken);

    private static async Task<IReadOnlyList<FirecloudResult<T>>> RunAsync<T>(
        FirecloudClient client,
        IEnumerable<(StoreKey, Operation)> operations,
        Func<OperationResult, T> getValue,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        var allResults = new List<FirecloudResult<T>>();
        foreach (var chunk in operations.Chunk(MaxBatchSize))
        {
            var results = await client.RunAsync(chunk, timeout, cancellationToken).ConfigureAwait(false);
            allResults.AddRange(results.Select(r => ResultConverter.ToResult(r, getValue)));
        }
        return allResults;
    }
}
