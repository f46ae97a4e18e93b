using Firecloud.Client.Calls;

namespace Firecloud.Client.Keys;

/// <summary>Provides the probes that a health check sends to every cell (replica group).</summary>
internal static class CellProbes
{
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromMilliseconds(500);

    /// <summary>Returns the reason why a cell refuses writes for lack of space, or null if none is reported.</summary>
    public static async Task<string?> FindWriteRefusalAsync(StoreOperations store)
    {
        var nodes = store.Nodes;
        var members = nodes.Contacts.Take(1).Union(nodes.Map?.Cells.SelectMany(cell => nodes.GetContacts(cell.Id).Take(1)) ?? []);
        var reasons = await Task.WhenAll(members.Select(GetReasonAsync)).ConfigureAwait(false);
        return Array.Find(reasons, reason => reason is not null);

        async Task<string?> GetReasonAsync(string node)
        {
            try
            {
                return (await nodes.StatusAsync(node, StatusTimeout).ConfigureAwait(false)).DescribeRefusedWrites();
            }
            catch (FirecloudException)
            {
                return null;
            }
        }
    }

    /// <summary>
    /// Returns one key for each cell that serves shards, according to the client's cluster map. The result is empty until a node
    /// has responded.
    /// </summary>
    /// <param name="store">The store whose map is used.</param>
    /// <param name="prefix">The prefix of the keys.</param>
    public static SortedDictionary<int, string> FindKeys(StoreOperations store, string prefix)
    {
        var keys = new SortedDictionary<int, string>();
        var shards = store.Nodes.Membership.Cells?.Placement.Map.Shards ?? [];
        var cells = shards.DistinctBy(shard => shard.Cell).Count();
        // If the prefix contains a hash tag, all keys map to one shard, so only one cell can be probed.
        if (StoreKey.FromString($"{prefix}-0").CopyToKey().HashSlot == StoreKey.FromString($"{prefix}-1").CopyToKey().HashSlot)
            cells = Math.Min(cells, 1);
        for (var i = 0; keys.Count < cells; i++)
        {
            var key = $"{prefix}-{i}";
            keys.TryAdd(shards[StoreKey.FromString(key).CopyToKey().Shard(shards.Count)].Cell, key);
        }
        return keys;
    }
}
