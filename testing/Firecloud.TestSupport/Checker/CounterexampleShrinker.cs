// Shrinks a non-linearizable history to a small counterexample that a person can follow.
//
// Every transformation preserves linearizability, so a violation in the smaller history is also a violation in the original. A
// transformation is kept only if the result is still not linearizable. There are four transformations.
//
// 1. The history is truncated after a response. Operations that were in flight at that time become indeterminate.
//
// 2. Read-only operations are removed. Writes cannot be removed, because other operations may have read their values.
//
// 3. A completed write is made indeterminate, so that it may take effect at any later time or never.
//
// 4. An indeterminate operation is removed if no other operation could have observed its effect.
using System.Diagnostics;

namespace Firecloud.TestSupport.Checker;

internal sealed class CounterexampleShrinker(IEnumerable<Operation> operations, CheckerOptions options)
{
    // Measures the total shrinking time, which must be limited because each candidate history requires its own search.
    private readonly Stopwatch _stopwatch = new();

    // The search of each candidate history has a small budget, so that one expensive candidate cannot use up the shrinking time.
    // If a search is abandoned, the counterexample stays valid but may be larger.
    private readonly CheckerOptions _attemptOptions = options with { MaxSteps = options.MaxSteps / 200 };
    private readonly Dictionary<(int Client, long Call), Operation> _original = operations
        .GroupBy(o => (o.Client, o.Call))
        .ToDictionary(g => g.Key, g => g.First());
    private List<Operation> _remaining = [.. operations.OrderBy(o => o.Call)];

    public IReadOnlyList<Operation> Counterexample => _remaining;

    public void Run()
    {
        _stopwatch.Start();
        TruncateHistory();
        KeepRelated();
        WeakenInGroups(RegisterModel.IsReadOnly);
        WeakenInGroups(o => o.IsCertain);
        WeakenInGroups(RegisterModel.IsReadOnly);
    }

    public string Describe()
    {
        var search = new KeySearch(_remaining, options, new SearchBudget(options));
        search.Run();
        var numbers = new Dictionary<object, string>(ReferenceEqualityComparer.Instance);
        foreach (var o in _remaining)
            numbers.Add(o, $"#{numbers.Count + 1}");
        var lines = _remaining.Select(o => $"  {numbers[o], -4} {FormatOperation(o)}");
        var order = search.LongestOrder.Count == 0 ? "nothing" : string.Join(" ", search.LongestOrder.Select(o => numbers[o]));
        var value = HistoryText.Quote(search.ValueAfterLongest);
        return string.Join(
            Environment.NewLine,
            [
                $"No linearization exists for these {_remaining.Count} operations:",
                .. lines,
                $"  The longest valid order is {order}, which leaves the value {value}. No remaining operation can follow it.",
            ]
        );
    }

    private string FormatOperation(Operation o) =>
        !o.IsCertain && _original[(o.Client, o.Call)] is { IsCertain: true } original
            ? $"{original} (this response is irrelevant to the violation)"
            : o.ToString();

