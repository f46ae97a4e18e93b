using Firecloud.Simulator.ModelChecker;
using Firecloud.Simulator.ModelChecker.CommitLog;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class LogModelTests
{
    public static TheoryData<string> Mutants => [.. Enum.GetNames<LogMutant>()[1..(int)LogMutant.SealWithoutPause]];

    public static TheoryData<string> MoveMutants => [.. Enum.GetNames<LogMutant>()[(int)LogMutant.SealWithoutPause..]];

    [Fact, Trait("Category", "Extended")]
    public void ModelChecker_finds_no_violation_in_the_commit_log() => AssertOutcome(SearchOutcome.Exhausted, 3, LogMutant.None);

    [Fact, Trait("Category", "Soak")]
    public void ModelChecker_finds_no_violation_in_the_commit_log_with_four_ballots() =>
        AssertOutcome(SearchOutcome.Exhausted, 4, LogMutant.None);

    [Theory, MemberData(nameof(Mutants)), Trait("Category", "Extended")]
    public void ModelChecker_finds_a_violation_when_a_rule_of_the_commit_log_is_disabled(string mutant) =>
        AssertOutcome(SearchOutcome.Violation, 3, Enum.Parse<LogMutant>(mutant));

    [Fact, Trait("Category", "Extended")]
    public void ModelChecker_finds_no_violation_when_a_logged_key_moves() =>
        AssertOutcome(SearchOutcome.Exhausted, 3, LogMutant.None, hasMove: true);

    [Theory, MemberData(nameof(MoveMutants)), Trait("Category", "Extended")]
    public void ModelChecker_finds_a_violation_when_a_rule_of_the_pause_is_disabled(string mutant) =>
        AssertOutcome(SearchOutcome.Violation, 2, Enum.Parse<LogMutant>(mutant), hasMove: true);

    private static void AssertOutcome(SearchOutcome expected, int maxBallot, LogMutant mutant, bool hasMove = false)
    {
        var search = new StateSpaceSearch(new LogStateSpace(maxBallot, mutant, hasMove), new SearchLimits { Threads = 1 });
        var result = search.Run();
        Assert.True(
            result.Outcome == expected,
            $"{result}{Environment.NewLine}{string.Join(Environment.NewLine, search.Trace())}"
        );
    }
}
