using System.Runtime.CompilerServices;

namespace Firecloud.Client;

/// <summary>Provides overloads that take a cancellation token without the optional arguments that precede it.</summary>
public static class FirecloudCancellationExtensions
{
    /// <inheritdoc cref="IFirecloudClient.GetAndPutAsync"/>
    public static Task<ReplaceResult> GetAndPutAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreValue value,
        CancellationToken cancellationToken
    ) => client.GetAndPutAsync(key, value, default, cancellationToken);

    /// <inheritdoc cref="FirecloudClientExtensions.TryAddAsync"/>
    public static Task<bool> TryAddAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreValue value,
        CancellationToken cancellationToken
    ) => client.TryAddAsync(key, value, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.CompareAndSetAsync(StoreKey, EntryVersion, StoreValue, Expiry, CancellationToken)"/>
    public static Task<CompareAndSetResult> CompareAndSetAsync(
        this IFirecloudClient client,
        StoreKey key,
        EntryVersion expected,
        StoreValue value,
        CancellationToken cancellationToken
    ) => client.CompareAndSetAsync(key, expected, value, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.CompareAndSetAsync(StoreKey, StoreValue, StoreValue, Expiry, CancellationToken)"/>
    public static Task<CompareAndSetResult> CompareAndSetAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreValue expected,
        StoreValue value,
        CancellationToken cancellationToken
    ) => client.CompareAndSetAsync(key, expected, value, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.IncrementAsync"/>
    public static Task<long> IncrementAsync(this IFirecloudClient client, StoreKey key, CancellationToken cancellationToken) =>
        client.IncrementAsync(key, 1, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.IncrementAsync"/>
    public static Task<long> IncrementAsync(
        this IFirecloudClient client,
        StoreKey key,
        long delta,
        CancellationToken cancellationToken
    ) => client.IncrementAsync(key, delta, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.HashIncrementAsync"/>
    public static Task<long> HashIncrementAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreKey field,
        CancellationToken cancellationToken
    ) => client.HashIncrementAsync(key, field, 1, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.PutManyAsync"/>
    [OverloadResolutionPriority(1)] // A collection expression would otherwise match every overload.
    public static Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        this IFirecloudClient client,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        CancellationToken cancellationToken
    ) => client.PutManyAsync(entries, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.PutManyAsync"/>
    public static Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        this IFirecloudClient client,
        IEnumerable<KeyValuePair<string, string>> entries,
        CancellationToken cancellationToken
    ) => client.PutManyAsync(entries, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.PutManyAsync"/>
    public static Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        this IFirecloudClient client,
        IEnumerable<KeyValuePair<string, byte[]>> entries,
        CancellationToken cancellationToken
    ) => client.PutManyAsync(entries, default, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.KeysAsync"/>
    public static IAsyncEnumerable<StoreKey> KeysAsync(
        this IFirecloudClient client,
        KeyRange range,
        CancellationToken cancellationToken
    ) => client.KeysAsync(range, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.KeysAsync"/>
    public static IAsyncEnumerable<StoreKey> KeysAsync(this IFirecloudClient client, CancellationToken cancellationToken) =>
        client.KeysAsync(KeyRange.All, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.EntriesAsync"/>
    public static IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        this IFirecloudClient client,
        KeyRange range,
        CancellationToken cancellationToken
    ) => client.EntriesAsync(range, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.EntriesAsync"/>
    public static IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        this IFirecloudClient client,
        CancellationToken cancellationToken
    ) => client.EntriesAsync(KeyRange.All, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.DeletePrefixAsync"/>
    public static Task<long> DeletePrefixAsync(
        this IFirecloudClient client,
        StoreKey prefix,
        CancellationToken cancellationToken
    ) => client.DeletePrefixAsync(prefix, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.WatchAsync"/>
    public static IAsyncEnumerable<WatchEvent> WatchAsync(
        this IFirecloudClient client,
        string prefix,
        CancellationToken cancellationToken
    ) => client.WatchAsync(prefix, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.WatchKeyAsync"/>
    public static IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        this IFirecloudClient client,
        StoreKey key,
        CancellationToken cancellationToken
    ) => client.WatchKeyAsync(key, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.LockAsync"/>
    public static Task<IFirecloudLock> LockAsync(
        this IFirecloudClient client,
        StoreKey name,
        CancellationToken cancellationToken
    ) => client.LockAsync(name, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.TryLockAsync"/>
    public static Task<IFirecloudLock?> TryLockAsync(
        this IFirecloudClient client,
        StoreKey name,
        CancellationToken cancellationToken
    ) => client.TryLockAsync(name, null, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.WatchAsync"/>
    public static IAsyncEnumerable<WatchEvent> WatchAsync(this IFirecloudClient client, CancellationToken cancellationToken) =>
        client.WatchAsync("", null, cancellationToken);
}
