// Takes a snapshot without the owner, if nothing in the range changes meanwhile. See "Quiet ranges" in
// docs/internals/snapshots.md.
//
//   1. The local replica lists or counts the keys, and starts to observe them.
//   2. A partner, which forms a quorum with it, reports that it has the same records.
//   3. The local replica reports that they have not changed.
//
// At the instant of step 2, a quorum had exactly these records. Each of them was therefore chosen, and no newer one was.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Ranges;

/// <summary>The steps of a read with <see cref="RangeRequest.IsQuiet"/>.</summary>
/// <param name="request">The request of the read.</param>
/// <param name="scope">The keys that the client may read.</param>
/// <param name="round">The round that validates the slices. Its request is the one from <see cref="CreateRequest"/>.</param>
/// <param name="partner">The partner, which is the local member if that is a quorum by itself.</param>
internal sealed class QuietRound(RangeRequest request, RangeScope scope, RangeRound round, int partner)
{
    /// <summary>The response if the replicas do not prove a snapshot.</summary>
    public static readonly RangeResponse NotQuiet = new([], null);

    // A replica reads the records at both ends of each part, and compares every write with each.
    private const int MaxParts = 4;

    private RangeSliceRequest _asked = round.Request;
    private RangeSummary _summary;
    private RangeResponse _snapshot = NotQuiet;

    /// <summary>
    /// Gets the response of a round that has ended, or null if a replica needs another round to complete its summary.
    /// </summary>
    public RangeResponse? Result { get; private set; }

    private int Self => round.Request.From;

    /// <summary>Returns the request for the local replica, or null if the replicas cannot prove a snapshot.</summary>
    public static RangeSliceRequest? CreateRequest(
        RangeRequest request,
        RangeScope scope,
        Configuration configuration,
        int self,
        ulong nonce
    )
    {
        KeyInterval[] parts = [.. scope.GetParts(request.Interval).Take(MaxParts + 1)];
        var isDeleted = Array.Exists(configuration.DeletedRanges.Items, range =>
            range.Interval.Intersect(request.Interval) is not null
        );
        if (parts is [] || isDeleted || configuration.Placement.HasOtherCells || (request.IsOnlyCount && parts.Length > MaxParts))
            return null;
        var content =
            request.IsOnlyCount ? RangeSliceContent.Summary
            : request.WithValues ? RangeSliceContent.Values
            : RangeSliceContent.Keys;
        var interval = scope.GetFirstPart(request.Interval, request.IsReverse)!;
        return new RangeSliceRequest(self, nonce, interval, request.IsReverse, request.Limit, content)
        {
            IsObserved = true,
            Parts = parts,
        };
    }

    /// <summary>Handles the response to the latest request, which the round has accepted.</summary>
    /// <param name="slice">The response.</param>
    /// <param name="wallMs">The node's wall-clock time, in Unix milliseconds.</param>
    /// <returns>The next request, or null if the round has ended with <see cref="Result"/>.</returns>
    public (int Member, RangeSliceRequest Request)? OnSlice(RangeSlice slice, long wallMs)
    {
        if (_asked.Content == RangeSliceContent.Summary && slice.Summary is null)
            return null;
        if (_asked.IsObserved)
            return OnLocalSlice(slice, wallMs);
        if (_asked.Content == RangeSliceContent.Unchanged)
            return End(slice.IsSame && IsProven(wallMs));
        return slice.Summary == _summary ? Ask(Self, RangeSliceContent.Unchanged) : End(isProven: false);
    }

    private (int, RangeSliceRequest)? OnLocalSlice(RangeSlice slice, long wallMs)
    {
        _summary = slice.Summary ?? RangeSummary.Of(slice.Entries);
        _snapshot = request.IsOnlyCount ? new RangeResponse([], null) { Omitted = _summary.Keys } : CreatePage(slice);
        if (!request.IsOnlyCount)
            _asked = _asked with { Parts = [_asked.Interval.Through(slice.End, request.IsReverse)] };
        if (_summary.Undecided > 0 || !IsSufficient(slice))
            return End(isProven: false);
        return partner == Self ? End(IsProven(wallMs)) : Ask(partner, RangeSliceContent.Summary);
    }

    private RangeResponse CreatePage(RangeSlice slice)
    {
        var entries = new List<RangeEntry>((int)_summary.Keys);
        foreach (var entry in slice.Entries.Where(entry => !entry.IsTombstone))
            entries.Add(new RangeEntry(entry.Key, entry.Modified, entry.ValueKind, entry.Value, entry.ExpiresAt, entry.LeaseMs));
        var unread = request.Interval.After(_asked.Interval.Through(slice.End, request.IsReverse), request.IsReverse);
        return new RangeResponse(entries, scope.GetFirstPart(unread, request.IsReverse) is null ? null : unread);
    }

    // Only a page may end before its limit, and only if the slice is full. A very large value needs a response of its own.
    private bool IsSufficient(RangeSlice slice)
    {
        var isFullPage =
            request.Extent == RangeExtent.Page
            && slice.HasMore
            && slice.Entries.Count < request.Limit
            && 2 * _summary.Keys > _summary.Records;
        var fits =
            _snapshot.Entries.Count == 1
            || _snapshot.Entries.Sum(entry => RangeRead.GetSize(entry)) <= 2 * RangeRead.MaxResponseBytes;
        return fits && (_snapshot.Remaining is null || _snapshot.Count == request.Limit || isFullPage);
    }

    // Only the owner decides whether a value has expired.
    private bool IsProven(long wallMs) => round.HasQuorum && (_summary.FirstExpiry == 0 || _summary.FirstExpiry > wallMs);

    private (int, RangeSliceRequest)? Ask(int member, RangeSliceContent content)
    {
        _asked = _asked with { Content = content, IsObserved = false };
        return (member, _asked);
    }

    private (int, RangeSliceRequest)? End(bool isProven)
    {
        Result = isProven ? _snapshot with { IsSnapshot = true } : NotQuiet;
        return null;
    }
}
