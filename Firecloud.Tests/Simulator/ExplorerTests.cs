// Tests that the model checker finds no violation in small scopes (bounded configurations), and that it detects every mutant that
// the model can express.
using Firecloud.Simulator.Explorer;
using Firecloud.Simulator.Simulation;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class ExplorerTests
{
    // The limits are ten times what any scope needs, so that a state-space explosion fails the test before it exhausts the
    // machine's memory.
    private static readonly ExplorationLimits Limits = new()
    {
        States = 6_000_000,
        Bytes = 512L << 20,
        Threads = 1,
    };

    // The simulator's mutants that the model cannot express, each with the reason.
    private static readonly Dictionary<string, string> NotModelled = new()
    {
        ["repeated"] = "the model stores responses as sets of members, so duplicates cannot occur",
        ["oldconfirm"] = "the model sends a separate Confirm for every get",
        ["withheldvalue"] = "the model has no large values",
        ["evictlookup"] = "a blind write in the model waits for the Prepare of its key",
        ["repeatedrequests"] = "the model assumes that the transport delivers a request at most once",
        ["forgottenorder"] = "the model never evicts a gateway",
        ["belowfloor"] = "the ballot of a floor in the model never exceeds the highest ballot that its coordinator knows",
        ["toldexpired"] = "the model has no expiry",
        ["readerexpires"] = "the model has no expiry",
        ["lateread"] = "the model has no expiry",
        ["earlyexpiry"] = "the model has no expiry",
        ["leasebyclock"] = "the model has no expiry",
        ["lateexpiry"] = "the model has no expiry",
        ["foundexpired"] = "the model has no expiry",
        ["expiredno"] = "the model has no expiry",
        ["believedreport"] = "the model has no expiry",
        ["nosettle"] = "the model has no watchers",
        ["toldinflight"] = "the model has no watchers",
        ["listfirst"] = "the model has no watchers",
        ["oldlineage"] = "the model has no watchers",
        ["earlytoken"] = "the model has no watchers",
        ["coveredhole"] = "the model has no watchers",
        ["latefirstwrite"] = "the model has no watchers",
        ["adoptedlease"] = "the model has no expiry",
        ["unsynced"] = "the model syncs every step immediately",
        ["unsyncedread"] = "the model syncs every step immediately",
        ["unsyncedpromise"] = "the model syncs every step immediately",
    };

    public static TheoryData<string> Scopes => [.. NamedScope.Small.Select(s => s.Name)];

    public static TheoryData<string> Traps => [.. NamedScope.ByTrap.Keys];

    [Theory, MemberData(nameof(Scopes))]
    public void Small_scope_is_exhausted_without_a_violation(string name)
    {
        var (result, trace) = Explore(NamedScope.Choose([name])[0].Flags, ModelRules.Protocol, Limits);
        Assert.True(result.Ending == Ending.Exhausted, $"{result}{trace}");
    }

    [Theory, MemberData(nameof(Traps))]
    public void Trap_is_found_in_its_scope_and_nothing_is_with_the_rule(string trap) => FindTrap(trap, maxControlStates: 30_000);

    [Theory, MemberData(nameof(Traps)), Trait("Category", "Soak")]
    public void Protocol_has_no_violation_within_the_states_that_reveal_the_mutant(string trap) =>
        FindTrap(trap, maxControlStates: long.MaxValue);

    // The control run explores the same scope with the unmodified protocol, to show that the mutant causes the violation.
    private static void FindTrap(string trap, long maxControlStates)
    {
        var flags = NamedScope.ByTrap[trap];
        var found = Explore(flags, ModelRules.Without(trap), Limits).Result;
        Assert.True(found.Ending == Ending.Violation, found.ToString());
        var (sound, trace) = Explore(
            flags,
            ModelRules.Protocol,
            Limits with
            {
                States = Math.Min(found.States, maxControlStates),
            }
        );
        Assert.True(sound.Ending != Ending.Violation, $"{sound}{trace}");
    }

    [Fact]
    public void Every_trap_of_the_simulator_has_a_scope_here_or_a_reason_why_not()
    {
        Assert.Equal(Trap.All.Select(t => t.Name).Order(), NamedScope.ByTrap.Keys.Concat(NotModelled.Keys).Order());
        Assert.Equal(ModelRules.ByTrap.Keys.Order(), NamedScope.ByTrap.Keys.Order());
    }

    [Fact]
    public void Promises_of_heard_records_close_heardabove_without_the_belts()
    {
        var (result, trace) = Explore(
            NamedScope.ByTrap["heardabove"],
            new ModelRules { HasLost = false, IsBelow = false },
            Limits
        );
        Assert.True(result.Ending == Ending.Exhausted, $"{result}{trace}");
    }

    [Fact]
    public void The_way_to_a_violation_is_told_step_by_step()
    {
        var (result, trace) = Explore(NamedScope.ByTrap["quorum2"], ModelRules.Without("quorum2"), Limits);
        Assert.Contains(result.Violation!, trace, StringComparison.Ordinal);
        Assert.Contains("is sent to coordinator", trace, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("--calls q")]
    [InlineData("--calls p@7")]
    [InlineData("--votes 1,1,1,1,1")]
    [InlineData("--votes 0,0")]
    [InlineData("--changes +3")]
    [InlineData("--changes +0,1")]
    [InlineData("--votes 1,0 --changes -1")]
    [InlineData("--changes 0=1")]
    [InlineData("--with nothing")]
    [InlineData("--rounds 40")]
    [InlineData("--rounds")]
    [InlineData("--rounds 0")]
    [InlineData("--coordinators 0")]
    [InlineData("--calls p:0")]
    [InlineData("--calls p:2,g:1")]
    [InlineData("--calls p --calls g")]
    [InlineData("--nothing 1")]
    public void Scope_that_can_not_be_is_refused(string flags) => Assert.Throws<ArgumentException>(() => new Scope(flags));

    private static (ExplorationResult Result, string Trace) Explore(string flags, ModelRules rules, ExplorationLimits limits)
    {
        var exploration = new Exploration(new Scope(flags), rules, limits);
        var result = exploration.Run();
        return (result, string.Concat(exploration.Trace().Select(line => Environment.NewLine + line)));
    }
}
