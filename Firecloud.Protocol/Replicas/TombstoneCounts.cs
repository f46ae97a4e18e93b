using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Counts a store's tombstones, and how many of them remain from before the last <see cref="Mark"/>. The counts let a replica
/// detect tombstones that shard owners have failed to purge, without scanning the store.
/// </summary>
/// <param name="shards">The number of shards.</param>
internal sealed class TombstoneCounts(int shards)
{
    private readonly (long Count, RecordVersion Highest)[] _all = new (long, RecordVersion)[shards];
    private readonly (long Count, RecordVersion Highest)[] _marked = new (long, RecordVersion)[shards];

    public int Shards => _all.Length;

    public long Total { get; private set; }

    /// <summary>
    /// Marks all current tombstones as old. A tombstone that is stored later also counts as marked if its version is not above
    /// the highest marked version in its shard.
    /// </summary>
    public void Mark() => _all.CopyTo(_marked, 0);

    public bool HasMarked(int shard) => _marked[shard].Count > 0;

    public bool IsMarked(int shard, RecordVersion version) => version <= _marked[shard].Highest;

    public void OnReplaced(int shard, in RecordMetadata before, in RecordMetadata after)
    {
        if (before.IsTombstone)
            Add(shard, before.Version, -1);
        if (after.IsTombstone)
            Add(shard, after.Version, 1);
    }

    public void Add(int shard, RecordVersion version, int change)
    {
        Total += change;
        _all[shard] = (_all[shard].Count + change, RecordVersion.Max(_all[shard].Highest, version));
        if (IsMarked(shard, version))
            _marked[shard].Count += change;
    }
}
