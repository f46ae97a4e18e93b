// Any thread may set the alarm while holding any lock. Only the timer thread waits for the alarm.
namespace Firecloud.Transport.Timing;

/// <summary>Wakes the timer thread at the earliest deadline that was set since the thread last woke.</summary>
internal sealed class Alarm
{
    /// <summary>
    /// If the timer thread wakes more than this many microseconds late, the process is assumed to have been paused.
    /// </summary>
    private const long PauseThresholdUs = 50_000;

    private const long MaxSleepUs = 1_000_000;

    // A plain object is used because System.Threading.Lock does not support Monitor.Wait.
    private readonly object _gate = new();
    private long _deadlineUs = long.MaxValue;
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
    /// The current time and the duration of a detected process pause (0 if there was none), both in microseconds.
    /// </returns>
    public (long NowUs, long PauseUs) Wait()
    {
        lock (_gate)
        {
            var startUs = MonotonicClock.NowUs;
            var nowUs = startUs;
            var pauseUs = 0L;
            while (!_isOff && nowUs < _deadlineUs && nowUs < startUs + MaxSleepUs)
            {
                var plannedUs = Math.Min(_deadlineUs, startUs + MaxSleepUs);
                Monitor.Wait(_gate, (int)((plannedUs - nowUs + 999) / 1_000));
                nowUs = MonotonicClock.NowUs;
                if (nowUs - plannedUs > PauseThresholdUs)
                    pauseUs = nowUs - plannedUs;
            }
            // Clear the deadline before the caller scans its timers. If another thread calls Set during the scan, that
            // deadline is not lost, because Set keeps the earliest of all requested deadlines.
            _deadlineUs = long.MaxValue;
            return (nowUs, pauseUs);
        }
    }
}
