using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reading a range of keys.</summary>
internal class RangeRules
{
    /// <summary>
    /// Returns true if a key must be read individually, because the replicas' range slices do not prove that its newest version
    /// is chosen. Mutation tests cover this rule with the mutant RangeReturnsUndecidedKey.
    /// </summary>
    public virtual bool IsUndecided(in MergedKey key) => !key.IsDecided;

    /// <summary>
    /// Returns true if a key must be read with a get, because its value appears to have expired and only the owner decides
    /// expirations. Mutation tests cover this rule with the mutant RangeReturnsExpiredValue.
    /// </summary>
    public virtual bool MayHaveExpired(in MergedKey key, long wallMs) => key.ExpiresAt != 0 && key.ExpiresAt <= wallMs;

    /// <summary>
    /// Returns true if the cells' responses together contain every key of a shard. A moving shard needs both cells, because the
    /// target lacks the keys that it has not copied yet, and the source lacks those created since it stopped serving the shard.
    /// Mutation tests cover this rule with the mutants ListOnlySource and ListOnlyTarget.
    /// </summary>
    /// <param name="isServed">True if a cell had all records of the shard when it responded.</param>
    /// <param name="imported">The epoch of the move if a responding cell was importing the shard, or null.</param>
    /// <param name="exported">The epoch of the move if a responding cell was exporting the shard, or null.</param>
    public virtual bool CoversShard(bool isServed, uint? imported, uint? exported) =>
        isServed || (imported is not null && imported == exported);
}
