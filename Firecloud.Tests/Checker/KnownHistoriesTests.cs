// Tests the linearizability checker on small hand-written histories. The brute-force checker confirms each expected verdict.
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

public class KnownHistoriesTests
{
    private static HistoryVersion V(ulong n) => HistoryVersion.Of(n);

    private static Operation Put(long callTime, long returnTime, string value, ulong version = 0) =>
        Operation.Put(1, "k", value).At(callTime, returnTime, Response.Written(version == 0 ? null : V(version)));

    private static Operation Get(long callTime, long returnTime, string? value, ulong version = 0) =>
        Operation.Get(2, "k").At(callTime, returnTime, Response.Read(value, version == 0 ? null : V(version)));

    private static Operation WithUnknownOutcome(Operation o, long callTime, long returnTime = Operation.Never) =>
        o.At(callTime, returnTime, Response.Unknown);

    private static Operation Add(long callTime, long returnTime, long result) =>
        Operation.Increment(3, "k", 1).At(callTime, returnTime, Response.Incremented(result));

    private static Operation Cas(string? from, string? to) => Operation.CompareAndSet(4, "k", from, to);

    private static Operation CasAt(ulong version, string to) => Operation.CompareAndSetByVersion(4, "k", V(version), to);

    private static readonly Dictionary<string, Operation[]> Linearizable = new()
    {
        ["empty history"] = [],
        ["sequential operations"] = [Put(1, 2, "a"), Get(3, 4, "a"), Put(5, 6, "b"), Get(7, 8, "b")],
        ["a get concurrent with a put returns the old or the new value"] =
        [
            Put(1, 2, "a"),
            Put(3, 8, "b"),
            Get(4, 5, "a"),
            Get(6, 7, "b"),
        ],
        ["a put with an unknown outcome takes effect late"] =
        [
            Put(1, 2, "a"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 3, 4),
            Get(5, 6, "a"),
            Get(9, 10, "b"),
        ],
        ["a put with an unknown outcome never takes effect"] =
        [
            Put(1, 2, "a"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 3),
            Get(5, 6, "a"),
        ],
        ["a refused put has no effect"] = [Put(1, 2, "a"), Operation.Put(1, "k", "b").At(3, 4, Response.Refused), Get(5, 6, "a")],
        ["a get without a result is ignored"] = [Put(1, 2, "a"), WithUnknownOutcome(Operation.Get(1, "k"), 3, 4)],
        ["two increments with unknown outcomes take effect late"] =
        [
            WithUnknownOutcome(Operation.Increment(1, "k", 1), 1),
            WithUnknownOutcome(Operation.Increment(2, "k", 1), 2),
            Add(3, 4, 1),
            Add(5, 6, 4),
        ],
        ["one of two concurrent compare-and-sets succeeds"] =
        [
            Put(1, 2, "a"),
            Cas("a", "b").At(3, 6, Response.Swapped()),
            Cas("a", "c").At(4, 5, Response.NotSwappedWithCurrent("b")),
        ],
        ["a put with an unknown outcome explains a failed condition"] =
        [
            Put(1, 2, "a"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 3),
            Cas("a", "c").At(4, 5, Response.NotSwapped()),
        ],
        ["a retried get-and-put omits the previous value"] =
        [
            Put(1, 2, "a"),
            Operation.PutReturningOld(1, "k", "b").At(3, 4, Response.PreviousValueUnknown()),
            Get(5, 6, "b"),
        ],
        ["previous values determine the order of concurrent writes"] =
        [
            Operation.PutReturningOld(1, "k", "a").At(1, 9, Response.WithPreviousValue("b")),
            Operation.PutReturningOld(2, "k", "b").At(2, 8, Response.WithPreviousValue(null)),
            Operation.DeleteReturningOld(3, "k").At(3, 10, Response.WithPreviousValue("a")),
            Get(11, 12, null),
        ],
        ["a delete reports whether the key existed"] =
        [
            Put(1, 2, "a"),
            Operation.Delete(1, "k").At(3, 4, Response.Deleted(true)),
            Operation.Delete(1, "k").At(5, 6, Response.Deleted(false)),
        ],
        ["the store writes the same value under a new version"] = [Put(1, 2, "a", 1), Get(3, 4, "a", 1), Get(5, 6, "a", 3)],
        ["a version condition fails because the store rewrote the value"] =
        [
            Put(1, 2, "a", 1),
            CasAt(1, "b").At(3, 4, Response.NotSwappedWithCurrent("a", V(2))),
            Get(5, 6, "a", 2),
        ],
        ["a compare-and-set succeeds on the version that a get returned"] =
        [
            Put(1, 2, "a", 1),
            Get(3, 4, "a", 2),
            CasAt(2, "b").At(5, 6, Response.Swapped(V(3))),
            Get(7, 8, "b", 3),
        ],
        ["set if absent, by version"] =
        [
            Operation.CompareAndSetByVersion(1, "k", null, "a").At(1, 2, Response.Swapped(V(1))),
            Get(3, 4, "a", 1),
        ],
        ["versions determine the order of concurrent writes"] = [Put(1, 5, "a", 2), Put(2, 4, "b", 1), Get(6, 7, "a", 2)],
    };

