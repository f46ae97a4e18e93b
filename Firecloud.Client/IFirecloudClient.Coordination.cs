namespace Firecloud.Client;

public partial interface IFirecloudClient
{
    /// <summary>Lists the keys that start with a prefix, in no particular order.</summary>
    /// <remarks>
    /// A key that exists for the entire scan is returned exactly once, and a key that does not exist at any time during the scan
    /// is never returned. The result is not a snapshot. The scan examines every key in the cluster, regardless of the prefix.
    /// </remarks>
    /// <param name="prefix">The key prefix, or an empty string to list all keys.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <exception cref="ArgumentNullException">The prefix is null.</exception>
    /// <exception cref="FirecloudRefusedException">No node could serve the scan for 30 seconds.</exception>
    /// <exception cref="OperationCanceledException">The scan was cancelled.</exception>
    /// <example><code>await foreach (var key in store.KeysAsync("user:")) Console.WriteLine(key);</code></example>
    IAsyncEnumerable<StoreKey> KeysAsync(string prefix = "", CancellationToken cancellationToken = default);

    /// <summary>Lists the keys that start with a prefix together with their values, in no particular order.</summary>
    /// <inheritdoc cref="KeysAsync" path="/remarks|/param|/exception"/>
    IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        string prefix = "",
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
    /// A watch is stalled if no node has served it for 6 seconds. A stalled watch keeps retrying, and the client reports the stall
    /// to its log and to the health check.
    /// </para>
    /// </remarks>
    /// <param name="prefix">The key prefix, or an empty string to watch all keys.</param>
    /// <param name="options">The options that control how the watch starts, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that stops the watch.</param>
    /// <exception cref="ArgumentException">
    /// The key or prefix is null or exceeds the cluster's key size limit, or the resume token is invalid.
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

    /// <summary>Acquires a distributed lock, and waits while another holder has it. Locks are not reentrant.</summary>
    /// <param name="name">The name of the lock. Locks have their own namespace, so a key may have the same name.</param>
    /// <param name="options">The lease duration and the maximum wait time, or null to use the defaults.</param>
    /// <param name="cancellationToken">A token that cancels waiting for the lock.</param>
    /// <returns>The acquired lock. Dispose it to release it.</returns>
    /// <exception cref="ArgumentException">The name is null or empty.</exception>
    /// <exception cref="FirecloudRefusedException">The cluster was unavailable, or the wait time expired.</exception>
    /// <exception cref="FirecloudOutcomeUnknownException">
    /// The cluster did not confirm an attempt. The caller does not hold the lock, but other callers may be blocked until the
    /// lease of that attempt ends.
    /// </exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled. The caller does not hold the lock.</exception>
    /// <example>
    /// <code>
    /// await using var held = await store.LockAsync("report");
    /// await WriteReportAsync(held.FencingToken, held.Lost);
    /// </code>
    /// </example>
    Task<IFirecloudLock> LockAsync(StoreKey name, LockOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>Acquires a distributed lock if it is free. The call waits only if <see cref="LockOptions.Wait"/> is set.</summary>
    /// <returns>The acquired lock, or null if another holder has it. Dispose the lock to release it.</returns>
    /// <inheritdoc cref="LockAsync" path="/param|/exception"/>
    Task<IFirecloudLock?> TryLockAsync(StoreKey name, LockOptions? options = null, CancellationToken cancellationToken = default);
}
