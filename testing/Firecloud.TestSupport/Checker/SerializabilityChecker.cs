// Checks whether a history of transactions over several keys is strictly serializable. A single-key operation is a transaction
// with one operation.
//
// Strict serializability is linearizability of the whole store, so the keys cannot be checked separately. The checker searches
// depth-first for an order that respects real time (Wing and Gong 1993) and caches the states that it has visited (Lowe 2017).
// Each key follows RegisterModel and is initially absent.
using System.Numerics;

namespace Firecloud.TestSupport.Checker;

/// <summary>Operations that take effect in order at one instant, or not at all.</summary>
/// <param name="Operations">
/// The operations, with the responses that the transaction saw. A transaction with an unknown outcome can take effect only in a
/// state that yields these responses.
/// </param>
/// <param name="Outcome">The outcome of the transaction as a whole.</param>
/// <param name="Call">The time of the call, on the same clock as <see cref="Operation.Call"/>.</param>
/// <param name="Return">The time of the return. It is ignored unless the transaction is done.</param>
public sealed record HistoryTransaction(IReadOnlyList<Operation> Operations, Outcome Outcome, long Call, long Return)
{
    /// <summary>Creates the transaction that is equivalent to a single-key operation.</summary>
    public static HistoryTransaction Of(Operation operation)
    {
        ArgumentNullException.ThrowIfNull(operation);
        var outcome =
            operation.IsCertain ? Outcome.Done
            : operation.Response.Outcome == Outcome.Refused ? Outcome.Refused
            : Outcome.Unknown;
        return new HistoryTransaction([operation], outcome, operation.Call, operation.Return);
    }

    public override string ToString() =>
        $"[{Call} .. {(Outcome == Outcome.Done ? Return : Outcome)}] "
        + string.Join("; ", Operations.Select(o => $"{HistoryText.FormatRequest(o)} -> {HistoryText.FormatResponse(o)}"));
}

/// <summary>Checks histories of transactions and single-key operations for strict serializability.</summary>
public sealed class SerializabilityChecker
{
    private readonly RegisterModel _model = new(useVersions: true);
    private readonly Dictionary<string, int> _keyIndexes = [];

    // Both arrays are sorted by call time. A set of transactions is a bit mask of indexes into one of them.
    private readonly HistoryTransaction[] _done;
    private readonly HistoryTransaction[] _unknown;

    // For each visited position, the sets of unknown transactions that were used to reach it.
    private readonly Dictionary<Position, List<BigInteger>> _visited = [];
    private readonly long _maxSteps;
    private long _steps;
    private int _longestPrefix;

    private SerializabilityChecker(IEnumerable<HistoryTransaction> history, long maxSteps)
    {
        var all = history.OrderBy(t => t.Call).ToList();
        _done = [.. all.Where(t => t.Outcome == Outcome.Done)];
        _unknown = [.. all.Where(t => t.Outcome == Outcome.Unknown && !IsReadOnly(t))];
        _maxSteps = maxSteps;
        foreach (var operation in all.SelectMany(t => t.Operations))
            _keyIndexes.TryAdd(operation.Key, _keyIndexes.Count);
    }

    /// <summary>Checks a history of at most a few thousand transactions.</summary>
    /// <param name="history">The transactions, in any order.</param>
    /// <param name="maxSteps">The number of search steps after which the verdict is <see cref="Verdict.Undecided"/>.</param>
    /// <returns>The verdict. Unless it is <see cref="Verdict.Ok"/>, its text lists the history.</returns>
    public static CheckResult Check(IEnumerable<HistoryTransaction> history, long maxSteps = 20_000_000)
    {
        var checker = new SerializabilityChecker(history, maxSteps);
        if (checker.Search(new Position(0, new RegisterState[checker._keyIndexes.Count]), 0, 0))
            return new CheckResult(Verdict.Ok, null, [], checker._steps, "The history is strictly serializable.");
        var (verdict, summary) =
            checker._steps > maxSteps
                ? (Verdict.Undecided, $"The search reached its limit of {maxSteps} steps.")
                : (Verdict.Violation, "No serial order exists for these transactions.");
        var lines = checker._done.Select((t, i) => $"{(i == checker._longestPrefix ? '>' : ' ')} {t}");
        var text = string.Join('\n', [summary, .. lines, .. checker._unknown.Select(t => $"  {t}")]);
        return new CheckResult(verdict, null, [], checker._steps, $"{text}\nNo order includes all lines up to the marked one.");
    }

