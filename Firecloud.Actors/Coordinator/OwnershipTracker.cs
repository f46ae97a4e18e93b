using Firecloud.Actors.Shared;
using Firecloud.Protocol;

namespace Firecloud.Actors.Coordinator;

/// <summary>Detects changes in the set of shards that a coordinator owns. It allocates only when the set has changed.</summary>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class OwnershipTracker(int shards)
{
    private readonly bool[] _isOwned = new bool[shards];

    /// <summary>Returns the owned shards if they differ from those of the previous call, and otherwise null.</summary>
    public ShardsOwned? TakeChange(Proposer proposer)
    {
        var hasChanged = false;
        for (var shard = 0; shard < _isOwned.Length; shard++)
        {
            var isOwned = proposer.Owns(shard);
            hasChanged |= isOwned != _isOwned[shard];
            _isOwned[shard] = isOwned;
        }
        return hasChanged ? new ShardsOwned([.. Enumerable.Range(0, _isOwned.Length).Where(shard => _isOwned[shard])]) : null;
    }
}
