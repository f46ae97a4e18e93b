using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Protocol.Messages;

namespace Firecloud.Client;

/// <summary>
/// Provides extension methods that list keys. A key that exists for the entire scan is returned exactly once, and a key that does
/// not exist at any time during the scan is never returned. The results are unordered and are not a point-in-time snapshot.
/// </summary>
public static class FirecloudScans
{
    private const int PageSize = 256;
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan RetryTimeout = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Lists the keys that start with a prefix, in no particular order. The scan examines every key in the cluster, regardless of
    /// the prefix.
    /// </summary>
    /// <param name="client">The client that executes the scan.</param>
    /// <param name="prefix">The key prefix, or an empty string to list all keys.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <exception cref="FirecloudException">No node could serve the scan for 30 seconds.</exception>
    public static async IAsyncEnumerable<StoreKey> KeysAsync(
        this FirecloudClient client,
        string prefix = "",
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        var (cursor, bytes, nodes) = (0L, Encoding.UTF8.GetBytes(prefix), new NodeFailover(client, AttemptTimeout));
        do
        {
            var request = new KeysRequest(cursor, PageSize, bytes);
            var page = await nodes.RequestAsync<KeysResponse>(request, RetryTimeout, cancellationToken).ConfigureAwait(false);
            foreach (var key in page.Keys)
                yield return key.Bytes;
            cursor = page.Cursor;
        } while (cursor != 0);
    }

    /// <summary>
    /// Lists the keys that start with a prefix together with their values, in no particular order. Each value is read with a
    /// separate linearizable get.
    /// </summary>
    /// <param name="client">The client that executes the scan.</param>
    /// <param name="prefix">The key prefix, or an empty string to list all keys.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <exception cref="FirecloudException">A key could not be read, or no node could serve the scan for 30 seconds.</exception>
    public static async IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        this FirecloudClient client,
        string prefix = "",
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        var keys = new List<StoreKey>();
        await foreach (var key in client.KeysAsync(prefix, cancellationToken).ConfigureAwait(false))
        {
            keys.Add(key);
            if (keys.Count < PageSize)
                continue;
            foreach (var entry in await ReadAsync().ConfigureAwait(false))
                yield return entry;
        }
        foreach (var entry in await ReadAsync().ConfigureAwait(false))
            yield return entry;

        async Task<List<KeyValuePair<StoreKey, Entry>>> ReadAsync()
        {
            var results = await client.GetManyAsync(keys, cancellationToken: cancellationToken).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            var found = new List<KeyValuePair<StoreKey, Entry>>();
            for (var i = 0; i < keys.Count; i++)
            {
                if (results[i].Result is { } entry)
                    found.Add(new(keys[i], entry));
            }
            keys.Clear();
            return found;
        }
    }
}
