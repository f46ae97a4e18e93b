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
    /// Returns true if a cell may respond to a pull. Its records are final only after the seal, and it erases them after the
    /// release. Mutation tests cover this rule with the mutants PullBeforeSeal and PullAfterRelease.
    /// </summary>
    public virtual bool ServesPull(Placement placement, int shard, uint moveEpoch) =>
        !placement.IsSuspended
        && placement.GetRole(shard) == ShardRole.Exporting
        && placement.Map.Shards[shard].Epoch == moveEpoch;

    /// <summary>
    /// Returns the record that the target cell continues with. It keeps the deduplication list, or the purge watermark if the key
    /// is absent. Mutation tests cover this rule with the mutants PullDropsDedupList and PullDropsPurgeWatermark.
    /// </summary>
    public virtual Record AdoptPulled(Record pulled, RecordVersion purgeWatermark) =>
        pulled.Exists ? pulled : Record.Absent(purgeWatermark);

    /// <summary>
    /// Returns true if a write may skip reading the key. Only a pull proves that a quorum of the source cell has stopped serving
    /// the shard. Mutation tests cover this rule with the mutant BlindWriteWhileImporting.
    /// </summary>
    public virtual bool AllowsBlindWrites(ShardRole role) => role != ShardRole.Importing;

    /// <summary>
    /// Returns true if a quorum read that finds no record proves that the key is absent. Mutation tests cover this rule with the
    /// mutant ReadWithoutPull.
    /// </summary>
    public virtual bool ProvesAbsence(ShardRole role) => role != ShardRole.Importing;

    /// <summary>
    /// Returns true if tombstones may be purged. After a purge, a pull would restore the deleted value. Mutation tests cover this
    /// rule with the mutant PurgeWhileImporting.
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
    /// Returns the purge watermark of a shard that has arrived. The copy omits tombstones, so their request IDs are lost as in a
    /// purge. Mutation tests cover this rule with the mutant ArrivalWithoutPurgeWatermark.
    /// </summary>
    public virtual RecordVersion GetArrivalWatermark(uint arrivalEpoch) => new(new Ballot(arrivalEpoch, 0, 0, 0), 0);

    /// <summary>
    /// Returns true if a replica's page must make the reader fetch a key with a get, because another cell serves the key.
    /// Mutation tests cover this rule with the mutant SealedRecordIsDecided.
    /// </summary>
    public virtual bool IsUndecidedInPage(ShardRole role, Record record) =>
        role is ShardRole.Exporting or ShardRole.Absent && !record.IsTombstone;

    /// <summary>
    /// Returns true if the source may send a record in an Ingest. All ingested copies of a key have one version, so every sender
    /// must find the same record. A lock must reach the change logs, and a lease must be measured from a pull. Mutation tests
    /// cover this rule with the mutant IngestUndecided.
    /// </summary>
    public virtual bool CanIngest(Record record, bool isDecided) =>
        isDecided && record is { Value: not null, Lock: null, LeaseMs: 0 };

    /// <summary>
    /// Returns true if a replica may respond to an Ingest. After the import, the record could undo a delete whose tombstone has
    /// been purged. Mutation tests cover this rule with the mutant IngestAfterSettle.
    /// </summary>
    public virtual bool AcceptsIngest(Placement placement, int shard, uint moveEpoch) =>
        !placement.IsSuspended
        && placement.GetRole(shard) == ShardRole.Importing
        && placement.Map.Shards[shard].Epoch == moveEpoch;

    /// <summary>
    /// Returns the record that the target stores for an ingested one. It keeps the deduplication list and the version that
    /// clients see. Its own version is above the arrival watermark and below the ballot of every owner. Mutation tests cover this
    /// rule with the mutant IngestDropsDedupList.
    /// </summary>
    public virtual Record AdoptIngested(Record record, uint moveEpoch) =>
        record.WithVersion(new RecordVersion(new Ballot(moveEpoch, 0, 0, 0), 1));

    /// <summary>
    /// Returns true if a replica stores an ingested record as accepted. Any other version stems from a pull or a later write, and
    /// is at least as new. Mutation tests cover this rule with the mutant IngestOverwrites.
    /// </summary>
    public virtual bool StoresIngested(RecordVersion stored, RecordVersion ingested) => stored.IsNone || stored == ingested;

    /// <summary>
    /// Returns true if the members that have synced an Ingest in one epoch form a quorum, so that the source may erase its
    /// records. Mutation tests cover this rule with the mutant IngestAtMinority.
    /// </summary>
    public virtual bool IsIngested(Votes votes, MemberSet counted) => votes.IsQuorum(counted);
}
