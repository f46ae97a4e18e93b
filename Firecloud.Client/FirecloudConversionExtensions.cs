namespace Firecloud.Client;

/// <summary>Provides overloads that take collections of strings or byte arrays, or a prefix instead of a range.</summary>
public static class FirecloudConversionExtensions
{
    /// <inheritdoc cref="IFirecloudClient.GetManyAsync"/>
    public static Task<IReadOnlyList<Entry?>> GetManyAsync(
        this IFirecloudClient client,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => client.GetManyAsync(keys.Select(StoreKey.FromString), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.SnapshotAsync(IEnumerable{StoreKey}, CancellationToken)"/>
    public static Task<IReadOnlyList<Entry?>> SnapshotAsync(
        this IFirecloudClient client,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => client.SnapshotAsync(keys.Select(StoreKey.FromString), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.DeleteManyAsync"/>
    public static Task<int> DeleteManyAsync(
        this IFirecloudClient client,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => client.DeleteManyAsync(keys.Select(StoreKey.FromString), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.PutManyAsync"/>
    public static Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        this IFirecloudClient client,
        IEnumerable<KeyValuePair<string, string>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => client.PutManyAsync(entries.Select(ToPair), expiry, cancellationToken);

    /// <summary>Atomically sets several fields of a hash, and returns the number of fields that were added.</summary>
    public static Task<int> HashSetAsync(
        this IFirecloudClient client,
        StoreKey key,
        IEnumerable<KeyValuePair<string, string>> fields,
        CancellationToken cancellationToken = default
    ) => client.HashSetAsync(key, fields.Select(ToPair), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.GetManyAsync"/>
    public static Task<IReadOnlyList<Entry?>> GetManyAsync(
        this IFirecloudClient client,
        IEnumerable<byte[]> keys,
        CancellationToken cancellationToken = default
    ) => client.GetManyAsync(keys.Select(StoreKey.FromByteArray), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.SnapshotAsync(IEnumerable{StoreKey}, CancellationToken)"/>
    public static Task<IReadOnlyList<Entry?>> SnapshotAsync(
        this IFirecloudClient client,
        IEnumerable<byte[]> keys,
        CancellationToken cancellationToken = default
    ) => client.SnapshotAsync(keys.Select(StoreKey.FromByteArray), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.DeleteManyAsync"/>
    public static Task<int> DeleteManyAsync(
        this IFirecloudClient client,
        IEnumerable<byte[]> keys,
        CancellationToken cancellationToken = default
    ) => client.DeleteManyAsync(keys.Select(StoreKey.FromByteArray), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.PutManyAsync"/>
    public static Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        this IFirecloudClient client,
        IEnumerable<KeyValuePair<string, byte[]>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => client.PutManyAsync(entries.Select(ToPair), expiry, cancellationToken);

    /// <summary>Atomically sets several fields of a hash, and returns the number of fields that were added.</summary>
    public static Task<int> HashSetAsync(
        this IFirecloudClient client,
        StoreKey key,
        IEnumerable<KeyValuePair<string, byte[]>> fields,
        CancellationToken cancellationToken = default
    ) => client.HashSetAsync(key, fields.Select(ToPair), cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.KeysAsync"/>
    public static IAsyncEnumerable<StoreKey> KeysAsync(
        this IFirecloudClient client,
        string prefix,
        int limit,
        CancellationToken cancellationToken = default
    ) => client.KeysAsync(KeyRange.Prefix(prefix), limit, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.EntriesAsync"/>
    public static IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        this IFirecloudClient client,
        string prefix,
        int limit,
        CancellationToken cancellationToken = default
    ) => client.EntriesAsync(KeyRange.Prefix(prefix), limit, cancellationToken);

    /// <inheritdoc cref="IFirecloudClient.GetPageAsync"/>
    public static Task<EntryPage> GetPageAsync(
        this IFirecloudClient client,
        string prefix,
        int limit,
        CancellationToken cancellationToken = default
    ) => client.GetPageAsync(KeyRange.Prefix(prefix), limit, cancellationToken);

    /// <summary>Counts the keys that start with a prefix by listing them without their values.</summary>
    public static Task<long> CountAsync(
        this IFirecloudClient client,
        string prefix = "",
        CancellationToken cancellationToken = default
    ) => client.CountAsync(KeyRange.Prefix(prefix), cancellationToken);

    private static KeyValuePair<StoreKey, StoreValue> ToPair(KeyValuePair<string, string> pair) => new(pair.Key, pair.Value);

    private static KeyValuePair<StoreKey, StoreValue> ToPair(KeyValuePair<string, byte[]> pair) => new(pair.Key, pair.Value);
}
