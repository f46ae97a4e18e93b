using System.Text.Json;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>Tests which of the shipped alerts ever fire during an incident.</summary>
[Trait("Category", "Extended")]
public sealed class IncidentAlertTests : IDisposable
{
    private const string QuorumLost = "CellUnreachable firecloud_cell='0',cause='quorum'";
    private const string Fired = """
        max by (alertname, firecloud_cluster, firecloud_cell, firecloud_member, instance, cause) (
          max_over_time(ALERTS{alertstate="firing"}[20m]))
        """;

    private readonly string _file = Path.GetTempFileName();

    public void Dispose() => File.Delete(_file);

    [ConditionalTheory(Needs.Promtool)]
    [InlineData(1, "dead:3", "NodeDown instance='n3'")]
    [InlineData(1, "dead:0", "NodeDown instance='n0'")]
    [InlineData(2, "dead:5", "NodeDown instance='n5'")]
    [InlineData(2, "split:5", "NodeNotServing firecloud_cell='1',instance='n5'")]
    [InlineData(1, "split:23", "NodeNotServing firecloud_cell='0'")]
    [InlineData(1, "link:12", "DirectLinkDown instance='n1',firecloud_member='m2'")]
    [InlineData(1, "recovering:2", "MemberNotVoting firecloud_member='m2'")]
    [InlineData(1, "slow:2", "NodeUnhealthy instance='n2'")]
    [InlineData(1, "full:1", "DiskFull instance='n1'")]
    [InlineData(1, "full:0123", "DiskFull firecloud_cell='0'")]
    [InlineData(1, "dead:01", QuorumLost)]
    [InlineData(1, "dead:0123", QuorumLost)]
    [InlineData(2, "dead:01", QuorumLost)]
    public Task One_incident_fires_one_alert(int cells, string faults, string alert) => AssertAlertsAsync(cells, faults, [alert]);

    [ConditionalTheory(Needs.Promtool)]
    [InlineData(1, "dead:3 link:12", "NodeDown instance='n3'", "DirectLinkDown instance='n1',firecloud_member='m2'")]
    [InlineData(1, "unscraped:3 recovering:2", "NodeDown instance='n3'", "MemberNotVoting firecloud_member='m2'")]
    [InlineData(2, "dead:01 dead:5", QuorumLost, "NodeDown instance='n5'")]
    [InlineData(1, "dead:01 full:2", QuorumLost, "DiskFull instance='n2'")]
    [InlineData(
        1,
        "split:2 split:3",
        "NodeNotServing firecloud_cell='0',instance='n2'",
        "NodeNotServing firecloud_cell='0',instance='n3'"
    )]
    [InlineData(
        1,
        "link:12 link:13",
        "DirectLinkDown instance='n1',firecloud_member='m2'",
        "DirectLinkDown instance='n1',firecloud_member='m3'"
    )]
    public Task Two_incidents_fire_two_alerts(int cells, string faults, string first, string second) =>
        AssertAlertsAsync(cells, faults, [first, second]);

    [ConditionalFact(Needs.Promtool)]
    public Task Alert_does_not_inhibit_the_alerts_of_another_cluster() =>
        AssertAlertsAsync(1, "dead:01", [QuorumLost], "dead:1", "NodeDown instance='n1'");

    // A second cluster with the same addresses is always present, so that every rule has to keep the clusters apart.
    private async Task AssertAlertsAsync(
        int cells,
        string faults,
        string[] alerts,
        string otherFaults = "",
        string? otherAlert = null
    )
    {
        var series = new IncidentSeries("a", cells, faults)
            .GetSeries()
            .Concat(new IncidentSeries("b", 1, otherFaults).GetSeries());
        var expected = alerts.Select(alert => FormatLabels("a", alert)).ToList();
        if (otherAlert is not null)
            expected.Add(FormatLabels("b", otherAlert));
        var samples = JsonSerializer.Serialize(expected.Select(labels => new { labels, value = 1 }));
        var input = JsonSerializer.Serialize(series.Select(s => new { series = s.Series, values = s.Values }));
        await File.WriteAllTextAsync(
            _file,
            $$"""
            rule_files: [{{JsonSerializer.Serialize(Path.Combine(Command.Root, "deploy", "prometheus-alerts.yml"))}}]
            evaluation_interval: 15s
            tests:
              - interval: 15s
                input_series: {{input}}
                promql_expr_test: [{ expr: {{JsonSerializer.Serialize(Fired)}}, eval_time: 20m, exp_samples: {{samples}} }]
              - interval: 1m
                input_series: {{input}}
                promql_expr_test: [{ expr: {{JsonSerializer.Serialize(Fired)}}, eval_time: 20m, exp_samples: {{samples}} }]
            """
        );

        var run = await Command.RunAsync(Command.Program("promtool", "test", "rules", _file));

        Assert.True(run.ExitCode == 0, $"{run}");
    }

    private static string FormatLabels(string cluster, string alert)
    {
        var parts = alert.Split(' ');
        return $"{{alertname='Firecloud{parts[0]}',firecloud_cluster='{cluster}',{parts[1]}}}";
    }
}
