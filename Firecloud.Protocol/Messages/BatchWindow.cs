namespace Firecloud.Protocol.Messages;

/// <summary>
/// Limits the number of unacknowledged batches in flight. While the window is full, new items accumulate and are later sent as
/// one batch. A busy node therefore sends a few large batches, and an idle node sends immediately. This is Nagle's algorithm (RFC
/// 896), with responses serving as acknowledgements. Safety does not depend on the window, because waiting is equivalent to
/// network delay.
/// </summary>
/// <remarks>
/// On a high-latency link, waiting for a response would add up to one round trip to every item. The window therefore grows with
/// the minimum recent response time, which excludes most queueing, as in BBR (Cardwell et al. 2016).
/// </remarks>
/// <param name="maxInFlight">The maximum number of batches in flight on a low-latency link. Must be at least 1.</param>
internal sealed class BatchWindow(int maxInFlight)
{
    // The window grows by one batch for every IntervalMs of response time. Once it has grown, a full window still admits one
    // batch every IntervalMs. Otherwise, a burst would fill the window, and all later items would wait for its responses.
    private const int IntervalMs = 2;

    // A full window admits another batch after this time even on a low-latency link, because the receiver may have failed.
    private const int StaleAfterMs = 100;

    private const int MaxExtraBatches = 64;
    private const int MaxTrackedBatches = 1024;

    // The minimum response time is taken over the current and the previous period.
    private const int PeriodMs = 1000;

    private readonly Queue<(ulong First, long SentMs)> _inFlight = new();
    private long _lastSentMs;
    private long? _acknowledgedSentMs; // The send time of the batch whose response time has not been recorded yet.
    private long _periodEndMs = long.MinValue;
    private long _periodMinMs = long.MaxValue;
    private long _minResponseMs;

    /// <summary>Returns true if another batch may be sent.</summary>
    /// <remarks>
    /// Call this method soon after each response, even if there is nothing to send, because it times the response.
    /// </remarks>
    /// <param name="nowMs">The current time, in milliseconds.</param>
    public bool Poll(long nowMs)
    {
        if (_acknowledgedSentMs is { } sentMs)
            RecordResponseTime(nowMs - sentMs, nowMs);
        var extraBatches = Math.Min(_minResponseMs / IntervalMs, MaxExtraBatches);
        return _inFlight.Count < maxInFlight + extraBatches
            || nowMs - _lastSentMs >= (extraBatches > 0 ? IntervalMs : StaleAfterMs);
    }

    /// <summary>Records that a batch was sent.</summary>
    /// <param name="first">The lowest item number in the batch. Item numbers increase from batch to batch.</param>
    /// <param name="nowMs">The current time, in milliseconds.</param>
    public void OnSent(ulong first, long nowMs)
    {
        if (_inFlight.Count == MaxTrackedBatches)
            _inFlight.Dequeue();
        _inFlight.Enqueue((first, nowMs));
        _lastSentMs = nowMs;
    }

    /// <summary>Records a response to an item. This removes the item's batch and all earlier batches from the window.</summary>
    /// <param name="number">The number of the item.</param>
    /// <param name="isExecuted">
    /// False for a rejection, which can arrive much sooner than a result and is therefore not timed.
    /// </param>
    public void OnResponse(ulong number, bool isExecuted)
    {
        while (_inFlight.TryPeek(out var oldest) && oldest.First <= number)
        {
            _inFlight.Dequeue();
            _acknowledgedSentMs = isExecuted ? oldest.SentMs : null;
        }
    }

    /// <summary>Discards all in-flight batches, so that the sender does not wait for a receiver that may have failed.</summary>
    public void Clear() => _inFlight.Clear();

    private void RecordResponseTime(long responseMs, long nowMs)
    {
        if (nowMs >= _periodEndMs)
        {
            _minResponseMs = _periodMinMs;
            _periodMinMs = long.MaxValue;
            _periodEndMs = nowMs + PeriodMs;
        }
        _periodMinMs = Math.Min(_periodMinMs, responseMs);
        _minResponseMs = Math.Min(_minResponseMs, responseMs);
        _acknowledgedSentMs = null;
    }
}
