using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Removes the records of the deleted ranges, which readers already ignore. It starts over in every epoch and after a restart,
/// until the configuration has forgotten the ranges.
/// </summary>
/// <param name="store">The replica's record store, which must be complete.</param>
/// <param name="configuration">The configuration.</param>
/// <param name="onErased">Receives each erased key.</param>
internal sealed class RangeEraser(IRecordStore store, Configuration configuration, Action<Key> onErased) : IBulkTask
{
    private const int MaxRecordsPerStep = 512;
    private const int MaxBytesPerStep = 1 << 20;

    private readonly Stack<KeyInterval> _remaining = new(configuration.DeletedRanges.Items.Select(range => range.Interval));

    public bool HasWork => _remaining.Count > 0;

    public void Step()
    {
        var deleted = configuration.DeletedRanges;
        var interval = _remaining.Pop();
        List<Key> obsolete = [];
        var count = 0;
        var bytes = 0L;
        foreach (var (key, stored) in store.GetRange(interval, isReverse: false, MaxRecordsPerStep, RecordParts.Header))
        {
            if (deleted.Covers(key, stored.Record.Version))
                obsolete.Add(key);
            count++;
            bytes += stored.Record.SizeInBytes + stored.UnreadBytes;
            if (count < MaxRecordsPerStep && bytes < MaxBytesPerStep)
                continue;
            if (interval.After(key.Span, isReverse: false) is { } rest)
                _remaining.Push(rest);
            break;
        }
        foreach (var key in obsolete)
        {
            var shard = key.Shard(configuration.Shards);
            store.ReplaceUncached(shard, key, store.GetMetadata(shard, key), StoredRecord.None);
            onErased(key);
        }
    }
}
