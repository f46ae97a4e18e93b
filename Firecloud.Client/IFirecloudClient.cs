using System.Diagnostics.Contracts;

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
public interface IFirecloudClient : IAsyncDisposable, IDisposable
{
    /// <summary>Returns a view of this client whose operations use a different timeout.</summary>
    /// <param name="timeout">The timeout of each operation, including retries, from 10 ms to 10 minutes.</param>
    /// <returns>A lightweight object that shares this client's connection. Disposing it has no effect.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The timeout is out of range.</exception>
    /// <example><code>await store.WithTimeout(TimeSpan.FromMilliseconds(200)).GetAsync("flag");</code></example>
    [Pure]
    IFirecloudClient WithTimeout(TimeSpan timeout);

    /// <summary>Returns the size limits of the cluster. The call waits only if no node has responded yet.</summary>
    /// <param name="cancellationToken">A token that cancels the wait.</param>
    /// <exception cref="FirecloudRefusedException">No node responded in time.</exception>
    Task<FirecloudLimits> GetLimitsAsync(CancellationToken cancellationToken = default);

    /// <summary>Reads a key.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The value with its version and expiration time, or null if the key does not exist.</returns>
    /// <exception cref="ArgumentException">The key is null or empty.</exception>
    /// <exception cref="FirecloudRefusedException">The key could not be read, for example because the quorum is lost.</exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled.</exception>
    /// <example><code>string? greeting = (await store.GetAsync("greeting"))?.Text;</code></example>
    Task<Entry?> GetAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>
    /// Reads a key and restarts its sliding expiration (see <see cref="Expiry.Sliding"/>). A key without a sliding expiration is
    /// only read.
    /// </summary>
    /// <remarks>
    /// This operation fails like a read, and is always safe to retry. A failed call may still have restarted the expiration. If
    /// the renewal cannot be confirmed, for example because the storage is full, the key is only read, with a second timeout.
    /// </remarks>
    /// <inheritdoc cref="GetAsync" path="/param|/returns|/exception"/>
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
    /// <remarks>
    /// If the previous value is a list or a large collection, its elements are read before the write. The limits of
    /// <see cref="HashGetAllAsync"/> apply to that read.
    /// </remarks>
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
    /// <remarks>
    /// If the value is a list or a large collection, its elements are read before the delete. The limits of
    /// <see cref="HashGetAllAsync"/> apply to that read.
    /// </remarks>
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
    /// The expiration that the key gets if it is new or has no expiration. An existing expiration is kept. Like every write,
    /// an increment restarts a sliding expiration, so use <see cref="Expiry.After"/> for a fixed window.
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

    /// <summary>Executes a conditional transaction. Its conditions and operations take effect at one instant.</summary>
    /// <param name="txn">The transaction, with at most 8,192 keys. By default, it may write 16 MiB.</param>
    /// <param name="cancellationToken">A token that cancels the transaction, unless its commit has been sent.</param>
    /// <returns>The branch that ran, and the results of its operations.</returns>
    /// <exception cref="ArgumentNullException">The transaction is null.</exception>
    /// <exception cref="FirecloudRefusedException">Nothing was written, for example because a limit was exceeded.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">Either all writes were applied or none was.</exception>
    /// <exception cref="OperationCanceledException">The transaction was cancelled, and nothing was written.</exception>
    Task<TxnResult> ExecuteAsync(Txn txn, CancellationToken cancellationToken = default);

    /// <summary>
    /// Runs a function as a strictly serializable transaction, and runs it again if its reads have become outdated.
    /// </summary>
    /// <remarks>
    /// The function must be short and have no side effects. A run that is repeated may have seen an inconsistent state, so an
    /// exception is rethrown only after the reads have been validated. Nothing is written if the function throws. The operation
    /// timeout covers all runs.
    /// </remarks>
    /// <typeparam name="T">The type of the function's result.</typeparam>
    /// <param name="body">The function. It must access the store only through its argument, and use at most 8,192 keys.</param>
    /// <param name="cancellationToken">A token that cancels the transaction, unless its commit has been sent.</param>
    /// <returns>The result of the run that has committed.</returns>
    /// <exception cref="InvalidOperationException">The function returned with a pending read. Nothing was written.</exception>
    /// <inheritdoc cref="ExecuteAsync" path="/exception"/>
    Task<T> TransactAsync<T>(Func<ITransaction, Task<T>> body, CancellationToken cancellationToken = default);

