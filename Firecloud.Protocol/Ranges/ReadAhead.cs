// A client requests a page only after it has received the previous one, so the node would be idle for half of a scan. It
// therefore performs step 1 of the next QuietRound early. Steps 2 and 3 still follow the request, so the page is current.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>Holds the local slice of the next page of one scan.</summary>
internal sealed class ReadAhead
{
    // An older slice is more likely to have changed, which would make the read open a mark.
    private const int LifetimeMs = 100;

    private RangeSliceRequest? _expected; // The request that would continue the latest page.
    private bool _wasContinued;
    private long? _requestedMs;
    private RangeSlice? _slice;

    /// <summary>Notes the request for the next page, and returns true if the caller must send it to the local replica.</summary>
    /// <remarks>Many clients want only the first page, so reading ahead starts after the second.</remarks>
    public bool Expect(RangeSliceRequest next, bool isIdle, long nowMs)
    {
        _expected = next;
        _requestedMs = _wasContinued && isIdle ? nowMs : null;
        _wasContinued = false;
        _slice = null;
        return _requestedMs is not null;
    }

    /// <summary>Keeps a slice if it was read ahead.</summary>
    public void OnSlice(RangeSlice slice)
    {
        if (slice.Nonce == _expected?.Nonce)
            _slice = slice;
    }

    /// <summary>
    /// Returns the nonce with which a request has been sent in advance, and its slice if that has arrived. Returns null if the
    /// caller must send the request.
    /// </summary>
    public (ulong Nonce, RangeSlice? Slice)? Take(RangeSliceRequest request, long nowMs)
    {
        if (_expected is not { } expected || GetKeys(expected) != GetKeys(request))
            return null;
        var slice = _slice;
        _expected = null;
        _slice = null;
        _wasContinued = true;
        return nowMs - _requestedMs < LifetimeMs ? (expected.Nonce, slice) : null;

        static (KeyInterval, bool, int, RangeSliceContent) GetKeys(RangeSliceRequest request) =>
            (request.Interval, request.IsReverse, request.MaxRecords, request.Content);
    }
}
