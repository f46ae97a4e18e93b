using System.Diagnostics;
using Akka.Dispatch;
using Firecloud.Common.Primitives;

namespace Firecloud.Common.Dispatching;

/// <summary>
/// Runs work and timers on one thread, so that an application that blocks its thread pool cannot delay them. The work must not
/// block. This class is thread-safe.
/// </summary>
/// <remarks>The thread starts on demand, and exits when it has neither work nor timers. An instance needs no disposal.</remarks>
/// <param name="name">The name of the thread.</param>
internal sealed class DedicatedThread(string name) : Workers
{
    private const int IdleTimeoutMs = 5000;

    // A plain object is used because System.Threading.Lock does not support Monitor.Wait.
    private readonly object _gate = new();
    private readonly Queue<IRunnable> _work = new();
    private readonly SortedSet<OneShotTimer> _timers = new(
        Comparer<OneShotTimer>.Create((left, right) => (left.DueAt, left.Id).CompareTo((right.DueAt, right.Id)))
    );
    private long _lastTimerId;
    private bool _isRunning;

    /// <summary>Gets a thread for timers that belong to no actor system.</summary>
    public static DedicatedThread Shared { get; } = new("firecloud-timers");

    public override TimeProvider Timers => field ??= new Clock(this);

    public override void Queue(IRunnable work)
    {
        lock (_gate)
        {
            _work.Enqueue(work);
            Wake();
        }
    }

    public override void QueueChain(IRunnable work) => Queue(work);

    // The caller holds the lock.
    private void Wake()
    {
        if (_isRunning)
        {
            Monitor.Pulse(_gate);
            return;
        }
        _isRunning = true;
        new Thread(Run) { IsBackground = true, Name = name }.UnsafeStart();
    }

    private void Run()
    {
        while (TryTake(out var timer, out var work))
        {
            if (timer is not null)
                timer.Fire();
            else
                InlineWorkQueue.RunOnWorker(work!, this);
        }
    }

    // Waits for a due timer or for work. Returns false if the thread must exit.
    private bool TryTake(out OneShotTimer? timer, out IRunnable? work)
    {
        work = null;
        lock (_gate)
        {
            while (!TryTakeDueTimer(out timer) && !_work.TryDequeue(out work))
            {
                var wasWoken = Monitor.Wait(_gate, GetWaitMs());
                if (wasWoken || _timers.Count > 0 || _work.Count > 0)
                    continue;
                _isRunning = false;
                return false;
            }
            return true;
        }
    }

    private bool TryTakeDueTimer(out OneShotTimer? timer)
    {
        timer = _timers.Min is { } first && first.DueAt <= Stopwatch.GetTimestamp() ? first : null;
        return timer is not null && _timers.Remove(timer);
    }

    private int GetWaitMs()
    {
        if (_timers.Min is not { } next)
            return IdleTimeoutMs;
        var remaining = Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), next.DueAt);
        return (int)Math.Clamp(Math.Ceiling(remaining.TotalMilliseconds), 0, IdleTimeoutMs);
    }

    private sealed class Clock(DedicatedThread thread) : TimeProvider
    {
        /// <summary>Creates a timer that cannot repeat and does not capture the caller's async-local state.</summary>
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            var timer = new OneShotTimer(thread, callback, state);
            timer.Change(dueTime, period);
            return timer;
        }
    }

    private sealed class OneShotTimer(DedicatedThread thread, TimerCallback callback, object? state) : ITimer
    {
        private bool _isDisposed;

        public long Id { get; } = Interlocked.Increment(ref thread._lastTimerId);

        /// <summary>Gets the <see cref="Stopwatch"/> timestamp at which the timer fires.</summary>
        public long DueAt { get; private set; }

        public void Fire() => callback(state);

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            Invariant.That(period == Timeout.InfiniteTimeSpan);
            lock (thread._gate)
            {
                thread._timers.Remove(this);
                if (_isDisposed || dueTime == Timeout.InfiniteTimeSpan)
                    return !_isDisposed;
                DueAt = Stopwatch.GetTimestamp() + (long)(dueTime.TotalSeconds * Stopwatch.Frequency);
                thread._timers.Add(this);
                if (thread._timers.Min == this)
                    thread.Wake();
                return true;
            }
        }

        public void Dispose()
        {
            lock (thread._gate)
            {
                _isDisposed = true;
                thread._timers.Remove(this);
            }
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }
    }
}
