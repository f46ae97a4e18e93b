// Searches every schedule of a bounded model breadth-first, as the TLC model checker does. An exhaustive search finds violations
// that random schedules hit only once in a million runs, but only within the bounds of the model.
using System.Collections.Concurrent;
using System.Diagnostics;

namespace Firecloud.Simulator.Explorer;

/// <summary>The reason that a model-checking run ended.</summary>
internal enum Ending
{
    /// <summary>All states in the scope were checked, and no violation was found.</summary>
    Exhausted,

    /// <summary>
    /// No violation was found, but states with more in-flight Accept requests than a state can store were skipped.
    /// </summary>
    CutOff,

    /// <summary>The search reached its state limit or memory limit before all states were checked.</summary>
    Stopped,

    Violation,
}

/// <summary>The resource limits of a model-checking run.</summary>
internal sealed record ExplorationLimits
{
    public long States { get; init; } = SeenStates.Most / 2;

    /// <summary>Gets the maximum memory, in bytes, for the set of visited states and the queue of unexpanded states.</summary>
    public long Bytes { get; init; } = 2L << 30;

    public int Threads { get; init; } = Environment.ProcessorCount;
}

/// <summary>
/// The result of a model-checking run. <see cref="Exploration.Trace"/> returns a shortest counterexample for a violation.
/// </summary>
internal sealed record ExplorationResult(
    Ending Ending,
    string? Violation,
    long States,
    long Steps,
    int Depth,
    TimeSpan Time,
    long MostBytes
);

/// <summary>An exhaustive breadth-first search of one bounded model under one set of protocol rules.</summary>
internal sealed class Exploration(Scope scope, ModelRules rules, ExplorationLimits limits)
{
    private const int PageBytes = 1 << 16;

    private readonly Layout _layout = new(scope);
    private readonly SeenStates _seen = new();
    private readonly Lock _finding = new();
    private readonly Stopwatch _watch = new();
    private volatile string? _violation;
    private int _violationAt = -1;
    private long _steps,
        _waitingBytes,
        _mostBytes;
    private volatile bool _hadNoRoom;

    /// <summary>
    /// Gets the callback that periodically reports the number of visited states, the search depth and the elapsed time.
    /// </summary>
    public Action<long, int, TimeSpan>? Progress { get; init; }

    public ExplorationResult Run()
    {
        _watch.Restart();
        var writer = new StateWriter(_layout);
        var initial = Model.Initial(scope);
        _seen.Add(initial.Hash());
        writer.Write(_seen.Number(0, 0), initial);
        var level = new ConcurrentQueue<byte[]>();
        Close(writer, level);
        var depth = 0;
        for (; !level.IsEmpty && _violation is null && !IsFull; depth++)
        {
            var next = new ConcurrentQueue<byte[]>();
            while (!level.IsEmpty && _violation is null && !IsFull)
            {
                if (_seen.IsHalfFull)
                    _seen.Grow();
                var threads = Enumerable
                    .Range(0, Math.Min(limits.Threads, level.Count))
                    .Select(_ => new Thread(() => Expand(level, next)))
                    .ToList();
                threads.ForEach(t => t.Start());
                threads.ForEach(t => t.Join());
                Progress?.Invoke(_seen.Count, depth, _watch.Elapsed);
            }
            foreach (var page in level)
                next.Enqueue(page);
            level = next;
        }
        var ending =
            _violation is not null ? Ending.Violation
            : !level.IsEmpty ? Ending.Stopped
            : _hadNoRoom ? Ending.CutOff
            : Ending.Exhausted;
        return new ExplorationResult(ending, _violation, _seen.Count, _steps, depth, _watch.Elapsed, _mostBytes);
    }

