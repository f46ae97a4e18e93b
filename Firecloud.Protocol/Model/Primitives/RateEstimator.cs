namespace Firecloud.Protocol.Model;

/// <summary>Estimates the recent rate of a long operation and the time that it still needs.</summary>
internal sealed class RateEstimator
{
    // The weight of a sample falls to 1/e in this time, so that a slow start or a stall soon stops affecting the estimate.
    private const double DecayMs = 10_000;

    // An estimate above this limit is not reported, because the operation has effectively stalled.
    private const double MaxRemainingSeconds = 30 * 24 * 3600;

    private (long AtMs, double Completed)? _last;
    private double _amount;
    private double _elapsedMs;

    /// <summary>Gets the amount of work per second, or 0 until two samples with different times exist.</summary>
    public double PerSecond => _elapsedMs > 0 ? 1000 * _amount / _elapsedMs : 0;

    /// <summary>Adds a sample. A lower amount than in the previous sample starts a new estimate.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="completed">The total amount of completed work, in any unit.</param>
    public void Update(long nowMs, double completed)
    {
        if (_last is { } last && completed >= last.Completed)
        {
            var weight = Math.Exp((last.AtMs - nowMs) / DecayMs);
            _amount = (_amount * weight) + (completed - last.Completed);
            _elapsedMs = (_elapsedMs * weight) + (nowMs - last.AtMs);
        }
        else
        {
            _amount = 0;
            _elapsedMs = 0;
        }
        _last = (nowMs, completed);
    }

    /// <summary>Returns the time that an amount of work takes at the current rate, or null if there is no progress.</summary>
    public TimeSpan? GetRemainingTime(double remaining) =>
        remaining <= 0 ? TimeSpan.Zero
        : remaining < PerSecond * MaxRemainingSeconds ? TimeSpan.FromSeconds(remaining / PerSecond)
        : null;
}
