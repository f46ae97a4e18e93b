// Implements Akka's scheduler with .NET timers, which sleep until the next deadline. Akka's default timer wheel ticks every 10 ms
// even if nothing is due, which accounted for a quarter of the work of an idle node.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Akka.Dispatch;
using Akka.Event;
using Firecloud.Common.Dispatching;

namespace Firecloud.Common.Timing;

/// <summary>
/// An Akka scheduler (akka.scheduler.implementation) that is based on .NET timers. Runs of a repeating job never overlap, because
/// the interval starts when the previous run has finished. Repeated messages use a <see cref="SharedTimer"/> if their interval
/// allows it.
/// </summary>
internal sealed class SleepingScheduler : SchedulerBase, IDateTimeOffsetNowTimeProvider, IWorkerSource, IDisposable
{
    // The scheduled jobs. The dictionary serves as a concurrent set, so its values are ignored.
    private readonly ConcurrentDictionary<Job, bool> _jobs = new();
    private volatile bool _isDisposed;

    /// <param name="config">The configuration of the actor system.</param>
    /// <param name="log">The log that receives exceptions thrown by jobs.</param>
    public SleepingScheduler(Config config, ILoggingAdapter log)
        : base(config, log)
    {
        Workers = config.GetBoolean("akka.scheduler.dedicated-thread") ? new DedicatedThread("firecloud-worker") : Workers.Pool;
        SharedTimer = new SharedTimer(TimeProvider.System, Workers);
    }

    public Workers Workers { get; }

    /// <summary>
    /// Gets or sets the clock that drives the timers. To use virtual time, set this property before starting a node or a client,
    /// because existing timers and actors keep their original clock.
    /// </summary>
    internal TimeProvider Time { get; set; } = TimeProvider.System;

    /// <summary>Gets or sets the timer that sends periodic messages. Actor systems that share a timer wake up together.</summary>
    internal SharedTimer SharedTimer { get; set; }

    /// <inheritdoc/>
    public override TimeSpan MonotonicClock => Time.GetElapsedTime(0);

    /// <inheritdoc/>
    public override TimeSpan HighResMonotonicClock => MonotonicClock;

    /// <inheritdoc/>
    protected override DateTimeOffset TimeNow => Time.GetUtcNow();

    /// <summary>
    /// Stops the scheduler and runs all pending jobs immediately, as Akka's default scheduler does, because callers may be
    /// waiting for them.
    /// </summary>
    public void Dispose()
    {
        _isDisposed = true;
        foreach (var job in _jobs.Keys)
            job.Run();
    }

    /// <inheritdoc/>
    protected override void InternalScheduleTellOnce(
        TimeSpan delay,
        ICanTell receiver,
        object message,
        IActorRef sender,
        ICancelable cancelable
    ) => Add(delay, null, () => receiver.Tell(message, sender), cancelable);

    /// <inheritdoc/>
    protected override void InternalScheduleTellRepeatedly(
        TimeSpan initialDelay,
        TimeSpan interval,
        ICanTell receiver,
        object message,
        IActorRef sender,
        ICancelable cancelable
    )
    {
        // Only scheduled messages use the shared timer, because an arbitrary action could block the timer's other jobs. The
        // shared timer is not used with a test clock, where it saves nothing.
        Add(initialDelay, interval, () => receiver.Tell(message, sender), cancelable, sharesTimer: Time == TimeProvider.System);
    }

    /// <inheritdoc/>
    protected override void InternalScheduleOnce(TimeSpan delay, Action action, ICancelable cancelable) =>
        Add(delay, null, action, cancelable);

    /// <inheritdoc/>
    protected override void InternalScheduleOnce(TimeSpan delay, IRunnable action, ICancelable cancelable) =>
        Add(delay, null, action.Run, cancelable);

    /// <inheritdoc/>
    protected override void InternalScheduleRepeatedly(
        TimeSpan initialDelay,
        TimeSpan interval,
        Action action,
        ICancelable cancelable
    ) => Add(initialDelay, interval, action, cancelable);

    /// <inheritdoc/>
    protected override void InternalScheduleRepeatedly(
        TimeSpan initialDelay,
        TimeSpan interval,
        IRunnable action,
        ICancelable cancelable
    ) => Add(initialDelay, interval, action.Run, cancelable);

