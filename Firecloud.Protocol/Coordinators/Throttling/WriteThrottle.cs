using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>
/// Throttles the writes that create background work, such as expiration, to the measured rate of that work while it has a
/// backlog. Throttling starts only when the work reports progress, so stalled work does not delay writes.
/// </summary>
/// <param name="sampleMs">The duration of one measurement. A backlog that ends sooner has no effect.</param>
/// <param name="releaseMs">The time over which the limit is lifted after the work has caught up.</param>
/// <param name="maxMsPerItem">The upper bound on the measured time per work item, which ensures a minimum write rate.</param>
internal sealed class WriteThrottle(int sampleMs, int releaseMs, double maxMsPerItem)
{
    /// <summary>A conditional write with a shorter TTL is not delayed, because it may acquire a short-lived lock.</summary>
    public const int MinDelayedLockMs = 10 * Reply.MaxDelayMs;

    // Work counts as blocked after this time without progress.
    private const int MaxGapMs = 3000;

    // Over this period, the permitted write rate falls from 100% to 50% of the background work rate, so that the backlog shrinks.
    private const double TightenMs = 10_000;

    // The burst allowance. A gateway's writes are delayed only when they are more than this far ahead of its permitted rate.
    private const int BurstMs = 50;

    // A value of this size makes the expiration of its key about twice as expensive.
    private const int BytesPerItem = 4096;

    // For each gateway, the time at which its writes so far would have finished at its permitted rate.
    private readonly Dictionary<ulong, double> _usedUntilMs = [];
    private int _busyGateways = 1;
    private long _nextCountMs = long.MinValue;
    private long _behindSinceMs;
    private long _behindUntilMs = long.MinValue;
    private long _limitedUntilMs = long.MinValue;
    private long _sampleStartMs;
    private long _sampleItems;
    private double _msPerItem;

    /// <summary>Gets the number of writes in excess of the completed work items since the current backlog began.</summary>
    public long Excess { get; private set; }

    /// <summary>
    /// Returns the number of extra work items to count for a value, based on its size. Without this weighting, a few large values
    /// that are slow to expire would throttle the clients that write small ones.
    /// </summary>
    public static int CountItems(byte[]? value) => (value?.Length ?? 0) / BytesPerItem;

    public bool IsBehind(long nowMs) => nowMs < _behindUntilMs;

    /// <summary>Records that background work items were completed and a backlog remains.</summary>
    public void OnProgress(int items, long nowMs)
    {
        if (IsBehind(nowMs))
        {
            _sampleItems += items;
            Excess = Math.Max(0, Excess - items);
        }
        else
        {
            _behindSinceMs = nowMs;
            _sampleStartMs = nowMs;
            _sampleItems = 0;
            Excess = 0;
        }
        _behindUntilMs = nowMs + MaxGapMs;
        if (nowMs - _sampleStartMs <= sampleMs)
            return;
        _msPerItem = Math.Min(maxMsPerItem, (double)(nowMs - _sampleStartMs) / _sampleItems);
        _sampleStartMs = nowMs;
        _sampleItems = 0;
        _limitedUntilMs = nowMs + releaseMs;
    }

    /// <summary>Records that the background work no longer has a backlog.</summary>
    /// <param name="msPerItem">The recent time per work item, used to correct an estimate that a pause has inflated.</param>
    public void OnCaughtUp(double msPerItem = double.PositiveInfinity)
    {
        _behindUntilMs = long.MinValue;
        Excess = 0;
        if (msPerItem < _msPerItem / 3)
            _msPerItem *= 0.75;
    }

    /// <summary>Charges writes to a gateway's share of the permitted rate, and returns their delay in milliseconds.</summary>
    public int Charge(ulong gateway, int writes, long nowMs)
    {
        if (nowMs >= _limitedUntilMs)
            return 0;
        if (nowMs >= _nextCountMs)
            CountBusyGateways(nowMs);
        var pressure = (double)(_limitedUntilMs - nowMs) / releaseMs;
        if (IsBehind(nowMs) && _sampleStartMs > _behindSinceMs)
        {
            pressure = Math.Min(2, 1 + ((nowMs - _behindSinceMs) / TightenMs));
            Excess += writes;
        }
        ref var usedUntilMs = ref CollectionsMarshal.GetValueRefOrAddDefault(_usedUntilMs, gateway, out _);
        var costMs = writes * _msPerItem * pressure * _busyGateways;
        usedUntilMs = Math.Min(Math.Max(usedUntilMs, nowMs) + costMs, nowMs + BurstMs + Reply.MaxDelayMs);
        return (int)Math.Max(0, usedUntilMs - nowMs - BurstMs);
    }

    private void CountBusyGateways(long nowMs)
    {
        foreach (var (gateway, usedUntilMs) in _usedUntilMs)
        {
            if (usedUntilMs <= nowMs)
                _usedUntilMs.Remove(gateway);
        }
        _busyGateways = Math.Max(1, _usedUntilMs.Count);
        _nextCountMs = nowMs + BurstMs;
    }
}
