// SleepingScheduler.cs - Akka's timers as timers of .NET, whose thread sleeps until the next one is due. Akka's own scheduler is
// a wheel that turns every ten milliseconds, whether anything is due or not: that was a quarter of what an idle node did.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Akka.Dispatch;
using Akka.Event;

namespace Firecloud.Transport.Timing;

/// <summary>
/// Scheduler of an ActorSystem (akka.scheduler.implementation). What repeats never overlaps itself: the time until the next run
/// begins when one has ended.
/// </summary>
/// <param name="config">Of the whole system; nothing of it is read.</param>
/// <param name="log">For jobs that throw.</param>
public sealed class SleepingScheduler(Config config, ILoggingAdapter log)
    : SchedulerBase(config, log),
        IDateTimeOffsetNowTimeProvider,
        IDisposable
{
    private readonly ConcurrentDictionary<Job, bool> _jobs = new(); // a set
    private volatile bool _isOff;

    /// <summary>
    /// The clock that drives the timers. A test that needs virtual time replaces it before starting a node or a client, because
    /// timers and actors keep the clock with which they were created.
    /// </summary>
    internal TimeProvider Time { get; set; } = TimeProvider.System;

    /// <inheritdoc/>
    public override TimeSpan MonotonicClock => Time.GetElapsedTime(0);

    /// <inheritdoc/>
    public override TimeSpan HighResMonotonicClock => MonotonicClock;

    /// <inheritdoc/>
    protected override DateTimeOffset TimeNow => Time.GetUtcNow();

    /// <summary>Runs at once what was not due yet, as Akka's own scheduler does: somebody may wait for it.</summary>
    public void Dispose()
    {
        _isOff = true;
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
    ) => Add(initialDelay, interval, () => receiver.Tell(message, sender), cancelable);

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

    private void Add(TimeSpan delay, TimeSpan? interval, Action action, ICancelable? cancelable)
    {
        if (_isOff)
            throw new SchedulerException("The ActorSystem has ended, and its timers with it.");
        if (cancelable is { IsCancellationRequested: true })
            return;
        var job = new Job(this, interval, action, cancelable);
        _jobs.TryAdd(job, true);
        job.Start(delay);
    }

    private sealed class Job
    {
        /// <summary>Timers of .NET wait for 49 days at most; Akka has some of ten years.</summary>
        private static readonly TimeSpan LongestWait = TimeSpan.FromDays(1);

        private readonly SleepingScheduler _scheduler;
        private readonly TimeSpan? _interval;
        private readonly Action _action;
        private readonly ICancelable? _cancelable;
        private readonly Lock _gate = new();
        private readonly ITimer _timer;
        private CancellationTokenRegistration _registration;
        private TimeSpan _left; // beyond what the timer waits now
        private bool _hasEnded; // under the job's lock, as are changes of the timer: one that was disposed can't be changed

        public Job(SleepingScheduler scheduler, TimeSpan? interval, Action action, ICancelable? cancelable)
        {
            (_scheduler, _interval, _action, _cancelable) = (scheduler, interval, action, cancelable);
            // Else the timer holds on to whatever belongs to the caller's request, such as its trace.
            AsyncFlowControl? suppressed = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
            _timer = scheduler.Time.CreateTimer(
                static job => ((Job)job!).OnTimer(),
                this,
                Timeout.InfiniteTimeSpan,
                Timeout.InfiniteTimeSpan
            );
            suppressed?.Undo();
        }

        public void Start(TimeSpan delay)
        {
            Rearm(delay);
            if (_cancelable is null)
                return;
            // Runs at once where it has been cancelled meanwhile.
            var registration = _cancelable.Token.UnsafeRegister(static job => ((Job)job!).End(), this);
            lock (_gate)
            {
                _registration = registration;
                if (!_hasEnded)
                    return;
            }
            registration.Unregister();
        }

        private void OnTimer()
        {
            if (_left > TimeSpan.Zero)
                Rearm(_left);
            else
                Run();
        }

        public void Run()
        {
            if (
                _cancelable is { IsCancellationRequested: true }
                || !TryRun()
                || _interval is not { } interval
                || _scheduler._isOff
            )
                End();
            else
                Rearm(interval);
        }

        private void Rearm(TimeSpan delay)
        {
            var wait = TimeSpan.FromTicks(Math.Clamp(delay.Ticks, 0, LongestWait.Ticks));
            lock (_gate)
            {
                _left = delay - wait;
                if (!_hasEnded)
                    _timer.Change(wait, Timeout.InfiniteTimeSpan);
            }
        }

        // What throws is not repeated.
        private bool TryRun()
        {
            try
            {
                _action();
                return true;
            }
            catch (Exception e)
            {
                _scheduler.Log.Error(e, "F114 A timer's job failed");
                return false;
            }
        }

        private void End()
        {
            lock (_gate)
            {
                if (_hasEnded)
                    return;
                _hasEnded = true;
                _timer.Dispose();
                _registration.Unregister();
            }
            _scheduler._jobs.TryRemove(this, out _);
        }
    }
}
