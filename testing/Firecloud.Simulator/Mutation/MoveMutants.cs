// Mutants (deliberately broken variants) of MoveRules, which govern shard moves between cells. Each class disables one rule.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class MoveMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        .. CoverageMutants.All,
        Create<ServeSealedShard>(MoveSwarms.LateEpochs),
        Create<PullBeforeSeal>(MoveSwarms.LateEpochs),
        Create<PullAfterRelease>(MoveSwarms.LatePulls),
        Create<PullDropsDedupList>(MoveSwarms.Retries),
        Create<PullDropsPurgeWatermark>(MoveSwarms.Retries),
        Create<BlindWriteWhileImporting>(MoveSwarms.LateEpochs),
        Create<ReadWithoutPull>(MoveSwarms.Retries),
        Create<PurgeWhileImporting>(MoveSwarms.Retries),
        Create<ImportInLowerEpoch>(MoveSwarms.Retries),
        Create<KeepRecordFromEarlierMove>(MoveSwarms.Returns),
        Create<ArrivalWithoutPurgeWatermark>(MoveSwarms.Retries),
        Create<SealedRecordIsDecided>(MoveSwarms.Ranges),
        Create<IngestUndecided>(MoveSwarms.Ingests),
        Create<IngestOverwrites>(MoveSwarms.Ingests),
        Create<IngestAfterSettle>(MoveSwarms.Ingests),
        Create<IngestAtMinority>(MoveSwarms.Ingests),
        Create<IngestDropsDedupList>(MoveSwarms.Retries),
        .. SuspensionMutants.All,
    ];

    private static Mutant Create<T>(Swarm swarm)
        where T : MoveRules, new() => new(typeof(T).Name, () => new Rules { Moves = new T() }) { PreferredSwarm = swarm };

    private static Record WithoutDedupList(Record record) =>
        new()
        {
            Version = record.Version,
            Modified = record.Modified,
            Value = record.Value,
            ExpiresAt = record.ExpiresAt,
            LeaseMs = record.LeaseMs,
            Lock = record.Lock,
        };

    private sealed class ServeSealedShard : MoveRules
    {
        public override bool Serves(Placement placement, Key key, int shard) =>
            placement.GetRole(shard) == ShardRole.Exporting || base.Serves(placement, key, shard);
    }

    private sealed class PullBeforeSeal : MoveRules
    {
        public override bool ServesPull(Placement placement, int shard, uint moveEpoch) =>
            placement.Map.Shards[shard].Epoch < moveEpoch || base.ServesPull(placement, shard, moveEpoch);
    }

    private sealed class PullAfterRelease : MoveRules
    {
        public override bool ServesPull(Placement placement, int shard, uint moveEpoch) =>
            placement.Map.Shards[shard].Epoch == moveEpoch && placement.Map.Shards[shard].Cell != placement.Cell;
    }

    private sealed class PullDropsDedupList : MoveRules
    {
        public override Record AdoptPulled(Record pulled, RecordVersion purgeWatermark) =>
            pulled.Exists ? WithoutDedupList(pulled) : base.AdoptPulled(pulled, purgeWatermark);
    }

    private sealed class PullDropsPurgeWatermark : MoveRules
    {
        public override Record AdoptPulled(Record pulled, RecordVersion purgeWatermark) =>
            base.AdoptPulled(pulled, RecordVersion.None);
    }

    private sealed class BlindWriteWhileImporting : MoveRules
    {
        public override bool AllowsBlindWrites(ShardRole role) => true;
    }

    private sealed class ReadWithoutPull : MoveRules
    {
        public override bool ProvesAbsence(ShardRole role) => true;
    }

    private sealed class PurgeWhileImporting : MoveRules
    {
        public override bool AllowsPurge(ShardRole role) => true;
    }

    private sealed class ImportInLowerEpoch : MoveRules
    {
        public override uint GetNextEpoch(uint current, uint highestArrival) => current + 1;
    }

    private sealed class KeepRecordFromEarlierMove : MoveRules
    {
        public override bool IsFromEarlierMove(RecordVersion version, uint arrivalEpoch) => false;
    }

    private sealed class ArrivalWithoutPurgeWatermark : MoveRules
    {
        public override RecordVersion GetArrivalWatermark(uint arrivalEpoch) => RecordVersion.None;
    }

    private sealed class SealedRecordIsDecided : MoveRules
    {
        public override bool IsUndecidedInSlice(ShardRole role, Record record) => false;
    }

    private sealed class IngestUndecided : MoveRules
    {
        public override bool CanIngest(Record record, bool isDecided) => base.CanIngest(record, isDecided: true);
    }

    private sealed class IngestOverwrites : MoveRules
    {
        public override bool StoresIngested(RecordVersion stored, RecordVersion ingested) => true;
    }

    private sealed class IngestAfterSettle : MoveRules
    {
        public override bool AcceptsIngest(Placement placement, int shard, uint moveEpoch) =>
            placement.Map.Shards[shard].Cell == placement.Cell && placement.Map.Shards[shard].Epoch == moveEpoch;
    }

    private sealed class IngestAtMinority : MoveRules
    {
        public override bool IsIngested(Votes votes, MemberSet counted) => !counted.IsEmpty;
    }

    private sealed class IngestDropsDedupList : MoveRules
    {
        public override Record AdoptIngested(Record record, uint moveEpoch) =>
            base.AdoptIngested(WithoutDedupList(record), moveEpoch);
    }
}
