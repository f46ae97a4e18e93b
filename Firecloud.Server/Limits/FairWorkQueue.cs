using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Limits;

/// <summary>
/// Runs the expensive work of all clients on a dedicated thread. Each work item is a turn, and principals share the turns fairly.
/// The thread pauses for as long as it has worked, so that it uses at most half of a core. The class is thread-safe.
/// </summary>
/// <remarks>A turn cannot be preempted, so a second thread serves the other principals during a long turn.</remarks>
internal sealed class FairWorkQueue : IDisposable
{
    /// <summary>
    /// The maximum pause after one work item. The cap is low, because an item's measured duration includes any time for which the
    /// thread was descheduled.
    /// </summary>
    public static readonly TimeSpan MaxPause = TimeSpan.FromMilliseconds(20);

    private static readonly TimeSpan SweepInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(1);

    private readonly FairQueue<Turn> _turns = new(); // Also the monitor on which the threads wait.
    private readonly Worker _first = new();
    private readonly Worker _second = new();
    private long _sweptAt;
    private bool _isDisposed;

    public FairWorkQueue() => Start(_first, _second);

    /// <summary>Gets a value indicating whether the caller runs on one of the queue's threads.</summary>
    public bool IsCurrentThread => Thread.CurrentThread == _first.Thread || Thread.CurrentThread == _second.Thread;

    /// <summary>Gets the number of queued work items.</summary>
    public int Count => _turns.Count;

    /// <summary>
    /// Returns an awaitable that resumes the caller on the queue's thread. The caller's turn on that thread lasts until its next
    /// await, which should be within a few milliseconds. The result is true if the turn was granted, or false if it was dropped.
    /// </summary>
    /// <param name="flow">The flow that is charged. Its turns are dropped when it is closed.</param>
    /// <param name="cost">The processor time for which the flow is charged.</param>
    /// <param name="spentElsewhere">The part of the cost that was spent on other threads. The queue pauses for it too.</param>
    /// <param name="isObsolete">Returns true if the turn should be dropped. Null if only closing the flow drops it.</param>
    public Turn TakeTurn(Flow flow, TimeSpan cost, TimeSpan spentElsewhere = default, Func<bool>? isObsolete = null) =>
        new(this, flow, cost, spentElsewhere, isObsolete);

    /// <summary>
    /// Marks the current work item as long, so that the other worker thread serves other principals in the meantime. Has no
    /// effect outside the queue's threads.
    /// </summary>
    public void MarkTurnAsLong()
    {
        if (!IsCurrentThread)
            return;
        lock (_turns)
        {
            (Thread.CurrentThread == _first.Thread ? _first : _second).IsLong = true;
            if (_second.Thread is null)
                Start(_second, _first);
            Monitor.PulseAll(_turns);
        }
    }

    /// <summary>Cancels all queued work, rejects new work, and stops the worker threads.</summary>
    public void Dispose()
    {
        lock (_turns)
        {
            _isDisposed = true;
            _turns.RemoveAll(_ => true).ForEach(turn => turn.Drop());
            Monitor.PulseAll(_turns);
        }
    }

    private void Enqueue(Turn turn, Flow flow, TimeSpan cost)
    {
        lock (_turns)
        {
            if (_isDisposed || turn.IsObsolete)
            {
                turn.Drop();
                return;
            }
            _turns.Enqueue(flow, turn, Math.Max(1, cost.Ticks));
            // Wake a thread only if both are idle or one runs long work. Otherwise, the busy thread takes this item next.
            if (_first.IsLong || _second.IsLong)
                Monitor.PulseAll(_turns);
            else if (_first.Principal is null && _second.Principal is null)
                Monitor.Pulse(_turns);
        }
    }

    private void Start(Worker worker, Worker other)
    {
        worker.Thread = new Thread(() => Run(worker, other)) { IsBackground = true, Name = "firecloud-work" };
        worker.Thread.UnsafeStart();
    }

    private void Run(Worker worker, Worker other)
    {
        var pause = TimeSpan.Zero;
        while (WaitForTurn(worker, other) is { } turn)
        {
            pause += turn.Run();
            if (pause < MinPause)
                continue;
            Pause(pause < MaxPause ? pause : MaxPause);
            pause = TimeSpan.Zero;
        }
    }

    // Blocks only the worker thread. New work does not end the pause, but disposing the queue does.
    private void Pause(TimeSpan duration)
    {
        var startedAt = Stopwatch.GetTimestamp();
        lock (_turns)
        {
            while (!_isDisposed && duration - Stopwatch.GetElapsedTime(startedAt) is { Ticks: > 0 } remaining)
                Monitor.Wait(_turns, (int)Math.Ceiling(remaining.TotalMilliseconds));
        }
    }

    private Turn? WaitForTurn(Worker worker, Worker other)
    {
        lock (_turns)
        {
            worker.Principal = null;
            worker.IsLong = false;
            if (Stopwatch.GetElapsedTime(_sweptAt) > SweepInterval)
            {
                _sweptAt = Stopwatch.GetTimestamp();
                _turns.RemoveAll(turn => turn.IsObsolete).ForEach(turn => turn.Drop());
            }
            while (!_isDisposed)
            {
                if ((other.Principal is null || other.IsLong) && _turns.TryDequeue(out var turn, other.Principal))
                {
                    worker.Principal = turn.Principal;
                    return turn;
                }
                Monitor.Wait(_turns);
            }
            return null;
        }
    }

    private sealed class Worker
    {
        public Thread? Thread { get; set; }

        // The principal whose work this thread is running or pausing after, or null if the thread is idle.
        public string? Principal { get; set; }

        public bool IsLong { get; set; }
    }

    /// <summary>The awaitable that <see cref="TakeTurn"/> returns. It must be awaited exactly once.</summary>
    internal sealed class Turn(FairWorkQueue queue, Flow flow, TimeSpan cost, TimeSpan spentElsewhere, Func<bool>? isObsolete)
        : INotifyCompletion
    {
        private Action? _continuation;
        private bool _isGranted;

        public bool IsCompleted => _isGranted;

        internal string Principal => flow.Principal;

        internal bool IsObsolete => flow.IsClosed || isObsolete?.Invoke() == true;

        public Turn GetAwaiter() => this;

        public bool GetResult() => _isGranted;

        public void OnCompleted(Action continuation)
        {
            _continuation = continuation;
            queue.Enqueue(this, flow, cost);
        }

        internal void Drop() => ThreadPool.QueueUserWorkItem(static resume => resume(), TakeContinuation(), preferLocal: false);

        // Runs the work item, and returns its duration, which determines how long the queue then pauses.
        internal TimeSpan Run()
        {
            var startedAt = Stopwatch.GetTimestamp();
            _isGranted = !IsObsolete;
            TakeContinuation()();
            return Stopwatch.GetElapsedTime(startedAt) + spentElsewhere;
        }

        // Clears the continuation, because an idle thread may still reference this object and would keep the caller's buffers
        // alive.
        private Action TakeContinuation() => Interlocked.Exchange(ref _continuation, null)!;
    }
}
