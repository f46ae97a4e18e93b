using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Coordinators;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Detects changes in the set of shards that a coordinator owns. The tracker allocates memory only when the set has changed.
/// </summary>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class OwnershipTracker(int shards)
{
    private readonly bool[] _isOwned = new bool[shards];

    /// <summary>Returns the owned shards if they have changed since the previous call, or null if they have not.</summary>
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
