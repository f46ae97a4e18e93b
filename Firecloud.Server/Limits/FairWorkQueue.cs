using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Limits;

/// <summary>
/// Runs the expensive work of all clients on dedicated threads. Each work item is a turn, and principals share the turns fairly.
/// While a turn delays a lighter user or the node, the threads pause for as long as they have worked. The class is thread-safe.
/// </summary>
/// <param name="contention">The signal that decides whether the threads pause.</param>
/// <param name="time">The clock whose time is passed to <paramref name="contention"/>.</param>
/// <remarks>A turn cannot be preempted, so there is one more thread than any principal may use.</remarks>
internal sealed class FairWorkQueue(Contention contention, TimeProvider time) : IDisposable
{
    /// <summary>
    /// The maximum pause after one work item. The cap is low, because an item's measured duration includes any time for which the
    /// thread was descheduled.
    /// </summary>
    public static readonly TimeSpan MaxPause = TimeSpan.FromMilliseconds(20);

    // After a user's request, other users' heavy work pauses for a period, which grows by this amount for each busy connection
    // that also runs outside the queue. Each such connection can delay the user's next request by one time slice.
    private const int ExtensionMsPerFlow = 2;
    private const int MaxCountedFlows = 200;

    // A user counts as lighter than another user if the ratio of their recent processing times is below this value.
    private const double LighterUsageRatio = 0.5;

    private static readonly TimeSpan UsageHalvingTime = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan SweepInterval = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MinPause = TimeSpan.FromMilliseconds(1);

    [ThreadStatic]
    private static FairWorkQueue? _current;

    private readonly FairQueue<Turn> _turns = new(); // Also the monitor on which the threads wait.
    private readonly Dictionary<string, int> _runningByPrincipal = [];
    private readonly Dictionary<ulong, TimeSpan> _usageByPrincipalId = []; // Recent processing time, decayed periodically.
    private readonly HashSet<Flow> _recentFlows = []; // The flows that ran a turn with FollowsSlice since the last sweep.
    private int _queuedSliceCount; // The number of queued turns whose flow has already used a time slice outside the queue.
    private int _busyFlowCount;
    private int _threadCount;
    private int _runningCount;
    private TimeSpan _owedPause;
    private long _resumeAt;
    private long _sweptAt;
    private long _decayedMs = time.MonotonicMs();
    private bool _isDisposed;

    /// <summary>Gets the number of threads that one principal may use. One processor remains for the rest of the node.</summary>
    public int Parallelism { get; init; } = Math.Max(1, Environment.ProcessorCount - 1);

    /// <summary>Gets a value indicating whether the caller runs on one of the queue's threads.</summary>
    public bool IsCurrentThread => _current == this;

    /// <summary>Gets the number of queued work items.</summary>
    public int Count => _turns.Count;

    /// <summary>Gets the total length of the pauses so far.</summary>
    public TimeSpan PausedTime { get; private set; }

    /// <summary>
    /// Returns an awaitable that resumes the caller on one of the queue's threads. The caller's turn lasts until its next await,
    /// which should be within a few milliseconds. The result is true if the turn was granted, or false if it was dropped.
    /// </summary>
    /// <param name="flow">The flow that is charged. Its turns are dropped when it is closed.</param>
    /// <param name="cost">The processor time for which the flow is charged.</param>
    /// <param name="spentElsewhere">The time that the work took on other threads, which also lengthens a pause.</param>
    /// <param name="isObsolete">Returns true if the turn should be dropped. Null if only closing the flow drops it.</param>
    /// <param name="followsSlice">True if the flow has already run for a time slice outside this queue.</param>
    public Turn TakeTurn(
        Flow flow,
        TimeSpan cost,
        TimeSpan spentElsewhere = default,
        Func<bool>? isObsolete = null,
        bool followsSlice = false
    ) => new(this, flow, cost, spentElsewhere, isObsolete) { FollowsSlice = followsSlice };

    /// <summary>Records a client's request, which the work of other principals must not delay.</summary>
    public void OnRequest(Flow flow) => contention.OnRequest(flow, time.MonotonicMs());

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

    private void Enqueue(Turn turn, TimeSpan cost)
    {
        lock (_turns)
        {
            if (_isDisposed || turn.IsObsolete)
            {
                turn.Drop();
                return;
            }
            _turns.Enqueue(turn.Flow, turn, Math.Max(1, cost.Ticks));
            _queuedSliceCount += turn.FollowsSlice ? 1 : 0;
            if (_runningByPrincipal.GetValueOrDefault(turn.Flow.Principal) < Parallelism)
                WakeThread();
        }
    }

    private void WakeThread()
    {
        if (_runningCount < _threadCount)
        {
            Monitor.Pulse(_turns);
        }
        else if (_threadCount <= Parallelism)
        {
            _threadCount++;
            new Thread(Run) { IsBackground = true, Name = "firecloud-work" }.UnsafeStart();
        }
    }

    private void Run()
    {
        _current = this;
        while (WaitForTurn() is { } turn)
            EndTurn(turn, turn.Run());
    }

