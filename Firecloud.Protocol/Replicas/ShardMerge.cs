// Merges the copies of one shard that several members send during a recovery (see recovery in docs/internals/protocol.md).
//
// All members send a shard in the order of its Merkle tree leaves. A leaf is written and released as soon as enough members have
// sent it, so only the leaves between the slowest and the fastest sender are buffered.
//
// A stored record counts towards future quorums only if a quorum of the senders has accepted that version.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>The progress of one member's transfer of a shard.</summary>
internal struct ShardTransferProgress
{
    /// <summary>
    /// The nonce that identifies the current attempt to transfer the shard. Chunks with a different nonce belong to an earlier
    /// attempt.
    /// </summary>
    public ulong Nonce;

    /// <summary>The position in the sender's key list at which the next chunk starts.</summary>
    public int Position;

    /// <summary>The index of the first tree leaf that the member has not sent completely.</summary>
    public int Leaf;

    /// <summary>True if a request for the next chunk is in flight.</summary>
    public bool IsRequestInFlight;
}

/// <summary>Merges the records of one shard from several members and writes the result to the store.</summary>
/// <param name="shard">The shard index.</param>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="store">The store that receives the merged records.</param>
/// <param name="rules">The protocol rules, which tests can override.</param>
internal sealed class ShardMerge(int shard, Configuration configuration, IRecordStore store, Rules rules)
{
    private readonly Dictionary<Key, Candidate>?[] _leaves = new Dictionary<Key, Candidate>?[MerkleTree.LeafCount];
    private readonly bool[] _isCleared = new bool[MerkleTree.LeafCount];

    // Indexed by Merkle tree leaf. An element is true if the buffer filled up, so that some of the leaf's records had to be
    // written to the store before enough members had sent their copies.
    private readonly bool[] _hasEarlyWrites = new bool[MerkleTree.LeafCount];
    private int _completedLeaves;

    public int Shard { get; } = shard;

    /// <summary>Gets the transfer progress of each member.</summary>
    public ShardTransferProgress[] Transfers { get; } = new ShardTransferProgress[configuration.Members.Count];

    /// <summary>Gets the approximate size in bytes of the buffered records.</summary>
    public long BufferedBytes { get; private set; }

    /// <summary>Gets the number of records written to the store.</summary>
    public long RecordsWritten { get; private set; }

    public bool IsComplete => _completedLeaves == MerkleTree.LeafCount;

    /// <summary>Returns true if the member has yet to send some records of the next Merkle tree leaf to be written.</summary>
    public bool NeedsDataFrom(int member) => Transfers[member].Leaf <= _completedLeaves;

    /// <summary>
    /// Returns true if all records of the chunk belong to this shard and are sorted by Merkle tree leaf, as the merge requires.
    /// </summary>
    public bool IsValidChunk(StateChunk chunk)
    {
        var leaf = Transfers[chunk.From].Leaf;
        foreach (var entry in chunk.Records)
        {
            if (entry.Key.Leaf < leaf || entry.Key.Shard(configuration.Shards) != Shard)
                return false;
            leaf = entry.Key.Leaf;
        }
        return true;
    }

    /// <summary>Merges the next chunk of records that a member has sent during recovery.</summary>
    /// <param name="chunk">A chunk for which <see cref="IsValidChunk"/> has returned true.</param>
    /// <param name="canBuffer">
    /// True if the records may be buffered. If false, they are written to the store immediately and marked as not counting
    /// towards a quorum.
    /// </param>
    public void AddChunk(StateChunk chunk, bool canBuffer)
    {
        foreach (var entry in chunk.Records)
        {
            if (entry.Key.Leaf < _completedLeaves)
                continue;
            if (canBuffer)
            {
                BufferRecord(chunk.From, entry);
                continue;
            }
            _hasEarlyWrites[entry.Key.Leaf] = true;
            Write(entry.Key, entry.Stored with { IsUnaccepted = true });
        }
        ref var transfer = ref Transfers[chunk.From];
        transfer.Position = chunk.Next;
        if (chunk.Next < 0)
            transfer.Leaf = MerkleTree.LeafCount;
        else if (chunk.Records.Count > 0)
            transfer.Leaf = chunk.Records[^1].Key.Leaf;
        // Adopt the highest version at which the sender has purged a tombstone. The sender reads this version after the records,
        // so it also covers tombstones that were purged during the transfer.
        store.RaisePurgeWatermark(Shard, chunk.PurgeWatermark);
    }

