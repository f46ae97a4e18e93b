namespace Firecloud.Protocol.Messages;

/// <summary>
/// Limits the number of unacknowledged batches in flight. While the window is full, new items accumulate and are later sent as
/// one batch. A busy node therefore sends a few large batches, and an idle node sends immediately. This is Nagle's algorithm (RFC
/// 896), with responses serving as acknowledgements. Safety does not depend on the window, because waiting is equivalent to
/// network delay.
/// </summary>
/// <param name="maxInFlight">The maximum number of batches in flight. Must be at least 1.</param>
internal sealed class BatchWindow(int maxInFlight)
{
    /// <summary>
    /// The time after which an unacknowledged batch no longer counts as in flight, because its receiver may have failed.
    /// </summary>
    private const int StaleAfterMs = 100;

    private readonly Queue<(ulong First, long SentMs)> _inFlight = new();

    /// <summary>Gets a value indicating whether another batch may be sent.</summary>
    public bool IsOpen => _inFlight.Count < maxInFlight;

    /// <summary>Records that a batch was sent.</summary>
    /// <param name="first">The lowest item number in the batch. Item numbers increase from batch to batch.</param>
    /// <param name="nowMs">The current time, in milliseconds.</param>
    public void OnSent(ulong first, long nowMs) => _inFlight.Enqueue((first, nowMs));

    /// <summary>
    /// Records a response to the item with the given number. This removes the item's batch and all batches sent before it from
    /// the window.
    /// </summary>
    public void OnResponse(ulong number)
    {
        while (_inFlight.TryPeek(out var oldest) && oldest.First <= number)
            _inFlight.Dequeue();
    }

    /// <summary>Removes the batches that have been unacknowledged for longer than <see cref="StaleAfterMs"/>.</summary>
    public void OnTick(long nowMs)
    {
        while (_inFlight.TryPeek(out var oldest) && oldest.SentMs <= nowMs - StaleAfterMs)
            _inFlight.Dequeue();
    }

    /// <summary>Discards all in-flight batches, so that the sender does not wait for a receiver that may have failed.</summary>
    public void Clear() => _inFlight.Clear();
}
