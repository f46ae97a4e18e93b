using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Simulator.ModelChecker.HandOver;

/// <summary>
/// Adapts the model's compact state to the production <see cref="MoveRules"/>, which make all decisions during a shard move.
/// </summary>
internal sealed class HandOverRules(MoveRules rules)
{
    private static readonly Key Key = new("k");
    private static readonly Votes Votes = new([1, 1, 1]);

    private readonly Placement?[] _placements = new Placement?[2 * HandOverState.Stages << 8];
    private readonly Dictionary<(KeyRecord, byte), KeyRecord> _adopted = [];

    public MoveRules Moves => rules;

    /// <summary>
    /// Returns a cell's view of the shard placement at the given stage of the move. All stages up to that one must have been
    /// committed.
    /// </summary>
    public Placement GetPlacement(ref HandOverState state, int cell, int stage)
    {
        var (there, back) = (state.Epoch(0, 1), state.Epoch(1, 3));
        ref var placement = ref _placements[(((cell * HandOverState.Stages) + stage) << 8) | (there << 4) | back];
        if (placement is not null)
            return placement;
        var map = new ClusterMap(1, [], [ShardLocation.Initial]);
        for (var step = 1; step <= stage; step++)
            map =
                step % 2 == 0 ? map.Release(source: step / 4)
                : step == 1 ? map.Seal([0], 1, there)
                : map.Seal([0], 0, back);
        return placement = new Placement(cell, map);
    }

    public bool Serves(Placement placement) => rules.Serves(placement, Key, shard: 0);

    public bool IsFromEarlierMove(KeyRecord record, uint arrival) => rules.IsFromEarlierMove(ToVersion(record.Version), arrival);

    public bool IsUndecidedInSlice(ShardRole role, KeyRecord record) => rules.IsUndecidedInSlice(role, ToRecord(record));

    public byte GetArrivalWatermark(uint arrival) => ToByte(rules.GetArrivalWatermark(arrival));

    public KeyRecord AdoptPulled(KeyRecord pulled, byte purgeWatermark)
    {
        if (_adopted.TryGetValue((pulled, purgeWatermark), out var known))
            return known;
        var record = rules.AdoptPulled(ToRecord(pulled), ToVersion(purgeWatermark));
        return _adopted[(pulled, purgeWatermark)] = ToKeyRecord(record);
    }

    public bool CanIngest(KeyRecord record, bool isDecided) => rules.CanIngest(ToRecord(record), isDecided);

    public KeyRecord AdoptIngested(KeyRecord record, uint moveEpoch) =>
        ToKeyRecord(rules.AdoptIngested(ToRecord(record), moveEpoch));

    public bool StoresIngested(KeyRecord stored, KeyRecord ingested) =>
        rules.StoresIngested(ToVersion(stored.Version), ToVersion(ingested.Version));

    public bool IsIngested(int acknowledgements)
    {
        var members = MemberSet.Empty;
        for (var i = 0; i < acknowledgements; i++)
            members = members.With(i);
        return rules.IsIngested(Votes, members);
    }

    // The model reserves round 1 for records that an Ingest message has copied. Their real version has round 0 and sequence 1.
    private static RecordVersion ToVersion(byte version) =>
        (version & 15) == 1
            ? new(new Ballot((uint)version >> 4, 0, 0, 0), 1)
            : new(new Ballot((uint)version >> 4, version & 15u, 0, 0), 0);

    private static byte ToByte(RecordVersion version) =>
        (byte)((version.Ballot.Epoch << 4) | version.Ballot.Round | (uint)version.Sequence);

    private static KeyRecord ToKeyRecord(Record record) =>
        new(ToByte(record.Version), record.Value?[0] ?? 0, record.TryFindRequest(default, out _), ToByte(record.DedupWatermark));

    private static Record ToRecord(KeyRecord record) =>
        record.Version == 0
            ? Record.None
            : new Record
            {
                Version = ToVersion(record.Version),
                Value = record.Value == 0 ? null : [record.Value],
                RecentRequests = record.HasRetriedCall
                    ? [new DedupEntry(default, ToVersion(record.Version), Outcome.Applied, 0)]
                    : [],
                DedupWatermark = ToVersion(record.DedupWatermark),
            };
}
