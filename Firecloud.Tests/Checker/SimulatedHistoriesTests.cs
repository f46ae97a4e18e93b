// Tests that the linearizability checker accepts correct histories of realistic size quickly and detects every injected bug.
using Firecloud.TestSupport.Checker;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Checker;

public class SimulatedHistoriesTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void Checker_accepts_correct_histories_with_and_without_versions(bool versions, bool fewValues) =>
        CheckCorrectHistories(versions, fewValues, seeds: 3);

    [Theory, Trait("Category", "Soak")]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void Checker_accepts_correct_histories_generated_from_ten_seeds(bool versions, bool fewValues) =>
        CheckCorrectHistories(versions, fewValues, seeds: 10);

    private static void CheckCorrectHistories(bool versions, bool fewValues, int seeds)
    {
        for (var seed = 1; seed <= seeds; seed++)
        {
            var options = new SimulationOptions(seed) { Versions = versions, FewValues = fewValues };
            var history = new RegisterSimulation(options).Run();
            Assert.Equal(2000, history.Count);
            Assert.InRange(history.Count(o => o.Response.Outcome == Outcome.Unknown), 10, 100);
            foreach (var checkerOptions in AllOptions)
            {
                var result = LinearizabilityChecker.Check(history, checkerOptions);
                Assert.True(result.IsOk, $"seed {seed}, {checkerOptions}\n{result}");
                // An efficient search tries each operation only a few times, whereas a search with poor pruning takes millions of
                // steps.
                Assert.InRange(result.Steps, history.Count, 20 * history.Count);
            }
        }
    }

    [Fact, Trait("Category", "Extended")]
    public void Checker_accepts_thousands_of_operations_on_one_key()
    {
        var simulation = new RegisterSimulation(
            new SimulationOptions(7)
            {
                Operations = 5000,
                Keys = 1,
                Clients = 12,
            }
        );
        var history = simulation.Run();
        var result = LinearizabilityChecker.Check(history);
        output.WriteLine(result.Text);
        Assert.True(result.IsOk, result.Text);
    }

    public static TheoryData<InjectedBug> Bugs => [.. Enum.GetValues<InjectedBug>().Except([InjectedBug.None])];

    [Theory, MemberData(nameof(Bugs))]
    [Trait("Category", "Extended")]
    public void Checker_detects_an_injected_bug_and_returns_a_short_counterexample(InjectedBug bug)
    {
        var sizes = new List<int>();
        for (var seed = 1; seed <= 5; seed++)
        {
            var needsVersions = bug is InjectedBug.VersionReused or InjectedBug.OldVersion;
            // These bugs can occur only in rare situations, so they need a higher injection rate.
            var rare =
                bug
                is InjectedBug.UnknownWriteAppliedTwice
                    or InjectedBug.SettledWriteApplied
                    or InjectedBug.RefusedWriteApplied
                    or InjectedBug.NonMonotonicRead;
            var needsContention = bug is InjectedBug.NonMonotonicRead or InjectedBug.SettledWriteApplied;
            var simulation = new RegisterSimulation(
                new SimulationOptions(seed)
                {
                    Bug = bug,
                    BugRate = rare ? 1 : 0.05,
                    UnknownRate =
                        bug == InjectedBug.SettledWriteApplied ? 0.2
                        : rare ? 0.05
                        : 0.02,
                    Keys = needsContention ? 2 : 10,
                    Clients =
                        bug == InjectedBug.SettledWriteApplied ? 2
                        : needsContention ? 8
                        : 16,
                    Versions = needsVersions || seed % 2 == 0,
                }
            );
            var history = simulation.Run();
            Assert.True(simulation.InjectedBugCount > 0, $"Seed {seed} injected no bug.");
            var result = LinearizabilityChecker.Check(history);
            Assert.True(
                result.Verdict == Verdict.Violation,
                $"{bug} was injected {simulation.InjectedBugCount} times with seed {seed}, but the result is: {result}"
            );
            Assert.Equal(Verdict.Violation, LinearizabilityChecker.Check(result.Counterexample).Verdict);
            Assert.True(result.Counterexample.Count < history.Count(o => o.Key == result.Key), result.Text);
            sizes.Add(result.Counterexample.Count);
            if (seed == 1)
                output.WriteLine(result.Text);
        }
        output.WriteLine($"{bug}: counterexamples of {string.Join(", ", sizes.Order())} operations");
        // Only the median counterexample size is checked, because some counterexamples are long. For example, if a read finds no
        // value, every delete before the read could explain it.
        Assert.True(sizes.Order().ElementAt(2) <= 30, $"{bug}: {string.Join(", ", sizes)}");
    }

    [Fact]
    public void Checker_misses_version_bugs_when_version_checking_is_disabled()
    {
        foreach (var bug in new[] { InjectedBug.VersionReused, InjectedBug.OldVersion })
        {
            var history = new RegisterSimulation(
                new SimulationOptions(3)
                {
                    Bug = bug,
                    Versions = true,
                    UnknownRate = 0,
                }
            ).Run();
            Assert.Equal(Verdict.Violation, LinearizabilityChecker.Check(history).Verdict);
            Assert.Equal(Verdict.Ok, LinearizabilityChecker.Check(history, new CheckerOptions { UseVersions = false }).Verdict);
        }
    }

    private static readonly CheckerOptions[] AllOptions =
    [
        new(),
        new() { PruneByVersions = false },
        new() { UseVersions = false },
    ];
}