    private void Add(TimeSpan delay, TimeSpan? interval, Action action, ICancelable? cancelable, bool sharesTimer = false)
    {
        if (_isDisposed)
            throw new SchedulerException("Cannot schedule a job because the actor system has terminated.");
        if (cancelable is { IsCancellationRequested: true })
            return;
        var job = new Job(this, interval, action, cancelable, sharesTimer);
        _jobs.TryAdd(job, true);
        job.Start(delay);
    }

    private sealed class Job
    {
        /// <summary>
        /// The maximum delay of one timer period. Longer delays are split, because .NET timers support at most 49 days and Akka
        /// schedules delays of ten years.
        /// </summary>
        private static readonly TimeSpan MaxTimerDelay = TimeSpan.FromDays(1);

        private readonly SleepingScheduler _scheduler;
        private readonly TimeSpan? _interval;
        private readonly Action _action;
        private readonly ICancelable? _cancelable;
        private readonly Lock _gate = new();
        private readonly ITimer _timer;
        private readonly bool _sharesTimer;
        private CancellationTokenRegistration _registration;
        private TimeSpan _delay;
        private long _armedAt; // The timestamp from which the delay is measured.

        // The job's lock protects this field and the timer, because a disposed timer must not be changed.
        private bool _isStopped;

        public Job(SleepingScheduler scheduler, TimeSpan? interval, Action action, ICancelable? cancelable, bool sharesTimer)
        {
            _scheduler = scheduler;
            _interval = interval;
            _action = action;
            _cancelable = cancelable;
            _sharesTimer = sharesTimer;
            _timer = scheduler.Time.RunTimersOn(scheduler.Workers).CreateStoppedTimer(static job => ((Job)job!).OnTimer(), this);
        }

        public void Start(TimeSpan delay)
        {
            Rearm(delay);
            if (_cancelable is null)
                return;
            // The callback runs synchronously if the job has already been canceled.
            var registration = _cancelable.Token.UnsafeRegister(static job => ((Job)job!).Stop(), this);
            lock (_gate)
            {
                _registration = registration;
                if (!_isStopped)
                    return;
            }
            registration.Unregister();
        }

        private void OnTimer()
        {
            // A long delay takes several timer periods. A timer can also fire early, because .NET reads a coarse clock.
            var remaining = _delay - _scheduler.Time.GetElapsedTime(_armedAt);
            if (remaining >= TimeSpan.FromMilliseconds(1))
                Rearm(remaining);
            else
                Run();
        }

        public void Run()
        {
            if (
                _cancelable is { IsCancellationRequested: true }
                || !TryRun()
                || _interval is not { } interval
                || _scheduler._isDisposed
            )
                Stop();
            else if (!_sharesTimer || !_scheduler.SharedTimer.TryAdd(OnSharedTick, interval))
                Rearm(interval);
        }

        private void OnSharedTick()
        {
            // This callback also runs for a stopped job, because jobs cannot be removed from the shared timer.
            if (!Volatile.Read(ref _isStopped))
                Run();
        }

        private void Rearm(TimeSpan delay)
        {
            var wait = TimeSpan.FromTicks(Math.Clamp(delay.Ticks, 0, MaxTimerDelay.Ticks));
            lock (_gate)
            {
                _delay = TimeSpan.FromTicks(Math.Max(0, delay.Ticks));
                _armedAt = _scheduler.Time.GetTimestamp();
                if (!_isStopped)
                    _timer.Change(wait, Timeout.InfiniteTimeSpan);
            }
        }

        // Runs the action and returns false if it throws, in which case the job is not repeated.
        private bool TryRun()
        {
            try
            {
                _action();
                return true;
            }
            catch (Exception e)
            {
                _scheduler.Log.Error(e, "F114 A scheduled job threw an exception.");
                return false;
            }
        }

        private void Stop()
        {
            lock (_gate)
            {
                if (_isStopped)
                    return;
                _isStopped = true;
                _timer.Dispose();
                _registration.Unregister();
            }
            _scheduler._jobs.TryRemove(this, out _);
        }
    }
}
