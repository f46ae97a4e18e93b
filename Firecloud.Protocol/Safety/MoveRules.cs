using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for moving shards between cells. See docs/internals/cells.md.</summary>
internal class MoveRules
{
    /// <summary>
    /// Returns true if a cell may execute a request. Two cells must never serve the same shard. Mutation tests cover this rule
    /// with the mutant ServeSealedShard.
    /// </summary>
    public virtual bool Serves(Placement placement, Key key, int shard) => placement.Serves(key, shard);

    /// <summary>
    /// Returns true if the source cell of a move may return a record to the target cell. The records are final only after the
    /// source has stopped serving the shard, and are erased when the move ends. Mutation tests cover this rule with the mutants
    /// PullBeforeSeal and PullAfterRelease.
    /// </summary>
    public virtual bool ServesPull(Placement placement, int shard, uint moveEpoch) =>
        !placement.IsSuspended
        && placement.GetRole(shard) == ShardRole.Exporting
        && placement.Map.Shards[shard].Epoch == moveEpoch;

    /// <summary>
    /// Returns the record that the target cell uses after fetching a key from the source cell. It keeps the deduplication list,
    /// or the purge watermark if the key is absent. Mutation tests cover this rule with the mutants PullDropsDedupList and
    /// PullDropsPurgeWatermark.
    /// </summary>
    public virtual Record AdoptPulled(Record pulled, RecordVersion purgeWatermark) =>
        pulled.Exists ? pulled : Record.Absent(purgeWatermark);

    /// <summary>
    /// Returns true if a write may skip reading the key. This is not allowed during an import, because only a read from the
    /// source cell proves that a quorum of that cell has stopped serving the shard. Mutation tests cover this rule with the
    /// mutant BlindWriteWhileImporting.
    /// </summary>
    public virtual bool AllowsBlindWrites(ShardRole role) => role != ShardRole.Importing;

    /// <summary>
    /// Returns true if a quorum read that finds no record proves that the key is absent. Mutation tests cover this rule with the
    /// mutant ReadWithoutPull.
    /// </summary>
    public virtual bool ProvesAbsence(ShardRole role) => role != ShardRole.Importing;

    /// <summary>
    /// Returns true if tombstones may be purged. During an import, a purged key would be fetched from the source cell again,
    /// which would restore the deleted value. Mutation tests cover this rule with the mutant PurgeWhileImporting.
    /// </summary>
    public virtual bool AllowsPurge(ShardRole role) => role != ShardRole.Importing;

    /// <summary>
    /// Returns the epoch in which a cell's new roles start. It must not be below the epoch of any move to the cell, so that
    /// versions keep increasing. Mutation tests cover this rule with the mutant ImportInLowerEpoch.
    /// </summary>
    public virtual uint GetNextEpoch(uint current, uint highestArrival) => Math.Max(current + 1, highestArrival);

    /// <summary>
    /// Returns true if a replica must discard a record before it votes, because the record dates from an earlier time when the
    /// cell had the shard. Mutation tests cover this rule with the mutant KeepRecordFromEarlierMove.
    /// </summary>
    public virtual bool IsFromEarlierMove(RecordVersion version, uint arrivalEpoch) => version.Ballot.Epoch < arrivalEpoch;

    /// <summary>
    /// Returns the initial purge watermark of a shard that has moved to this cell. A move does not copy tombstones, so their
    /// request IDs are lost as in a purge. Mutation tests cover this rule with the mutant ArrivalWithoutPurgeWatermark.
    /// </summary>
    public virtual RecordVersion GetArrivalWatermark(uint arrivalEpoch) => new(new Ballot(arrivalEpoch, 0, 0, 0), 0);

    /// <summary>
    /// Returns true if a range read must fetch a key with a get instead of using this replica's record, because another cell now
    /// serves the key. Mutation tests cover this rule with the mutant SealedRecordIsDecided.
    /// </summary>
    public virtual bool IsUndecidedInSlice(ShardRole role, Record record) =>
        role is ShardRole.Exporting or ShardRole.Absent && !record.IsTombstone;

    /// <summary>
    /// Returns true if the source cell may copy a record to the target cell in bulk. The record must be committed, because all
    /// copies of a key get the same version. Records with a lock or a lease are excluded. The target fetches those individually,
    /// so that the lock appears in its change logs and the lease is timed from that fetch. Mutation tests cover this rule with
    /// the mutant IngestUndecided.
    /// </summary>
    public virtual bool CanIngest(Record record, bool isDecided) =>
        isDecided && record is { Value: not null, Lock: null, LeaseMs: 0 };

    /// <summary>
    /// Returns true if a replica may accept records that the source cell copies in bulk. Once the import has ended, a late copy
    /// could undo a delete whose tombstone has been purged. Mutation tests cover this rule with the mutant IngestAfterSettle.
    /// </summary>
    public virtual bool AcceptsIngest(Placement placement, int shard, uint moveEpoch) =>
        !placement.IsSuspended
        && placement.GetRole(shard) == ShardRole.Importing
        && placement.Map.Shards[shard].Epoch == moveEpoch;

    /// <summary>
    /// Converts a record that the source cell copied in bulk into the record that the target cell stores. The deduplication list
    /// and the client-visible version are kept. The internal version is above the shard's initial purge watermark and below every
    /// owner's ballot. Mutation tests cover this rule with the mutant IngestDropsDedupList.
    /// </summary>
    public virtual Record AdoptIngested(Record record, uint moveEpoch) =>
        record.WithVersion(new RecordVersion(new Ballot(moveEpoch, 0, 0, 0), 1));

    /// <summary>
    /// Returns true if a replica may store a record from the source cell as accepted. A stored record with another version is
    /// kept, because it was fetched from the source or written later, and so is at least as new. Mutation tests cover this rule
    /// with the mutant IngestOverwrites.
    /// </summary>
    public virtual bool StoresIngested(RecordVersion stored, RecordVersion ingested) => stored.IsNone || stored == ingested;

    /// <summary>
    /// Returns true if a quorum of the target cell has synced a batch of copied records within one epoch, so that the source cell
    /// may erase those records. Mutation tests cover this rule with the mutant IngestAtMinority.
    /// </summary>
    public virtual bool IsIngested(Votes votes, MemberSet counted) => votes.IsQuorum(counted);
}
