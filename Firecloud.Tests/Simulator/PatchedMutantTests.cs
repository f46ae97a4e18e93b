using System.Reflection;
using Firecloud.Simulator;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Firecloud.Simulator.Options;
using Xunit;
using Xunit.Sdk;

namespace Firecloud.Tests.Simulator;

/// <summary>Tests the faulty protocol variants that are built by patching source code. Only the soak tests run them.</summary>
public sealed class PatchedMutantTests
{
    public static TheoryData<string> Simulated =>
        [.. Mutant.All.Where(m => m.IsPatched && m.UnitTest is null).Select(m => m.Name)];

    public static TheoryData<string> UnitTested =>
        [.. Mutant.All.Where(m => m.IsPatched && m.UnitTest is not null).Select(m => m.Name)];

    [Fact]
    public void Every_mutation_patch_applies_to_the_source_code()
    {
        var sources = PatchedProtocol.ReadSources();
        Assert.All(Mutant.All.SelectMany(mutant => mutant.Patches), patch => patch.GetInsertions(sources, "true"));
    }

    [Fact]
    public void Every_unit_test_referenced_by_a_mutant_exists() =>
        Assert.All(Mutant.All.Where(mutant => mutant.UnitTest is not null), mutant => GetTest(mutant));

    // A patch that changed behavior while disabled could make every mutant appear to be detected.
    [Fact, Trait("Category", "Soak")]
    public void Patched_protocol_behaves_like_the_original_when_no_mutant_is_selected()
    {
        Assert.Equal(GetTraces(), PatchedProtocol.Invoke(GetTraces));

        static string[] GetTraces() => [.. SimulationProgram.GetTraces(Swarms.All, seeds: 5)];
    }

    [Theory, MemberData(nameof(Simulated)), Trait("Category", "Soak")]
    public void Simulator_detects_a_source_code_mutation(string name) => PatchedProtocol.Invoke(MutantTests.AssertDetected, name);

    [Theory, MemberData(nameof(UnitTested)), Trait("Category", "Soak")]
    public void Unit_test_detects_a_source_code_mutation(string name)
    {
        PatchedProtocol.Invoke(Check, name);

        static void Check(string name)
        {
            var mutant = Mutant.GetByName(name);
            var test = GetTest(mutant);
            var run = test.CreateDelegate<Action>(Activator.CreateInstance(test.DeclaringType!));
            mutant.WithPatches(() => Assert.ThrowsAny<XunitException>(run));
        }
    }

    [Fact, Trait("Category", "Soak")]
    public void Invariants_detect_a_replica_that_responds_before_syncing_to_disk() =>
        PatchedProtocol.Invoke(
            StateInvariantsTests.AssertViolated,
            nameof(StateInvariant.ChosenVersionsAreDurable),
            "RespondBeforeSync"
        );

    [Fact, Trait("Category", "Soak")]
    public void Invariants_detect_a_record_whose_ballot_exceeds_the_promise()
    {
        PatchedProtocol.Invoke(Check, "UnacceptedRecordAbovePromise");

        static void Check(string name) =>
            Assert.False(
                Mutant.GetByName(name).RunScript(name).Simulation.Invariants!.Holds(StateInvariant.RecordsAreBelowPromises)
            );
    }

    private static MethodInfo GetTest(Mutant mutant) =>
        Assert.Single(typeof(PatchedMutantTests).Assembly.GetExportedTypes().SelectMany(type => type.GetMethods()), method =>
            method.Name == mutant.UnitTest
        );
}