    /// <summary>Atomically reads up to 8,192 keys. The results never show a partially applied transaction.</summary>
    /// <inheritdoc cref="GetManyAsync" path="/param|/returns"/>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    Task<IReadOnlyList<Entry?>> SnapshotAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default);

    /// <summary>Reads all keys of a range, and their values, at one instant.</summary>
    /// <remarks>
    /// The call may take six times the operation timeout. It is refused if the range exceeds the node's limit for a snapshot,
    /// which is 32 MiB on a node with 2 GiB of memory. Each key counts as 128 bytes more than its size.
    /// </remarks>
    /// <param name="range">The keys to read, and the direction.</param>
    /// <param name="cancellationToken">A token that cancels the read.</param>
    /// <inheritdoc cref="KeysAsync" path="/exception"/>
    Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> SnapshotAsync(
        KeyRange range,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads several keys independently of each other. Use <c>SnapshotAsync</c> for a consistent state.</summary>
    /// <param name="keys">The keys to read. Duplicate keys are allowed.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>One entry per key, in the order of the input. An entry is null if its key does not exist.</returns>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    Task<IReadOnlyList<Entry?>> GetManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default);

    /// <summary>Sets the values of several keys. The writes are sent together, but are not atomic as a group.</summary>
    /// <remarks>
    /// The sizes of all keys and values are checked first. A large input is sent in parts, at the pace that the cluster sustains,
    /// and can take longer than the operation timeout. After the first success, a part may take ten times that timeout, up to
    /// 60 s.
    /// </remarks>
    /// <param name="entries">The keys and values. If a key occurs more than once, its last value is stored.</param>
    /// <param name="expiry">The expiration of the values. By default, the values never expire.</param>
    /// <param name="cancellationToken">A token that cancels the writes that have not completed.</param>
    /// <returns>The version of each new value, in the order of the input.</returns>
    /// <exception cref="ArgumentException">An argument is null, or a key is empty. No write was sent.</exception>
    /// <exception cref="FirecloudRefusedException">None of the writes was applied.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">
    /// Some of the writes were applied, or may have been applied. <see cref="FirecloudOutcomeUnknownException.Writes"/> has the
    /// outcome of each.
    /// </exception>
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
    /// <remarks>
    /// A large hash is read in chunks, and the operation timeout applies to each. The call is refused if the hash exceeds 256 MiB
    /// or changes faster than it can be read. Use <see cref="ElementsAsync"/> for such a hash.
    /// </remarks>
    /// <returns>The fields by name. The dictionary is empty if the key does not exist.</returns>
    /// <inheritdoc cref="HashGetAsync" path="/param|/exception"/>
    Task<IReadOnlyDictionary<StoreKey, StoreValue>> HashGetAllAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Sets one field of a hash, and creates the hash if necessary. The key keeps its expiration.</summary>
    /// <remarks>Each field, including its name, must fit into the cluster's value size limit.</remarks>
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

    /// <summary>Lists the elements of a hash, set, sorted set or list of any size. A missing key has no elements.</summary>
    /// <remarks>
    /// The elements are read in chunks, and the operation timeout applies to each. A list is returned in order, as it was at one
    /// instant. The other types have no particular order, and each element that exists throughout the call is returned once.
    /// </remarks>
    /// <param name="key">The key of the collection.</param>
    /// <param name="cancellationToken">A token that cancels the enumeration.</param>
    /// <exception cref="ArgumentException">The key is null or empty.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// A chunk could not be read, or the value is a string. A slow enumeration can also fail with
    /// <see cref="RefusalReason.Busy"/> if the key was replaced or is a list that has changed.
    /// </exception>
    /// <exception cref="OperationCanceledException">The enumeration was cancelled.</exception>
    IAsyncEnumerable<CollectionElement> ElementsAsync(StoreKey key, CancellationToken cancellationToken = default);

    /// <summary>Lists the keys of a range in byte order. The cost depends on the range, not on the size of the store.</summary>
    /// <remarks>
    /// The keys are read in pages, and the operation timeout applies to each page. Each page is a snapshot, but a scan of several
    /// pages is not: a key that exists for the entire scan is returned exactly once, and a key that is created or deleted during
    /// the scan may or may not be returned. Use <see cref="SnapshotAsync(KeyRange, CancellationToken)"/> to read a range at one
    /// instant.
    /// </remarks>
    /// <param name="range">The keys to read, and the direction.</param>
    /// <param name="limit">The maximum number of keys to return, or null to return all keys of the range.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <exception cref="ArgumentException">
    /// The range or prefix is null or exceeds the cluster's key size limit, or the limit is less than 1.
    /// </exception>
    /// <exception cref="FirecloudRefusedException">A page could not be read, for example because the quorum is lost.</exception>
    /// <exception cref="OperationCanceledException">The scan was cancelled.</exception>
    /// <example>
    /// <code>await foreach (var key in store.KeysAsync(range with { IsReverse = true }, 10)) Console.WriteLine(key);</code>
    /// </example>
    IAsyncEnumerable<StoreKey> KeysAsync(KeyRange range, int? limit = null, CancellationToken cancellationToken = default);

    /// <summary>Lists the keys of a range together with their values, in byte order.</summary>
    /// <inheritdoc cref="KeysAsync" path="/remarks|/param|/exception"/>
    IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        KeyRange range,
        int? limit = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads the first keys and values of a range, and returns a cursor with which any client can continue.</summary>
    /// <param name="range">The keys to read, and the direction. Use <see cref="KeyRange.After"/> to pass a cursor.</param>
    /// <param name="limit">The maximum number of keys to return.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>
    /// The page, which may have fewer keys than the limit because its size is capped at about 256 KiB. Only a null cursor marks
    /// the end of the range. An earlier page is empty only if the timeout expired while deleted keys were being skipped.
    /// </returns>
    /// <inheritdoc cref="KeysAsync" path="/remarks|/exception"/>
    Task<EntryPage> GetPageAsync(KeyRange range, int limit, CancellationToken cancellationToken = default);

    /// <summary>Deletes the keys that start with a prefix, in ascending batches. The deletion is not atomic.</summary>
    /// <remarks>
    /// Every key that exists when the call starts is deleted. A key that is written during the call may or may not be deleted.
    /// After a failure, call the method again to delete the remaining keys. The operation timeout applies to each batch.
    /// Deletes that an overloaded cluster refuses are retried for up to a minute.
    /// </remarks>
    /// <param name="prefix">The prefix, which must not be empty.</param>
    /// <param name="progress">An optional receiver of progress updates. With a receiver, the keys are counted first.</param>
    /// <param name="cancellationToken">A token that cancels the deletes that have not completed.</param>
    /// <returns>The number of deleted keys, which can include keys that another client deleted at the same time.</returns>
    /// <exception cref="ArgumentException">The prefix is null or empty, or exceeds the cluster's key size limit.</exception>
    /// <exception cref="FirecloudRefusedException">No key was deleted.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">
    /// The deletion failed or was cancelled after some keys were or may have been deleted. The message states how many.
    /// </exception>
    /// <exception cref="OperationCanceledException">The operation was cancelled, and no key was deleted.</exception>
    Task<long> DeletePrefixAsync(
        StoreKey prefix,
        IProgress<BulkProgress>? progress = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Watches the keys that start with a prefix. The watch first lists the existing keys and then delivers changes. The watch
    /// fails over to other nodes automatically and runs until it is cancelled.
    /// </summary>
    /// <remarks>
    /// <para>
    /// A watch delivers the latest state of every changed key, or a gap event if changes may have been missed. Rapid changes of
    /// one key may be coalesced into the last change. The events of a key arrive in order, but an event may be delivered twice.
    /// An event can already be outdated when it arrives, so read the key if you need its current value.
    /// </para>
    /// <para>
    /// A watch is stalled if no node has served it for 6 seconds. A stalled watch keeps retrying, and the client reports the
    /// stall to its log and to the health check.
    /// </para>
    /// </remarks>
    /// <param name="prefix">The key prefix, or an empty string to watch all keys.</param>
    /// <param name="options">The options that control how the watch starts, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that stops the watch.</param>
    /// <exception cref="ArgumentException">
    /// The key or prefix is null or exceeds the cluster's key size limit, or the resume token is invalid or belongs to another
    /// key or prefix.
    /// </exception>
    /// <exception cref="FirecloudRefusedException">The client was disposed while the watch was running.</exception>
    /// <exception cref="OperationCanceledException">The watch was cancelled.</exception>
    /// <example>
    /// <code>
    /// await foreach (var change in store.WatchAsync("flag:", cancellationToken: stop))
    ///     Console.WriteLine($"{change.Kind} {change.Key} {change.Entry?.Text}");
    /// </code>
    /// </example>
    IAsyncEnumerable<WatchEvent> WatchAsync(
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Watches a single key. The watch first delivers the current value, if the key exists, and then delivers changes.
    /// </summary>
    /// <param name="key">The key to watch. The key does not have to exist.</param>
    /// <param name="options">The options that control how the watch starts, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that stops the watch.</param>
    /// <inheritdoc cref="WatchAsync" path="/remarks|/exception"/>
    IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreKey key,
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Acquires a distributed lock, and waits while another holder has it. The waiting callers of all processes acquire the lock
    /// in arrival order. Locks are not reentrant.
    /// </summary>
    /// <param name="name">The name of the lock. Locks have their own namespace, so a key may have the same name.</param>
    /// <param name="options">The lease duration and the maximum wait time, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels waiting for the lock.</param>
    /// <returns>The acquired lock. Dispose it before the client, or the lock stays held until its lease ends.</returns>
    /// <exception cref="ArgumentException">The name is null or empty.</exception>
    /// <exception cref="FirecloudRefusedException">The cluster was unavailable, or the wait time expired.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">
    /// The cluster did not confirm an attempt. The caller does not hold the lock, but other callers may be blocked until the
    /// client has released it in the background or the lease of that attempt ends.
    /// </exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled. The caller does not hold the lock.</exception>
    /// <example>
    /// <code>
    /// await using var held = await store.LockAsync("report");
    /// await WriteReportAsync(held.FencingToken, held.Lost);
    /// </code>
    /// </example>
    Task<IFirecloudLock> LockAsync(StoreKey name, LockOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Acquires a distributed lock if it is free. The call waits only if <see cref="LockOptions.Wait"/> is set.
    /// </summary>
    /// <returns>The acquired lock, or null if another holder has it. Dispose the lock to release it.</returns>
    /// <inheritdoc cref="LockAsync" path="/param|/exception"/>
    Task<IFirecloudLock?> TryLockAsync(StoreKey name, LockOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>Returns the holder of a lock, or null if the lock is free.</summary>
    /// <param name="name">The name of the lock.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    Task<LockHolder?> GetLockHolderAsync(StoreKey name, CancellationToken cancellationToken = default);

    /// <summary>Returns a durable log of bytes. The call sends no request, and the first append creates the log.</summary>
    /// <param name="key">The key of the stream that stores the log.</param>
    /// <param name="options">The retention that the appends of this instance apply, or null to keep all entries.</param>
    /// <exception cref="ArgumentException">The key is empty or reserved.</exception>
    /// <example><code>var events = store.GetLog("orders:events").As&lt;OrderChanged&gt;();</code></example>
    [Pure]
    FirecloudLog<StoreValue> GetLog(StoreKey key, LogOptions? options = null);

    /// <summary>Returns a work queue of bytes. The call sends no request, and the first job creates the queue.</summary>
    /// <param name="key">The key of the stream that stores the queue.</param>
    /// <param name="options">The options of the workers, or null to use the defaults.</param>
    /// <exception cref="ArgumentException">The key is empty or reserved.</exception>
    /// <example><code>var mails = store.GetQueue("mail").As&lt;Mail&gt;();</code></example>
    [Pure]
    FirecloudQueue<StoreValue> GetQueue(StoreKey key, QueueOptions? options = null);
}
