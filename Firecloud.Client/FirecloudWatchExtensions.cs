using Firecloud.Client.Watches;
using Firecloud.Protocol.Messages;

namespace Firecloud.Client;

/// <summary>Provides a local copy of the keys with a prefix that stays current.</summary>
public static class FirecloudWatchExtensions
{
    /// <summary>
    /// Returns all keys with a prefix as a dictionary, and a new dictionary whenever they have changed. The sequence runs until
    /// it is cancelled, and waits during an outage.
    /// </summary>
    /// <remarks>
    /// <para>
    /// Each dictionary shows the keys at one instant, so it contains all writes of a transaction or none. It has the full keys in
    /// byte order, never changes, and can be shared between threads. Rapid changes are combined into one dictionary.
    /// </para>
    /// <para>
    /// Each dictionary is read completely. Use <see cref="IFirecloudClient.WatchAsync"/> for a large prefix that changes often. A
    /// prefix above the size limit of a snapshot is read until two consecutive listings are equal.
    /// </para>
    /// </remarks>
    /// <param name="client">The client that reads and watches the keys.</param>
    /// <param name="prefix">The key prefix, or an empty string for all keys.</param>
    /// <param name="cancellationToken">A token that ends the sequence.</param>
    /// <exception cref="ArgumentException">The prefix is null or exceeds the cluster's key size limit.</exception>
    /// <exception cref="FirecloudRefusedException">The user may not read the keys, or the client was disposed.</exception>
    /// <exception cref="OperationCanceledException">The sequence was cancelled.</exception>
    /// <example>
    /// <code>
    /// await foreach (var flags in client.WatchDictionaryAsync("flag:", stop))
    ///     _flags = flags;
    /// </code>
    /// </example>
    public static IAsyncEnumerable<IReadOnlyDictionary<StoreKey, Entry>> WatchDictionaryAsync(
        this IFirecloudClient client,
        string prefix,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(client);
        var changes = client.WatchAsync(prefix, new WatchOptions { OnlyChanges = true }, CancellationToken.None);
        var range = KeyRange.Prefix(prefix);
        // The interface offers no access to the log and the health check, so other implementations report no failing reads.
        var (inner, fullPrefix) = client is PrefixedClient view ? (view.Inner, view.Prefix.Text + prefix) : (client, prefix);
        var monitor = inner is FirecloudClient { Operations: var store }
            ? new StallMonitor(store, new WatchRequest(StoreKey.FromString(fullPrefix).Bytes, 0, 0, null), onStall: null)
            : null;
        var snapshots = new PrefixSnapshots(stop => client.SnapshotAsync(range, stop), () => client.EntriesAsync(range), monitor);
        return DictionaryWatch.RunAsync(changes, snapshots, cancellationToken);
    }
}
