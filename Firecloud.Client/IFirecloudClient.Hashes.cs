namespace Firecloud.Client;

public partial interface IFirecloudClient
{
    /// <summary>Reads one field of a hash. A hash is a key whose value consists of named fields, as in Redis.</summary>
    /// <param name="key">The key of the hash.</param>
    /// <param name="field">The name of the field.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The value of the field, or null if the key or the field does not exist.</returns>
    /// <exception cref="ArgumentException">An argument is null, or the key is empty.</exception>
    /// <exception cref="FirecloudRefusedException">The key could not be read, or its value is not a hash.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled.</exception>
    Task<StoreValue?> HashGetAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default);

    /// <summary>Atomically reads all fields of a hash.</summary>
    /// <returns>The fields by name. The dictionary is empty if the key does not exist.</returns>
    /// <inheritdoc cref="HashGetAsync" path="/param|/exception"/>
    Task<IReadOnlyDictionary<StoreKey, StoreValue>> HashGetAllAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Sets one field of a hash, and creates the hash if necessary. The key keeps its expiration.</summary>
    /// <remarks>All fields of a hash together must fit into the cluster's value size limit.</remarks>
    /// <param name="key">The key of the hash.</param>
    /// <param name="field">The name of the field.</param>
    /// <param name="value">The new value of the field.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>True if the field was added; false if an existing field was replaced.</returns>
    /// <exception cref="ArgumentException">An argument is null or an empty collection, or the key is empty.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// The write was not applied, for example because the key's value is not a hash.
    /// </exception>
    /// <exception cref="FirecloudOutcomeUnknownException">The write may have been applied, or may still be applied.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled, and the write was not applied.</exception>
    /// <example><code>await store.HashSetAsync("user:42", "name", "Ada");</code></example>
    Task<bool> HashSetAsync(StoreKey key, StoreKey field, StoreValue value, CancellationToken cancellationToken = default);

    /// <summary>Atomically sets several fields of a hash. Other fields and the expiration are unchanged.</summary>
    /// <param name="key">The key of the hash.</param>
    /// <param name="fields">One or more fields. If a name occurs more than once, the last value is stored.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The number of fields that were added.</returns>
    /// <inheritdoc cref="HashSetAsync(StoreKey, StoreKey, StoreValue, CancellationToken)" path="/exception"/>
    Task<int> HashSetAsync(
        StoreKey key,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> fields,
        CancellationToken cancellationToken = default
    );

    /// <summary>Removes one field of a hash. Removing the last field deletes the key.</summary>
    /// <returns>True if the field existed; false if it did not.</returns>
    /// <inheritdoc cref="HashSetAsync(StoreKey, StoreKey, StoreValue, CancellationToken)" path="/param|/exception"/>
    Task<bool> HashDeleteAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default);

    /// <summary>Atomically adds to a 64-bit integer in a field of a hash. A missing field is treated as 0.</summary>
    /// <param name="key">The key of the hash.</param>
    /// <param name="field">The name of the field.</param>
    /// <param name="delta">The amount to add. Use a negative amount to decrement.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The new value of the field.</returns>
    /// <inheritdoc cref="HashSetAsync(StoreKey, StoreKey, StoreValue, CancellationToken)" path="/exception"/>
    Task<long> HashIncrementAsync(StoreKey key, StoreKey field, long delta = 1, CancellationToken cancellationToken = default);
}
