// Searches every schedule of a bounded model breadth-first, as the TLC model checker does. An exhaustive search finds violations
// that random schedules hit only once in a million runs, but only within the bounds of the model.
using System.Collections.Concurrent;
using System.Diagnostics;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>The reason that a model-checking run ended.</summary>
internal enum SearchOutcome
{
    /// <summary>All states of the bounded model were checked, and no violation was found.</summary>
    Exhausted,

    /// <summary>
    /// No violation was found, but the search is incomplete. It skipped states that exceeded the limit on in-flight Accept
    /// requests.
    /// </summary>
    Truncated,

    /// <summary>The search reached its state limit or memory limit before all states were checked.</summary>
    LimitReached,

    Violation,
}

/// <summary>The resource limits of a model-checking run.</summary>
internal sealed record SearchLimits
{
    public long States { get; init; } = VisitedStates.MaxCount / 2;

    /// <summary>Gets the maximum memory, in bytes, for the set of visited states and the queue of unexpanded states.</summary>
    public long Bytes { get; init; } = 2L << 30;

    public int Threads { get; init; } = Environment.ProcessorCount;
}

/// <summary>
/// The result of a model-checking run. <see cref="StateSpaceSearch.Trace"/> returns a shortest counterexample for a violation.
/// </summary>
internal sealed record SearchResult(
    SearchOutcome Outcome,
    string? Violation,
    long States,
    long Steps,
    int Depth,
    TimeSpan Time,
    long PeakBytes
);

/// <summary>An exhaustive breadth-first search of one bounded model under one set of protocol rules.</summary>
internal sealed class StateSpaceSearch(IStateSpace space, SearchLimits limits)
{
    private const int PageBytes = 1 << 16;

    private readonly VisitedStates _seen = new();
    private readonly Lock _violationLock = new();
    private readonly Stopwatch _stopwatch = new();
    private volatile string? _violation;
    private int _violatingState = -1;
    private long _steps,
        _queuedBytes,
        _peakBytes;
    private volatile bool _exceededMessageLimit;

    /// <summary>
    /// Gets the callback that periodically reports the number of visited states, the search depth and the elapsed time.
    /// </summary>
    public Action<long, int, TimeSpan>? Progress { get; init; }

    public SearchResult Run()
    {
        _stopwatch.Restart();
        var writer = new StateWriter();
        AddState(space.CreateExplorer(_ => { }), parent: 0, writer);
        var level = new ConcurrentQueue<byte[]>();
        FlushPage(writer, level);
        var depth = 0;
        for (; !level.IsEmpty && _violation is null && !IsLimitReached; depth++)
        {
            var next = new ConcurrentQueue<byte[]>();
            while (!level.IsEmpty && _violation is null && !IsLimitReached)
            {
                if (_seen.IsHalfFull)
                    _seen.Grow();
                var threads = Enumerable
                    .Range(0, Math.Min(limits.Threads, level.Count))
                    .Select(_ => new Thread(() => Expand(level, next)))
                    .ToList();
                threads.ForEach(t => t.Start());
                threads.ForEach(t => t.Join());
                Progress?.Invoke(_seen.Count, depth, _stopwatch.Elapsed);
            }
            foreach (var page in level)
                next.Enqueue(page);
            level = next;
        }
        var outcome =
            _violation is not null ? SearchOutcome.Violation
            : !level.IsEmpty ? SearchOutcome.LimitReached
            : _exceededMessageLimit ? SearchOutcome.Truncated
            : SearchOutcome.Exhausted;
        return new SearchResult(outcome, _violation, _seen.Count, _steps, depth, _stopwatch.Elapsed, _peakBytes);
    }

    /// <summary>
    /// Returns a shortest counterexample as lines of text. The lines describe each state transition and the resulting state of
    /// the replicas.
    /// </summary>
    public IEnumerable<string> Trace() => _violation is null ? [] : space.Trace(_seen.GetPathTo(_violatingState));

    private bool IsLimitReached
    {
        get
        {
            var bytes = _seen.Bytes + Interlocked.Read(ref _queuedBytes);
            _peakBytes = Math.Max(_peakBytes, bytes);
            return _seen.Count >= limits.States || bytes >= limits.Bytes;
        }
    }

    private void Expand(ConcurrentQueue<byte[]> from, ConcurrentQueue<byte[]> to)
    {
        var (writer, parent, steps) = (new StateWriter(), 0, 0L);
        var explorer = space.CreateExplorer(successor =>
        {
            steps++;
            if (successor.Violation is { } violation)
                RecordViolation(violation, parent, successor.StepIndex);
            else
                AddState(successor, parent, writer);
        });
        while (_violation is null && !IsLimitReached && !_seen.IsHalfFull && from.TryDequeue(out var page))
        {
            Interlocked.Add(ref _queuedBytes, -page.Length);
            var reader = new StateReader(page);
            while (!reader.IsAtEnd && _violation is null)
            {
                parent = reader.ReadIndex();
                explorer.Expand(reader);
                if (writer.Length > PageBytes)
                    FlushPage(writer, to);
            }
        }
        FlushPage(writer, to);
        Interlocked.Add(ref _steps, steps);
        if (explorer.ExceededMessageLimit)
            _exceededMessageLimit = true;
    }

    private void AddState(IExplorer successor, int parent, StateWriter writer)
    {
        if (!_seen.Add(successor.Hash()))
            return;
        writer.WriteIndex(_seen.AssignIndex(parent, successor.StepIndex));
        successor.Write(writer);
    }

    private void RecordViolation(string violation, int parent, int step)
    {
        lock (_violationLock)
        {
            if (_violation is not null)
                return;
            _violatingState = _seen.AssignIndex(parent, step);
            _violation = violation;
        }
    }

    private void FlushPage(StateWriter writer, ConcurrentQueue<byte[]> to)
    {
        if (writer.TakePage() is not { } page)
            return;
        Interlocked.Add(ref _queuedBytes, page.Length);
        to.Enqueue(page);
    }
}
