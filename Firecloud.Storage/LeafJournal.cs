// The journal persists the Merkle tree leaves without writing an extra row for every record. It keeps a fixed number of rows that
// are reused in a ring. Each batch writes its changed leaves into the next rows, which have consecutive sequence numbers.
//
// Before a ring row is overwritten, each leaf whose latest state is in that row is saved to a dedicated row. This is rare under
// load, because the leaf has usually changed again by then. A dedicated row records the current sequence number and
// supersedes earlier ring entries.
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

    // For each leaf, the sequence number of the ring row that holds its latest state, or 0 if no ring row does.
    private readonly ulong[] _ringSequenceByLeaf;

    // For each leaf, the sequence number in its dedicated row, or 0 if the leaf has no such row.
    private readonly ulong[] _dedicatedSequenceByLeaf;
    private readonly (ulong Sequence, int[] LeafIndexes)[] _ring;
    private ulong _sequence; // The sequence number of the latest ring row.

    /// <summary>Creates a journal in which all leaves are empty.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    /// <param name="rows">The number of rows in the on-disk ring buffer. It must never decrease for an existing store.</param>
    /// <param name="maxLeavesPerRow">The maximum number of leaves in one row, which bounds the size of the ring.</param>
    public LeafJournal(int shards, int rows, int maxLeavesPerRow)
    {
        var leafCount = shards * MerkleTree.LeafCount;
        _maxLeavesPerRow = maxLeavesPerRow;
        _leaves = new LeafState[leafCount];
        _ringSequenceByLeaf = new ulong[leafCount];
        _dedicatedSequenceByLeaf = new ulong[leafCount];
        _ring = new (ulong, int[])[rows];
        Array.Fill(_ring, (0ul, []));
    }

    /// <summary>Gets the state of each Merkle tree leaf after the most recent write batch.</summary>
    public ReadOnlySpan<LeafState> Leaves => _leaves;

    /// <summary>Adds the rows for the changed leaves to a write batch.</summary>
    /// <param name="changed">The new state of each changed leaf, by leaf index.</param>
    /// <param name="writeBatch">The write batch that receives the rows.</param>
    public void WriteChanges(Dictionary<int, LeafState> changed, RocksBatch writeBatch)
    {
        var changes = changed.GetEnumerator();
        for (var remaining = changed.Count; remaining > 0; remaining -= _maxLeavesPerRow)
        {
            _sequence++;
            var leafIndexes = new int[Math.Min(remaining, _maxLeavesPerRow)];
            for (var i = 0; i < leafIndexes.Length && changes.MoveNext(); i++)
            {
                var (leafIndex, leaf) = changes.Current;
                leafIndexes[i] = leafIndex;
                _leaves[leafIndex] = leaf;
                _ringSequenceByLeaf[leafIndex] = _sequence;
            }
            ref var slot = ref _ring[_sequence % (ulong)_ring.Length];
            foreach (var leafIndex in slot.LeafIndexes)
            {
                if (_ringSequenceByLeaf[leafIndex] == slot.Sequence)
                    WriteDedicatedRow(leafIndex, writeBatch);
            }
            slot = (_sequence, leafIndexes);
            WriteRingRow(leafIndexes, writeBatch);
        }
    }

    /// <summary>Loads the state of all leaves from a store.</summary>
    /// <exception cref="StoreCorruptedException">A stored row fails its checksum.</exception>
    public void Load(RocksDirectory directory, int members, int shards)
    {
        foreach (var (key, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Leaf)))
        {
            var (state, sequence) = directory.Parse(key, value, members, shards, (ref r) => (ReadState(ref r), r.ReadVarint()));
            var leafIndex = RocksLayout.ShardOf(key) * MerkleTree.LeafCount + key[^1];
            if (!IsValidLeafIndex(leafIndex))
                throw RocksErrors.UnknownFormat(
                    $"A leaf of shard {RocksLayout.ShardOf(key)}",
                    $"the store has only {shards} shards."
                );
            _leaves[leafIndex] = state;
            _dedicatedSequenceByLeaf[leafIndex] = sequence;
        }
        foreach (var (key, value) in directory.Scan(RocksLayout.KeyOf(RocksTable.Leaves)))
        {
            ApplyRow(directory.Parse(key, value, members, shards, ReadRow));
        }
    }

    private void ApplyRow((ulong Sequence, (int LeafIndex, LeafState State)[] Leaves) row)
    {
        foreach (var (leafIndex, state) in row.Leaves)
        {
            if (row.Sequence > _dedicatedSequenceByLeaf[leafIndex] && row.Sequence > _ringSequenceByLeaf[leafIndex])
            {
                _leaves[leafIndex] = state;
                _ringSequenceByLeaf[leafIndex] = row.Sequence;
            }
        }
        _sequence = Math.Max(_sequence, row.Sequence);
        _ring[row.Sequence % (ulong)_ring.Length] = (row.Sequence, [.. row.Leaves.Select(l => l.LeafIndex)]);
    }

    private (ulong Sequence, (int LeafIndex, LeafState State)[] Leaves) ReadRow(ref ByteReader reader)
    {
        var sequence = reader.ReadVarint();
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
        return (sequence, leaves);
    }

    private bool IsValidLeafIndex(int leafIndex) => leafIndex >= 0 && leafIndex < _leaves.Length;

    private static LeafState ReadState(ref ByteReader reader) => new(reader.ReadFixed64(), reader.ReadInt32());

    private void WriteDedicatedRow(int leafIndex, RocksBatch writeBatch)
    {
        _ringSequenceByLeaf[leafIndex] = 0;
        _dedicatedSequenceByLeaf[leafIndex] = _sequence;
        var payload = writeBatch.BeginEntry(
            RocksTable.Leaf,
            leafIndex / MerkleTree.LeafCount,
            leafIndex % MerkleTree.LeafCount,
            []
        );
        Write(payload, _leaves[leafIndex]);
        payload.WriteVarint(_sequence);
        writeBatch.EndEntry();
    }

    private void WriteRingRow(int[] leafIndexes, RocksBatch writeBatch)
    {
        var payload = writeBatch.BeginEntry(RocksTable.Leaves, (int)(_sequence % (ulong)_ring.Length), 0, []);
        payload.WriteVarint(_sequence);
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
