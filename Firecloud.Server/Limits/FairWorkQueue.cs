using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Limits;

/// <summary>
/// Runs the expensive computation of all clients on one dedicated thread, in turns that are shared fairly among principals. The
/// thread pauses for as long as it has worked, so that the computation takes at most half of a core. The class is thread-safe.
/// </summary>
internal sealed class FairWorkQueue : IDisposable
{
    /// <summary>
    /// The longest pause that one turn can cause. It is short, because a measured time includes the time for which the thread was
    /// descheduled.
    /// </summary>
    public static readonly TimeSpan MaxPause = TimeSpan.FromMilliseconds(20);

    private static readonly TimeSpan SweepInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(1);

    private readonly FairQueue<Turn> _turns = new(); // Also the monitor on which the thread waits.
    private readonly Thread _thread;
    private long _sweptAt;
    private bool _isDisposed;

    public FairWorkQueue()
    {
        _thread = new Thread(Run) { IsBackground = true, Name = "firecloud-work" };
        _thread.Start();
    }

    /// <summary>Gets a value indicating whether the caller runs on the queue's thread.</summary>
    public bool IsCurrentThread => Thread.CurrentThread == _thread;

    /// <summary>Gets the number of turns that are waiting.</summary>
    public int Count => _turns.Count;

    /// <summary>
    /// Returns an awaitable that resumes the caller on the queue's thread with the result true. The turn lasts until the caller
    /// next waits, which should be within a few milliseconds. A dropped turn resumes the caller with the result false.
    /// </summary>
    /// <param name="flow">The flow that is charged. Its turns are dropped when it is closed.</param>
    /// <param name="cost">The processor time for which the flow is charged.</param>
    /// <param name="spentElsewhere">The part of the cost that was spent on other threads. The queue pauses for it too.</param>
    /// <param name="isObsolete">Returns true if the turn should be dropped. Null if only closing the flow drops it.</param>
    public Turn TakeTurn(Flow flow, TimeSpan cost, TimeSpan spentElsewhere = default, Func<bool>? isObsolete = null) =>
        new(this, flow, cost, spentElsewhere, isObsolete);

    /// <summary>Drops all present and future turns, and ends the thread.</summary>
    public void Dispose()
    {
        lock (_turns)
        {
            _isDisposed = true;
            _turns.RemoveAll(_ => true).ForEach(turn => turn.Drop());
            Monitor.Pulse(_turns);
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
            Monitor.Pulse(_turns);
        }
    }

    private void Run()
    {
        var pause = TimeSpan.Zero;
        while (WaitForTurn() is { } turn)
        {
            pause += turn.Run();
            if (pause < MinPause)
                continue;
            Pause(pause < MaxPause ? pause : MaxPause);
            pause = TimeSpan.Zero;
        }
    }

    // Blocks only the dedicated thread. A new turn does not end the pause, but disposing the queue does.
    private void Pause(TimeSpan duration)
    {
        var startedAt = Stopwatch.GetTimestamp();
        lock (_turns)
        {
            while (!_isDisposed && duration - Stopwatch.GetElapsedTime(startedAt) is { Ticks: > 0 } remaining)
                Monitor.Wait(_turns, (int)Math.Ceiling(remaining.TotalMilliseconds));
        }
    }

    private Turn? WaitForTurn()
    {
        lock (_turns)
        {
            if (Stopwatch.GetElapsedTime(_sweptAt) > SweepInterval)
            {
                _sweptAt = Stopwatch.GetTimestamp();
                _turns.RemoveAll(turn => turn.IsObsolete).ForEach(turn => turn.Drop());
            }
            while (!_isDisposed)
            {
                if (_turns.TryDequeue(out var turn))
                    return turn;
                Monitor.Wait(_turns);
            }
            return null;
        }
    }

    /// <summary>The awaitable that <see cref="TakeTurn"/> returns. It must be awaited exactly once.</summary>
    internal sealed class Turn(FairWorkQueue queue, Flow flow, TimeSpan cost, TimeSpan spentElsewhere, Func<bool>? isObsolete)
        : INotifyCompletion
    {
        private Action? _continuation;
        private bool _isGranted;

        public bool IsCompleted => _isGranted;

        internal bool IsObsolete => flow.IsClosed || isObsolete?.Invoke() == true;

        public Turn GetAwaiter() => this;

        public bool GetResult() => _isGranted;

        public void OnCompleted(Action continuation)
        {
            _continuation = continuation;
            queue.Enqueue(this, flow, cost);
        }

        internal void Drop() => ThreadPool.QueueUserWorkItem(static resume => resume(), TakeContinuation(), preferLocal: false);

        // Returns the time for which the queue must pause.
        internal TimeSpan Run()
        {
            var startedAt = Stopwatch.GetTimestamp();
            _isGranted = !IsObsolete;
            TakeContinuation()();
            return Stopwatch.GetElapsedTime(startedAt) + spentElsewhere;
        }

        // The idle thread may still reference its last turn, which must not keep the caller's buffers alive.
        private Action TakeContinuation() => Interlocked.Exchange(ref _continuation, null)!;
    }
}
