using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Records the recent hashes of the local Merkle tree leaves while remote hashes are being requested.</summary>
/// <remarks>
/// Under load, two replicas never read their hashes at the same point in the sequence of writes. They normally apply the writes
/// in the same order, though. A remote leaf whose hash is in the history has nothing to copy, so its records need not be read.
/// </remarks>
/// <param name="store">The replica's record store.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class LeafHistory(IRecordStore store, int shards)
{
    private readonly ulong[] _initialHashes = new ulong[LeafOrder.CountLeaves(shards)];
    private readonly HashSet<ulong> _laterHashes = []; // Each includes the index of its leaf, because empty leaves are equal.
    private bool _isRecording;

    /// <summary>Starts a new history, unless one is being recorded.</summary>
    public void Start()
    {
        if (_isRecording)
            return;
        for (var i = 0; i < _initialHashes.Length; i++)
            _initialHashes[i] = store.GetLeafHash(i / MerkleTree.LeafCount, i % MerkleTree.LeafCount);
        _laterHashes.Clear();
        _isRecording = true;
    }

    public void Stop() => _isRecording = false;

    /// <summary>Records the hash of a key's leaf after the key has been stored or purged.</summary>
    public void OnChanged(Key key)
    {
        if (!_isRecording)
            return;
        var shard = key.Shard(shards);
        _laterHashes.Add(store.GetLeafHash(shard, key.Leaf) ^ (uint)GetIndex(shard, key.Leaf));
    }

    /// <summary>Returns true if a leaf has had the given hash since the recording started.</summary>
    public bool Contains(int shard, int leaf, ulong hash) =>
        hash == _initialHashes[GetIndex(shard, leaf)] || _laterHashes.Contains(hash ^ (uint)GetIndex(shard, leaf));

    /// <summary>Returns the position of a leaf in an array that has one element for each leaf of each shard.</summary>
    public static int GetIndex(int shard, int leaf) => (shard * MerkleTree.LeafCount) + leaf;
}
