// A linearizability checker that tries every order of the operations. It is slow, but simple enough to serve as the reference for
// the real checker, with which it shares only the history types.
//
// Versions are modelled as integers. The store may raise its version at any time, and the search follows every possible version.
// The versions that appear in the history are spaced apart, so that enough unobserved versions fit between any two of them.
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

internal static class BruteForce
{
    // The gap between the integers assigned to consecutive observed versions. It exceeds the number of operations in a history,
    // so that every write can get its own version inside one gap.
    private const int VersionSpacing = 12;

    private readonly record struct RegisterState(string? Value, int Version);

    public static bool IsLinearizable(
        IReadOnlyList<Operation> history,
        bool useVersions,
        Strictness strictness = Strictness.Writes
    )
    {
        Assert.True(history.Count < VersionSpacing);
        var relevant = history
            .Where(o => o.Response.Outcome != Outcome.Refused)
            .Where(o => o.Kind != OperationKind.Get || IsDone(o))
            .ToList();
        var observedVersions = history
            .SelectMany(o => new[] { o.Response.Version, o.ExpectedVersion })
            .OfType<HistoryVersion>()
            .Where(v => v != default)
            .Distinct()
            .Order()
            .ToList();
        var numbers = observedVersions.Select((v, i) => (v, n: (i + 1) * VersionSpacing)).ToDictionary(p => p.v, p => p.n);
        var maxVersion = useVersions ? (observedVersions.Count + 1) * VersionSpacing : 0;
        var search = new Search(relevant, numbers, maxVersion, strictness);
        return search.CanLinearize(0, [new RegisterState(null, 0)]);
    }

    private static bool IsDone(Operation o) => o.Response.Outcome == Outcome.Done;

    private sealed class Search(
        List<Operation> history,
        Dictionary<HistoryVersion, int> numbers,
        int maxVersion,
        Strictness strictness
    )
    {
        public bool CanLinearize(int linearizedMask, HashSet<RegisterState> states)
        {
            if (states.Count == 0)
                return false;
            var remaining = Enumerable.Range(0, history.Count).Where(i => (linearizedMask >> i & 1) == 0).ToList();
            var done = remaining.Where(i => IsDone(history[i])).ToList();
            if (done.Count == 0)
                return true;
            foreach (var i in remaining)
            {
                if (done.Any(d => d != i && history[d].Return < history[i].Call))
                    continue;
                if (history.Where((_, placed) => (linearizedMask >> placed & 1) == 1).Any(o => Settles(o, history[i])))
                    continue;
                if (
                    CanLinearize(
                        linearizedMask | 1 << i,
                        states.SelectMany(WithRaisedVersions).SelectMany(s => NextStates(history[i], s)).ToHashSet()
                    )
                )
                    return true;
            }
            return false;
        }

        private bool Settles(Operation later, Operation write) =>
            IsDone(later)
            && !IsDone(write)
            && write.GivenUpAt < later.Call
            && later.Access != Access.Unsettling
            && strictness >= (later.Kind == OperationKind.Get ? Strictness.WritesAndReads : Strictness.Writes);

        private IEnumerable<RegisterState> WithRaisedVersions(RegisterState s) =>
            Enumerable.Range(s.Version, Math.Max(1, maxVersion - s.Version + 1)).Select(v => s with { Version = v });

        private IEnumerable<RegisterState> NextStates(Operation o, RegisterState s)
        {
            foreach (var (value, wrote) in Outcomes(o, s))
            {
                if (maxVersion == 0)
                    yield return new RegisterState(value, 0);
                else if (!wrote && (GetObservedVersion(o) is not { } seen || seen == s.Version))
                    yield return s with
                    {
                        Value = value,
                    };
                else if (wrote && GetObservedVersion(o) is { } writtenVersion && writtenVersion > s.Version)
                    yield return new RegisterState(value, writtenVersion);
                else if (wrote && GetObservedVersion(o) is null)
                {
                    for (var v = s.Version + 1; v <= maxVersion; v++)
                        yield return new RegisterState(value, v);
                }
            }
        }

        private int? GetObservedVersion(Operation o) =>
            IsDone(o) && o.Response.Version is { } v && v != default ? numbers[v] : null;

        private IEnumerable<(string? Value, bool Wrote)> Outcomes(Operation o, RegisterState s)
        {
            var a = IsDone(o) ? o.Response : new Response();
            var old = s.Value;
            var matchesReturnedValue = !a.ValueKnown || a.Value == old;
            switch (o.Kind)
            {
                case OperationKind.Get:
                    return matchesReturnedValue ? [(old, false)] : [];
                case OperationKind.Put or OperationKind.PutReturningOld:
                    return matchesReturnedValue ? [(o.Value, true)] : [];
                case OperationKind.Delete or OperationKind.DeleteReturningOld:
                    return matchesReturnedValue && (a.Applied is null || a.Applied == (old != null)) ? [(null, old != null)] : [];
                case OperationKind.Increment:
                    if (!long.TryParse(old ?? "0", out var n))
                        return IsDone(o) ? [] : [(old, false)];
                    return a.Number is null || a.Number == n + o.Delta ? [($"{n + o.Delta}", true)] : [];
                default:
                    var conditionHolds = o.Kind == OperationKind.CompareAndSet ? old == o.Expected : VersionMatches(o, s);
                    // When this check does not track versions (maxVersion is 0), a compare-and-set that expects a version may
                    // always fail.
                    var mayFail =
                        !conditionHolds
                        || (o.Kind == OperationKind.CompareAndSetByVersion && maxVersion == 0 && o.ExpectedVersion != null);
                    var canSucceed = conditionHolds && a.Applied != false;
                    var canFail = mayFail && a.Applied != true && matchesReturnedValue;
                    (string?, bool)[] none = [];
                    return [.. canSucceed ? [(o.Value, true)] : none, .. canFail ? [(old, false)] : none];
            }
        }

        private bool VersionMatches(Operation o, RegisterState s) =>
            o.ExpectedVersion is { } e ? maxVersion == 0 || s.Version == numbers[e] : s.Value is null;
    }
}
