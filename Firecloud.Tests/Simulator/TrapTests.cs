// Tests that the simulator detects every mutant, which is a protocol variant with one rule disabled. Mutants that fail rarely
// have scripted schedules, and the others are detected by random schedules. docs/testing.md lists all mutants.
using Firecloud.Protocol;
using Firecloud.Simulator.Simulation;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Simulator;

public sealed class TrapTests(ITestOutputHelper output)
{
    // The limit is several times the number of schedules that detection needs, because unrelated changes shift that number.
    private const ulong MostSchedules = 6000;

    // The search for a rarely detected mutant starts at a seed that has detected it before. If a protocol change invalidates
    // the seed, the search only takes longer, and the test output shows the new seed.
    private static readonly Dictionary<string, ulong> FirstSeeds = new()
    {
        ["earlytoken"] = 99,
        ["evictinflight"] = 586,
        ["jump"] = 1224,
        ["nosettle"] = 301,
        ["oldchunk"] = 118,
        ["oldlineage"] = 699,
        ["readdold"] = 258,
    };

    public static TheoryData<string> Scripted => [.. Scripts.ByName.Keys];

    public static TheoryData<string> Random => [.. Trap.All.Select(t => t.Name).Where(n => !Scripts.ByName.ContainsKey(n))];

    [Theory, MemberData(nameof(Scripted))]
    public void Directed_schedule_is_linearizable_under_the_protocol_and_not_under_its_trap(string script)
    {
        var sound = Scripts.Play(script, Rules.Protocol);
        Assert.True(sound.IsOk, sound.IsOk ? "" : sound.Report());
        var trapped = Scripts.Play(script, Trap.Named(Scripts.TrapOf(script)).Make());
        Assert.True(trapped.Failure == FailureKind.NotLinearizable, trapped.Report());
    }

    [Theory, MemberData(nameof(Random))]
    public void Random_schedules_find_the_trap(string name)
    {
        var trap = Trap.Named(name);
        for (var i = 0ul; i < MostSchedules; i++)
        {
            var seed = (FirstSeeds.GetValueOrDefault(name) + i) % MostSchedules;
            if (!trap.RunFocused(seed).ShowsTrap)
                continue;
            output.WriteLine($"Seed {seed} detects {name}.");
            return;
        }
        Assert.Fail($"The mutant {name} was not detected within {MostSchedules} schedules.");
    }

    // Ordinary random schedules rarely evict gateways, so this test runs the mutant's eviction-heavy schedules against the
    // unmodified protocol.
    [Fact]
    public void The_schedules_of_forgottenorder_are_linearizable_under_the_protocol()
    {
        var sound = Trap.Named("forgottenorder") with { Make = () => Rules.Protocol };
        for (var seed = 0ul; seed < 400; seed++)
        {
            var result = sound.RunFocused(seed);
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    // Each of the two redundant ballot checks alone keeps these schedules linearizable, although neither is sufficient for every
    // schedule.
    [Theory]
    [InlineData("heardabove")]
    [InlineData("heardabove, an increment")]
    [InlineData("heardabove, in a recovery")]
    public void Each_belt_of_heardabove_mends_its_schedules(string script)
    {
        foreach (var belt in (Rules[])[new PlantedRules.OnlyOwnersYield(), new PlantedRules.OnlyReplicasRefuse()])
        {
            var result = Scripts.Play(script, belt);
            // The replica state still violates an invariant, but clients cannot observe the violation.
            Assert.False(result.CallersSeeTrap, result.Report());
        }
    }

    [Fact]
    public void Every_script_belongs_to_a_trap() => Assert.All(Scripts.ByName.Keys, name => Trap.Named(Scripts.TrapOf(name)));
}