    // Truncates the history to its shortest non-linearizable prefix. A binary search works because every prefix of a linearizable
    // history is linearizable.
    private void TruncateHistory()
    {
        var ends = _remaining.Where(o => o.IsCertain).Select(o => o.Return).Order().ToList();
        var (low, high) = (0, ends.Count - 1);
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (IsViolation(GetPrefix(ends[middle]), options))
                high = middle;
            else
                low = middle + 1;
        }
        var truncated = GetPrefix(ends[high]);
        // Verify that the truncated history still shows a violation. The binary search can be wrong, because it treats a check
        // that runs out of budget as a pass.
        if (IsViolation(truncated, options))
            _remaining = truncated;
    }

    private List<Operation> GetPrefix(long end) =>
        [
            .. _remaining
                .Where(o => o.Call <= end)
                .Select(o => o.IsCertain && o.Return > end ? AsIndeterminate(o) : o)
                .Where(LinearizabilityChecker.IsRelevant),
        ];

    // Tries to reduce the history to its last operations, plus the operations that share a value with the very last one. This
    // usually succeeds, because the history was truncated right after the violation.
    private void KeepRelated()
    {
        var recent = _remaining.Where(o => o.IsCertain).OrderByDescending(o => o.Return).ToList();
        if (recent.Count == 0)
            return;
        var values = ValuesOf(recent[0]).ToHashSet();
        for (var count = 1; count < recent.Count && _stopwatch.Elapsed < options.MaxTime; count *= 2)
        {
            var kept = new HashSet<object>(recent.Take(count), ReferenceEqualityComparer.Instance);
            if (TryWeaken(o => !kept.Contains(o) && !ValuesOf(o).Any(values.Contains)))
                return;
        }
    }

    private static IEnumerable<string> ValuesOf(Operation o)
    {
        var number = o.Response.Number?.ToString(System.Globalization.CultureInfo.InvariantCulture);
        return new[] { o.Value, o.Expected, o.Response.Value, number }.OfType<string>();
    }

    /// <summary>
    /// Simplifies as many of the selected operations as possible by removing reads and marking the outcomes of writes as unknown.
    /// Tries large groups of operations first.
    /// </summary>
    private void WeakenInGroups(Func<Operation, bool> isSelected)
    {
        for (var size = Math.Max(1, _remaining.Count / 2); size >= 1; size /= 2)
        {
            var candidates = _remaining.Where(isSelected).ToList();
            for (var i = 0; i < candidates.Count && _stopwatch.Elapsed < options.MaxTime; i += size)
            {
                var group = new HashSet<object>(candidates.Skip(i).Take(size), ReferenceEqualityComparer.Instance);
                TryWeaken(group.Contains);
            }
        }
    }

    /// <summary>
    /// Removes the selected reads and marks the outcomes of the selected writes as unknown. Keeps the change only if the history
    /// still violates linearizability.
    /// </summary>
    private bool TryWeaken(Func<Operation, bool> isSelected)
    {
        var weaker = _remaining
            .Where(o => !(isSelected(o) && RegisterModel.IsReadOnly(o)))
            .Select(o => isSelected(o) && o.IsCertain ? AsIndeterminate(o) : o)
            .ToList();
        weaker = RemoveUnobservable(weaker);
        if (weaker.Count == 0 || !IsViolation(weaker, _attemptOptions))
            return false;
        _remaining = weaker;
        return true;
    }

    private static bool IsViolation(List<Operation> history, CheckerOptions limits) =>
        new KeySearch(history, limits, new SearchBudget(limits)).Run() == Verdict.Violation;

    private static Operation AsIndeterminate(Operation o) =>
        o with
        {
            Return = Operation.Never,
            GivenUpAt = Operation.Never,
            Response = Response.Unknown,
        };

    // Removes operations with an unknown outcome whose effect no completed operation could have observed, directly or indirectly.
    // Of several such writes with the same effect, at most one per observer is kept. A write can stand in for another
    // only if it was called no later and given up no earlier.
    private static List<Operation> RemoveUnobservable(List<Operation> history)
    {
        var observers = history.Where(o => o.IsCertain && ObservesValue(o)).ToList();
        var indeterminate = history.Where(o => !o.IsCertain).ToList();
        var useful = new HashSet<object>(ReferenceEqualityComparer.Instance);
        List<Operation> consumers;
        do
        {
            consumers = [.. observers, .. indeterminate.Where(useful.Contains)];
            useful.UnionWith(indeterminate.Where(u => consumers.Exists(t => CanObserve(t, u))).ToList());
        } while (observers.Count + useful.Count > consumers.Count);
        foreach (var equivalent in indeterminate.Where(o => !o.IsComputed).GroupBy(EquivalentOperations.GetEffect))
        {
            foreach (var (index, write) in equivalent.Index())
            {
                if (equivalent.Take(index).Count(earlier => earlier.GivenUpAt >= write.GivenUpAt) >= observers.Count)
                    useful.Remove(write);
            }
        }
        return history.Where(o => o.IsCertain || useful.Contains(o)).ToList();
    }

    private static bool CanObserve(Operation consumer, Operation producer)
    {
        if (producer.IsComputed || (!consumer.IsCertain && consumer.IsComputed))
            return true;
        var produced = new RegisterState(producer.Value, default, IsStrictlyAbove: false);
        return new RegisterModel(useVersions: false).TryStep(consumer, produced, out var next)
            && (consumer.IsCertain || (ObservesValue(consumer) && next != produced));
    }

    private static bool ObservesValue(Operation o) =>
        o.Kind switch
        {
            OperationKind.Put => false,
            OperationKind.PutReturningOld => o.IsCertain && o.Response.ValueKnown,
            OperationKind.Delete => o.IsCertain && o.Response.Applied is not null,
            OperationKind.DeleteReturningOld => o.IsCertain && (o.Response.ValueKnown || o.Response.Applied is not null),
            _ => true,
        };
}
