using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reading a range of keys.</summary>
internal class RangeRules
{
    /// <summary>
    /// Returns true if the merge of the members' pages ends where a given page ends. The merge must end with the shortest page,
    /// because fewer members than a quorum have reported on the later keys. Mutation tests cover this rule with the mutant
    /// RangeBeyondShortestPage.
    /// </summary>
    /// <param name="isShortest">True if the page ends before all pages that were considered so far.</param>
    public virtual bool EndsMerge(bool isShortest) => isShortest;

    /// <summary>
    /// Returns true if a key must be read with a get, because the pages do not prove that its newest version is chosen. Mutation
    /// tests cover this rule with the mutant RangeReturnsUndecidedKey.
    /// </summary>
    public virtual bool IsUndecided(in ScannedKey key) => !key.IsDecided;

    /// <summary>
    /// Returns true if a key must be read with a get, because its value appears to have expired and only the owner decides
    /// expirations. Mutation tests cover this rule with the mutant RangeReturnsExpiredValue.
    /// </summary>
    public virtual bool MayHaveExpired(in ScannedKey key, long wallMs) => key.ExpiresAt != 0 && key.ExpiresAt <= wallMs;
}
