namespace Firecloud.Client;

/// <summary>
/// The operations of a Firecloud client. <see cref="FirecloudClient"/> implements this interface. All members are thread-safe.
/// </summary>
/// <remarks>
/// <para>
/// Each operation on a key is linearizable and takes effect at most once, although the client retries it at other nodes until
/// <see cref="FirecloudClientOptions.OperationTimeout"/> expires. A failed operation throws
/// <see cref="FirecloudRefusedException"/> if it was certainly not applied, and <see cref="FirecloudOutcomeUnknownException"/> if
/// it may have been applied. Use <see cref="FirecloudResultExtensions.AsResult"/> to receive these failures as values.
/// </para>
/// <para>
/// A cancelled operation throws <see cref="OperationCanceledException"/> if it was certainly not applied. A write that was
/// already sent cannot be recalled, so cancelling it throws <see cref="FirecloudOutcomeUnknownException"/> instead.
/// </para>
/// <para>After the client is disposed, operations throw <see cref="ObjectDisposedException"/>.</para>
/// </remarks>
public partial interface IFirecloudClient : IAsyncDisposable, IDisposable
{
    /// <summary>Returns a view of this client whose operations use a different timeout.</summary>
    /// <param name="timeout">The timeout of each operation, including retries, from 10 ms to 10 minutes.</param>
    /// <returns>A lightweight object that shares this client's connection. Disposing it has no effect.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The timeout is out of range.</exception>
    /// <example><code>await store.WithTimeout(TimeSpan.FromMilliseconds(200)).GetAsync("flag");</code></example>
    IFirecloudClient WithTimeout(TimeSpan timeout);

