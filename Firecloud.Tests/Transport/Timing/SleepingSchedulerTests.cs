// Tests the scheduler that implements Akka's timers with .NET timers.
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Transport.Timing;
using Xunit;

namespace Firecloud.Tests.Transport.Timing;

public sealed class SleepingSchedulerTests : IDisposable
{
    private static readonly TimeSpan Enough = TimeSpan.FromSeconds(20);

    private readonly SleepingScheduler _scheduler = new(Config.Empty, NoLogger.Instance);

    private IAdvancedScheduler Jobs => ((IScheduler)_scheduler).Advanced;

    public void Dispose() => _scheduler.Dispose();

    [Fact]
    public async Task What_is_due_once_runs_once_and_not_before()
    {
        var begin = _scheduler.MonotonicClock;
        var ran = new TaskCompletionSource<TimeSpan>();
        Jobs.ScheduleOnce(TimeSpan.FromMilliseconds(30), () => ran.SetResult(_scheduler.MonotonicClock));
        Assert.InRange((await ran.Task.WaitAsync(Enough) - begin).TotalMilliseconds, 29, Enough.TotalMilliseconds);
    }

    [Fact]
    public async Task What_repeats_ends_when_it_is_cancelled_even_by_itself()
    {
        var (runs, ended) = (0, new TaskCompletionSource());
        var cancelable = new Cancelable((IScheduler)_scheduler);
        Jobs.ScheduleRepeatedly(
            TimeSpan.Zero,
            TimeSpan.FromMilliseconds(1),
            () =>
            {
                if (++runs < 5)
                    return;
                cancelable.Cancel();
                ended.TrySetResult();
            },
            cancelable
        );
        await ended.Task.WaitAsync(Enough);
        // Dispose runs any job that is still scheduled, so a missed cancellation would increase the count.
        _scheduler.Dispose();
        Assert.Equal(5, runs);
    }

    [Fact]
    public async Task A_job_that_throws_is_not_repeated_and_harms_no_other()
    {
        var (runs, others, enough) = (0, 0, new TaskCompletionSource());
        Jobs.ScheduleRepeatedly(TimeSpan.Zero, TimeSpan.FromMilliseconds(1), () =>
            throw new InvalidOperationException($"Injected failure {++runs}.")
        );
        Jobs.ScheduleRepeatedly(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(1), () =>
        {
            if (++others == 20)
                enough.TrySetResult();
        });
        await enough.Task.WaitAsync(Enough);
        Assert.Equal(1, runs);
    }

    [Fact]
    public void The_end_runs_what_was_to_come_however_far_away_and_takes_nothing_more()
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
    public async Task Cancelling_while_jobs_run_ends_no_process()
    {
        // Changing a disposed timer throws an exception on a thread pool thread, which would crash the process.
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