    private static bool IsReadOnly(HistoryTransaction transaction) =>
        transaction.Operations.All(o => o.Kind == OperationKind.Get || (o.IsCertain && RegisterModel.IsReadOnly(o)));

    // Returns true if the remaining done transactions can be ordered. All before the index 'first' have been ordered.
    private bool Search(Position position, BigInteger usedUnknown, int first)
    {
        while (first < _done.Length && Contains(position.Ordered, first))
            first++;
        _longestPrefix = Math.Max(_longestPrefix, first);
        if (first == _done.Length)
            return true;
        if (_steps > _maxSteps || !TryVisit(position, usedUnknown))
            return false;
        // A transaction can be next only if it was called before every remaining transaction returned.
        var (earliestReturn, candidates) = (long.MaxValue, new List<(long Return, Position Next)>());
        for (var i = first; i < _done.Length && _done[i].Call <= earliestReturn; i++)
        {
            if (Contains(position.Ordered, i))
                continue;
            if (IsOvertaken(_done[i], position.Keys))
                return false;
            earliestReturn = Math.Min(earliestReturn, _done[i].Return);
            if (Apply(_done[i], position.Keys) is not { } keys)
                continue;
            var next = new Position(position.Ordered | (BigInteger.One << i), keys);
            // Ordering a valid read at once excludes no solution, because it changes nothing.
            if (keys == position.Keys && IsReadOnly(_done[i]))
                return Search(next, usedUnknown, first);
            candidates.Add((_done[i].Return, next));
        }
        foreach (var (_, next) in candidates.OrderBy(candidate => candidate.Return))
        {
            if (Search(next, usedUnknown, first))
                return true;
        }
        for (var i = 0; i < _unknown.Length && _unknown[i].Call <= earliestReturn; i++)
        {
            if (Contains(usedUnknown, i) || Apply(_unknown[i], position.Keys) is not { } keys || keys == position.Keys)
                continue;
            if (Search(position with { Keys = keys }, usedUnknown | (BigInteger.One << i), first))
                return true;
        }
        return false;
    }

    // Versions only increase, so a transaction that reported a lower version than a key already has can never be ordered.
    private bool IsOvertaken(HistoryTransaction transaction, RegisterState[] keys) =>
        transaction.Operations.Any(o => o.ReportedVersion is { } version && !keys[_keyIndexes[o.Key]].CanBeAt(version));

    // A visit can find nothing new if an earlier visit had all the same unknown transactions available.
    private bool TryVisit(Position position, BigInteger usedUnknown)
    {
        if (!_visited.TryGetValue(position, out var visits))
            _visited.Add(position, visits = []);
        if (visits.Exists(earlier => (earlier & usedUnknown) == earlier))
            return false;
        visits.RemoveAll(earlier => (earlier & usedUnknown) == usedUnknown);
        visits.Add(usedUnknown);
        return true;
    }

    // Returns the states after a transaction, the same array if nothing changes, or null if a response is impossible.
    private RegisterState[]? Apply(HistoryTransaction transaction, RegisterState[] before)
    {
        _steps++;
        var after = before;
        foreach (var operation in transaction.Operations)
        {
            var index = _keyIndexes[operation.Key];
            if (!_model.TryStep(operation, after[index], out var next))
                return null;
            if (next == after[index])
                continue;
            after = after == before ? [.. before] : after;
            after[index] = next;
        }
        return after;
    }

    private static bool Contains(BigInteger set, int index) => !(set >> index).IsEven;

    // The done transactions that have been ordered, and the resulting state of each key.
    private readonly record struct Position(BigInteger Ordered, RegisterState[] Keys)
    {
        public bool Equals(Position other) => Ordered == other.Ordered && Keys.AsSpan().SequenceEqual(other.Keys);

        public override int GetHashCode() => Keys.Aggregate(Ordered.GetHashCode(), HashCode.Combine);
    }
}
