using Firecloud.Lab;
using Firecloud.Lab.Faults;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

public class ScenarioFileTests
{
    public static TheoryData<string> Names
    {
        get
        {
            var data = new TheoryData<string>();
            foreach (var file in Directory.GetFiles(ScenarioFile.ScenarioDirectory, "*.txt"))
                data.Add(Path.GetFileNameWithoutExtension(file));
            return data;
        }
    }

    [Theory, MemberData(nameof(Names))]
    public void Every_scenario_file_parses_and_is_listed_in_the_documentation(string name)
    {
        var scenario = ScenarioFile.Parse(name, File.ReadAllText(Path.Combine(ScenarioFile.ScenarioDirectory, $"{name}.txt")));
        Assert.True(scenario.EndMs >= 8000, "A scenario must run for at least 8 s to produce meaningful results.");
        Assert.Contains(
            $"`{name}`",
            File.ReadAllText(Path.Combine(Command.Root, "docs", "internals", "fault-injection.md")),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Parse_reads_steps_and_targets_and_ignores_comments()
    {
        var scenario = ScenarioFile.Parse(
            "x",
            "# all of it\nabout  Two things  happen\ntarget 300 ms\nback 900 ms\nat 0.5 cut M>a # one way\nat 2 heal\nend 4\n"
        );
        Assert.Equal(
            ("x", "Two things happen", 300, 900, 4000L),
            (scenario.Name, scenario.Description, scenario.TargetMs, scenario.RecoveryTargetMs, scenario.EndMs)
        );
        Assert.Equal([500L, 2000L], scenario.Steps.Select(s => s.AtMs));
        Assert.Equal("cut M>a", scenario.Steps[0].Fault.Text);
        Assert.Equal([(0, 1)], scenario.Steps[0].Fault.Arcs);
        Assert.Equal(12, scenario.Steps[1].Fault.Arcs.Count);
    }

    [Theory]
    [InlineData("links M-a a-b b-c", "Ma aM ab ba bc cb")]
    [InlineData("links M-* b>c", "Ma aM Mb bM Mc cM bc")]
    [InlineData("split Ma|bc", "Ma aM bc cb")]
    [InlineData("split M|a|bc", "bc cb")]
    [InlineData("cut M-*", "ab ba ac ca bc cb")]
    [InlineData("cut *>M", "Ma Mb Mc ab ba ac ca bc cb")]
    [InlineData("cut M-a b>c", "Mb bM Mc cM ab ba ac ca cb")]
    public void Link_fault_leaves_only_the_expected_links_up(string fault, string remainingLinks)
    {
        var situation = FaultState.Healthy(4);
        foreach (var step in ScenarioFile.Parse("x", $"about x\nat 0 {fault}\nat 1 heal\nend 2").Steps.Where(s => s.AtMs == 0))
            situation = situation.With(step.Fault);
        var arcs =
            from u in Enumerable.Range(0, 4)
            from v in Enumerable.Range(0, 4)
            where u != v && !situation.IsCut(u, v)
            select $"{Scenario.NodeNames[u]}{Scenario.NodeNames[v]}";
        Assert.Equal(remainingLinks.Split(' ').Order(), arcs.Order());
    }

    [Theory]
    [InlineData("about x\nat 0 cut M-d\nend 1", "x, line 2: Unknown node 'd'")]
    [InlineData("about x\nat 0 cut Ma\nend 1", "x, line 2: Invalid link 'Ma'")]
    [InlineData("about x\nat 0 cut\nend 1", "x, line 2: The fault must specify at least one link")]
    [InlineData("about x\nat 0 explode M\nend 1", "x, line 2: Invalid fault 'explode M'")]
    [InlineData("about x\nat 0 loss 101%\nend 1", "x, line 2: '101' is not a number from 0 to 100")]
    [InlineData("about x\nat soon heal\nend 1", "x, line 2: 'soon' is not a number")]
    [InlineData("about x\nat 2 heal\nat 1 heal\nend 3", "x, line 3: The time 1 s is earlier than the time of the previous fault")]
    [InlineData("about x\nat 0 start M\nend 1", "x, line 2: Cannot apply 'start M': node M is Up")]
    [InlineData("about x\nat 0 wipe M\nend 1", "x, line 2: Cannot apply 'wipe M': node M is Up")]
    [InlineData("about x\nat 0 kill M\nat 0 kill M\nend 1", "x, line 3: Cannot apply 'kill M': node M is Down")]
    [InlineData("about x\nat 0 resume M\nend 1", "x, line 2: Cannot apply 'resume M': node M is Up")]
    [InlineData("about x\nat 0 kill M\nend 1", "x: the scenario must end with all faults healed")]
    [InlineData("about x\nat 0 cut M-a\nend 1", "x: the scenario must end with all faults healed")]
    [InlineData("about x\nat 0 clock a 60\nend 1", "x: the scenario must end with all faults healed")]
    [InlineData("about x\nat 0 fill a\nend 1", "x: the scenario must end with all faults healed")]
    [InlineData("about x\nat 2 heal\nend 1", "x: the scenario ends at 1000 ms, before its last fault")]
    [InlineData("about x", "x: the required line 'end SECONDS' is missing")]
    [InlineData("end 1", "x: the required line 'about TEXT' is missing")]
    [InlineData("about x\nhello\nend 1", "x, line 2: Invalid line 'hello'")]
    public void Parse_rejects_an_invalid_scenario_with_a_specific_message(string text, string message) =>
        Assert.StartsWith(
            message,
            Assert.Throws<ScenarioException>(() => ScenarioFile.Parse("x", text)).Message,
            StringComparison.Ordinal
        );

    [Fact]
    public void Scenario_step_times_scale_in_proportion_to_the_duration()
    {
        var scenario = ScenarioFile.Parse("x", "about x\nat 1 cut M-a\nat 3 heal\nend 4").WithDuration(8000);
        Assert.Equal([2000L, 6000L], scenario.Steps.Select(s => s.AtMs));
        Assert.Equal(8000, scenario.EndMs);
    }

    [Fact]
    public void Fault_scenario_omits_faults_on_the_fourth_node_when_adapted_to_a_three_node_cluster()
    {
        var star = ScenarioFile
            .Parse("x", "about x\nat 0 links a-M a-b a-c\nat 1 kill c\nat 2 start c\nat 3 heal\nend 4")
            .ForClusterSize(3)!;
        Assert.DoesNotContain(star.Steps, s => s.Fault.Nodes.Count > 0);
        Assert.All(star.Steps.SelectMany(s => s.Fault.Arcs), a => Assert.True(a.From < 3 && a.To < 3));
        Assert.Null(ScenarioFile.Parse("x", "about x\nat 0 cut b-c\nat 1 heal\nend 4").ForClusterSize(3));
        Assert.NotNull(ScenarioFile.Parse("x", "about x\nend 4").ForClusterSize(3));
    }

    [Theory]
    [InlineData("--members 5", "--members must be an integer from 3 to 4, but was '5'")]
    [InlineData("--peer zookeeper", "--peer must be etcd or firecloud, but was 'zookeeper'")]
    [InlineData("--seconds", "Option --seconds requires a value")]
    [InlineData("--fast", "Unknown option '--fast'")]
    public void LabArguments_rejects_invalid_arguments_with_a_specific_message(string arguments, string message) =>
        Assert.StartsWith(
            message,
            Assert.Throws<ScenarioException>(() => LabArguments.Parse(arguments.Split(' '))).Message,
            StringComparison.Ordinal
        );

    [Fact]
    public void LabArguments_parses_scenario_names_and_options()
    {
        var arguments = LabArguments.Parse("split ring --peer etcd --members 3 --seconds 20 --seed 7 --out /tmp/x".Split(' '));
        Assert.Equal(["split", "ring"], arguments.Names);
        Assert.Equal(
            ("etcd", 3, 20, 7, "/tmp/x"),
            (arguments.Peer, arguments.Members, arguments.Seconds, arguments.Seed, arguments.Out)
        );
        Assert.Equal(["all"], LabArguments.Parse([]).Names);
    }
}
