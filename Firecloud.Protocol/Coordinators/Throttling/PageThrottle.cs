using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>
/// Counts the B+-tree pages that a shard owner writes and deletes, and throttles writers while page garbage collection is behind.
/// </summary>
internal sealed class PageThrottle
{
    // The sampling period must be longer than the page garbage collector's listing phase and grace period, because no pages are
    // deleted during those.
    private readonly WriteThrottle _throttle = new(sampleMs: 5000, releaseMs: 30_000, maxMsPerItem: 2);
    private long _measuredDeletes;

    public long Written { get; private set; }

    public long Deleted { get; private set; }

    public void OnTick(bool isCollectorBehind, long nowMs)
    {
        if (isCollectorBehind)
            _throttle.OnProgress((int)(Deleted - _measuredDeletes), nowMs);
        else
            _throttle.OnCaughtUp();
        _measuredDeletes = Deleted;
    }

    /// <summary>
    /// Counts a B+-tree page write or delete, and charges a write to the sending gateway. The delay is applied later, because the
    /// writer still holds a transaction lock.
    /// </summary>
    public void OnPageWritten(ulong gateway, Record record, long nowMs)
    {
        if (record.IsTombstone)
        {
            Deleted++;
            return;
        }
        Written++;
        _throttle.Charge(gateway, 1, nowMs);
    }

    /// <summary>
    /// Returns the throttling delay for a transaction's Finish operation, in milliseconds. The delay is 0 unless the operation
    /// writes the root of a B+-tree that has pages.
    /// </summary>
    public int GetDelayMs(Request finish, long nowMs) =>
        TreeRoot.GetPageCount(finish.Operation.ValueKind, finish.Operation.Value) > 0
            ? _throttle.Charge(finish.Id.Client, 0, nowMs)
            : 0;
}
