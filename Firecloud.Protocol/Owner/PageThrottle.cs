using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>Counts the pages that an owner writes and deletes, and slows down their writers while garbage accumulates.</summary>
internal sealed class PageThrottle
{
    // A sample must outlast the garbage collector's listing phase and grace period, during which it deletes nothing.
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

    /// <summary>Charges a new page to its gateway. The put itself is not delayed, because its writer holds a lock.</summary>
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

    /// <summary>Returns the delay of a Finish operation, which is 0 unless it writes a tree that has pages.</summary>
    public int GetDelayMs(Request finish, long nowMs) =>
        TreeRoot.GetPageCount(finish.Operation.ValueKind, finish.Operation.Value) > 0
            ? _throttle.Charge(finish.Id.Client, 0, nowMs)
            : 0;
}
