using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for purging tombstones without restoring deleted values.</summary>
internal class PurgingRules
{
    /// <summary>
    /// Returns true if an Accept must be rejected because the key is not stored and the version is not above the purge watermark.
    /// A delayed message could otherwise restore a deleted value. Mutant: IgnorePurgeWatermark.
    /// </summary>
    public virtual bool IsTooOld(EntryVersion stored, EntryVersion version, EntryVersion purgeWatermark) =>
        stored.IsNone && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a copied record must be rejected because the key is not stored and the version is not above the purge
    /// watermark. Anti-entropy could otherwise restore a deleted value. Mutant: RepairIgnoresPurgeWatermark.
    /// </summary>
    public virtual bool IsTooOldToCopy(EntryVersion stored, EntryVersion version, EntryVersion purgeWatermark) =>
        stored.IsNone && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a tombstone can be purged, which requires every member to have accepted it. A member without the tombstone
    /// could restore the old value. Mutants: PurgeTombstoneAfterQuorum, PurgeUnacceptedTombstone.
    /// </summary>
    public virtual bool CanPurge(Votes votes, MemberSet accepted) => accepted == votes.AllMembers;

    /// <summary>
    /// Gets a value indicating whether the owner rewrites only a key's latest record when a replica rejects a record as too old.
    /// Mutant: RewriteRejectedRecord.
    /// </summary>
    public virtual bool RewritesOnlyNewest => true;

    /// <summary>
    /// Returns the record of an absent key. Its deduplication watermark equals the purge watermark, because purged tombstones may
    /// have contained requests up to that version. Mutant: AbsentKeyOmitsDedupWatermark.
    /// </summary>
    public virtual Record CreateAbsentRecord(EntryVersion purgeWatermark) => Record.Absent(purgeWatermark);
}
