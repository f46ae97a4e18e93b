namespace Firecloud.Testing;

/// <summary>
/// The clock against which a <see cref="FirecloudTestCluster"/> measures expirations and lock leases. The clock starts at the
/// current time and runs at normal speed, and <see cref="Advance"/> moves it forward. All members are thread-safe.
/// </summary>
/// <remarks>Use this clock as the <see cref="TimeProvider"/> of the code under test if that code reads the time.</remarks>
public sealed class FirecloudTestClock : TimeProvider
{
    private static readonly TimeSpan MaxOffset = TimeSpan.FromDays(36_500);

    private readonly Lock _gate = new();
    private readonly HashSet<ClockTimer> _timers = [];
    private long _offsetTicks;

    internal FirecloudTestClock() { }

    /// <inheritdoc/>
    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    private TimeSpan Offset => new(Interlocked.Read(ref _offsetTicks));

    /// <summary>
    /// Moves the clock forward. Every later operation sees the new time, and the clock's timers that have become due fire on the
    /// thread pool. The timeouts of requests and the heartbeats of the nodes are not affected.
    /// </summary>
    /// <param name="duration">The time to skip, which may be zero.</param>
    /// <exception cref="ArgumentOutOfRangeException">
    /// The duration is negative, or the clock would be more than 36,500 days ahead of the system clock.
    /// </exception>
    /// <example><code>cluster.Clock.Advance(TimeSpan.FromDays(30));</code></example>
    public void Advance(TimeSpan duration)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(duration, TimeSpan.Zero);
        lock (_gate)
        {
            ArgumentOutOfRangeException.ThrowIfGreaterThan(duration, MaxOffset - Offset);
            Interlocked.Add(ref _offsetTicks, duration.Ticks);
            foreach (var timer in _timers)
                timer.Arm();
        }
    }

    /// <inheritdoc/>
    public override DateTimeOffset GetUtcNow() => System.GetUtcNow() + Offset;

    /// <inheritdoc/>
    public override long GetTimestamp() => (System.GetElapsedTime(0) + Offset).Ticks;

    /// <inheritdoc/>
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        ArgumentNullException.ThrowIfNull(callback);
        var timer = new ClockTimer(this, () => callback(state));
        timer.Change(dueTime, period);
        return timer;
    }

    // Wraps a system timer and reschedules it whenever the test clock advances. The clock's lock protects the fields. A timer is
    // in the clock's timer set only while it is scheduled.
    private sealed class ClockTimer : ITimer
    {
        private static readonly TimeSpan Never = Timeout.InfiniteTimeSpan;
        private static readonly TimeSpan MaxSystemDelay = TimeSpan.FromDays(1);

        private readonly FirecloudTestClock _clock;
        private readonly Action _callback;
        private readonly ITimer _timer;
        private long _dueTimestamp;
        private TimeSpan _period;
        private bool _isDisposed;

        public ClockTimer(FirecloudTestClock clock, Action callback)
        {
            _clock = clock;
            _callback = callback;
            _timer = System.CreateTimer(_ => OnTimer(), null, Never, Never);
        }

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(dueTime, Never);
            ArgumentOutOfRangeException.ThrowIfLessThan(period, Never);
            lock (_clock._gate)
            {
                _clock._timers.Remove(this);
                if (_isDisposed || dueTime == Never)
                    return !_isDisposed;
                _dueTimestamp = _clock.GetTimestamp() + Math.Min(dueTime.Ticks, MaxOffset.Ticks);
                _period = period;
                _clock._timers.Add(this);
                Arm();
                return true;
            }
        }

        // Rounds the delay up, because a system timer truncates it to whole milliseconds.
        public void Arm()
        {
            var remaining = new TimeSpan(Math.Clamp(_dueTimestamp - _clock.GetTimestamp(), 0, MaxSystemDelay.Ticks));
            _timer.Change(TimeSpan.FromMilliseconds(Math.Ceiling(remaining.TotalMilliseconds)), Never);
        }

        public void Dispose()
        {
            lock (_clock._gate)
            {
                _isDisposed = true;
                _clock._timers.Remove(this);
                _timer.Dispose();
            }
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        private void OnTimer()
        {
            lock (_clock._gate)
            {
                if (!_clock._timers.Contains(this))
                    return;
                if (_clock.GetTimestamp() < _dueTimestamp)
                {
                    Arm();
                    return;
                }
                Change(_period > TimeSpan.Zero ? _period : Never, _period);
            }
            _callback();
        }
    }
}
