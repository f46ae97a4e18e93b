using Firecloud.Client.Calls;

namespace Firecloud.Client.Keys;

/// <summary>Finds one key in each cell (replica group), so that a health check can probe every cell with a read.</summary>
internal static class CellProbes
{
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
