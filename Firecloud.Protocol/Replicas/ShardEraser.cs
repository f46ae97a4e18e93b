// Removes the records of the shards that have moved to another cell (see "Erasing" in docs/internals/cells.md).
//
// A replica can miss the departure of a shard and learn only of its return. Its old records could then restore deleted values, so
// the replica does not vote until they are gone. The purge watermark of the shard is raised last, and thereby records durably
// that this work is complete.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>Erases the obsolete records of one epoch in small steps, so that the replica keeps serving requests.</summary>
/// <param name="store">The replica's record store, which must be complete.</param>
/// <param name="placement">The roles of the cell in the epoch.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class ShardEraser(IRecordStore store, Placement placement, Rules rules)
{
    private const int KeysPerPage = 256;

    private readonly Queue<int> _arrived = new(
        Enumerable
            .Range(0, placement.Map.Shards.Count)
            .Where(shard => store.GetPurgeWatermark(shard).Ballot.Epoch < placement.GetArrivalEpoch(shard))
    );
    private readonly Queue<int> _departed = new(Enumerable.Range(0, placement.Map.Shards.Count).Where(s => !placement.Stores(s)));
    private int _leaf;
    private Key? _lastKey;

    /// <summary>Gets a value indicating whether a stored shard may still contain records from before its arrival.</summary>
    public bool BlocksVoting => _arrived.Count > 0;

    public bool IsDone => _arrived.Count == 0 && _departed.Count == 0;

    /// <summary>Erases the next batch of obsolete records.</summary>
    /// <param name="maxKeys">The approximate maximum number of records to examine.</param>
    public void Run(int maxKeys)
    {
        while (maxKeys > 0 && !IsDone)
        {
            var queue = BlocksVoting ? _arrived : _departed;
            var shard = queue.Peek();
            maxKeys -= ErasePage(shard);
            if (_leaf < MerkleTree.LeafCount)
                continue;
            if (BlocksVoting)
                store.RaisePurgeWatermark(shard, rules.Moves.GetArrivalWatermark(placement.GetArrivalEpoch(shard)));
            queue.Dequeue();
            _leaf = 0;
        }
    }

    private int ErasePage(int shard)
    {
        var keys = store.GetLeafHash(shard, _leaf) == 0 ? [] : store.GetKeys(shard, _leaf, _lastKey, KeysPerPage);
        foreach (var key in keys)
        {
            if (
                !BlocksVoting
                || rules.Moves.IsFromEarlierMove(store.GetMetadata(shard, key).Version, placement.GetArrivalEpoch(shard))
            )
                store.ReplaceUncached(shard, key, store.GetMetadata(shard, key), StoredRecord.None);
        }
        (_leaf, _lastKey) = keys.Count < KeysPerPage ? (_leaf + 1, default(Key?)) : (_leaf, keys[^1]);
        return keys.Count;
    }
}
