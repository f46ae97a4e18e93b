// Tests the strict serializability checker with known anomalies, and compares it with the single-key checker.
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.Tests.Checker;

public sealed class SerializabilityCheckerTests
{
    private static readonly Dictionary<string, HistoryTransaction[]> Anomalies = new()
    {
        ["lost update"] = [Done(1, 4, Read("a", null), Write("a", "1")), Done(2, 3, Read("a", null), Write("a", "2"))],
        ["write skew"] = [Done(1, 4, Read("a", null), Write("b", "1")), Done(2, 3, Read("b", null), Write("a", "2"))],
        ["fractured read"] = [Done(1, 4, Write("a", "1"), Write("b", "1")), Done(2, 3, Read("a", "1"), Read("b", null))],
        ["fractured gets"] =
        [
            Done(1, 9, Write("a", "1"), Write("b", "1")),
            Done(2, 3, Read("a", "1")),
            Done(4, 5, Read("b", null)),
        ],
        ["stale read"] = [Done(1, 2, Write("a", "1"), Write("b", "1")), Done(3, 4, Read("a", null), Read("b", null))],
        ["long fork"] =
        [
            Done(1, 9, Write("a", "1")),
            Done(1, 9, Write("b", "1")),
            Done(1, 9, Read("a", "1"), Read("b", null)),
            Done(1, 9, Read("a", null), Read("b", "1")),
        ],
        ["refused but applied"] = [new([Write("a", "1")], Outcome.Refused, 1, 2), Done(3, 4, Read("a", "1"))],
        ["unknown and half applied"] =
        [
            Unknown(1, Write("a", "1"), Write("b", "1")),
            Done(3, 4, Read("a", "1"), Read("b", null)),
        ],
        ["unknown and applied before its call"] = [Done(1, 2, Read("a", "1")), Unknown(3, Write("a", "1"))],
        ["unknown and applied despite its read"] = [Unknown(1, Read("b", "7"), Write("a", "1")), Done(3, 4, Read("a", "1"))],
        ["unknown and applied twice"] =
        [
            Unknown(1, Write("a", "1")),
            Done(2, 3, Read("a", "1"), Write("a", "2")),
            Done(4, 5, Read("a", "1")),
        ],
    };

    private static readonly Dictionary<string, HistoryTransaction[]> ValidHistories = new()
    {
        ["empty"] = [],
        ["ordered against the calls"] =
        [
            Done(1, 4, Read("a", "2"), Write("b", "1")),
            Done(2, 3, Read("b", null), Write("a", "2")),
        ],
        ["reads its own write"] = [Done(1, 2, Write("a", "1"), Read("a", "1"))],
        ["refused"] = [new([Write("a", "1")], Outcome.Refused, 1, 2), Done(3, 4, Read("a", null))],
        ["unknown and never applied"] = [Unknown(1, Read("b", "7"), Write("a", "1")), Done(3, 4, Read("a", null))],
        ["unknown and applied late"] =
        [
            Unknown(1, Write("a", "1"), Write("b", "1")),
            Done(3, 4, Read("a", null)),
            Done(5, 6, Read("a", "1"), Read("b", "1")),
        ],
        ["depends on an unknown put"] =
        [
            Unknown(1, Read("a", "1"), Write("b", "2")),
            HistoryTransaction.Of(Operation.Put(0, "a", "1") with { Call = 2 }),
            Done(3, 4, Read("b", "2")),
        ],
        ["unknown put restores a value that an unknown transaction overwrote"] =
        [
            Done(1, 2, Write("b", "1")),
            Unknown(3, Write("a", "1"), Write("b", "2")),
            Unknown(3, Write("b", "1")),
            Done(4, 5, Read("a", "1"), Read("b", "1")),
        ],
        ["pipeline with another client in between"] =
        [
            .. Pipeline(0, Done(1, 9, Write("a", "1")), Done(1, 9, Read("a", "2"))),
            Done(2, 3, Read("a", "1"), Write("a", "2")),
        ],
        ["unknown and skipped in a pipeline"] = Pipeline(0, Unknown(1, Write("a", "1")), Done(1, 2, Read("a", null))),
        ["unknown and applied before a read of another key"] =
        [
            .. Pipeline(0, Unknown(1, Write("a", "1")), Done(1, 2, Read("b", null))),
            Done(3, 4, Read("a", "1")),
        ],
        ["unknown and applied after a reconnect"] =
        [
            .. Pipeline(0, Unknown(1, Write("a", "1"))),
            .. Pipeline(1, Done(3, 4, Read("a", null)), Done(3, 4, Read("a", "1"))),
        ],
    };

