using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// Measures the rate of one kind of background work while it is behind, and computes the delays that keep the writes which cause
/// the work below that rate. Only progress starts the throttle, so blocked work delays no write.
/// </summary>
/// <param name="sampleMs">The duration of one measurement. A backlog that ends sooner has no effect.</param>
/// <param name="releaseMs">The time over which the limit is lifted after the work has caught up.</param>
/// <param name="maxMsPerItem">The highest cost that a measurement can yield, which ensures a minimum write rate.</param>
internal sealed class WriteThrottle(int sampleMs, int releaseMs, double maxMsPerItem)
{
    /// <summary>The shortest time to live for which the result of a conditional write may be delayed.</summary>
    public const int MinDelayedLockMs = 10 * Reply.MaxDelayMs;

    // Work counts as blocked after this time without progress.
    private const int MaxGapMs = 3000;

    // The permitted rate falls from the rate of the work to half of it over this time, so that the backlog shrinks.
    private const double TightenMs = 10_000;

    // A gateway may be ahead of its share by this time without any delay.
    private const int BurstMs = 50;

    // A value of this size makes the expiration of its key about twice as expensive.
    private const int BytesPerItem = 4096;

    // The time until which each gateway has used up its share.
    private readonly Dictionary<ulong, double> _usedUntilMs = [];
    private int _busyGateways = 1;
    private long _nextCountMs = long.MinValue;
    private long _behindSinceMs;
    private long _behindUntilMs = long.MinValue;
    private long _limitedUntilMs = long.MinValue;
    private long _sampleStartMs;
    private long _sampleItems;
    private double _msPerItem;

    /// <summary>Gets the number of writes by which the writers have outrun the work while it has been behind.</summary>
    public long Excess { get; private set; }

    /// <summary>
    /// Returns the number of items that a value counts as in addition to its key. Otherwise, the expiration of a few large values
    /// would impose its low rate on the writers of small ones.
    /// </summary>
    public static int CountItems(byte[]? value) => (value?.Length ?? 0) / BytesPerItem;

    public bool IsBehind(long nowMs) => nowMs < _behindUntilMs;

    /// <summary>Records that items were completed while more are waiting.</summary>
    public void OnProgress(int items, long nowMs)
    {
        if (IsBehind(nowMs))
            (_sampleItems, Excess) = (_sampleItems + items, Math.Max(0, Excess - items));
        else
            (_behindSinceMs, _sampleStartMs, _sampleItems, Excess) = (nowMs, nowMs, 0, 0);
        _behindUntilMs = nowMs + MaxGapMs;
        if (nowMs - _sampleStartMs <= sampleMs)
            return;
        _msPerItem = Math.Min(maxMsPerItem, (double)(nowMs - _sampleStartMs) / _sampleItems);
        (_sampleStartMs, _sampleItems, _limitedUntilMs) = (nowMs, 0, nowMs + releaseMs);
    }

    /// <summary>Records that no more items are waiting.</summary>
    /// <param name="msPerItem">The cost of the last items. It corrects a measurement that included a pause.</param>
    public void OnCaughtUp(double msPerItem = double.PositiveInfinity)
    {
        (_behindUntilMs, Excess) = (long.MinValue, 0);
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
            (pressure, Excess) = (Math.Min(2, 1 + ((nowMs - _behindSinceMs) / TightenMs)), Excess + writes);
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
        (_busyGateways, _nextCountMs) = (Math.Max(1, _usedUntilMs.Count), nowMs + BurstMs);
    }
}
