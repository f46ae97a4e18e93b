using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Lists the keys that a replica has stored in a range since its deletion. A read of that range then need not step over all the
/// deleted records. The list is dropped when it becomes large.
/// </summary>
/// <param name="store">The replica's record store, which must have no record of the configuration's epoch yet.</param>
/// <param name="configuration">The configuration. Only the ranges that its own epoch has deleted count.</param>
internal sealed class RefilledKeys(IRecordStore store, Configuration configuration)
{
    private const int MaxBytes = 4 << 20;
    private const int EntryBytes = 96;

    private readonly SortedSet<Key> _keys = new(Key.ByBytes);
    private KeyInterval[] _intervals =
    [
        .. configuration.DeletedRanges.Items.Where(range => range.Epoch == configuration.Epoch).Select(range => range.Interval),
    ];
    private long _bytes;

    public void OnStored(Key key)
    {
        foreach (var interval in _intervals)
        {
            if (interval.Contains(key.Span) && _keys.Add(key))
                _bytes += EntryBytes + key.Length;
        }
        if (_bytes <= MaxBytes)
            return;
        _intervals = [];
        _keys.Clear();
    }

    /// <summary>Enumerates the records of an interval that are not deleted, or returns null if they are not known.</summary>
    public IEnumerable<(Key Key, StoredRecord Stored)>? Read(KeyInterval interval, bool isReverse)
    {
        if (!Array.Exists(_intervals, deleted => deleted.Intersect(interval) == interval))
            return null;
        var view = interval.End is { } end ? _keys.GetViewBetween(new Key(interval.Start), new Key(end)) : _keys;
        var candidates = isReverse ? view.Reverse() : view;
        return candidates
            .Where(key => interval.Contains(key.Span))
            .Select(key => (key, Stored: store.Get(key.Shard(configuration.Shards), key)))
            .Where(record => record.Stored.Record.Exists);
    }
}
