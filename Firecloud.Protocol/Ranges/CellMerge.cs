using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>Combines the responses of several cells to one range request.</summary>
internal static class CellMerge
{
    /// <summary>Merges the responses up to the end of the shortest one, and applies the limits of the request.</summary>
    /// <param name="request">The client's request.</param>
    /// <param name="scope">The keys that the client may read.</param>
    /// <param name="responses">At least one response, none of which is a refusal.</param>
    public static RangeResponse Merge(RangeRequest request, RangeScope scope, IReadOnlyList<RangeResponse> responses)
    {
        KeyInterval? remaining = null;
        foreach (var unread in responses.Select(response => response.Remaining).OfType<KeyInterval>())
        {
            // All unread parts extend to the end of the read, so the shortest response has the part that contains the others.
            if (remaining is null || unread.Intersect(remaining) != unread)
                remaining = unread;
        }
        var candidates = responses.SelectMany(r => r.Entries).Where(e => remaining?.Contains(e.Key.Span) != true).ToList();
        candidates.Sort((left, right) => Compare(left, right, request.IsReverse));
        var (entries, bytes) = (new List<RangeEntry>(Math.Min(candidates.Count, request.Limit)), 0L);
        foreach (var entry in candidates)
        {
            // Both cells of an unfinished move can return a key.
            if (entries.Count > 0 && entries[^1].Key == entry.Key)
                continue;
            bytes += RangeRead.GetSize(entry);
            if (entries.Count == request.Limit || (bytes > 2 * RangeRead.MaxResponseBytes && entries.Count > 0))
            {
                remaining = request.Interval.After(entries[^1].Key.Span, request.IsReverse);
                break;
            }
            entries.Add(entry);
        }
        return new RangeResponse(entries, scope.GetFirstPart(remaining, request.IsReverse) is null ? null : remaining)
        {
            Statistics = responses.Select(response => response.Statistics).Aggregate(Add),
        };
    }

    // Sorts the entries in read order, and the entries of one key by descending version.
    private static int Compare(in RangeEntry left, in RangeEntry right, bool isReverse) =>
        left.Key.Span.SequenceCompareTo(right.Key.Span) is not 0 and var order
            ? (isReverse ? -order : order)
            : right.Version.CompareTo(left.Version);

    private static RangeStatistics? Add(RangeStatistics? left, RangeStatistics? right) =>
        left is null || right is null
            ? null
            : new(
                Math.Min(left.LowestEpoch, right.LowestEpoch),
                Math.Max(left.HighestEpoch, right.HighestEpoch),
                left.Keys + right.Keys,
                left.Expiring + right.Expiring,
                left.IsCurrent && right.IsCurrent
            );
}
