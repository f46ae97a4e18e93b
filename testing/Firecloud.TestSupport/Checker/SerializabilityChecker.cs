// Checks whether a history of transactions over several keys is strictly serializable. A single-key operation is a transaction
// with one operation.
//
// Strict serializability is linearizability of the whole store, so the keys cannot be checked separately. The checker searches
// depth-first for an order that respects real time (Wing and Gong 1993) and caches the states that it has visited (Lowe 2017).
// Each key follows RegisterModel and is initially absent.
//
// The order must also respect the program order of each connection. A transaction takes effect after the earlier transactions
// of its connection, even if they were in flight together. A transaction with an unknown outcome therefore takes effect before
// the later transactions of its connection, or never. The same holds for the transactions that settle it (see Strictness).
using System.Numerics;

namespace Firecloud.TestSupport.Checker;

/// <summary>Checks histories of transactions and single-key operations for strict serializability.</summary>
public sealed class SerializabilityChecker
{
    /// <summary>The number of comparisons with earlier visits that take about as long as one search step.</summary>
    private const int ComparisonsPerStep = 16;

    private readonly RegisterModel _model = new(useVersions: true);
    private readonly Dictionary<string, int> _keyIndexes = [];

    // Both arrays are sorted by call time. A set of transactions is a bit mask of indexes into one of them.
    private readonly HistoryTransaction[] _done;
    private readonly HistoryTransaction[] _unknown;
    private readonly ProgramOrder _programOrder;
    private readonly ObservedValues _observed;

    // For each completed transaction, the unknown-outcome transactions that cannot take effect after it.
    private readonly BigInteger[] _consumedBy;

    // For each visited search position, the sets of unknown-outcome transactions that were consumed to reach it. A transaction is
    // consumed once it, a later transaction on the same connection, or a transaction that settles it has taken effect.
    private readonly Dictionary<Position, List<BigInteger>> _visited = [];
    private readonly long _maxSteps;
    private long _steps;
    private int _longestPrefix;

    private SerializabilityChecker(IEnumerable<HistoryTransaction> history, long maxSteps, Strictness strictness)
    {
        var all = history.OrderBy(t => t.Call).ToList();
        _done = [.. all.Where(t => t.Outcome == Outcome.Done)];
        _unknown = [.. all.Where(t => t.Outcome == Outcome.Unknown && !IsReadOnly(t))];
        _programOrder = new ProgramOrder(_done, _unknown);
        _observed = new ObservedValues(_done, _unknown);
        _consumedBy = [.. _done.Select((t, i) => _programOrder.OfDone[i].Unknown | FindSettled(t, strictness))];
        _maxSteps = maxSteps;
        foreach (var operation in all.SelectMany(t => t.Operations))
            _keyIndexes.TryAdd(operation.Key, _keyIndexes.Count);
    }

