// Any thread may set the alarm while holding any lock. Only the timer thread waits for the alarm.
namespace Firecloud.Common.Timing;

/// <summary>Wakes the timer thread at the earliest deadline that was set since the thread last woke.</summary>
/// <param name="timer">
/// The timer on which the thread sleeps, or null to use Monitor.Wait, which costs an extra wake-up whenever the deadline moves
/// earlier. The timer is disposed when the alarm is turned off.
/// </param>
internal sealed class Alarm(KernelTimer? timer = null)
{
    private const long MaxSleepUs = 1_000_000;

    // A plain object is used because System.Threading.Lock does not support Monitor.Wait.
    private readonly object _gate = new();
    private long _deadlineUs = long.MaxValue;

    // The time at which the timer thread should wake: the deadline, or the time of the Set call if the deadline had already
    // passed.
    private long _dueUs = long.MaxValue;
    private long _lastWakeUs = MonotonicClock.NowUs;

    // The time until which the timer thread sleeps, or long.MinValue while the thread is awake.
    private long _sleepsUntilUs = long.MinValue;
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
            var nowUs = MonotonicClock.NowUs;
            _dueUs = Math.Min(_dueUs, Math.Max(deadlineUs, nowUs));
            ShortenSleep(_dueUs, nowUs);
        }
    }

    /// <summary>Turns the alarm off permanently and wakes the timer thread so that it can exit.</summary>
    public void TurnOff()
    {
        _isOff = true;
        lock (_gate)
            ShortenSleep(0, 0);
    }

    /// <summary>Blocks until the deadline is reached, for at most one second.</summary>
    /// <returns>
    /// The current time and the thread's wake-up delay, both in microseconds. The delay includes the time between the previous
    /// return and this call, because the process may also be paused while the thread runs its timers.
    /// </returns>
    public (long NowUs, long LateUs) Wait()
    {
        lock (_gate)
        {
            var startUs = MonotonicClock.NowUs;
            var nowUs = startUs;
            while (!_isOff && nowUs < _deadlineUs && nowUs < startUs + MaxSleepUs)
            {
                Sleep(Math.Min(_deadlineUs, startUs + MaxSleepUs), nowUs);
                nowUs = MonotonicClock.NowUs;
            }
            if (_isOff)
                timer?.Dispose();
            var lateUs = startUs - _lastWakeUs + Math.Max(0, nowUs - Math.Clamp(_dueUs, startUs, startUs + MaxSleepUs));
            _lastWakeUs = nowUs;
            // Clear the deadline before the caller scans its timers. If another thread calls Set during the scan, that
            // deadline is not lost, because Set keeps the earliest of all requested deadlines.
            _dueUs = long.MaxValue;
            _deadlineUs = long.MaxValue;
            return (nowUs, lateUs);
        }
    }

    // Rounding up to whole milliseconds lets deadlines that are close together share a wake-up.
    private static int ToMs(long durationUs) => (int)((durationUs + 999) / 1_000);

    private void ShortenSleep(long untilUs, long nowUs)
    {
        if (untilUs >= _sleepsUntilUs)
            return;
        _sleepsUntilUs = untilUs;
        if (timer is null)
            Monitor.Pulse(_gate);
        else
            timer.Start(ToMs(Math.Max(0, untilUs - nowUs)));
    }

    // The caller holds the lock, which is released during the sleep.
    private void Sleep(long untilUs, long nowUs)
    {
        _sleepsUntilUs = untilUs;
        if (timer is null)
            Monitor.Wait(_gate, ToMs(untilUs - nowUs));
        else
        {
            timer.Start(ToMs(untilUs - nowUs));
            Monitor.Exit(_gate);
            timer.Wait();
            Monitor.Enter(_gate);
        }
        _sleepsUntilUs = long.MinValue;
    }
}
