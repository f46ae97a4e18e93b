// Tests the scheduler that implements Akka's timers with .NET timers.
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Common.Timing;
using Xunit;

namespace Firecloud.Tests.Transport.Timing;

public sealed class SleepingSchedulerTests : IDisposable
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(20);

    private readonly SleepingScheduler _scheduler = new(Config.Empty, NoLogger.Instance);

    private IAdvancedScheduler Jobs => ((IScheduler)_scheduler).Advanced;

    public void Dispose() => _scheduler.Dispose();

    [Fact]
    public async Task Scheduler_does_not_run_a_one_time_job_before_its_delay()
    {
        var begin = _scheduler.MonotonicClock;
        var ran = new TaskCompletionSource<TimeSpan>();
        Jobs.ScheduleOnce(TimeSpan.FromMilliseconds(30), () => ran.SetResult(_scheduler.MonotonicClock));
        Assert.InRange((await ran.Task.WaitAsync(WaitTimeout) - begin).TotalMilliseconds, 29, WaitTimeout.TotalMilliseconds);
    }

    [Fact]
    public async Task Scheduler_stops_a_repeating_job_that_cancels_itself()
    {
        var (runs, completed) = (0, new TaskCompletionSource());
        var cancelable = new Cancelable((IScheduler)_scheduler);
        Jobs.ScheduleRepeatedly(
            TimeSpan.Zero,
            TimeSpan.FromMilliseconds(1),
            () =>
            {
                if (++runs < 5)
                    return;
                cancelable.Cancel();
                completed.TrySetResult();
            },
            cancelable
        );
        await completed.Task.WaitAsync(WaitTimeout);
        // Dispose runs every job that is still scheduled. If the cancellation had no effect, the job would run a sixth time here.
        _scheduler.Dispose();
        Assert.Equal(5, runs);
    }

    [Fact]
    public async Task Scheduler_stops_a_repeating_job_that_throws_and_keeps_running_other_jobs()
    {
        var (runs, others, completed) = (0, 0, new TaskCompletionSource());
        Jobs.ScheduleRepeatedly(TimeSpan.Zero, TimeSpan.FromMilliseconds(1), () =>
            throw new InvalidOperationException($"Injected failure {++runs}.")
        );
        Jobs.ScheduleRepeatedly(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(1), () =>
        {
            if (++others == 20)
                completed.TrySetResult();
        });
        await completed.Task.WaitAsync(WaitTimeout);
        Assert.Equal(1, runs);
    }

    [Fact]
    public void Scheduler_runs_all_pending_jobs_on_Dispose_and_rejects_new_jobs()
    {
        var (runs, cancelled) = (0, new Cancelable((IScheduler)_scheduler));
        Jobs.ScheduleOnce(TimeSpan.FromDays(3650), () => runs++);
        Jobs.ScheduleRepeatedly(TimeSpan.FromDays(3650), TimeSpan.FromDays(3650), () => runs++);
        Jobs.ScheduleOnce(TimeSpan.FromDays(1), () => runs += 100, cancelled);
        cancelled.Cancel();
        Jobs.ScheduleOnce(TimeSpan.Zero, () => Interlocked.Add(ref runs, 100), cancelled);
        Assert.Equal(0, runs);
        _scheduler.Dispose();
        Assert.Equal(2, runs);
        Assert.Throws<SchedulerException>(() => Jobs.ScheduleOnce(TimeSpan.Zero, () => runs++));
    }

    [Fact]
    public async Task Scheduler_does_not_crash_when_jobs_are_cancelled_while_running()
    {
        // Race cancellation against running jobs. If the scheduler rescheduled a timer that was already disposed, the exception
        // would be thrown on a thread pool thread and crash the test process.
        var random = new Random(7);
        for (var i = 0; i < 2_000; i++)
        {
            var cancelable = new Cancelable((IScheduler)_scheduler);
            Jobs.ScheduleRepeatedly(TimeSpan.Zero, TimeSpan.FromTicks(1), () => { }, cancelable);
            if (random.Next(4) == 0)
                await Task.Yield();
            cancelable.Cancel();
        }
        _scheduler.Dispose();
    }
}
