using Akka.Dispatch;
using Firecloud.Common.Dispatching;

namespace Firecloud.Common.Timing;

/// <summary>
/// Runs periodic jobs on common ticks, so that the jobs and the actors that they trigger share one thread wake-up. In an idle
/// process, a wake-up costs more than the work of a typical job. This class is thread-safe.
/// </summary>
/// <remarks>
/// A job runs on the tick that is nearest to its due time. Its first run can therefore be off by up to half a tick, but later
/// runs keep the interval. The timer stops while there are no jobs.
/// </remarks>
internal sealed class SharedTimer : IRunnable
{
    /// <summary>The time from the end of one tick to the start of the next, in milliseconds.</summary>
    public const int TickMs = 200;

    // Jobs with longer intervals use their own timer, because keeping this timer ticking for them could add wake-ups.
    private const int MaxIntervalMs = 10 * TickMs;

    private readonly TimeProvider _time;
    private readonly ITimer _timer;
    private readonly Lock _gate = new();
    private readonly PriorityQueue<Action, long> _jobsByDueMs = new();
    private bool _isTicking;

    public SharedTimer(TimeProvider time, Workers workers)
    {
        _time = time;
        _timer = time.RunTimersOn(workers).CreateStoppedTimer(_ => InlineWorkQueue.RunOnWorker(this, workers), this);
    }

    /// <summary>Schedules one run of a job after the given interval, which must be a small multiple of the tick period.</summary>
    /// <param name="job">The job, which must neither block nor throw.</param>
    /// <param name="interval">The interval of the job.</param>
    /// <returns>False if the interval is not such a multiple, in which case the job needs its own timer.</returns>
    public bool TryAdd(Action job, TimeSpan interval)
    {
        if (interval.TotalMilliseconds is < TickMs or > MaxIntervalMs || interval.TotalMilliseconds % TickMs != 0)
            return false;
        lock (_gate)
        {
            _jobsByDueMs.Enqueue(job, _time.MonotonicMs() + (long)interval.TotalMilliseconds);
            if (!_isTicking)
                ScheduleTick();
        }
        return true;
    }

    /// <summary>Runs one tick.</summary>
    public void Run()
    {
        var latestDueMs = _time.MonotonicMs() + (TickMs / 2);
        while (TakeJob(latestDueMs) is { } job)
            job();
        lock (_gate)
            ScheduleTick();
    }

    /// <inheritdoc/>
    public void Execute() => Run();

    private Action? TakeJob(long latestDueMs)
    {
        lock (_gate)
            return _jobsByDueMs.TryPeek(out _, out var dueMs) && dueMs <= latestDueMs ? _jobsByDueMs.Dequeue() : null;
    }

    private void ScheduleTick()
    {
        _isTicking = _jobsByDueMs.Count > 0;
        if (_isTicking)
            _timer.Change(TimeSpan.FromMilliseconds(TickMs), Timeout.InfiniteTimeSpan);
    }
}
