// The journal persists the Merkle tree leaves without writing an extra row for every record. It keeps a fixed number of rows that
// are reused in a ring. Each batch writes all of its changed leaves into one of these rows.
//
// Before a ring row is overwritten, each leaf whose latest state is in that row is saved to a dedicated row. This is rare under
// load, because the leaf has usually changed again by then. A dedicated row records the batch that wrote it and supersedes ring
// entries from earlier batches.
//
// The journal is loaded before the sync thread starts and is used only by that thread afterwards.
using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>The persisted state of a Merkle tree leaf.</summary>
/// <param name="Hash">The combined hash of the records in the leaf.</param>
/// <param name="Count">The number of keys in the leaf.</param>
internal readonly record struct LeafState(ulong Hash, int Count);

/// <summary>
/// Persists Merkle tree leaves and restores the latest state of each leaf. A leaf's index is its shard times the number of leaves
/// per shard, plus its position in the shard.
/// </summary>
internal sealed class LeafJournal
{
    private readonly int _maxLeavesPerRow;
    private readonly LeafState[] _leaves; // Holds the state of each leaf after the most recent batch.

    // For each Merkle tree leaf, the number of the write batch that stored the leaf's latest state in the on-disk ring buffer, or
    // 0 if the ring buffer does not hold that state.
    private readonly ulong[] _ringBatchByLeaf;

    // A Merkle tree leaf is saved either in a shared ring buffer or in a database row of its own. For each leaf, this array holds
    // the number of the write batch that last wrote the leaf's own row, or 0 if the leaf has no such row.
    private readonly ulong[] _dedicatedBatchByLeaf;
    private readonly (ulong Batch, int[] LeafIndexes)[] _ring;

    /// <summary>Creates a journal in which all leaves are empty.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    /// <param name="rows">The number of rows in the on-disk ring buffer. It must never decrease for an existing store.</param>
    /// <param name="maxLeavesPerRow">
    /// The maximum number of leaves in one row of the ring, which bounds the ring's size. A batch that changes more leaves writes
    /// a separate row for each leaf instead.
    /// </param>
    public LeafJournal(int shards, int rows, int maxLeavesPerRow)
    {
        var leafCount = shards * MerkleTree.LeafCount;
        (_maxLeavesPerRow, _leaves, _ringBatchByLeaf, _dedicatedBatchByLeaf) = (
            maxLeavesPerRow,
            new LeafState[leafCount],
            new ulong[leafCount],
            new ulong[leafCount]
        );
        _ring = new (ulong, int[])[rows];
        Array.Fill(_ring, (0ul, []));
    }

    /// <summary>Gets the state of each Merkle tree leaf after the most recent write batch.</summary>
    public ReadOnlySpan<LeafState> Leaves => _leaves;

    /// <summary>Adds the rows for the changed leaves to a write batch.</summary>
    /// <param name="changed">The new state of each changed leaf, by leaf index.</param>
    /// <param name="batch">The sequence number of the batch.</param>
    /// <param name="writeBatch">The write batch that receives the rows.</param>
    public void WriteChanges(Dictionary<int, LeafState> changed, ulong batch, RocksBatch writeBatch)
    {
        if (changed.Count == 0)
            return;
        var fitsInRow = changed.Count <= _maxLeavesPerRow;
        foreach (var (leafIndex, leaf) in changed)
            (_leaves[leafIndex], _ringBatchByLeaf[leafIndex]) = (leaf, fitsInRow ? batch : 0);
        if (!fitsInRow)
        {
            foreach (var leafIndex in changed.Keys)
                WriteDedicatedRow(leafIndex, batch, writeBatch);
            return;
        }
        ref var slot = ref _ring[batch % (ulong)_ring.Length];
        foreach (var leafIndex in slot.LeafIndexes)
        {
            if (_ringBatchByLeaf[leafIndex] == slot.Batch)
                WriteDedicatedRow(leafIndex, batch, writeBatch);
        }
        slot = (batch, [.. changed.Keys]);
        WriteRingRow(slot.LeafIndexes, batch, writeBatch);
    }

