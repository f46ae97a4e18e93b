// Searches for an order of the operations on one key that explains all responses. This is the algorithm of Wing and Gong
// ("Testing and verifying concurrent objects", 1993) with the memoization of Lowe ("Testing for linearizability", 2017), as in
// Porcupine. It linearizes one eligible operation at a time and backtracks when none fits.
//
// Certain (completed) operations must all be placed between their call and their return, and the search succeeds when the last
// one is placed. Indeterminate operations may be placed at any time after their call, or never. Placing a certain operation
// closes the indeterminate operations that it settles (see Strictness), so that they can no longer be placed.
//
// Four rules prune the search without changing the verdict. They restrict it to the valid order that has the fewest indeterminate
// operations, places them as late as possible, and takes equivalent ones in a fixed order.
//
// 1. Read rule: if a completed read-only operation is valid in the current state and leaves it unchanged, the operation is placed
// immediately, and no alternatives are tried. The rule does not cover writes that happen to have no effect, such as a delete of
// an absent key. It also does not cover an operation that would close an indeterminate one.
//
// 2. No-effect rule: an indeterminate operation that does not change the value is not placed.
//
// 3. Dependency rule: the operation after an indeterminate operation u must depend on u. If omitting u, or moving u after that
// operation, gives a state that is at least as permissive, u is not placed here. However, u cannot move after an
// operation that settles it.
//
// 4. Equivalence rule: of the indeterminate operations with the same effect that can be placed, only the one that was
// given up first is tried. Values that nothing in the history distinguishes count as equal.
//
// BruteForceAgreementTests checks all four rules against an exhaustive search.
namespace Firecloud.TestSupport.Checker;

internal sealed class KeySearch
{
    private const int Fresh = -1;
    private const int None = -1;

    // One entry of the backtracking stack. Id identifies the linearized operation: completed operations are numbered first,
    // followed by the operations with an unknown outcome.
    // Closed lists the indeterminate operations that were open until this operation settled them.
    private readonly record struct Frame(
        int Id,
        RegisterState State,
        int Pending,
        RegisterState BeforePending,
        bool IsForced,
        int[] Closed
    );

    private readonly List<Operation> _certain;
    private readonly List<Operation> _indeterminate;
    private readonly int[] _previousEquivalent;
    private readonly Strictness _strictness;
    private readonly RegisterModel _model;
    private readonly EventList _events;
    private readonly VersionRanks _ranks;
    private readonly ConfigurationSet _configurations;
    private readonly SearchBudget _budget;
    private readonly Stack<Frame> _path = new();
    private RegisterState _state;
    private RegisterState _beforePending;
    private int _pending = None;
    private int _remainingCertain;

    /// <param name="operations">
    /// The operations on one key. The caller must first remove refused operations and gets that received no response.
    /// </param>
    /// <param name="options">The options that select the version checks and pruning rules.</param>
    /// <param name="budget">The search budget, which is charged one step for every operation tried.</param>
    public KeySearch(IEnumerable<Operation> operations, CheckerOptions options, SearchBudget budget)
    {
        var all = operations.OrderBy(o => o.Call).ToList();
        _certain = all.Where(o => o.IsCertain).ToList();
        _indeterminate = all.Where(o => !o.IsCertain).ToList();
        _previousEquivalent = EquivalentOperations.Find(all, _indeterminate);
        _strictness = options.Strictness;
        _model = new RegisterModel(options.UseVersions);
        _events = new EventList(_certain);
        _ranks = new VersionRanks(_certain, options.UseVersions && options.PruneByVersions);
        _configurations = new ConfigurationSet(_certain.Count, _indeterminate.Count);
        _budget = budget;
        _remainingCertain = _certain.Count;
    }

    /// <summary>Gets the longest valid order found, which shows where a violation occurs.</summary>
    public IReadOnlyList<Operation> LongestOrder { get; private set; } = [];
    public string? ValueAfterLongest { get; private set; }
    public int ConfigurationCount => _configurations.Count;

    public Verdict Run()
    {
        var cursor = Fresh;
        while (_remainingCertain > 0)
        {
            if (_budget.IsExhausted)
                return Verdict.Undecided;
            if (TryAdvance(cursor))
                cursor = Fresh;
            else if (!TryBacktrack(out cursor))
                return Verdict.Violation;
        }
        return Verdict.Ok;
    }

    // Tries to linearize one more operation, starting with the candidate at the cursor. The cursor is Fresh to try all
    // candidates, an EventList node to resume at a completed operation, or -2 - i to resume at the i-th operation with an unknown
    // outcome.
    private bool TryAdvance(int cursor)
    {
        if (cursor == Fresh)
        {
            var read = FindPlaceableRead();
            if (read != None)
                return TryLinearize(read, isForced: true);
            cursor = _events.First;
        }
        var indeterminateIndex = 0;
        if (cursor < Fresh)
        {
            indeterminateIndex = -2 - cursor;
            cursor = _events.First;
            while (_events.IsCall(cursor))
                cursor = _events.Next(cursor);
        }
        for (; _events.IsCall(cursor); cursor = _events.Next(cursor))
        {
            if (TryLinearize(EventList.OperationAt(cursor), isForced: false))
                return true;
        }
        var firstReturn = _events.Time(cursor);
        for (
            ;
            indeterminateIndex < _indeterminate.Count && _indeterminate[indeterminateIndex].Call <= firstReturn;
            indeterminateIndex++
        )
        {
            if (_configurations.IsIndeterminateUsed(indeterminateIndex) || HasOpenEquivalent(indeterminateIndex, firstReturn))
                continue;
            if (TryLinearize(_certain.Count + indeterminateIndex, isForced: false))
                return true;
        }
        return false;
    }

