// Tests the strict mode of both checkers, with known histories and against exhaustive searches.
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

public sealed class StrictnessTests
{
    private static readonly Strictness[] Levels = Enum.GetValues<Strictness>();

    // Each history is paired with the lowest level that rejects it, or with null if it is valid at every level.
    private static readonly Dictionary<string, (Strictness? RejectedFrom, Operation[] History)> Histories = new()
    {
        ["an abandoned put overwrites a newer one"] = (
            Strictness.Writes,
            [Abandoned("running"), Put(3, "done"), Get(5, "running")]
        ),
        ["a put appears after a delete that found no key"] = (
            Strictness.Writes,
            [Abandoned("session"), Operation.Delete(2, "k").At(3, 4, Response.Deleted(existed: false)), Get(5, "session")]
        ),
        ["a lock is held after a renewal found it free"] = (
            Strictness.Writes,
            [Operation.CompareAndSet(1, "k", null, "holder").At(1, 2, Response.Unknown), FailedRenewal(3), Get(5, "holder")]
        ),
        ["a put appears after a read that found no key"] = (
            Strictness.WritesAndReads,
            [Abandoned("a"), Get(3, null), Get(5, "a")]
        ),
        ["a put appears after a read that settles nothing"] = (
            null,
            [Abandoned("a"), Get(3, null) with { Access = Access.Unsettling }, Get(5, "a")]
        ),
        ["a put precedes a failed condition that does not reveal it"] = (null, [Abandoned("a"), FailedRenewal(3), Get(5, "a")]),
        ["a put follows a write that started before it was given up"] = (
            null,
            [Abandoned("a") with { GivenUpAt = 4 }, Put(3, "b"), Get(5, "a")]
        ),
        ["a put that stayed in the network follows any write"] = (
            null,
            [Abandoned("a") with { GivenUpAt = Operation.Never }, Put(3, "b"), Get(5, "b"), Get(7, "a")]
        ),
        ["a put follows a write with an unknown outcome"] = (
            null,
            [Abandoned("a"), Put(3, "b") with { Response = Response.Unknown }, Get(3, "b") with { Call = 1 }, Get(5, "a")]
        ),
        ["of two equal puts, the one that was given up first takes effect first"] = (
            null,
            [Abandoned("a") with { Call = 0, GivenUpAt = 6 }, Abandoned("a"), Get(3, "a"), Put(5, "b"), Get(7, "a")]
        ),
    };

    public static TheoryData<string> Names => [.. Histories.Keys];

    [Theory, MemberData(nameof(Names))]
    public void Checkers_reject_a_late_write_from_the_level_that_settles_it(string name)
    {
        var (rejectedFrom, history) = Histories[name];
        foreach (var level in Levels)
        {
            var isValid = rejectedFrom is null || level < rejectedFrom;
            Assert.Equal(isValid, BruteForce.IsLinearizable(history, useVersions: true, level));
            AssertVerdicts(isValid, history, level);
        }
    }

    [Fact]
    public void Checkers_let_writes_settle_by_default()
    {
        Operation[] history = [Abandoned("a"), Put(3, "b"), Get(5, "a")];

        Assert.Contains("(given up at 2)", LinearizabilityChecker.Check(history).Text, StringComparison.Ordinal);
        Assert.Equal(Verdict.Violation, SerializabilityChecker.Check(history.Select(HistoryTransaction.Of)).Verdict);
    }

    [Theory]
    [InlineData("written", Verdict.Violation)]
    [InlineData("read", Verdict.Ok)]
    [InlineData("other", Verdict.Ok)]
    public void Write_settles_a_whole_transaction_only_through_a_key_that_the_transaction_writes(string key, Verdict expected)
    {
        Operation[] steps = [Get(0, null) with { Key = "read" }, Put(0, "a") with { Key = "written" }, Put(0, "a")];
        var delete = Operation.Delete(2, key).At(3, 4, Response.Deleted(existed: false));
        Operation[] later = [delete, Get(5, null), Get(7, "a")];

        var result = SerializabilityChecker.Check([new(steps, Outcome.Unknown, 1, 2), .. later.Select(HistoryTransaction.Of)]);

        Assert.Equal(expected, result.Verdict);
    }

    [Fact, Trait("Category", "Extended")]
    public void Checkers_agree_with_brute_force_when_many_writes_are_given_up()
    {
        var random = new Random(1);
        var validCounts = new int[Levels.Length];
        for (var i = 0; i < 3000; i++)
        {
            Operation[] history = [.. Enumerable.Range(0, 7).Select(index => CreateRandomOperation(random, index, "k"))];
            foreach (var level in Levels)
            {
                var isValid = BruteForce.IsLinearizable(history, useVersions: false, level);
                AssertVerdicts(isValid, history, level);
                validCounts[(int)level] += isValid ? 1 : 0;
            }
        }
        AssertLevelsDiffer(validCounts);
    }

