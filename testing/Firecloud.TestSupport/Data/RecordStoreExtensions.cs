using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.TestSupport.Data;

/// <summary>Shorthands for tests with small stores.</summary>
internal static class RecordStoreExtensions
{
    /// <summary>Returns all keys of a shard, ordered by Merkle tree leaf.</summary>
    public static IReadOnlyList<Key> GetKeys(this IRecordStore store, int shard) =>
        [.. Enumerable.Range(0, MerkleTree.LeafCount).SelectMany(leaf => store.GetKeys(shard, leaf))];

    public static IReadOnlyList<Key> GetKeys(this IRecordStore store, int shard, int leaf) =>
        store.GetKeys(shard, leaf, after: null, int.MaxValue);

    public static void DiscardRecord(this IRecordStore store, int shard, Key key) =>
        store.ReplaceUncached(shard, key, store.GetMetadata(shard, key), StoredRecord.None);
}