    private bool HasOpenEquivalent(int indeterminateIndex, long latestCall)
    {
        for (var i = _previousEquivalent[indeterminateIndex]; i != None; i = _previousEquivalent[i])
        {
            if (!_configurations.IsIndeterminateUsed(i) && _indeterminate[i].Call <= latestCall)
                return true;
        }
        return false;
    }

    private int FindPlaceableRead()
    {
        for (var node = _events.First; _events.IsCall(node); node = _events.Next(node))
        {
            var id = EventList.OperationAt(node);
            if (!RegisterModel.IsReadOnly(_certain[id]) || !CanLinearize(id, out var next))
                continue;
            if (next == _state && FindClosedBy(id).Length == 0)
                return id;
        }
        return None;
    }

    private int[] FindClosedBy(int id)
    {
        if (id >= _certain.Count || !_strictness.IsSettling(_certain[id]))
            return [];
        List<int>? closed = null;
        for (var i = 0; i < _indeterminate.Count && _indeterminate[i].Call < _certain[id].Call; i++)
        {
            if (!_configurations.IsIndeterminateUsed(i) && Settles(_certain[id], _indeterminate[i]))
            {
                closed ??= [];
                closed.Add(i);
            }
        }
        return closed is null ? [] : [.. closed];
    }

    private bool Settles(Operation certain, Operation indeterminate) =>
        indeterminate.GivenUpAt < certain.Call && _strictness.IsSettling(certain);

    private bool CanLinearize(int id, out RegisterState next)
    {
        next = _state;
        _budget.Spend();
        if (id < _certain.Count)
        {
            return _ranks.CanPlaceNext(id)
                && _model.TryStep(_certain[id], _state, out next)
                && DependsOnPending(_certain[id], next);
        }
        var indeterminateIndex = id - _certain.Count;
        _model.TryStep(_indeterminate[indeterminateIndex], _state, out next);
        return next.Value != _state.Value && DependsOnPending(_indeterminate[indeterminateIndex], next);
    }

    /// <summary>
    /// Returns true if <paramref name="o"/> may directly follow the last linearized operation. If the outcome of that last
    /// operation is unknown, <paramref name="o"/> must depend on its effect.
    /// </summary>
    private bool DependsOnPending(Operation o, RegisterState next)
    {
        if (_pending == None || !_model.TryStep(o, _beforePending, out var stateWithoutPending))
            return true;
        if (stateWithoutPending.Allows(next))
            return false;
        if (!o.IsCertain || Settles(o, _indeterminate[_pending]))
            return true;
        _model.TryStep(_indeterminate[_pending], stateWithoutPending, out var swapped);
        return !swapped.Allows(next);
    }

    private bool TryLinearize(int id, bool isForced)
    {
        if (!CanLinearize(id, out var next))
            return false;
        var frame = new Frame(id, _state, _pending, _beforePending, isForced, FindClosedBy(id));
        _path.Push(frame);
        (_pending, _beforePending) = id < _certain.Count ? (None, default) : (id - _certain.Count, _state);
        _state = next;
        TogglePlacement(frame, placing: true);
        var firstMissing = _remainingCertain == 0 ? _certain.Count : EventList.OperationAt(_events.First);
        if (_configurations.Add(firstMissing, _state, _pending, _beforePending))
        {
            if (_path.Count > LongestOrder.Count)
                RememberLongest();
            return true;
        }
        Undo();
        return false;
    }

    private bool TryBacktrack(out int cursor)
    {
        cursor = Fresh;
        while (_path.Count > 0)
        {
            var frame = Undo();
            if (frame.IsForced)
                continue;
            cursor = frame.Id < _certain.Count ? _events.Next(EventList.CallOf(frame.Id)) : -2 - (frame.Id - _certain.Count + 1);
            return true;
        }
        return false;
    }

    private Frame Undo()
    {
        var frame = _path.Pop();
        (_state, _pending, _beforePending) = (frame.State, frame.Pending, frame.BeforePending);
        TogglePlacement(frame, placing: false);
        return frame;
    }

    private void TogglePlacement(Frame frame, bool placing)
    {
        var id = frame.Id;
        foreach (var closed in frame.Closed)
            _configurations.ToggleIndeterminate(closed);
        if (id >= _certain.Count)
        {
            _configurations.ToggleIndeterminate(id - _certain.Count);
            return;
        }
        _configurations.ToggleCertain(id);
        _remainingCertain += placing ? -1 : 1;
        if (placing)
        {
            _events.Lift(id);
            _ranks.Place(id);
        }
        else
        {
            _events.Unlift(id);
            _ranks.Unplace(id);
        }
    }

    private void RememberLongest()
    {
        LongestOrder =
        [
            .. _path.Reverse().Select(f => f.Id < _certain.Count ? _certain[f.Id] : _indeterminate[f.Id - _certain.Count]),
        ];
        ValueAfterLongest = _state.Value;
    }
}