    [Fact, Trait("Category", "Extended")]
    public void Serializability_checker_agrees_with_an_exhaustive_search_when_transactions_are_given_up()
    {
        var random = new Random(1);
        var validCounts = new int[Levels.Length];
        for (var i = 0; i < 6000; i++)
        {
            var history = Enumerable.Range(0, 7).Select(index => CreateRandomTransaction(random, index)).ToList();
            foreach (var level in Levels)
            {
                var isValid = HasSerialOrder([], history, level);
                var result = SerializabilityChecker.Check(history, strictness: level);
                Assert.True(isValid == result.IsOk, $"{level}: {result}\n{string.Join('\n', history)}");
                validCounts[(int)level] += isValid ? 1 : 0;
            }
        }
        AssertLevelsDiffer(validCounts);
    }

    private static void AssertLevelsDiffer(int[] validCounts) =>
        Assert.True(
            validCounts[0] > validCounts[1] + 10 && validCounts[1] > validCounts[2] + 10 && validCounts[2] > 100,
            $"The sample does not separate the levels: {string.Join(", ", validCounts)} histories are valid."
        );

    private static void AssertVerdicts(bool isValid, Operation[] history, Strictness level)
    {
        var single = LinearizabilityChecker.Check(history, new CheckerOptions { Strictness = level });
        var serial = SerializabilityChecker.Check(history.Select(HistoryTransaction.Of), strictness: level);
        if (single.IsOk != isValid || serial.IsOk != isValid)
            Assert.Fail($"{level}: {single}\n{serial}\n{string.Join<Operation>('\n', history)}");
        if (!isValid)
            Assert.True(CanBeCounterexample(single.Counterexample, level), single.Text);
    }

    private static bool CanBeCounterexample(IReadOnlyList<Operation> operations, Strictness level) =>
        !BruteForce.IsLinearizable(operations, useVersions: false, level);

    // The definition of a valid order, without the optimizations of the checker.
    private static bool HasSerialOrder(List<HistoryTransaction> order, List<HistoryTransaction> remaining, Strictness level) =>
        remaining.TrueForAll(t => t.Outcome == Outcome.Unknown)
        || remaining.Exists(next =>
            !remaining.Exists(t => t.Outcome == Outcome.Done && t.Return < next.Call)
            && !order.Exists(earlier => Settles(earlier, next, level))
            && ExplainsResponses([.. order, next])
            && HasSerialOrder([.. order, next], [.. remaining.Where(t => !ReferenceEquals(t, next))], level)
        );

    private static bool Settles(HistoryTransaction done, HistoryTransaction unknown, Strictness level) =>
        (done.Outcome, unknown.Outcome) == (Outcome.Done, Outcome.Unknown)
        && unknown.GivenUpAt < done.Call
        && done.Operations.Where(o => level >= (o.Kind == OperationKind.Get ? Strictness.WritesAndReads : Strictness.Writes))
            .Any(o => unknown.Operations.Any(write => write.Key == o.Key));

    private static bool ExplainsResponses(List<HistoryTransaction> order)
    {
        var model = new RegisterModel(useVersions: false);
        var states = new Dictionary<string, RegisterState>();
        foreach (var operation in order.SelectMany(t => t.Operations))
        {
            if (!model.TryStep(operation, states.GetValueOrDefault(operation.Key), out var next))
                return false;
            states[operation.Key] = next;
        }
        return true;
    }

    private static HistoryTransaction CreateRandomTransaction(Random random, int index)
    {
        var first = CreateRandomOperation(random, index, $"{random.Next(2)}");
        var transaction = HistoryTransaction.Of(first);
        if (first.IsCertain || random.Next(2) == 0)
            return transaction;
        return transaction with { Operations = [first, first with { Key = first.Key == "0" ? "1" : "0" }] };
    }

    // Early operations tend to have an unknown outcome, so that the later ones can settle and observe them.
    private static Operation CreateRandomOperation(Random random, int index, string key)
    {
        var call = 3 * index + random.Next(3);
        var @return = call + random.Next(5);
        var value = $"{1 + random.Next(2)}";
        var found = random.Next(3) == 0 ? null : value;
        if (random.Next(7) > index)
        {
            var write = random.Next(6) switch
            {
                0 => Operation.Delete(index, key),
                1 => Operation.Increment(index, key, 1),
                2 => Operation.CompareAndSet(index, key, null, value),
                _ => Operation.Put(index, key, value),
            };
            return write.At(call, @return, Response.Unknown) with { GivenUpAt = @return + (random.Next(4) == 0 ? 9 : 0) };
        }
        return random.Next(8) switch
        {
            0 => Operation.Put(index, key, value).At(call, @return, Response.Written()),
            1 => Operation.Delete(index, key).At(call, @return, Response.Deleted(existed: random.Next(2) == 0)),
            2 => Operation.CompareAndSet(index, key, found, "3").At(call, @return, Response.NotSwapped()),
            _ => Operation.Get(index, key).At(call, @return, Response.Read(found)),
        };
    }

    private static Operation Abandoned(string value) => Operation.Put(1, "k", value).At(1, 2, Response.Unknown);

    private static Operation Put(long call, string value) => Operation.Put(2, "k", value).At(call, call + 1, Response.Written());

    private static Operation Get(long call, string? value) => Operation.Get(3, "k").At(call, call + 1, Response.Read(value));

    private static Operation FailedRenewal(long call) =>
        Operation.CompareAndSet(2, "k", "holder", "holder").At(call, call + 1, Response.NotSwapped());
}