    private static readonly Dictionary<string, Operation[]> NotLinearizable = new()
    {
        ["a stale read"] = [Put(1, 2, "a"), Put(3, 4, "b"), Get(5, 6, "a")],
        ["a lost write"] = [Put(1, 2, "a"), Get(3, 4, null)],
        ["a get returns a value that was never written"] = [Put(1, 2, "a"), Get(3, 4, "z")],
        ["a read from the future"] = [Get(1, 2, "a"), Put(3, 4, "a")],
        ["a get returns the old value after a get returned the new value"] =
        [
            Put(1, 2, "a"),
            Put(3, 20, "b"),
            Get(4, 5, "b"),
            Get(6, 7, "a"),
        ],
        ["a lost update"] =
        [
            Put(1, 2, "1"),
            Cas("1", "2").At(3, 6, Response.Swapped()),
            Cas("1", "3").At(4, 5, Response.Swapped()),
        ],
        ["a retry applied twice"] = [Put(1, 2, "a"), Put(3, 4, "b"), Get(5, 6, "b"), Put(7, 8, "c"), Get(9, 10, "b")],
        ["a compare-and-set reports failure but takes effect"] =
        [
            Put(1, 2, "a"),
            Cas("a", "b").At(3, 4, Response.NotSwapped()),
            Get(5, 6, "b"),
        ],
        ["a compare-and-set reports failure but takes effect later"] =
        [
            Put(1, 2, "a"),
            Put(3, 4, "x"),
            Cas("a", "b").At(5, 6, Response.NotSwappedWithCurrent("x")),
            Put(7, 8, "a"),
            Get(9, 10, "b"),
        ],
        ["a compare-and-set reports success but has no effect"] =
        [
            Put(1, 2, "a"),
            Cas("a", "b").At(3, 4, Response.Swapped()),
            Get(5, 6, "a"),
        ],
        ["a failed compare-and-set returns a wrong current value"] =
        [
            Put(1, 2, "a"),
            Cas("x", "b").At(3, 4, Response.NotSwappedWithCurrent("y")),
        ],
        ["a lost increment"] = [Add(1, 4, 1), Add(2, 3, 1)],
        ["an increment counted twice"] = [Add(1, 2, 1), Add(3, 4, 3)],
        ["an increment with an unknown outcome is applied twice"] =
        [
            WithUnknownOutcome(Operation.Increment(1, "k", 1), 1),
            Add(3, 4, 3),
        ],
        ["a put with an unknown outcome takes effect twice"] =
        [
            Put(1, 2, "a"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 3),
            Get(5, 6, "b"),
            Put(7, 8, "c"),
            Get(9, 10, "c"),
            Get(11, 12, "b"),
        ],
        ["a put with an unknown outcome takes effect and is then undone"] =
        [
            Put(1, 2, "a"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 3),
            Get(5, 6, "b"),
            Get(7, 8, "a"),
        ],
        ["a put with an unknown outcome takes effect before its call"] =
        [
            Put(1, 2, "a"),
            Get(3, 4, "b"),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 5),
        ],
        ["a refused put takes effect"] = [Put(1, 2, "a"), Operation.Put(1, "k", "b").At(3, 4, Response.Refused), Get(5, 6, "b")],
        ["a deleted value reappears"] =
        [
            Put(1, 2, "a"),
            Operation.Delete(1, "k").At(3, 4, Response.Written()),
            Get(5, 6, null),
            Get(7, 8, "a"),
        ],
        ["a wrong old value"] =
        [
            Put(1, 2, "a"),
            Operation.PutReturningOld(1, "k", "b").At(3, 4, Response.WithPreviousValue(null)),
        ],
        ["two deletes both report removing the same value"] =
        [
            Put(1, 2, "a"),
            Operation.Delete(1, "k").At(3, 6, Response.Deleted(true)),
            Operation.Delete(1, "k").At(4, 5, Response.Deleted(true)),
        ],
        ["a get-and-put that omits the previous value is lost"] =
        [
            Put(1, 2, "a"),
            Operation.PutReturningOld(1, "k", "b").At(3, 4, Response.PreviousValueUnknown()),
            Get(5, 6, "a"),
        ],
        ["an increment succeeds on a non-numeric value"] = [Put(1, 2, "a"), Add(3, 4, 1)],
        ["set if absent, by version, succeeds on an existing key"] =
        [
            Put(1, 2, "a"),
            Operation.CompareAndSetByVersion(1, "k", null, "b").At(3, 4, Response.Swapped()),
        ],
    };

    // These histories are linearizable if only values are compared, but their versions reveal a violation.
    private static readonly Dictionary<string, Operation[]> VersionViolations = new()
    {
        ["a get returns the current value with a stale version"] =
        [
            Put(1, 2, "a", 1),
            Put(3, 4, "b", 2),
            Put(5, 6, "a", 3),
            Get(7, 8, "a", 1),
        ],
        ["two writes have the same version"] = [Put(1, 3, "a", 1), Put(2, 4, "b", 1)],
        ["a later write has a lower version"] = [Put(1, 2, "a", 2), Put(3, 4, "b", 1)],
        ["a later get returns a lower version"] = [Put(1, 2, "a", 1), Get(3, 4, "a", 5), Get(6, 7, "a", 4)],
        ["two gets return different values with the same version"] =
        [
            Put(1, 2, "a", 1),
            Get(3, 4, "a", 2),
            WithUnknownOutcome(Operation.Put(1, "k", "b"), 5),
            Get(6, 7, "b", 2),
        ],
        ["a compare-and-set succeeds on a stale version of the same value"] =
        [
            Put(1, 2, "a", 1),
            Put(3, 4, "a", 2),
            CasAt(1, "b").At(5, 6, Response.Swapped(V(3))),
        ],
        ["a failed compare-and-set returns the expected version"] =
        [
            Put(1, 2, "a", 1),
            CasAt(1, "b").At(3, 4, Response.NotSwappedWithCurrent("a", V(1))),
        ],
    };

    public static TheoryData<string> LinearizableNames => [.. Linearizable.Keys];
    public static TheoryData<string> NotLinearizableNames => [.. NotLinearizable.Keys];
    public static TheoryData<string> VersionViolationNames => [.. VersionViolations.Keys];

    [Theory, MemberData(nameof(LinearizableNames))]
    public void Checker_accepts_a_linearizable_history(string name)
    {
        foreach (var options in AllOptions)
            Assert.Equal((Verdict.Ok, options), (Check(Linearizable[name], options), options));
        Assert.True(BruteForce.IsLinearizable(Linearizable[name], useVersions: true));
    }

    [Theory, MemberData(nameof(NotLinearizableNames))]
    public void Checker_rejects_a_non_linearizable_history(string name)
    {
        foreach (var options in AllOptions)
            Assert.Equal((Verdict.Violation, options), (Check(NotLinearizable[name], options), options));
        Assert.False(BruteForce.IsLinearizable(NotLinearizable[name], useVersions: false));
    }

    [Theory, MemberData(nameof(VersionViolationNames))]
    public void Checker_detects_a_version_violation_only_when_it_uses_versions(string name)
    {
        var history = VersionViolations[name];
        Assert.Equal(Verdict.Ok, Check(history, new CheckerOptions { UseVersions = false }));
        Assert.Equal(Verdict.Violation, Check(history, new CheckerOptions { PruneByVersions = false }));
        Assert.Equal(Verdict.Violation, Check(history, new CheckerOptions()));
        Assert.False(BruteForce.IsLinearizable(history, useVersions: true));
    }

    [Fact]
    public void Checker_reports_only_the_key_that_has_the_violation()
    {
        Operation[] history =
        [
            Put(1, 2, "a"),
            Get(3, 4, "a"),
            Operation.Put(1, "other", "b").At(5, 6, Response.Written()),
            Operation.Get(1, "other").At(7, 8, Response.Read("a")),
        ];
        var result = LinearizabilityChecker.Check(history);
        Assert.Equal((Verdict.Violation, "other"), (result.Verdict, result.Key));
        Assert.All(result.Counterexample, o => Assert.Equal("other", o.Key));
    }

    [Fact]
    public void Checker_throws_for_an_operation_that_returns_before_its_call() =>
        Assert.Throws<ArgumentException>(() => LinearizabilityChecker.Check([Put(2, 1, "a")]));

    private static readonly CheckerOptions[] AllOptions =
    [
        new(),
        new() { PruneByVersions = false },
        new() { UseVersions = false },
    ];

    private static Verdict Check(Operation[] history, CheckerOptions options) =>
        LinearizabilityChecker.Check(history, options).Verdict;
}