    // Each of these histories is valid if the connections are ignored.
    private static readonly Dictionary<string, HistoryTransaction[]> ProgramOrderAnomalies = new()
    {
        ["read overtakes a write"] = Pipeline(0, Done(1, 9, Write("a", "1")), Done(1, 9, Read("a", null))),
        ["write overtakes a read"] = Pipeline(0, Done(1, 9, Read("a", "1")), Done(1, 9, Write("a", "1"))),
        ["writes to different keys are reordered"] =
        [
            .. Pipeline(0, Done(1, 9, Write("data", "1")), Done(1, 9, Write("flag", "1"))),
            Done(2, 3, Read("flag", "1"), Read("data", null)),
        ],
        ["reads of different keys are reordered"] =
        [
            Done(1, 9, Write("a", "1"), Write("b", "1")),
            .. Pipeline(0, Done(2, 8, Read("a", "1")), Done(2, 8, Read("b", null))),
        ],
        ["both reads miss the other write"] =
        [
            .. Pipeline(0, Done(1, 9, Write("a", "1")), Done(1, 9, Read("b", null))),
            .. Pipeline(1, Done(1, 9, Write("b", "1")), Done(1, 9, Read("a", null))),
        ],
        ["reordered across a refused write"] = Pipeline(
            0,
            Done(1, 9, Write("a", "1")),
            new([Write("b", "1")], Outcome.Refused, 1, 9),
            Done(1, 9, Read("a", null))
        ),
        ["unknown and applied after a later read"] =
        [
            .. Pipeline(0, Unknown(1, Write("a", "1")), Done(1, 2, Read("a", null))),
            Done(3, 4, Read("a", "1")),
        ],
        ["unknown and applied after a later unknown write"] =
        [
            .. Pipeline(0, Unknown(1, Write("a", "1")), Unknown(1, Write("b", "1"))),
            Done(2, 3, Read("a", null), Read("b", "1")),
            Done(4, 5, Read("a", "1")),
        ],
        ["unknown and applied before an earlier write"] =
        [
            .. Pipeline(0, Done(1, 9, Write("a", "1")), Unknown(1, Write("b", "1"))),
            Done(2, 3, Read("a", null), Read("b", "1")),
        ],
    };

    public static TheoryData<string> ProgramOrderAnomalyNames => [.. ProgramOrderAnomalies.Keys];

    public static TheoryData<string> AnomalyNames => [.. Anomalies.Keys];

    public static TheoryData<string> ValidNames => [.. ValidHistories.Keys];

    [Theory, MemberData(nameof(AnomalyNames))]
    public void Checker_reports_a_violation_when_the_history_has_an_anomaly(string name) =>
        Assert.Equal(Verdict.Violation, SerializabilityChecker.Check(Anomalies[name]).Verdict);

