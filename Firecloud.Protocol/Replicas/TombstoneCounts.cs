using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Counts the tombstones of a store, and how many of them remain from before the last <see cref="Mark"/>. Owners normally purge
/// their tombstones without help, and these counts show that without reading the store.
/// </summary>
/// <param name="shards">The number of shards.</param>
internal sealed class TombstoneCounts(int shards)
{
    private readonly (long Count, RecordVersion Highest)[] _all = new (long, RecordVersion)[shards];
    private readonly (long Count, RecordVersion Highest)[] _marked = new (long, RecordVersion)[shards];

    public int Shards => _all.Length;

    public long Total { get; private set; }

    /// <summary>Marks the current tombstones, and any that arrive later with a version below theirs.</summary>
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
