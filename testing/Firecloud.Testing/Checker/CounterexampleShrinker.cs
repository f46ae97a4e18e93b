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
// 4. An indeterminate operation is removed if no operation that observes the value could accept its result.
using System.Diagnostics;

namespace Firecloud.Testing.Checker;

internal sealed class CounterexampleShrinker(IEnumerable<Operation> operations, CheckerOptions options)
{
    // Limits the total shrinking time, because every attempt runs a separate search.
    private readonly Stopwatch _watch = new();

    // Each attempt has a small step budget, so that one hard attempt cannot use up the time. An abandoned attempt only leaves the
    // counterexample larger.
    private readonly CheckerOptions _attempt = options with { MaxSteps = options.MaxSteps / 200 };
    private readonly Dictionary<(int Client, long Call), Operation> _original = operations
        .GroupBy(o => (o.Client, o.Call))
        .ToDictionary(g => g.Key, g => g.First());
    private List<Operation> _left = [.. operations.OrderBy(o => o.Call)];

    public IReadOnlyList<Operation> Counterexample => _left;

    public void Run()
    {
        _watch.Start();
        Cut();
        KeepRelated();
        Thin(RegisterModel.SurelyReads);
        Thin(o => o.IsCertain);
        Thin(RegisterModel.SurelyReads);
    }

    public string Describe()
    {
        var search = new KeySearch(_left, options, new SearchBudget(options));
        search.Run();
        var numbers = new Dictionary<object, string>(ReferenceEqualityComparer.Instance);
        foreach (var o in _left)
            numbers.Add(o, $"#{numbers.Count + 1}");
        var lines = _left.Select(o => $"  {numbers[o], -4} {Line(o)}");
        var order = search.Longest.Count == 0 ? "nothing" : string.Join(" ", search.Longest.Select(o => numbers[o]));
        var value = HistoryText.Quote(search.ValueAfterLongest);
        return string.Join(
            Environment.NewLine,
            [
                $"No linearization exists for these {_left.Count} operations:",
                .. lines,
                $"  The longest valid order is {order}, which leaves the value {value}. No remaining operation can follow it.",
            ]
        );
    }

    private string Line(Operation o) =>
        !o.IsCertain && _original[(o.Client, o.Call)] is { IsCertain: true } original
            ? $"{original} (this response is irrelevant to the violation)"
            : o.ToString();

    // Every prefix of a linearizable history is linearizable, so a binary search finds the shortest prefix that is not.
    private void Cut()
    {
        var ends = _left.Where(o => o.IsCertain).Select(o => o.Return).Order().ToList();
        var (low, high) = (0, ends.Count - 1);
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (IsViolation(UpTo(ends[middle]), options))
                high = middle;
            else
                low = middle + 1;
        }
        var cut = UpTo(ends[high]);
        // The result is verified, because the binary search treats an undecided check as linearizable.
        if (IsViolation(cut, options))
            _left = cut;
    }

    private List<Operation> UpTo(long end) =>
        [
            .. _left
                .Where(o => o.Call <= end)
                .Select(o => o.IsCertain && o.Return > end ? Unanswered(o) : o)
                .Where(LinearizabilityChecker.Matters),
        ];

    // After truncation, the violation is near the end. Most violations involve only the last operations and the operations with
    // the same values.
    private void KeepRelated()
    {
        var recent = _left.Where(o => o.IsCertain).OrderByDescending(o => o.Return).ToList();
        if (recent.Count == 0)
            return;
        var values = ValuesOf(recent[0]).ToHashSet();
        for (var count = 1; count < recent.Count && _watch.Elapsed < options.MaxTime; count *= 2)
        {
            var kept = new HashSet<object>(recent.Take(count), ReferenceEqualityComparer.Instance);
            if (TryWeaken(o => !kept.Contains(o) && !ValuesOf(o).Any(values.Contains)))
                return;
        }
    }

    private static IEnumerable<string> ValuesOf(Operation o)
    {
        var number = o.Answer.Number?.ToString(System.Globalization.CultureInfo.InvariantCulture);
        return new[] { o.Value, o.Expected, o.Answer.Value, number }.OfType<string>();
    }

    /// <summary>Weakens as many of the selected operations as possible, trying large groups first.</summary>
    private void Thin(Func<Operation, bool> chosen)
    {
        for (var size = Math.Max(1, _left.Count / 2); size >= 1; size /= 2)
        {
            var open = _left.Where(chosen).ToList();
            for (var i = 0; i < open.Count && _watch.Elapsed < options.MaxTime; i += size)
            {
                var group = new HashSet<object>(open.Skip(i).Take(size), ReferenceEqualityComparer.Instance);
                TryWeaken(group.Contains);
            }
        }
    }

    /// <summary>
    /// Removes the selected reads and makes the selected writes indeterminate. The change is kept if the history is still not
    /// linearizable.
    /// </summary>
    private bool TryWeaken(Func<Operation, bool> chosen)
    {
        var weaker = _left
            .Where(o => !(chosen(o) && RegisterModel.SurelyReads(o)))
            .Select(o => chosen(o) && o.IsCertain ? Unanswered(o) : o)
            .ToList();
        weaker = WithoutUseless(weaker);
        if (weaker.Count == 0 || !IsViolation(weaker, _attempt))
            return false;
        _left = weaker;
        return true;
    }

    private static bool IsViolation(List<Operation> part, CheckerOptions limits) =>
        new KeySearch(part, limits, new SearchBudget(limits)).Run() == Verdict.Violation;

    private static Operation Unanswered(Operation o) => o with { Return = Operation.Never, Answer = Answer.Unknown };

    // An indeterminate operation is useful only if an observing operation, or another useful indeterminate operation, can accept
    // its result (the dependency rule of KeySearch). Each observing operation needs at most one of several equivalent operations.
    private static List<Operation> WithoutUseless(List<Operation> part)
    {
        var looking = part.Where(o => o.IsCertain && Looks(o)).ToList();
        var maybe = part.Where(o => !o.IsCertain).ToList();
        var useful = new HashSet<object>(ReferenceEqualityComparer.Instance);
        List<Operation> takers;
        do
        {
            takers = [.. looking, .. maybe.Where(useful.Contains)];
            useful.UnionWith(maybe.Where(u => takers.Exists(t => CanTake(t, u))).ToList());
        } while (looking.Count + useful.Count > takers.Count);
        foreach (var equal in maybe.Where(o => !o.IsComputed).GroupBy(MaybeTwins.Effect))
        {
            foreach (var spare in equal.Skip(looking.Count))
                useful.Remove(spare);
        }
        return part.Where(o => o.IsCertain || useful.Contains(o)).ToList();
    }

    private static bool CanTake(Operation taker, Operation maker)
    {
        if (maker.IsComputed || (!taker.IsCertain && taker.IsComputed))
            return true;
        var made = new RegisterState(maker.Value, default, Above: false);
        return new RegisterModel(useVersions: false).TryStep(taker, made, out var next)
            && (taker.IsCertain || (Looks(taker) && next != made));
    }

    private static bool Looks(Operation o) =>
        o.Kind switch
        {
            OperationKind.Put => false,
            OperationKind.PutReturningOld => o.IsCertain && o.Answer.ValueKnown,
            OperationKind.Delete => o.IsCertain && o.Answer.Applied is not null,
            OperationKind.DeleteReturningOld => o.IsCertain && (o.Answer.ValueKnown || o.Answer.Applied is not null),
            _ => true,
        };
}