    [Theory, MemberData(nameof(ValidNames))]
    public void Checker_accepts_a_history_when_a_serial_order_exists(string name) =>
        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(ValidHistories[name]).Verdict);

    [Theory, MemberData(nameof(ProgramOrderAnomalyNames))]
    public void Checker_reports_a_violation_when_only_program_order_is_broken(string name)
    {
        var history = ProgramOrderAnomalies[name];
        Assert.Equal(Verdict.Violation, SerializabilityChecker.Check(history).Verdict);
        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(history.Select(t => t with { Connection = null })).Verdict);
    }

    [Fact]
    public void Checker_rejects_a_history_when_a_connection_repeats_a_sequence_position() =>
        Assert.Throws<ArgumentException>(() =>
            SerializabilityChecker.Check([Done(1, 2, Write("a", "1")).SentOn(0, 0), Done(3, 4, Write("a", "2")).SentOn(0, 0)])
        );

    [Fact]
    public void Checker_agrees_with_an_exhaustive_search_when_transactions_are_pipelined()
    {
        var (random, valid) = (new Random(1), 0);
        for (var i = 0; i < 3000; i++)
        {
            var calls = Enumerable.Range(0, 7).Select(_ => random.Next(10)).Order();
            var history = calls.Select((call, n) => CreateRandomTransaction(random, call).SentOn(random.Next(3), n)).ToList();
            var expected = HasSerialOrder([], history) ? Verdict.Ok : Verdict.Violation;
            Assert.Equal(expected, SerializabilityChecker.Check(history).Verdict);
            valid += expected == Verdict.Ok ? 1 : 0;
        }
        Assert.InRange(valid, 300, 2700);
    }

    [Fact]
    public void Checker_is_undecided_when_it_reaches_its_step_limit() =>
        Assert.Equal(Verdict.Undecided, SerializabilityChecker.Check(Anomalies["long fork"], maxSteps: 1).Verdict);

    [Fact]
    public void Checker_retracts_an_early_write_without_trying_all_orders_of_the_later_ones()
    {
        var others = Enumerable.Range(1, 30).Select(i => Done(2, 4, Write("a", $"{i}")));
        HistoryTransaction[] history = [Done(1, 3, Write("a", "last")), .. others, Done(5, 6, Read("a", "last"))];

        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(history, maxSteps: 10_000).Verdict);
    }

    [Fact]
    public void Checker_finds_a_violation_without_trying_all_subsets_of_the_unknown_writes()
    {
        var unknown = Enumerable.Range(1, 60).Select(i => Unknown(1, Write(i % 2 == 0 ? "a" : "b", $"{i}")));
        HistoryTransaction[] history = [.. unknown, Done(3, 4, Write("a", "x")), Done(5, 6, Read("a", null))];

        Assert.Equal(Verdict.Violation, SerializabilityChecker.Check(history, maxSteps: 100_000).Verdict);
    }

    [Fact]
    public void Checker_does_not_permute_identical_increments_whose_outcome_is_unknown()
    {
        var unknown = Enumerable.Range(0, 30).Select(_ => UnknownIncrement("a", 1));
        HistoryTransaction[] history = [.. unknown, Done(3, 4, Read("a", "20"))];

        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(history, maxSteps: 10_000).Verdict);
    }

    [Fact]
    public void Checker_ignores_the_unknown_increments_of_a_key_that_already_has_the_value_that_was_read()
    {
        var unknown = Enumerable.Range(1, 30).Select(delta => UnknownIncrement(delta <= 6 ? "a" : "b", delta));
        HistoryTransaction[] history = [.. unknown, Done(3, 4, Read("a", "21"), Read("b", null))];

        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(history, maxSteps: 10_000).Verdict);
    }

    [Fact]
    public void Checker_agrees_with_the_linearizability_checker_when_every_transaction_has_one_operation()
    {
        var (random, valid) = (new Random(1), 0);
        for (var i = 0; i < 2000; i++)
        {
            var history = Enumerable.Range(0, 7).Select(_ => CreateRandomOperation(random)).ToList();
            var expected = LinearizabilityChecker.Check(history, new CheckerOptions { Shrink = false }).Verdict;
            Assert.Equal(expected, SerializabilityChecker.Check(history.Select(HistoryTransaction.Of)).Verdict);
            valid += expected == Verdict.Ok ? 1 : 0;
        }
        Assert.InRange(valid, 200, 1800);
    }

    private static HistoryTransaction CreateRandomTransaction(Random random, int call)
    {
        var (key, value) = ($"{random.Next(2)}", $"{random.Next(2)}");
        return random.Next(4) switch
        {
            0 => Done(call, call + random.Next(10), Read(key, random.Next(2) == 0 ? null : value)),
            1 => Done(call, call + random.Next(10), Write(key, value)),
            2 => Unknown(call, Write("0", value), Write("1", $"{random.Next(2)}")),
            _ => Unknown(call, Write(key, value)),
        };
    }

    // The definition of a valid order for single reads and writes, without the optimizations of the checker.
    private static bool HasSerialOrder(List<HistoryTransaction> order, List<HistoryTransaction> remaining)
    {
        static bool Precedes(HistoryTransaction a, HistoryTransaction b) =>
            (a.Outcome == Outcome.Done && a.Return < b.Call) || (a.Connection == b.Connection && a.Sequence < b.Sequence);

        bool SeesLastWrite(Operation o) =>
            o.Kind == OperationKind.Put
            || o.Response.Value
                == order.SelectMany(t => t.Operations).LastOrDefault(w => w.Kind == OperationKind.Put && w.Key == o.Key)?.Value;

        return remaining.TrueForAll(t => t.Outcome == Outcome.Unknown)
            || remaining.Exists(next =>
                !order.Exists(earlier => Precedes(next, earlier))
                && SeesLastWrite(next.Operations[0])
                && HasSerialOrder([.. order, next], [.. remaining.Where(t => t != next)])
            );
    }

    private static HistoryTransaction[] Pipeline(int connection, params HistoryTransaction[] transactions) =>
        [.. transactions.Select((transaction, sequence) => transaction.SentOn(connection, sequence))];

    private static Operation CreateRandomOperation(Random random)
    {
        var (key, value, call) = ($"{random.Next(2)}", $"{random.Next(2)}", random.Next(20));
        var operation = random.Next(4) switch
        {
            0 => Read(key, random.Next(2) == 0 ? null : value),
            1 => Operation.CompareAndSet(0, key, value, null).At(0, 0, Response.Swapped()),
            _ => Write(key, value),
        };
        var version = random.Next(2) == 0 ? HistoryVersion.Of((ulong)(1 + call / 4)) : default(HistoryVersion?);
        var response = random.Next(4) == 0 ? Response.Unknown : operation.Response with { Version = version };
        return operation.At(call, call + random.Next(10), response);
    }

    private static Operation Read(string key, string? value) => Operation.Get(0, key).At(0, 0, Response.Read(value));

    private static Operation Write(string key, string value) => Operation.Put(0, key, value).At(0, 0, Response.Written());

    private static HistoryTransaction UnknownIncrement(string key, long delta) => Unknown(1, Operation.Increment(0, key, delta));

    private static HistoryTransaction Done(long call, long @return, params Operation[] operations) =>
        new(operations, Outcome.Done, call, @return);

    private static HistoryTransaction Unknown(long call, params Operation[] operations) =>
        new(operations, Outcome.Unknown, call, Operation.Never);
}
