using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for recovering a replica that has lost its state.</summary>
internal class RecoveryRules
{
    /// <summary>
    /// Gets a value indicating whether a replica stores a recovering member's new incarnation number before sending data to that
    /// member. Otherwise, responses that the member sent before it lost its state would still count towards quorums. Mutation
    /// tests cover this rule with the mutant SkipIncarnationRegistration.
    /// </summary>
    public virtual bool RegistersIncarnations => true;

    /// <summary>
    /// Returns a new incarnation number that is higher than any number used in an earlier epoch. Incrementing the highest known
    /// number is not enough, because the members that knew of higher numbers may have left the cluster.
    /// </summary>
    public virtual long NextIncarnation(long known, uint epoch) => CrashVector.NextIncarnation(known, epoch);

    /// <summary>
    /// Returns the version of the newest purged tombstone, which a recovering replica adopts from a chunk. The sender must read
    /// this version after it reads the records. Otherwise, a delayed message could restore a deleted value. Mutation tests cover
    /// this rule with the mutant RecoverStalePurgeWatermark.
    /// </summary>
    public virtual RecordVersion GetPurgeWatermark(StateChunk chunk) => chunk.PurgeWatermark;
}