    /// <summary>Loads the state of all leaves from a store.</summary>
    /// <exception cref="StoreCorruptedException">A stored row fails its checksum.</exception>
    public void Load(RocksDirectory directory, int members, int shards)
    {
        foreach (var (key, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Leaf)))
        {
            var (state, batch) = directory.Parse(key, value, members, shards, (ref r) => (ReadState(ref r), r.ReadVarint()));
            var leafIndex = RocksLayout.ShardOf(key) * MerkleTree.LeafCount + key[^1];
            if (!IsValidLeafIndex(leafIndex))
                throw RocksErrors.UnknownFormat(
                    $"A leaf of shard {RocksLayout.ShardOf(key)}",
                    $"the store has only {shards} shards."
                );
            (_leaves[leafIndex], _dedicatedBatchByLeaf[leafIndex]) = (state, batch);
        }
        foreach (var (key, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Leaves)))
        {
            ApplyRow(directory.Parse(key, value, members, shards, ReadRow));
        }
    }

    private void ApplyRow((ulong Batch, (int LeafIndex, LeafState State)[] Leaves) row)
    {
        foreach (var (leafIndex, state) in row.Leaves)
        {
            if (row.Batch > _dedicatedBatchByLeaf[leafIndex] && row.Batch > _ringBatchByLeaf[leafIndex])
                (_leaves[leafIndex], _ringBatchByLeaf[leafIndex]) = (state, row.Batch);
        }
        _ring[row.Batch % (ulong)_ring.Length] = (row.Batch, [.. row.Leaves.Select(l => l.LeafIndex)]);
    }

    private (ulong Batch, (int LeafIndex, LeafState State)[] Leaves) ReadRow(ref ByteReader reader)
    {
        var batch = reader.ReadVarint();
        var leaves = new (int, LeafState)[reader.ReadCount(10)];
        for (var i = 0; i < leaves.Length; i++)
        {
            var leafIndex = reader.ReadInt32();
            if (!IsValidLeafIndex(leafIndex))
                throw new MalformedBytesException(
                    $"The leaf index {leafIndex} is out of range, because the store has {_leaves.Length} leaves."
                );
            leaves[i] = (leafIndex, ReadState(ref reader));
        }
        return (batch, leaves);
    }

    private bool IsValidLeafIndex(int leafIndex) => leafIndex >= 0 && leafIndex < _leaves.Length;

    private static LeafState ReadState(ref ByteReader reader) => new(reader.ReadFixed64(), reader.ReadInt32());

    private void WriteDedicatedRow(int leafIndex, ulong batch, RocksBatch writeBatch)
    {
        (_ringBatchByLeaf[leafIndex], _dedicatedBatchByLeaf[leafIndex]) = (0, batch);
        var payload = writeBatch.BeginEntry(
            RocksTable.Leaf,
            leafIndex / MerkleTree.LeafCount,
            leafIndex % MerkleTree.LeafCount,
            []
        );
        Write(payload, _leaves[leafIndex]);
        payload.WriteVarint(batch);
        writeBatch.EndEntry();
    }

    private void WriteRingRow(int[] leafIndexes, ulong batch, RocksBatch writeBatch)
    {
        var payload = writeBatch.BeginEntry(RocksTable.Leaves, (int)(batch % (ulong)_ring.Length), 0, []);
        payload.WriteVarint(batch);
        payload.WriteVarint((ulong)leafIndexes.Length);
        foreach (var leafIndex in leafIndexes)
        {
            payload.WriteVarint((ulong)leafIndex);
            Write(payload, _leaves[leafIndex]);
        }
        writeBatch.EndEntry();
    }

    private static void Write(ByteWriter payload, LeafState leaf)
    {
        payload.WriteFixed64(leaf.Hash);
        payload.WriteVarint((ulong)leaf.Count);
    }
}
