using System.Collections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Tracks the Merkle tree leaves that have been equal at the local replica and at each other member since an
/// <see cref="AgreementRequest"/>. Each leaf needs to match only once, so continuous writes do not prevent an agreement.
/// </summary>
internal sealed class LeafAgreement
{
    private readonly Dictionary<int, BitArray> _unmatched = [];
    private readonly int _shards;

    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The replica's member index.</param>
    public LeafAgreement(Configuration configuration, int self)
    {
        _shards = configuration.Shards;
        foreach (var member in configuration.Votes.AllMembers.Without(self))
            _unmatched[member] = new BitArray(_shards * MerkleTree.LeafCount, defaultValue: true);
    }

    public required ulong RequestId { get; init; }

    /// <summary>Gets the monotonic time until which comparisons follow each other quickly, in milliseconds.</summary>
    public required long HurriesUntilMs { get; init; }

    public bool IsComplete => _unmatched.Count == 0;

    /// <summary>Records the leaves that a comparison has found to be equal.</summary>
    public void Add(TreeResponse response, LeafHistory history)
    {
        if (!_unmatched.TryGetValue(response.From, out var unmatched))
            return;
        var mayDiffer = new BitArray(unmatched.Length);
        if (response.DifferingShardCount > response.Shards.Count)
            MarkUnreportedShards(mayDiffer, response.Shards[0].Shard, response.Shards[^1].Shard);
        foreach (var (shard, hashes) in response.Shards)
        {
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
            {
                var isEqual = leaf < hashes.Count && history.Contains(shard, leaf, hashes[leaf]);
                mayDiffer[LeafHistory.GetIndex(shard, leaf)] = !isEqual;
            }
        }
        if (!unmatched.And(mayDiffer).HasAnySet())
            _unmatched.Remove(response.From);
    }

    // A response lists consecutive differing shards and wraps around. The shards between them are equal, and the rest is unknown.
    private void MarkUnreportedShards(BitArray mayDiffer, int first, int last)
    {
        for (var shard = (last + 1) % _shards; shard != first; shard = (shard + 1) % _shards)
        {
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
                mayDiffer[LeafHistory.GetIndex(shard, leaf)] = true;
        }
    }
}
