using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for recovering a replica that has lost its state.</summary>
internal class RecoveryRules
{
    /// <summary>
    /// Gets a value indicating whether a replica stores a recovering member's new incarnation number before it transfers its
    /// state. Otherwise, the member's lost promises would still count. Mutant: SkipIncarnationRegistration.
    /// </summary>
    public virtual bool RegistersIncarnations => true;

    /// <summary>
    /// Returns a new incarnation number that exceeds those of all earlier epochs. The members that stored the earlier numbers may
    /// have left, and a reused number would let responses from a lost store count.
    /// </summary>
    public virtual long NextIncarnation(long known, uint epoch) => CrashVector.NextIncarnation(known, epoch);

    /// <summary>
    /// Returns the purge watermark that a recovering replica adopts from a chunk. The sender must read the watermark after the
    /// records, or a delayed message could restore a deleted value. Mutant: RecoverStalePurgeWatermark.
    /// </summary>
    public virtual EntryVersion GetPurgeWatermark(StateChunk chunk) => chunk.PurgeWatermark;
}
