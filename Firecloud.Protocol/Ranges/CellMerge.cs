using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>Combines the responses of several cells to one range request.</summary>
internal static class CellMerge
{
    /// <summary>
    /// Merges the cells' responses up to the last key that all of them cover, and applies the request's limits.
    /// </summary>
    /// <param name="read">The client's read.</param>
    /// <param name="part">The first part of the read's interval, which the cells were asked for.</param>
    /// <param name="responses">At least one response, none of which is a refusal.</param>
    public static RangeResponse Merge(RangeRead read, KeyInterval part, IReadOnlyList<RangeResponse> responses)
    {
        var request = read.Request;
        var order = read.Order;
        KeyInterval? remaining = null;
        foreach (var unread in responses.Select(response => response.Remaining).OfType<KeyInterval>())
        {
            // All unread intervals have the same end. Keep the largest, which is from the cell that made the least progress.
            if (remaining is null || unread.Intersect(remaining) != unread)
                remaining = unread;
        }
        // A read in hash bucket order requests only some shards at a time, so the later shards remain unread too.
        if (request.InLeafOrder && request.Interval.After(part, isReverse: false) is { } rest)
            remaining = rest with { Start = (remaining ?? rest).Start };
        var candidates = responses.SelectMany(r => r.Entries).Where(e => !order.Contains(remaining, e.Key)).ToList();
        candidates.Sort((left, right) => Compare(left, right, order));
        var entries = new List<RangeEntry>(Math.Min(candidates.Count, request.Limit));
        var bytes = 0L;
        foreach (var entry in candidates)
        {
            // Skip duplicates, because the source and target cells can both return a key while its shard is moving.
            if (entries.Count > 0 && entries[^1].Key == entry.Key)
                continue;
            bytes += RangeRead.GetSize(entry);
            if (entries.Count == request.Limit || (bytes > 2 * RangeRead.MaxResponseBytes && entries.Count > 0))
            {
                remaining = order.After(request.Interval, entries[^1].Key);
                break;
            }
            entries.Add(entry);
        }
        return new RangeResponse(entries, read.NullIfExhausted(remaining))
        {
            Statistics = responses.Select(response => response.Statistics).Aggregate(Add),
            HasUnequalPromises = responses.Any(response => response.HasUnequalPromises),
        };
    }

    // Sorts the entries in read order, and the entries of one key by descending version.
    private static int Compare(in RangeEntry left, in RangeEntry right, RangeOrder order) =>
        order.Compare(left.Key, right.Key) is not 0 and var result ? result : right.Version.CompareTo(left.Version);

    private static RangeStatistics? Add(RangeStatistics? left, RangeStatistics? right) =>
        left is null || right is null
            ? null
            : new(
                Math.Min(left.LowestEpoch, right.LowestEpoch),
                Math.Max(left.HighestEpoch, right.HighestEpoch),
                left.Keys + right.Keys,
                left.Expiring + right.Expiring,
                left.IsCurrent && right.IsCurrent
            )
            {
                HasDuplicates = left.HasDuplicates || right.HasDuplicates,
                Databases =
                    left.Databases is { } own && right.Databases is { } other ? [.. own.Zip(other, DatabaseSize.Add)] : null,
            };
}
