using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reading a range of keys.</summary>
internal class RangeRules
{
    /// <summary>
    /// Returns true if a key must be read with a get, because the pages do not prove that its newest version is chosen. Mutation
    /// tests cover this rule with the mutant RangeReturnsUndecidedKey.
    /// </summary>
    public virtual bool IsUndecided(in MergedKey key) => !key.IsDecided;

    /// <summary>
    /// Returns true if a key must be read with a get, because its value appears to have expired and only the owner decides
    /// expirations. Mutation tests cover this rule with the mutant RangeReturnsExpiredValue.
    /// </summary>
    public virtual bool MayHaveExpired(in MergedKey key, long wallMs) => key.ExpiresAt != 0 && key.ExpiresAt <= wallMs;

    /// <summary>
    /// Returns true if the listings of the cells together contain every key of a shard. During a move, the target lacks the keys
    /// that it has not pulled, and the source lacks the keys that were created after the seal. Mutation tests cover this rule
    /// with the mutants ListOnlySource and ListOnlyTarget.
    /// </summary>
    /// <param name="isServed">True if a listing comes from an epoch in which its cell had all records of the shard.</param>
    /// <param name="imported">The epoch of the move in which a listing's cell was importing the shard, or null.</param>
    /// <param name="exported">The epoch of the move in which a listing's cell was exporting the shard, or null.</param>
    public virtual bool CoversShard(bool isServed, uint? imported, uint? exported) =>
        isServed || (imported is not null && imported == exported);
}
