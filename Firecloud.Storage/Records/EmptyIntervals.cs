// RocksDB keeps a deletion marker for each removed record until a compaction, and an iterator steps over every marker. A client
// that polls the first keys of a queue would therefore pay for all recently consumed keys on every read.
using System.Diagnostics;
using Firecloud.Protocol.Model;

namespace Firecloud.Storage.Records;

/// <summary>Caches a few key intervals that contain no record but were slow to read, so that later reads can skip them.</summary>
/// <param name="slowSeek">
/// The threshold for a slow seek. If a seek takes at least this long, the empty interval that it skipped is cached.
/// </param>
internal sealed class EmptyIntervals(TimeSpan slowSeek)
{
    private const int Capacity = 8;

    private readonly List<KeyInterval> _intervals = []; // The least recently used interval is first.

    /// <summary>
    /// Truncates any cached empty interval that contains a new key. The store must call this method for each record it creates.
    /// </summary>
    public void OnCreated(Key key)
    {
        for (var i = 0; i < _intervals.Count; i++)
        {
            if (_intervals[i].Contains(key.Span))
                _intervals[i] = _intervals[i] with { End = key.Span.ToArray() };
        }
    }

    /// <summary>Enumerates the records of an interval in ascending order.</summary>
    /// <param name="interval">The keys to return.</param>
    /// <param name="read">Enumerates all records of an interval in ascending order, including those that are not synced.</param>
    public IEnumerable<(Key Key, StoredRecord Stored)> Read(
        KeyInterval interval,
        Func<KeyInterval, IEnumerable<(Key Key, StoredRecord Stored)>> read
    )
    {
        var known = _intervals.FindLast(empty => empty.Contains(interval.Start));
        if ((known is null ? interval : interval.After(known, isReverse: false)) is not { } rest)
            yield break;
        var startTimestamp = Stopwatch.GetTimestamp();
        using var records = read(rest).GetEnumerator();
        var hasRecord = records.MoveNext();
        if (known is not null || Stopwatch.GetElapsedTime(startTimestamp) >= slowSeek)
        {
            if (known is not null || _intervals.Count == Capacity)
                _intervals.Remove(known ?? _intervals[0]);
            // The bounds are copied, because the caller may reuse its arrays.
            var end = hasRecord ? records.Current.Key.Bytes : interval.End;
            _intervals.Add(new KeyInterval([.. (known ?? interval).Start], end?.ToArray()));
        }
        for (; hasRecord; hasRecord = records.MoveNext())
            yield return records.Current;
    }
}