    /// <summary>Reads a key.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The value with its version and expiration time, or null if the key does not exist.</returns>
    /// <exception cref="ArgumentException">The key is null or empty.</exception>
    /// <exception cref="FirecloudRefusedException">The key could not be read, for example because there is no quorum.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled.</exception>
    /// <example><code>string? greeting = (await store.GetAsync("greeting"))?.Text;</code></example>
    Task<Entry?> GetAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>
    /// Reads a key and restarts its sliding expiration (see <see cref="Expiry.Sliding"/>). A key without a sliding expiration is
    /// only read.
    /// </summary>
    /// <remarks>This operation is always safe to retry. A cancelled call may still have restarted the expiration.</remarks>
    /// <exception cref="ArgumentException">The key is null or empty.</exception>
    /// <exception cref="FirecloudException">The key could not be read.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled.</exception>
    /// <inheritdoc cref="GetAsync" path="/param|/returns"/>
    Task<Entry?> GetAndRenewAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Sets the value of a key, replacing any existing value and its expiration.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="value">
    /// The value, up to the cluster's value size limit. Do not modify an array that you pass until the task completes.
    /// </param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The version of the new value.</returns>
    /// <exception cref="ArgumentException">The key is null or empty, or the value is null.</exception>
    /// <exception cref="FirecloudRefusedException">The write was not applied.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">The write may have been applied, or may still be applied.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled, and the write was not applied.</exception>
    /// <example><code>await store.PutAsync("session:42", "ada", Expiry.After(TimeSpan.FromMinutes(20)));</code></example>
    Task<EntryVersion> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Sets the value of a key like <see cref="PutAsync"/>, and returns the previous value.</summary>
    /// <returns>The previous value and the version of the new value.</returns>
    /// <inheritdoc cref="PutAsync" path="/param|/exception"/>
    Task<ReplaceResult> GetAndPutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Deletes a key.</summary>
    /// <returns>True if the key existed; false if it did not.</returns>
    /// <inheritdoc cref="PutAsync" path="/param|/exception"/>
    Task<bool> DeleteAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Deletes a key and returns its previous value.</summary>
    /// <returns>The previous value, which is null if the key did not exist.</returns>
    /// <inheritdoc cref="PutAsync" path="/param|/exception"/>
    Task<ReplaceResult> GetAndDeleteAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Atomically sets a key if it has the expected version.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expected">
    /// The version that the key must have, or <see cref="EntryVersion.None"/> if the key must not exist.
    /// </param>
    /// <param name="value">The new value.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The result of the comparison. A failed comparison does not throw.</returns>
    /// <example>
    /// <code>
    /// var entry = await store.GetAsync("owner");
    /// var result = await store.CompareAndSetAsync("owner", entry?.Version ?? EntryVersion.None, "ada");
    /// </code>
    /// </example>
    /// <inheritdoc cref="PutAsync" path="/exception"/>
    Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Atomically sets a key if it has the expected value.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expected">
    /// The value that the key must have. To require an absent key, pass <see cref="EntryVersion.None"/> instead.
    /// </param>
    /// <param name="value">The new value.</param>
    /// <param name="expiry">The new expiration. By default, the key keeps its current expiration.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The result of the comparison. A failed comparison does not throw.</returns>
    /// <inheritdoc cref="PutAsync" path="/exception"/>
    Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        StoreValue expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Atomically deletes a key if it has the expected version.</summary>
    /// <inheritdoc cref="CompareAndSetAsync(StoreKey, EntryVersion, StoreValue, Expiry, CancellationToken)"
    ///     path="/param|/returns|/exception"/>
    Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        EntryVersion expected,
        CancellationToken cancellationToken = default
    );

    /// <summary>Atomically deletes a key if it has the expected value.</summary>
    /// <inheritdoc cref="CompareAndSetAsync(StoreKey, StoreValue, StoreValue, Expiry, CancellationToken)"
    ///     path="/param|/returns|/exception"/>
    Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        StoreValue expected,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Atomically changes a key by applying a function to its current entry. If another client modifies the key concurrently, the
    /// function is called again with the new entry until the operation timeout expires.
    /// </summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="update">
    /// A function without side effects that receives the current entry, or null if the key does not exist. An exception from the
    /// function ends the operation without a write and propagates to the caller.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The entry after the update, or null if the key does not exist after the update.</returns>
    /// <example>
    /// <code>
    /// await store.UpdateAsync("job:7", job => job?.Text switch
    /// {
    ///     "queued" => EntryChange.Set("running"),
    ///     "finished" => EntryChange.Delete,
    ///     _ => EntryChange.None,
    /// });
    /// </code>
    /// </example>
    /// <inheritdoc cref="PutAsync" path="/exception"/>
    Task<Entry?> UpdateAsync(StoreKey key, Func<Entry?, EntryChange> update, CancellationToken cancellationToken = default);

    /// <summary>Changes the expiration of a key without changing its value. The key gets a new version.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expiry">The new expiration. Use <see cref="Expiry.Never"/> to remove the expiration.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>True if the key exists; false if it does not.</returns>
    /// <inheritdoc cref="PutAsync" path="/exception"/>
    Task<bool> ExpireAsync(StoreKey key, Expiry expiry, CancellationToken cancellationToken = default);

    /// <summary>
    /// Atomically adds to a 64-bit integer that is stored as decimal text. A key that does not exist is treated as 0.
    /// </summary>
    /// <remarks>
    /// The operation is refused with <see cref="RefusalReason.WrongType"/> if the value is not a 64-bit integer or the sum would
    /// overflow.
    /// </remarks>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="delta">The amount to add. Use a negative amount to decrement.</param>
    /// <param name="initialExpiry">
    /// The expiration that the key gets if it is new or has no expiration. An existing expiration is never changed.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The new value.</returns>
    /// <example>
    /// This counter restarts one minute after its first increment:
    /// <code>long calls = await store.IncrementAsync("calls:ada", 1, Expiry.After(TimeSpan.FromMinutes(1)));</code>
    /// </example>
    /// <inheritdoc cref="PutAsync" path="/exception"/>
    Task<long> IncrementAsync(
        StoreKey key,
        long delta = 1,
        Expiry initialExpiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads several keys. Each key is read independently, so the results are not a snapshot.</summary>
    /// <param name="keys">The keys to read. Duplicate keys are allowed.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>One entry per key, in the order of the input. An entry is null if its key does not exist.</returns>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    Task<IReadOnlyList<Entry?>> GetManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default);

    /// <summary>Sets the values of several keys. The writes are sent together, but are not atomic as a group.</summary>
    /// <param name="entries">The keys and values. If a key occurs more than once, any one of its values is stored.</param>
    /// <param name="expiry">The expiration of the values. By default, the values never expire.</param>
    /// <param name="cancellationToken">A token that cancels the writes that have not completed.</param>
    /// <returns>The version of each new value, in the order of the input.</returns>
    /// <exception cref="ArgumentException">An argument is null, or a key is empty. No write was sent.</exception>
    /// <exception cref="FirecloudRefusedException">None of the writes was applied.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">Some of the writes were applied, or may have been applied.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled, and none of the writes was applied.</exception>
    Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    );

    /// <summary>Deletes several keys. The deletes are sent together, but are not atomic as a group.</summary>
    /// <param name="keys">The keys to delete.</param>
    /// <param name="cancellationToken">A token that cancels the deletes that have not completed.</param>
    /// <returns>The number of keys that existed.</returns>
    /// <inheritdoc cref="PutManyAsync" path="/exception"/>
    Task<int> DeleteManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default);
}
