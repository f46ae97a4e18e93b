// Any thread may set the alarm while holding any lock. Only the timer thread waits for the alarm.
namespace Firecloud.Transport.Timing;

/// <summary>Wakes the timer thread at the earliest deadline that was set since the thread last woke.</summary>
internal sealed class Alarm
{
    private const long MaxSleepUs = 1_000_000;

    // A plain object is used because System.Threading.Lock does not support Monitor.Wait.
    private readonly object _gate = new();
    private long _deadlineUs = long.MaxValue;

    // The time at which the timer thread should wake. It is later than the deadline if the deadline was set in the past.
    private long _dueUs = long.MaxValue;
    private long _lastWakeUs = MonotonicClock.NowUs;
    private volatile bool _isOff;

    public bool IsOff => _isOff;

    /// <summary>Ensures that the timer thread wakes no later than the given time in microseconds.</summary>
    public void Set(long deadlineUs)
    {
        if (deadlineUs >= Volatile.Read(ref _deadlineUs))
            return;
        lock (_gate)
        {
            if (deadlineUs >= _deadlineUs)
                return;
            _deadlineUs = deadlineUs;
            _dueUs = Math.Min(_dueUs, Math.Max(deadlineUs, MonotonicClock.NowUs));
            Monitor.Pulse(_gate);
        }
    }

    /// <summary>Turns the alarm off permanently and wakes the timer thread so that it can exit.</summary>
    public void TurnOff()
    {
        _isOff = true;
        lock (_gate)
            Monitor.Pulse(_gate);
    }

    /// <summary>Blocks until the deadline is reached, for at most one second.</summary>
    /// <returns>
    /// The current time and the time by which the thread is late, both in microseconds. The time since the previous call
    /// returned also counts as late, because the process may be paused while the thread runs its timers.
    /// </returns>
    public (long NowUs, long LateUs) Wait()
    {
        lock (_gate)
        {
            var startUs = MonotonicClock.NowUs;
            var nowUs = startUs;
            while (!_isOff && nowUs < _deadlineUs && nowUs < startUs + MaxSleepUs)
            {
                var plannedUs = Math.Min(_deadlineUs, startUs + MaxSleepUs);
                Monitor.Wait(_gate, (int)((plannedUs - nowUs + 999) / 1_000));
                nowUs = MonotonicClock.NowUs;
            }
            var lateUs = startUs - _lastWakeUs + Math.Max(0, nowUs - Math.Clamp(_dueUs, startUs, startUs + MaxSleepUs));
            _lastWakeUs = nowUs;
            // Clear the deadline before the caller scans its timers. If another thread calls Set during the scan, that
            // deadline is not lost, because Set keeps the earliest of all requested deadlines.
            _deadlineUs = _dueUs = long.MaxValue;
            return (nowUs, lateUs);
        }
    }
}
