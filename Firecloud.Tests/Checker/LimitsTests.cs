// Tests the linearizability checker's step and time limits, and its ability to check histories with many unknown outcomes.
using Firecloud.TestSupport.Checker;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Checker;

public class LimitsTests(ITestOutputHelper output)
{
    [Fact]
    public void Checker_returns_Undecided_when_it_reaches_the_search_step_limit()
    {
        var history = new RegisterSimulation(new SimulationOptions(1) { Operations = 300, Keys = 1 }).Run();
        var result = LinearizabilityChecker.Check(history, new CheckerOptions { MaxSteps = 100 });
        Assert.Equal(Verdict.Undecided, result.Verdict);
        Assert.False(result.IsOk);
        Assert.InRange(result.Steps, 100, 1000);
        Assert.Contains($"{history.Count(LinearizabilityChecker.IsRelevant)} operations", result.Text, StringComparison.Ordinal);
        Assert.Contains("key k0", result.Text, StringComparison.Ordinal);
    }

    [Fact]
    public void Checker_returns_Undecided_when_it_reaches_the_time_limit()
    {
        var result = LinearizabilityChecker.Check(
            CreateExpensiveHistory(),
            new CheckerOptions { MaxTime = TimeSpan.FromMilliseconds(50) }
        );
        Assert.Equal(Verdict.Undecided, result.Verdict);
    }

    [Fact]
    public void Checker_reports_a_violation_on_one_key_even_if_another_key_is_undecided()
    {
        var invalidRead = Operation.Get(1, "other").At(1, 2, Response.Read("never written"));
        var result = LinearizabilityChecker.Check(
            [.. CreateExpensiveHistory(), invalidRead],
            new CheckerOptions { MaxSteps = 10_000 }
        );
        Assert.Equal((Verdict.Violation, "other"), (result.Verdict, result.Key));
    }

    [Theory]
    [InlineData(false, 0.1)]
    [InlineData(false, 0.3)]
    [InlineData(true, 0.5)]
    [Trait("Category", "Extended")]
    public void Checker_accepts_a_history_with_hundreds_of_unknown_outcomes_on_one_key(bool versions, double unknownRate)
    {
        for (var seed = 1; seed <= 5; seed++)
        {
            var history = new RegisterSimulation(
                new SimulationOptions(seed)
                {
                    Operations = 1000,
                    Keys = 1,
                    Clients = 6,
                    UnknownRate = unknownRate,
                    Versions = versions,
                }
            ).Run();
            var unknownWrites = history.Count(o => o.Response.Outcome == Outcome.Unknown && o.Kind != OperationKind.Get);
            var result = LinearizabilityChecker.Check(history);
            output.WriteLine($"seed {seed}: {unknownWrites} writes with an unknown outcome; {result}");
            Assert.True(result.IsOk, $"seed {seed}: {result}");
        }
    }

    /// <summary>
    /// Creates a history that is expensive to check. It has 40 increments with unknown outcomes, each by a different power of
    /// two. A final get returns a value that no subset of the increments can produce.
    /// </summary>
    private static List<Operation> CreateExpensiveHistory()
    {
        var history = new List<Operation>();
        for (var i = 0; i < 40; i++)
        {
            history.Add(Operation.Increment(i, "k", 2L << i).At(i + 1, Operation.Never, Response.Unknown));
        }
        history.Add(Operation.Get(99, "k").At(100, 101, Response.Read("1")));
        return history;
    }
}