    /// <summary>Writes each Merkle tree leaf to the store once enough members have sent it.</summary>
    /// <param name="areSourcesSufficient">
    /// A function that returns true if data from the given members is enough to complete a leaf.
    /// </param>
    public void WriteCompletedLeaves(Func<MemberSet, bool> areSourcesSufficient)
    {
        while (!IsComplete && areSourcesSufficient(GetSendersOfLeaf(_completedLeaves)))
        {
            ClearLeafOnce(_completedLeaves);
            if (_leaves[_completedLeaves] is { } leaf)
            {
                foreach (var (key, candidate) in leaf)
                {
                    BufferedBytes -= SizeOf(key, candidate.Stored);
                    Write(
                        key,
                        candidate.Stored with
                        {
                            IsUnaccepted = !rules.Quorums.IsQuorum(configuration.Votes, candidate.AcceptedBy),
                        }
                    );
                }
                _leaves[_completedLeaves] = null;
            }
            _completedLeaves++;
        }
    }

    private void BufferRecord(int from, in KeyedRecord entry)
    {
        var leaf = _leaves[entry.Key.Leaf] ??= [];
        var isKnown = leaf.TryGetValue(entry.Key, out var known);
        var order = isKnown ? entry.Stored.Record.Version.CompareTo(known.Stored.Record.Version) : 1;
        if (order < 0)
            return;
        if (order > 0)
        {
            BufferedBytes += SizeOf(entry.Key, entry.Stored) - (isKnown ? SizeOf(entry.Key, known.Stored) : 0);
            known = new Candidate(entry.Stored, []);
        }
        if (rules.Quorums.CountsAsAccepted(entry.Stored))
            known = known with { AcceptedBy = known.AcceptedBy.With(from) };
        leaf[entry.Key] = known;
    }

    private void Write(Key key, in StoredRecord stored)
    {
        ClearLeafOnce(key.Leaf);
        // Look up the key only if this Merkle tree leaf was partly written earlier. Otherwise, the leaf has just been cleared,
        // so the key cannot exist. Needless lookups would dominate the recovery time.
        var (local, version) = (_hasEarlyWrites[key.Leaf] ? store.GetMetadata(Shard, key) : default, stored.Record.Version);
        if (local.Version > version || (local.Version == version && (stored.IsUnaccepted || !local.IsUnaccepted)))
            return;
        // Raise the promised ballot, or the replica could acknowledge a write under a lower ballot without storing it.
        store.RaisePromised(Shard, version.Ballot);
        store.Replace(Shard, key, local, stored);
        RecordsWritten++;
    }

    // Removes the records that an earlier recovery attempt wrote to the leaf. They may have come from a member that has since
    // lost its state.
    private void ClearLeafOnce(int leaf)
    {
        if (_isCleared[leaf])
            return;
        _isCleared[leaf] = true;
        foreach (var key in store.GetKeys(Shard, leaf))
            store.DiscardRecord(Shard, key);
    }

    private MemberSet GetSendersOfLeaf(int leaf)
    {
        var members = MemberSet.Empty;
        for (var i = 0; i < Transfers.Length; i++)
        {
            if (Transfers[i].Leaf > leaf)
                members = members.With(i);
        }
        return members;
    }

    private static long SizeOf(Key key, in StoredRecord stored) => key.Length + stored.Record.SizeInBytes;

    // The newest version seen for a key, and the members that have accepted that version.
    private readonly record struct Candidate(StoredRecord Stored, MemberSet AcceptedBy);
}
