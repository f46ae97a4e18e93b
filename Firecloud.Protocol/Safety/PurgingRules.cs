using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for purging tombstones without restoring deleted values.</summary>
internal class PurgingRules
{
    /// <summary>
    /// Returns true if an Accept must be rejected because it could restore a deleted value. This is the case if the replica has
    /// no record for the key, and the version is at or below the highest version that the replica has purged. Mutation tests
    /// cover this rule with the mutant IgnorePurgeWatermark.
    /// </summary>
    public virtual bool IsTooOld(RecordVersion stored, RecordVersion version, RecordVersion purgeWatermark) =>
        stored.IsNone && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a record copied from another member must be rejected because it could restore a deleted value. This is the
    /// case if the replica has no record for the key, and the version is at or below the highest version that the replica has
    /// purged. Mutation tests cover this rule with the mutant RepairIgnoresPurgeWatermark.
    /// </summary>
    public virtual bool IsTooOldToCopy(RecordVersion stored, RecordVersion version, RecordVersion purgeWatermark) =>
        stored.IsNone && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a repair pass may store a value that a quorum has accepted, regardless of the purge watermark. Only a
    /// purge during the read makes this unsafe, because an earlier purge means that every member had already replaced the value
    /// with a tombstone. Mutation tests cover this rule with the mutant RepairAfterPurge.
    /// </summary>
    public virtual bool MayStoreDecided(bool wasPurgedDuringRound) => !wasPurgedDuringRound;

    /// <summary>
    /// Returns true if a tombstone can be purged, which requires every member to have accepted it. A member without the tombstone
    /// could restore the old value. Mutation tests cover this rule with the mutant PurgeTombstoneAfterQuorum.
    /// </summary>
    public virtual bool CanPurge(Votes votes, MemberSet accepted) => accepted == votes.AllMembers;

    /// <summary>
    /// Creates the record that represents an absent key. The key may have had a tombstone whose list of applied requests was lost
    /// in a purge. The record therefore states that its list is incomplete up to the highest purged version. Mutation tests cover
    /// this rule with the mutant AbsentKeyOmitsDedupWatermark.
    /// </summary>
    public virtual Record CreateAbsentRecord(RecordVersion purgeWatermark) => Record.Absent(purgeWatermark);
}
