using Firecloud.Lab.Cells;
using Firecloud.Lab.Faults;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Tests how the multi-cell fault scenarios are selected and evaluated, without starting any nodes.</summary>
public class CellScenarioTests
{
    [Fact]
    public void Every_multi_cell_scenario_can_be_selected_and_is_listed_in_the_documentation()
    {
        var page = File.ReadAllText(Path.Combine(Command.Root, "docs", "internals", "fault-injection.md"));

        foreach (var (name, _) in CellScenarios.Descriptions)
        {
            Assert.Single(CellScenarios.Select([name]));
            Assert.Contains($"| `{name}` |", page, StringComparison.Ordinal);
        }
        Assert.Equal(2, CellScenarios.Select([]).Count);
        Assert.Throws<ScenarioException>(() => CellScenarios.Select(["unknown"]));
    }

    [Fact]
    public void Report_counts_a_long_availability_gap_only_for_a_client_of_a_healthy_cell()
    {
        CellClient[] clients = [new(0, null), new(1, null), new(1, Node: 2)];
        var trial = new Trial("trial", new Interval(0, 2_000_000), new Outage([0, 1, 2, 3], [0]), HealedUs: 1_000_000);
        var report = new CellReport();

        report.Add(trial, clients, [.. clients.Select((_, i) => new Sample(i, 0, 1_500_000, null, false))], []);

        Assert.Equal(["trial: client .NET 1 had no successful operation for 1.5 s"], report.MissedTargets);
    }
}
