using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>
/// The intervals that a client may read. A range read skips everything else, so hidden keys cost nothing and never appear in a
/// cursor. The scope of a client never contains <see cref="ReservedKeys"/>.
/// </summary>
internal sealed class RangeScope
{
    /// <summary>The scope of a client that may read every key of every database.</summary>
    public static readonly RangeScope Unrestricted = FromIntervals(Exclude([KeyInterval.All], ReservedKeys.Interval));

    /// <summary>The scope of a client that may read every key of database 0.</summary>
    public static readonly RangeScope DefaultDatabase = new([]);

    /// <summary>
    /// The scope that covers the reserved keys for locks and transaction commit slots. Reading it requires admin rights, because
    /// commit slot names are secret.
    /// </summary>
    public static readonly RangeScope Reserved = FromIntervals([LockNames.GetInterval([]), TransactionKeys.Slots]);

    private readonly IReadOnlyList<byte[]> _prefixes;
    private readonly KeyInterval[] _intervals; // The intervals are disjoint and sorted in ascending order.

    /// <param name="prefixes">The prefixes that the client may read. An empty list allows all keys.</param>
    /// <param name="database">The database to which the prefixes apply.</param>
    public RangeScope(IReadOnlyList<byte[]> prefixes, int database = 0)
    {
        _prefixes = prefixes;
        var allowed = new List<KeyInterval>();
        foreach (var prefix in prefixes.DefaultIfEmpty([]).Order(HashValue.ByName))
        {
            // The intervals of two prefixes are either disjoint or nested, and the outer one sorts first.
            if (allowed.Count == 0 || !allowed[^1].Contains(prefix))
                allowed.Add(KeyInterval.ForPrefix(prefix));
        }
        _intervals =
            database == 0
                ? [.. Exclude(Exclude(allowed, ReservedKeys.Interval), DatabaseKeys.Interval)]
                : [.. allowed.Select(names => DatabaseKeys.ToKeys(database, names))];
    }

    private RangeScope(IReadOnlyList<byte[]> prefixes, KeyInterval[] intervals)
    {
        _prefixes = prefixes;
        _intervals = intervals;
    }

    /// <summary>Creates a scope from disjoint intervals in ascending order, which may contain reserved keys.</summary>
    public static RangeScope FromIntervals(IEnumerable<KeyInterval> intervals) => new([], [.. intervals]);

    /// <summary>Creates the scope of the given prefixes in every database. An empty list allows all keys.</summary>
    public static RangeScope ForAllDatabases(IReadOnlyList<byte[]> prefixes)
    {
        if (prefixes.Count == 0)
            return Unrestricted;
        var intervals = DatabaseKeys.Numbers.SelectMany(database => new RangeScope(prefixes, database)._intervals);
        return FromIntervals(intervals.OrderBy(interval => interval.Start, HashValue.ByName));
    }

    /// <summary>Returns true if the client may read a key.</summary>
    public bool Contains(Key key) => KeyInterval.AnyContains(_intervals, key);

    /// <summary>Returns true if the client may read every key of an interval.</summary>
    public bool Contains(KeyInterval interval) => GetFirstPart(interval, isReverse: false) == interval;

    /// <summary>Returns the <see cref="WatchRequest.Filter"/> that restricts a watch of a prefix to this scope.</summary>
    /// <returns>The filter, which is empty if the whole prefix is allowed or if it would have too many prefixes.</returns>
    public byte[][] GetWatchFilter(byte[] prefix)
    {
        byte[][] filter = [.. _prefixes.Where(allowed => allowed.AsSpan().StartsWith(prefix))];
        var isAllowed = _prefixes.Any(allowed => prefix.AsSpan().StartsWith(allowed));
        return isAllowed || filter.Length > WatchRequest.MaxFilterPrefixes ? [] : filter;
    }

    /// <summary>Returns the allowed parts of an interval in ascending order.</summary>
    public IEnumerable<KeyInterval> GetParts(KeyInterval interval) => _intervals.Select(interval.Intersect).OfType<KeyInterval>();

    /// <summary>Returns the first allowed part of an interval in read order, or null if no part is allowed.</summary>
    public KeyInterval? GetFirstPart(KeyInterval? interval, bool isReverse)
    {
        for (var i = 0; interval is not null && i < _intervals.Length; i++)
        {
            if (_intervals[isReverse ? ^(i + 1) : i].Intersect(interval) is { } part)
                return part;
        }
        return null;
    }

    private static IEnumerable<KeyInterval> Exclude(IEnumerable<KeyInterval> intervals, KeyInterval hidden) =>
        intervals
            .SelectMany(i => new[] { i.After(hidden, isReverse: true), i.After(hidden, isReverse: false) })
            .OfType<KeyInterval>();
}
