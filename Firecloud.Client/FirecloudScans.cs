using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Lists keys page by page. <see cref="IFirecloudClient.KeysAsync"/> describes the guarantees.</summary>
internal static class FirecloudScans
{
    private const int PageSize = 256;
    private static readonly TimeSpan AttemptTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan RetryTimeout = TimeSpan.FromSeconds(30);

    public static async IAsyncEnumerable<StoreKey> KeysAsync(
        FirecloudClient client,
        byte[] prefix,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        var (remaining, nodes) = ((KeyInterval?)KeyInterval.ForPrefix(prefix), new NodeFailover(client, AttemptTimeout));
        do
        {
            var request = new RangeRequest(remaining!, PageSize, 2000);
            var page = await nodes.RequestAsync<RangeResponse>(request, RetryTimeout, cancellationToken).ConfigureAwait(false);
            foreach (var entry in page.Entries)
                yield return entry.Key.Bytes;
            remaining = page.Remaining;
        } while (remaining is not null);
    }

    public static async IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        FirecloudClient client,
        byte[] prefix,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        var keys = new List<StoreKey>();
        await foreach (var key in KeysAsync(client, prefix, cancellationToken).ConfigureAwait(false))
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
            var results = await client.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
            var found = new List<KeyValuePair<StoreKey, Entry>>();
            for (var i = 0; i < keys.Count; i++)
            {
                if (results[i] is { } entry)
                    found.Add(new(keys[i], entry));
            }
            keys.Clear();
            return found;
        }
    }
}
