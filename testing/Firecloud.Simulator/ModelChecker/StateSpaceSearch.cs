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
internal sealed class StateSpaceSearch(Scope scope, ModelRules rules, SearchLimits limits)
{
    private const int PageBytes = 1 << 16;

    private readonly Layout _layout = new(scope);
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
        var writer = new StateWriter(_layout);
        var initial = Model.Initial(scope);
        _seen.Add(initial.Hash());
        writer.Write(_seen.AssignIndex(0, 0), initial);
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
    public IEnumerable<string> Trace()
    {
        if (_violation is null)
            yield break;
        var (wantedStep, note) = (0, "");
        int[] names = [.. Enumerable.Range(0, scope.Members)];
        int[] nextNames = [];
        var state = Model.Initial(scope);
        var after = new State(_layout);
        var model = new Model(scope, rules, m =>
        {
            if (m.Step.Index != wantedStep)
                return;
            after.CopyFrom(m.Step.After);
            note = m.Step.Description + (m.Step.Violation is null ? "" : $"  <-- {m.Step.Violation}");
            nextNames = [.. m.Names];
        });
        model.Step.IsTracing = true;
        var count = 0;
        foreach (var step in _seen.GetPathTo(_violatingState))
        {
            wantedStep = step;
            names.CopyTo(model.Step.Names, 0);
            model.Step.Before.CopyFrom(state);
            model.Expand();
            state.CopyFrom(after);
            names = nextNames;
            yield return $"{++count, 3}. {note}";
            var replicas = Enumerable
                .Range(0, scope.Members)
                .OrderBy(i => names[i])
                .Select(i => FormatReplica(state, i, names[i]));
            yield return $"       [{string.Join("  ", replicas)}]";
        }
        yield return $"Calls: {string.Join(", ", scope.Calls.Select((c, k) => $"{k + 1} is {c.Describe(k + 1)}"))}.";
    }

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
        var (writer, parent, steps) = (new StateWriter(_layout), 0, 0L);
        var model = new Model(scope, rules, m =>
        {
            steps++;
            if (m.Step.Violation is { } violation)
                RecordViolation(violation, parent, m.Step.Index);
            else if (_seen.Add(m.Step.After.Hash()))
                writer.Write(_seen.AssignIndex(parent, m.Step.Index), m.Step.After);
        });
        while (_violation is null && !IsLimitReached && !_seen.IsHalfFull && from.TryDequeue(out var page))
        {
            Interlocked.Add(ref _queuedBytes, -page.Length);
            var reader = new StateReader(_layout, page);
            while (!reader.IsAtEnd && _violation is null)
            {
                parent = reader.Read(model.Step.Before);
                model.Expand();
                if (writer.Length > PageBytes)
                    FlushPage(writer, to);
            }
        }
        FlushPage(writer, to);
        Interlocked.Add(ref _steps, steps);
        if (model.Step.ExceededMessageLimit)
            _exceededMessageLimit = true;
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

    private string FormatReplica(State state, int replica, int name)
    {
        var (record, promised) = (
            state.Replica(replica, ReplicaField.Record),
            (int)state.Replica(replica, ReplicaField.Promised)
        );
        var text = $"{name}: {scope.FormatRecord(record)}, promised {scope.FormatBallot(promised)}";
        if (state.Replica(replica, ReplicaField.PurgeWatermark) is > 0 and var purgeWatermark)
            text += $", purge watermark {scope.FormatVersion(purgeWatermark)}";
        if (scope.Configurations.Count > 1)
            text += $", epoch {state.Replica(replica, ReplicaField.Epoch) + 1}";
        if (!scope.CanLoseState)
            return text;
        var crashVector = state.Replica(replica, ReplicaField.CrashVector);
        var crashVectorText = string.Concat(
            Enumerable.Range(0, scope.Members).Select(k => Quorums.GetIncarnation(crashVector, k))
        );
        return $"{text}, crash vector {crashVectorText}{(state.Replica(replica, ReplicaField.Phase) != 0 ? " recovering" : "")}";
    }
}
