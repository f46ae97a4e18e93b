// The journal persists the Merkle tree leaves without writing an extra row for every record. Each batch writes all the leaves
// that it changes into a single row of a fixed-size ring of rows.
//
// A leaf gets a dedicated row only when the last ring row that contains the leaf is overwritten. This is rare under load, because
// the leaf has usually changed again by then. A dedicated row records the batch that wrote it and supersedes ring entries from
// earlier batches.
//
// The journal is loaded before the sync thread starts and is used only by that thread afterwards.
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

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
    private readonly int _mostInRow;
    private readonly LeafState[] _leaves; // Holds the state of each leaf after the most recent batch.
    // For each leaf, the batch whose ring row holds the leaf's latest state, or 0 if no ring row does.
    private readonly ulong[] _rowOf;
    // For each leaf, the batch that wrote the leaf's dedicated row, or 0 if there is no such row.
    private readonly ulong[] _ownOf;
    private readonly (ulong Batch, int[] Places)[] _ring;

    /// <summary>Creates a journal in which all leaves are empty.</summary>
    /// <param name="shards">The number of shards in the cluster.</param>
    /// <param name="rows">The number of rows in the ring. The number must never decrease for an existing store.</param>
    /// <param name="mostInRow">
    /// The maximum number of leaves in a ring row. A batch that changes more leaves writes dedicated rows instead, which bounds
    /// the size of the ring.
    /// </param>
    public LeafJournal(int shards, int rows, int mostInRow)
    {
        var places = shards * HashTree.Leaves;
        (_mostInRow, _leaves, _rowOf, _ownOf) = (mostInRow, new LeafState[places], new ulong[places], new ulong[places]);
        _ring = new (ulong, int[])[rows];
        Array.Fill(_ring, (0ul, []));
    }

    /// <summary>Gets the state of each leaf after the most recent batch.</summary>
    public ReadOnlySpan<LeafState> Leaves => _leaves;

    /// <summary>Adds the rows for the changed leaves to a write batch.</summary>
    /// <param name="changed">The new state of each changed leaf, by leaf index.</param>
    /// <param name="batch">The sequence number of the batch.</param>
    /// <param name="to">The write batch that receives the rows.</param>
    public void Fill(Dictionary<int, LeafState> changed, ulong batch, RocksBatch to)
    {
        if (changed.Count == 0)
            return;
        var fits = changed.Count <= _mostInRow;
        foreach (var (at, leaf) in changed)
            (_leaves[at], _rowOf[at]) = (leaf, fits ? batch : 0);
        if (!fits)
        {
            foreach (var at in changed.Keys)
                WriteOwn(at, batch, to);
            return;
        }
        ref var slot = ref _ring[batch % (ulong)_ring.Length];
        foreach (var at in slot.Places)
        {
            if (_rowOf[at] == slot.Batch)
                WriteOwn(at, batch, to);
        }
        slot = (batch, [.. changed.Keys]);
        WriteRow(slot.Places, batch, to);
    }

    /// <summary>Loads the state of all leaves from a store.</summary>
    /// <exception cref="DamagedStoreException">A stored row fails its checksum.</exception>
    public void Load(RocksFolder folder, int members, int shards)
    {
        foreach (var (key, value) in folder.Scan(RocksLayout.KeyOf(RocksTable.Leaf)))
        {
            var (state, batch) = folder.Parse(key, value, members, shards, (ref r) => (ReadState(ref r), r.Varint()));
            var at = RocksLayout.ShardOf(key) * HashTree.Leaves + key[^1];
            if (!IsPlace(at))
                throw RocksErrors.OfUnknown($"A leaf of shard {RocksLayout.ShardOf(key)}", $"the store has only {shards} shards.");
            (_leaves[at], _ownOf[at]) = (state, batch);
        }
        foreach (var (key, value) in folder.Scan(RocksLayout.KeyOf(RocksTable.Leaves)))
        {
            Take(folder.Parse(key, value, members, shards, ReadRow));
        }
    }

    private void Take((ulong Batch, (int At, LeafState State)[] Leaves) row)
    {
        foreach (var (at, state) in row.Leaves)
        {
            if (row.Batch > _ownOf[at] && row.Batch > _rowOf[at])
                (_leaves[at], _rowOf[at]) = (state, row.Batch);
        }
        _ring[row.Batch % (ulong)_ring.Length] = (row.Batch, [.. row.Leaves.Select(l => l.At)]);
    }

    private (ulong Batch, (int At, LeafState State)[] Leaves) ReadRow(ref ByteReader reader)
    {
        var batch = reader.Varint();
        var leaves = new (int, LeafState)[reader.Count(10)];
        for (var i = 0; i < leaves.Length; i++)
        {
            var at = reader.Number();
            if (!IsPlace(at))
                throw new MalformedBytesException($"The leaf index {at} is out of range, because the store has {_leaves.Length} leaves.");
            leaves[i] = (at, ReadState(ref reader));
        }
        return (batch, leaves);
    }

    private bool IsPlace(int at) => at >= 0 && at < _leaves.Length;

    private static LeafState ReadState(ref ByteReader reader) => new(reader.Fixed64(), reader.Number());

    private void WriteOwn(int at, ulong batch, RocksBatch to)
    {
        (_rowOf[at], _ownOf[at]) = (0, batch);
        var rest = to.Begin(RocksTable.Leaf, at / HashTree.Leaves, at % HashTree.Leaves, []);
        Write(rest, _leaves[at]);
        rest.Varint(batch);
        to.End();
    }

    private void WriteRow(int[] places, ulong batch, RocksBatch to)
    {
        var rest = to.Begin(RocksTable.Leaves, (int)(batch % (ulong)_ring.Length), 0, []);
        rest.Varint(batch);
        rest.Varint((ulong)places.Length);
        foreach (var at in places)
        {
            rest.Varint((ulong)at);
            Write(rest, _leaves[at]);
        }
        to.End();
    }

    private static void Write(ByteWriter rest, LeafState leaf)
    {
        rest.Fixed64(leaf.Hash);
        rest.Varint((ulong)leaf.Count);
    }
}
