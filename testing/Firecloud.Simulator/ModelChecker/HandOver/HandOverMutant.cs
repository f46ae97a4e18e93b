using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>A deliberately faulty variant of the shard move rules. The mutant's name selects the rule to disable.</summary>
internal sealed class HandOverMutant(string name) : MoveRules
{
    public bool SkipsWriteBack => name == "PullWithoutWriteBack";

    /// <summary>Returns the rules of a mutant, or the unmodified rules if the name is null.</summary>
    /// <exception cref="ArgumentException">The model has no mutant with this name.</exception>
    public static MoveRules Create(string? name) =>
        name is null ? new MoveRules()
        : HandOverScope.ByMutant.ContainsKey(name) ? new HandOverMutant(name)
        : throw new ArgumentException(
            $"The hand-over model has no mutant named '{name}'. Valid names: {string.Join(", ", HandOverScope.ByMutant.Keys)}."
        );

    public override bool Serves(Placement placement, Key key, int shard) =>
        base.Serves(placement, key, shard) || (name == "ServeSealedShard" && placement.GetRole(shard) == ShardRole.Exporting);

    public override bool ServesPull(Placement placement, int shard, uint moveEpoch) =>
        base.ServesPull(placement, shard, moveEpoch)
        || (name == "PullBeforeSeal" && placement.Map.Shards[shard].Epoch < moveEpoch)
        || (name == "PullAfterRelease" && placement.Map.Shards[shard].Epoch == moveEpoch);

    public override Record AdoptPulled(Record pulled, RecordVersion purgeWatermark) =>
        name == "PullDropsDedupList"
            ? base.AdoptPulled(new Record { Version = pulled.Version, Value = pulled.Value }, purgeWatermark)
            : base.AdoptPulled(pulled, name == "PullDropsPurgeWatermark" ? RecordVersion.None : purgeWatermark);

    public override bool AllowsBlindWrites(ShardRole role) => name == "BlindWriteWhileImporting" || base.AllowsBlindWrites(role);

    public override bool ProvesAbsence(ShardRole role) => name == "ReadWithoutPull" || base.ProvesAbsence(role);

    public override bool AllowsPurge(ShardRole role) => name == "PurgeWhileImporting" || base.AllowsPurge(role);

    public override uint GetNextEpoch(uint current, uint highestArrival) =>
        base.GetNextEpoch(current, name == "ImportInLowerEpoch" ? 0 : highestArrival);

    public override bool IsFromEarlierMove(RecordVersion version, uint arrivalEpoch) =>
        name != "KeepRecordFromEarlierMove" && base.IsFromEarlierMove(version, arrivalEpoch);

    public override RecordVersion GetArrivalWatermark(uint arrivalEpoch) =>
        name == "ArrivalWithoutPurgeWatermark" ? RecordVersion.None : base.GetArrivalWatermark(arrivalEpoch);

    public override bool IsUndecidedInSlice(ShardRole role, Record record) =>
        name != "SealedRecordIsDecided" && base.IsUndecidedInSlice(role, record);

    public override bool CanIngest(Record record, bool isDecided) =>
        base.CanIngest(record, isDecided || name == "IngestUndecided");

    public override bool AcceptsIngest(Placement placement, int shard, uint moveEpoch) =>
        base.AcceptsIngest(placement, shard, moveEpoch)
        || (name == "IngestAfterSettle" && placement.GetRole(shard) == ShardRole.Serving);

    public override Record AdoptIngested(Record record, uint moveEpoch) =>
        base.AdoptIngested(
            name == "IngestDropsDedupList" ? new Record { Version = record.Version, Value = record.Value } : record,
            moveEpoch
        );

    public override bool StoresIngested(RecordVersion stored, RecordVersion ingested) =>
        name == "IngestOverwrites" || base.StoresIngested(stored, ingested);

    public override bool IsIngested(Votes votes, MemberSet counted) =>
        name == "IngestAtMinority" || base.IsIngested(votes, counted);
}
