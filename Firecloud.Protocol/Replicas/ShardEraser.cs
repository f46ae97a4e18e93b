// Removes the records of the shards that have moved to another cell (see "Erasing" in docs/internals/cells.md).
//
// A replica may not notice that a shard moved away until the shard moves back. Its old records could then restore deleted values,
// so the replica does not vote until they are erased. The shard's purge watermark is raised last, as a durable marker that the
// erasure is complete.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Erases the records that shard moves have made obsolete. It scans the store once for the shards that have moved to this cell,
/// and once for those that have moved away. A scan is skipped if its shards are empty.
/// </summary>
internal sealed class ShardEraser : IBulkTask
{
    private const int MaxExaminedPerStep = 1024;
    private const int MaxErasedPerStep = 256;
    private const int MaxBytesPerStep = 1 << 20;

    private readonly IRecordStore _store;
    private readonly Placement _placement;
    private readonly Rules _rules;
    private readonly HashSet<int> _arrived;
    private readonly HashSet<int> _departed;
    private KeyInterval _remaining = KeyInterval.All;

    /// <param name="store">The replica's record store, which must be complete.</param>
    /// <param name="placement">The roles of the cell in the epoch.</param>
    /// <param name="rules">The protocol rules.</param>
    public ShardEraser(IRecordStore store, Placement placement, Rules rules)
    {
        _store = store;
        _placement = placement;
        _rules = rules;
        int[] shards = [.. Enumerable.Range(0, placement.Map.Shards.Count)];
        _arrived = [.. shards.Where(shard => store.GetPurgeWatermark(shard).Ballot.Epoch < placement.GetArrivalEpoch(shard))];
        _departed = [.. shards.Where(shard => !placement.Stores(shard) && store.GetCount(shard) > 0)];
        if (AreEmpty(_arrived))
            FinishPass(_arrived);
    }

    /// <summary>
    /// Gets a value indicating whether the replica must not vote yet, because a shard that has moved to this cell may still
    /// contain stale records from before the move.
    /// </summary>
    public bool BlocksVoting => _arrived.Count > 0;

    public bool HasWork => BlocksVoting || _departed.Count > 0;

    /// <summary>Gets the number of records in the shards that are still waiting to be cleaned up.</summary>
    public long RecordsToErase => _arrived.Sum(_store.GetCount) + _departed.Sum(_store.GetCount);

    public void Step()
    {
        var shards = BlocksVoting ? _arrived : _departed;
        var obsolete = new List<(int Shard, Key Key, RecordMetadata Metadata)>();
        var bytes = 0L;
        Key? last = null;
        foreach (var (key, stored) in _store.GetRange(_remaining, isReverse: false, MaxExaminedPerStep))
        {
            var shard = key.Shard(_placement.Map.Shards.Count);
            if (shards.Contains(shard) && IsObsolete(shard, stored.Record))
                obsolete.Add((shard, key, RecordMetadata.From(key, stored)));
            bytes += stored.Record.SizeInBytes;
            last = key;
            if (obsolete.Count == MaxErasedPerStep || bytes >= MaxBytesPerStep)
                break;
        }
        foreach (var (shard, key, metadata) in obsolete)
            _store.ReplaceUncached(shard, key, metadata, StoredRecord.None);
        if (last is { } end && !AreEmpty(shards))
            _remaining = _remaining.After(end.Span, isReverse: false)!;
        else
            FinishPass(shards);
    }

    private bool IsObsolete(int shard, Record record) =>
        !BlocksVoting || _rules.Moves.IsFromEarlierMove(record.Version, _placement.GetArrivalEpoch(shard));

    private bool AreEmpty(HashSet<int> shards) => shards.All(shard => _store.GetCount(shard) == 0);

    private void FinishPass(HashSet<int> shards)
    {
        foreach (var shard in _arrived)
            _store.RaisePurgeWatermark(shard, _rules.Moves.GetArrivalWatermark(_placement.GetArrivalEpoch(shard)));
        shards.Clear();
        _remaining = KeyInterval.All;
    }
}
