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
    };

    public static TheoryData<string> AnomalyNames => [.. Anomalies.Keys];

    public static TheoryData<string> ValidNames => [.. ValidHistories.Keys];

    [Theory, MemberData(nameof(AnomalyNames))]
    public void Checker_reports_a_violation_when_the_history_has_an_anomaly(string name) =>
        Assert.Equal(Verdict.Violation, SerializabilityChecker.Check(Anomalies[name]).Verdict);

    [Theory, MemberData(nameof(ValidNames))]
    public void Checker_accepts_a_history_when_a_serial_order_exists(string name) =>
        Assert.Equal(Verdict.Ok, SerializabilityChecker.Check(ValidHistories[name]).Verdict);

    [Fact]
    public void Checker_is_undecided_when_it_reaches_its_step_limit() =>
        Assert.Equal(Verdict.Undecided, SerializabilityChecker.Check(Anomalies["long fork"], maxSteps: 1).Verdict);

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

    private static HistoryTransaction Done(long call, long @return, params Operation[] operations) =>
        new(operations, Outcome.Done, call, @return);

    private static HistoryTransaction Unknown(long call, params Operation[] operations) =>
        new(operations, Outcome.Unknown, call, call + 1);
}