    /// <summary>Checks a history of at most a few thousand transactions.</summary>
    /// <param name="history">The transactions, in any order.</param>
    /// <param name="maxSteps">The number of search steps after which the verdict is <see cref="Verdict.Undecided"/>.</param>
    /// <param name="strictness">The operations that settle earlier transactions with an unknown outcome.</param>
    /// <returns>The verdict. Unless it is <see cref="Verdict.Ok"/>, its text lists the history.</returns>
    public static CheckResult Check(
        IEnumerable<HistoryTransaction> history,
        long maxSteps = 20_000_000,
        Strictness strictness = Strictness.Writes
    )
    {
        var checker = new SerializabilityChecker(history, maxSteps, strictness);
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

    private static bool IsReadOnly(HistoryTransaction transaction) => transaction.Operations.All(IsReadOnly);

    private static bool IsReadOnly(Operation o) => o.Kind == OperationKind.Get || (o.IsCertain && RegisterModel.IsReadOnly(o));

    private BigInteger FindSettled(HistoryTransaction done, Strictness strictness)
    {
        var settled = BigInteger.Zero;
        foreach (var (index, unknown) in _unknown.Index())
        {
            if (unknown.GivenUpAt < done.Call && unknown.Operations.Any(IsSettledWrite))
                settled |= BigInteger.One << index;
        }
        return settled;

        bool IsSettledWrite(Operation write) =>
            write.Access == Access.Write
            && !IsReadOnly(write)
            && done.Operations.Any(o => o.Key == write.Key && strictness.IsSettling(o));
    }

    // Returns true if the serial order can be extended with all remaining completed transactions. Those with an index below
    // 'first' are already in the order.
    private bool Search(Position position, BigInteger usedUnknown, int first)
    {
        while (first < _done.Length && Contains(position.Ordered, first))
            first++;
        _longestPrefix = Math.Max(_longestPrefix, first);
        if (first == _done.Length)
            return true;
        if (_steps > _maxSteps || !TryVisit(_visited, position, usedUnknown))
            return false;
        // A transaction can be next only if it was called before every remaining transaction returned.
        var (earliestReturn, candidates) = (long.MaxValue, new List<int>());
        for (var i = first; i < _done.Length && _done[i].Call <= earliestReturn; i++)
        {
            if (Contains(position.Ordered, i))
                continue;
            if (IsOvertaken(_done[i], position.Keys))
                return false;
            earliestReturn = Math.Min(earliestReturn, _done[i].Return);
            if (!AreOrdered(_programOrder.OfDone[i], position))
                continue;
            // Append a valid read-only transaction to the order without trying alternatives. This shortcut is safe unless it
            // would prevent an unknown-outcome transaction from taking effect.
            var consumesNothing = (_consumedBy[i] & ~usedUnknown).IsZero;
            if (consumesNothing && IsReadOnly(_done[i]) && Apply(_done[i], position.Keys) == position.Keys)
                return Search(position with { Ordered = position.Ordered | (BigInteger.One << i) }, usedUnknown, first);
            candidates.Add(i);
        }
        candidates = [.. candidates.OrderBy(i => _done[i].Return)];
        return candidates.Exists(i => SearchAfter(i, position, usedUnknown, first))
            || candidates.Exists(i =>
                ApplyUnknown(FindRelevantUnknown(i, position, usedUnknown, earliestReturn), position, usedUnknown)
                    .Any(before => SearchAfter(i, before.Position, before.UsedUnknown, first))
            );
    }

    // Continues the search with the given completed transaction as the next one.
    private bool SearchAfter(int index, Position position, BigInteger usedUnknown, int first)
    {
        if (Apply(_done[index], position.Keys) is not { } keys)
            return false;
        var next = new Position(position.Ordered | (BigInteger.One << index), keys);
        var nextUsed = usedUnknown | _consumedBy[index];
        return !LosesValue(_done[index], position, next, nextUsed) && Search(next, nextUsed, first);
    }

    // Returns the unknown-outcome transactions that may have to precede a completed one, because a chain of shared keys or
    // connections leads to it. All others can equally take effect later, or not at all if a put would overwrite them.
    // A key that already has the value that the completed transaction read needs no change, unless another change affects it.
    private List<int> FindRelevantUnknown(int index, Position position, BigInteger usedUnknown, long latestCall)
    {
        var available = Enumerable
            .Range(0, _unknown.Length)
            .Where(i => _unknown[i].Call <= latestCall && !Contains(usedUnknown, i))
            .Where(i => AreOrdered(_programOrder.OfUnknown[i], position))
            .ToList();
        var (usedKeys, readKeys, relevant) = (new HashSet<string>(), new HashSet<string>(), new List<int>());
        var predecessors = BigInteger.Zero;
        Include(_done[index], _programOrder.OfDone[index]);
        var matchingKeys = GetMatchingKeys(_done[index], position);
        while (available.FindIndex(IsRelevant) is >= 0 and var found)
        {
            relevant.Add(available[found]);
            available.RemoveAt(found);
            Include(_unknown[relevant[^1]], _programOrder.OfUnknown[relevant[^1]]);
            matchingKeys.ExceptWith(_unknown[relevant[^1]].Operations.Select(o => o.Key));
        }
        return relevant;

        void Include(HistoryTransaction transaction, Predecessors earlier)
        {
            usedKeys.UnionWith(transaction.Operations.Select(o => o.Key));
            readKeys.UnionWith(
                transaction.Operations.DistinctBy(o => o.Key).Where(o => o.Kind != OperationKind.Put).Select(o => o.Key)
            );
            predecessors |= earlier.Unknown;
        }

        bool IsRelevant(int i) =>
            Contains(predecessors, i)
            || (
                _unknown[i].Operations is [var only]
                    ? readKeys.Contains(only.Key) && !matchingKeys.Contains(only.Key)
                    : _unknown[i].Operations.Any(o => usedKeys.Contains(o.Key))
            );
    }

    // Returns the keys for which the transaction has revealed the value that it found, if the position has that value.
    private HashSet<string> GetMatchingKeys(HistoryTransaction transaction, Position position) =>
        [
            .. transaction
                .Operations.DistinctBy(o => o.Key)
                .Where(o => o is { Kind: OperationKind.Get, Response.ValueKnown: true } or { Response.Number: not null })
                .Where(o => _model.TryStep(o, GetState(position, o), out _))
                .Select(o => o.Key),
        ];

    // Returns the positions to which the given unknown-outcome transactions can lead. The search is breadth-first, so that it
    // does not extend a sequence if a part of that sequence has the same effect.
    private IEnumerable<(Position Position, BigInteger UsedUnknown)> ApplyUnknown(
        List<int> indexes,
        Position start,
        BigInteger used
    )
    {
        var visited = new Dictionary<Position, List<BigInteger>> { [start] = [used] };
        var queue = new Queue<(Position Position, BigInteger UsedUnknown)>([(start, used)]);
        while (_steps <= _maxSteps && queue.TryDequeue(out var current))
        {
            foreach (var i in indexes)
            {
                if (Contains(current.UsedUnknown, i) || Apply(_unknown[i], current.Position.Keys) is not { } keys)
                    continue;
                if (indexes.Exists(other => !Contains(current.UsedUnknown, other) && IsSubstitute(other, i, current.Position)))
                    continue;
                var next = start with { Keys = keys };
                var nextUsed = current.UsedUnknown | _programOrder.OfUnknown[i].Unknown | (BigInteger.One << i);
                if (LosesValue(_unknown[i], current.Position, next, nextUsed) || !TryVisit(visited, next, nextUsed))
                    continue;
                queue.Enqueue((next, nextUsed));
                yield return (next, nextUsed);
            }
        }
    }

    // Returns true if another unknown-outcome operation has the same effect, so that the given one can be kept for later.
    private bool IsSubstitute(int other, int index, Position position)
    {
        if (
            _unknown[index] is not { Connection: null, Operations: [var original] }
            || _unknown[other] is not { Connection: null, Operations: [var substitute] }
            || substitute.Key != original.Key
            || substitute.Kind != original.Kind
            || _unknown[other].GivenUpAt > _unknown[index].GivenUpAt
        )
            return false;
        return original switch
        {
            { Kind: OperationKind.Increment } => substitute.Delta == original.Delta && other < index,
            { Kind: OperationKind.Expire, Expected: null } when substitute.Expected is null => other < index,
            { Kind: OperationKind.Expire, Expected: null } => substitute.Expected == GetState(position, original).Value,
            _ => false,
        };
    }

    private RegisterState GetState(Position position, Operation operation) => position.Keys[_keyIndexes[operation.Key]];

    private static bool AreOrdered(Predecessors predecessors, Position position) =>
        predecessors.LastDone < 0 || Contains(position.Ordered, predecessors.LastDone);

    // Versions only increase, so a transaction that reported a lower version than a key already has can never be ordered.
    private bool IsOvertaken(HistoryTransaction transaction, RegisterState[] keys) =>
        transaction.Operations.Any(o => o.ReportedVersion is { } version && !keys[_keyIndexes[o.Key]].CanBeAt(version));

    // Without this check, a write that is ordered too early is retracted only after all orders of its successors have failed.
    private bool LosesValue(HistoryTransaction transaction, Position before, Position after, BigInteger usedUnknown) =>
        transaction.Operations.Any(operation =>
            GetState(before, operation).Value is { } value
            && GetState(after, operation).Value != value
            && _observed.IsLost(operation.Key, value, after.Ordered, usedUnknown)
        );

    // Records a visit to a search position. Returns false if the visit is redundant, because an earlier visit had at least the
    // same unknown-outcome transactions still available.
    private bool TryVisit(Dictionary<Position, List<BigInteger>> visited, Position position, BigInteger usedUnknown)
    {
        if (!visited.TryGetValue(position, out var visits))
            visited.Add(position, visits = []);
        _steps += visits.Count / ComparisonsPerStep;
        if (visits.Exists(earlier => (earlier & usedUnknown) == earlier))
            return false;
        visits.RemoveAll(earlier => (earlier & usedUnknown) == usedUnknown);
        visits.Add(usedUnknown);
        return true;
    }

    // Returns the key states after a transaction, or null if the transaction's recorded responses are impossible in the given
    // states. Returns the input array if nothing changes.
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

    // A search position: the set of completed transactions ordered so far, and the resulting state of each key.
    private readonly record struct Position(BigInteger Ordered, RegisterState[] Keys)
    {
        public bool Equals(Position other) => Ordered == other.Ordered && Keys.AsSpan().SequenceEqual(other.Keys);

        public override int GetHashCode() => Keys.Aggregate(Ordered.GetHashCode(), HashCode.Combine);
    }
}