    /// <summary>
    /// Returns a shortest counterexample as text. Each step is followed by the resulting state of the replicas.
    /// </summary>
    public IEnumerable<string> Trace()
    {
        if (_violation is null)
            yield break;
        var (wanted, note) = (0, "");
        int[] names = [.. Enumerable.Range(0, scope.Members)];
        int[] nextNames = [];
        var state = Model.Initial(scope);
        var after = new State(_layout);
        var model = new Model(scope, rules, m =>
        {
            if (m.Step.Index != wanted)
                return;
            after.CopyFrom(m.Step.After);
            note = m.Step.Note + (m.Step.Wrong is null ? "" : $"  <-- {m.Step.Wrong}");
            nextNames = [.. m.Names];
        });
        model.Step.Says = true;
        var count = 0;
        foreach (var step in _seen.WayTo(_violationAt))
        {
            wanted = step;
            names.CopyTo(model.Step.Names, 0);
            model.Step.Before.CopyFrom(state);
            model.Expand();
            state.CopyFrom(after);
            names = nextNames;
            yield return $"{++count, 3}. {note}";
            var replicas = Enumerable.Range(0, scope.Members).OrderBy(i => names[i]).Select(i => Replica(state, i, names[i]));
            yield return $"       [{string.Join("  ", replicas)}]";
        }
        yield return $"Calls: {string.Join(", ", scope.Calls.Select((c, k) => $"{k + 1} is {c.Describe(k + 1)}"))}.";
    }

    private bool IsFull
    {
        get
        {
            var bytes = _seen.Bytes + Interlocked.Read(ref _waitingBytes);
            _mostBytes = Math.Max(_mostBytes, bytes);
            return _seen.Count >= limits.States || bytes >= limits.Bytes;
        }
    }

    private void Expand(ConcurrentQueue<byte[]> from, ConcurrentQueue<byte[]> to)
    {
        var (writer, parent, steps) = (new StateWriter(_layout), 0, 0L);
        var model = new Model(scope, rules, m =>
        {
            steps++;
            if (m.Step.Wrong is { } wrong)
                Find(wrong, parent, m.Step.Index);
            else if (_seen.Add(m.Step.After.Hash()))
                writer.Write(_seen.Number(parent, m.Step.Index), m.Step.After);
        });
        while (_violation is null && !IsFull && !_seen.IsHalfFull && from.TryDequeue(out var page))
        {
            Interlocked.Add(ref _waitingBytes, -page.Length);
            var reader = new StateReader(_layout, page);
            while (!reader.IsAtEnd && _violation is null)
            {
                parent = reader.Read(model.Step.Before);
                model.Expand();
                if (writer.Length > PageBytes)
                    Close(writer, to);
            }
        }
        Close(writer, to);
        Interlocked.Add(ref _steps, steps);
        if (model.Step.HadNoRoom)
            _hadNoRoom = true;
    }

    private void Find(string violation, int parent, int step)
    {
        lock (_finding)
        {
            if (_violation is not null)
                return;
            _violationAt = _seen.Number(parent, step);
            _violation = violation;
        }
    }

    private void Close(StateWriter writer, ConcurrentQueue<byte[]> to)
    {
        if (writer.Take() is not { } page)
            return;
        Interlocked.Add(ref _waitingBytes, page.Length);
        to.Enqueue(page);
    }

    private string Replica(State state, int replica, int name)
    {
        var (record, promised) = (state.Replica(replica, ReplicaAt.Record), (int)state.Replica(replica, ReplicaAt.Promised));
        var text = $"{name}: {scope.Record(record)}, promised {scope.Ballot(promised)}";
        if (state.Replica(replica, ReplicaAt.Dropped) is > 0 and var dropped)
            text += $", purge watermark {scope.Version(dropped)}";
        if (scope.Configurations.Count > 1)
            text += $", epoch {state.Replica(replica, ReplicaAt.Epoch) + 1}";
        if (!scope.LosesMemory)
            return text;
        var lives = state.Replica(replica, ReplicaAt.Lives);
        var known = string.Concat(Enumerable.Range(0, scope.Members).Select(k => Quorums.Life(lives, k)));
        return $"{text}, crash vector {known}{(state.Replica(replica, ReplicaAt.Phase) != 0 ? " recovering" : "")}";
    }
}