    private Turn? WaitForTurn()
    {
        lock (_turns)
        {
            SweepIfDue();
            while (!_isDisposed)
            {
                // New work does not end a pause, but disposing the queue does.
                var pause = Stopwatch.GetElapsedTime(Stopwatch.GetTimestamp(), _resumeAt);
                if (pause > TimeSpan.Zero)
                    Monitor.Wait(_turns, (int)Math.Ceiling(pause.TotalMilliseconds));
                else if (TryStartTurn() is { } turn)
                    return turn;
                else
                    Monitor.Wait(_turns);
            }
            return null;
        }
    }

    private Turn? TryStartTurn()
    {
        if (!_turns.TryDequeue(out var turn, FindSaturatedPrincipal()))
            return null;
        CollectionsMarshal.GetValueRefOrAddDefault(_runningByPrincipal, turn.Flow.Principal, out _)++;
        _runningCount++;
        _queuedSliceCount -= turn.FollowsSlice ? 1 : 0;
        if (_turns.PrincipalCount > 1 || (_turns.Count > 0 && _turns.Peek().Flow.Principal != FindSaturatedPrincipal()))
            WakeThread();
        return turn;
    }

    private string? FindSaturatedPrincipal()
    {
        foreach (var (principal, count) in _runningByPrincipal)
        {
            if (count >= Parallelism)
                return principal;
        }
        return null;
    }

    private void EndTurn(Turn turn, TimeSpan worked)
    {
        var flow = turn.Flow;
        lock (_turns)
        {
            _runningCount--;
            if (--_runningByPrincipal[flow.Principal] == 0)
                _runningByPrincipal.Remove(flow.Principal);
            if (turn.FollowsSlice && _recentFlows.Count < MaxCountedFlows)
                _recentFlows.Add(flow);
            var usage = _usageByPrincipalId.GetValueOrDefault(flow.PrincipalId) + worked;
            _usageByPrincipalId[flow.PrincipalId] = usage;
            if (contention.MustYield(flow, time.MonotonicMs(), _busyFlowCount * ExtensionMsPerFlow, IsNotLighter))
                Pause(worked / Parallelism);

            // Pause only for lighter users. A pause stops all queued work, so it would slow down an equally heavy user too.
            bool IsNotLighter(ulong id) => _usageByPrincipalId.GetValueOrDefault(id) >= usage * LighterUsageRatio;
        }
    }

    private void Pause(TimeSpan duration)
    {
        _owedPause += duration < MaxPause ? duration : MaxPause;
        if (_owedPause < MinPause)
            return;
        _resumeAt = Math.Max(_resumeAt, Stopwatch.GetTimestamp()) + (long)(_owedPause.TotalSeconds * Stopwatch.Frequency);
        PausedTime += _owedPause;
        _owedPause = TimeSpan.Zero;
    }

    private void SweepIfDue()
    {
        if (Stopwatch.GetElapsedTime(_sweptAt) <= SweepInterval)
            return;
        _sweptAt = Stopwatch.GetTimestamp();
        foreach (var turn in _turns.RemoveAll(turn => turn.IsObsolete))
        {
            _queuedSliceCount -= turn.FollowsSlice ? 1 : 0;
            turn.Drop();
        }
        _busyFlowCount = Math.Min(_recentFlows.Count + _queuedSliceCount, MaxCountedFlows);
        _recentFlows.Clear();
        DecayUsage();
    }

    private void DecayUsage()
    {
        var nowMs = time.MonotonicMs();
        var factor = Math.Pow(0.5, (nowMs - _decayedMs) / UsageHalvingTime.TotalMilliseconds);
        _decayedMs = nowMs;
        foreach (var (id, usage) in _usageByPrincipalId)
        {
            if (usage * factor < MinPause)
                _usageByPrincipalId.Remove(id);
            else
                CollectionsMarshal.GetValueRefOrNullRef(_usageByPrincipalId, id) = usage * factor;
        }
    }

    /// <summary>The awaitable that <see cref="TakeTurn"/> returns. It must be awaited exactly once.</summary>
    internal sealed class Turn(FairWorkQueue queue, Flow flow, TimeSpan cost, TimeSpan spentElsewhere, Func<bool>? isObsolete)
        : INotifyCompletion
    {
        private Action? _continuation;
        private bool _isGranted;

        public bool IsCompleted => _isGranted;

        internal Flow Flow => flow;

        internal bool FollowsSlice { get; init; }

        internal bool IsObsolete => flow.IsClosed || isObsolete?.Invoke() == true;

        public Turn GetAwaiter() => this;

        public bool GetResult() => _isGranted;

        public void OnCompleted(Action continuation)
        {
            _continuation = continuation;
            queue.Enqueue(this, cost);
        }

        internal void Drop() => ThreadPool.QueueUserWorkItem(static resume => resume(), TakeContinuation(), preferLocal: false);

        // Runs the work item, and returns its duration, which determines the length of a pause.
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
