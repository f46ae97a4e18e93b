using Firecloud.Simulator.ModelChecker;
using Firecloud.Simulator.ModelChecker.HandOver;
using Xunit;

namespace Firecloud.Tests.Simulator;

/// <summary>
/// Tests that the model checker finds no violation in the shard move protocol, and finds one in each deliberately broken variant
/// (mutant).
/// </summary>
public sealed class HandOverModelTests
{
    private static readonly SearchLimits Limits = new() { Bytes = 2L << 30, Threads = 1 };

    public static TheoryData<string> SmallScopes => [.. HandOverScope.Small.Select(scope => scope.Name)];

    public static TheoryData<string> LargeScopes => [.. HandOverScope.Large.Select(scope => scope.Name)];

    public static TheoryData<string> Mutants => [.. HandOverScope.ByMutant.Keys];

    [Theory, MemberData(nameof(SmallScopes))]
    [Trait("Category", "Extended")]
    public void ModelChecker_finds_no_violation_in_a_small_shard_move_model(string scope) =>
        AssertOutcome(SearchOutcome.Exhausted, scope, mutant: null);

    [Theory, MemberData(nameof(LargeScopes)), Trait("Category", "Soak")]
    public void ModelChecker_finds_no_violation_in_a_large_shard_move_model(string scope) =>
        AssertOutcome(SearchOutcome.Exhausted, scope, mutant: null);

    [Theory, MemberData(nameof(Mutants))]
    [Trait("Category", "Extended")]
    public void ModelChecker_finds_a_violation_when_a_shard_move_rule_is_disabled(string mutant) =>
        AssertOutcome(SearchOutcome.Violation, HandOverScope.ByMutant[mutant], mutant);

    private static void AssertOutcome(SearchOutcome expected, string scope, string? mutant)
    {
        var space = new HandOverStateSpace(HandOverScope.Resolve([scope])![0], HandOverMutant.Create(mutant));
        var search = new StateSpaceSearch(space, Limits);
        var result = search.Run();
        var trace = string.Concat(search.Trace().Select(line => Environment.NewLine + line));
        Assert.True(result.Outcome == expected, $"{result}{trace}");
        Assert.Contains(result.Violation ?? "", trace, StringComparison.Ordinal);
    }
}
