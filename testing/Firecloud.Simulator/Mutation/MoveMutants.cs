// The mutants of the moves between cells. Each class disables one rule of MoveRules.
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
        Create<SealedRecordIsDecided>(MoveSwarms.Retries),
        .. SuspensionMutants.All,
    ];

    private static Mutant Create<T>(Swarm swarm)
        where T : MoveRules, new() => new(typeof(T).Name, () => new Rules { Moves = new T() }) { PreferredSwarm = swarm };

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
            pulled.Exists
                ? new Record
                {
                    Version = pulled.Version,
                    Modified = pulled.Modified,
                    Value = pulled.Value,
                    ExpiresAt = pulled.ExpiresAt,
                    LeaseMs = pulled.LeaseMs,
                    Lock = pulled.Lock,
                }
                : base.AdoptPulled(pulled, purgeWatermark);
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
        public override bool IsUndecidedInPage(ShardRole role, Record record) => false;
    }
}
