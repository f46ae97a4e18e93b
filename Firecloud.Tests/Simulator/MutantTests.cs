// Tests that the simulator detects every mutant, which is a protocol variant with one rule disabled. Mutants that fail rarely
// have scripted schedules, and the others are detected by random schedules. PatchedMutantTests covers those that patch source
// code.
using Firecloud.Protocol.Safety;
using Firecloud.Simulator;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Firecloud.Simulator.Options;
using Firecloud.Simulator.Schedules;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class MutantTests
{
    public static TheoryData<string> Scripted => [.. Scripts.ByName.Keys];

    public static TheoryData<string> Unpatched =>
        [.. Mutant.All.Where(m => !m.IsPatched && m.UnitTest is null).Select(mutant => mutant.Name)];

    [Theory, MemberData(nameof(Scripted))]
    public void Scripted_schedule_has_no_violation_when_the_protocol_is_unmodified(string script)
    {
        var result = Scripts.Run(script, Rules.Protocol);
        Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
    }

    // If this test becomes slow, the recorded seeds are outdated. Run scripts/sim.sh --update.
    [Theory, MemberData(nameof(Unpatched))]
    public void Simulator_detects_a_mutant_that_overrides_a_protocol_rule(string name) => AssertDetected(name);

    internal static void AssertDetected(string name)
    {
        var mutant = Mutant.GetByName(name);
        foreach (var result in mutant.ScriptNames.Select(mutant.RunScript))
            Assert.True(result.Failure == mutant.ScriptFailure, result.Report());
        if (mutant.NeedsSeed)
            Assert.True(
                MutantSeeds.Find(mutant).HasValue,
                $"{name} was not detected within {MutantSeeds.MaxSchedules} schedules."
            );
    }

    // In the previous test, an internal invariant check detects this injected bug before any client does. This test shows that
    // clients would also notice the missing key.
    [Fact]
    public void Range_read_violates_linearizability_when_a_copied_record_is_missing_from_the_key_index()
    {
        var mutant = Mutant.GetByName("CopyWithoutIndexRow");
        var results = Enumerable.Range(0, (int)MutantSeeds.MaxSchedules).Select(seed => mutant.RunFocused((ulong)seed));
        Assert.True(results.Any(r => r.Failure == FailureKind.NotLinearizable), "No range read omitted a key that exists.");
    }

    // Ordinary random schedules rarely make a coordinator evict a gateway from its table. This test therefore reuses schedules
    // that were designed to expose an injected eviction bug (IgnoreGatewayEviction), but runs them with the correct protocol.
    [Fact, Trait("Category", "Extended")]
    public void Simulation_stays_linearizable_when_coordinators_evict_gateways_from_their_tables()
    {
        var unmodified = Mutant.GetByName("IgnoreGatewayEviction") with { CreateRules = () => Rules.Protocol };
        for (var seed = 0ul; seed < 400; seed++)
        {
            var result = unmodified.RunFocused(seed);
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    [Fact]
    public void Names_of_simulation_swarms_and_protocol_mutants_are_unique() =>
        Assert.Distinct(Swarms.All.Select(swarm => swarm.Name).Concat(Mutant.All.Select(mutant => mutant.Name)));

    [Fact]
    public void Generated_simulator_documentation_is_up_to_date() =>
        GeneratedDocument.AssertCurrent(ReferenceDocument.FilePath, ReferenceDocument.Generate());

    [Fact]
    public void Every_scripted_simulation_is_named_after_the_injected_protocol_bug_that_it_exposes() =>
        Assert.All(Scripts.ByName.Keys, name => Mutant.GetByName(Scripts.GetMutantName(name)));
}
