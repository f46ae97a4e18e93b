using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>Tests the alerts and the dashboard with one scrape per minute, which is the default of Prometheus.</summary>
public sealed class ScrapeIntervalTests
{
    private static readonly string Alerts = Path.Combine(Command.Root, "deploy", "prometheus-alerts.yml");
    private static readonly string Dashboard = Path.Combine(Command.Root, "deploy", "grafana-dashboard.json");

    [Fact]
    public void Every_window_holds_two_samples_even_if_a_scrape_fails()
    {
        var windows = Regex.Matches(File.ReadAllText(Alerts) + File.ReadAllText(Dashboard), @"\[\d+[smh]\]");

        Assert.NotEmpty(windows);
        Assert.All(windows, window => Assert.DoesNotMatch(@"s|\[[12]m", window.Value));
    }

    [Fact]
    public void Dashboard_selects_only_the_job_of_Firecloud()
    {
        var panels = JsonNode.Parse(File.ReadAllText(Dashboard))!["panels"]!.AsArray();
        var queries = panels.SelectMany(panel => panel!["targets"]?.AsArray() ?? []).Select(target => $"{target!["expr"]}");

        Assert.NotEmpty(queries);
        Assert.All(queries, query =>
        {
            var withoutLabels = Regex.Replace(query, @"by \([^)]*\)|\w+\{job=""firecloud""[^}]*\}", "");
            Assert.DoesNotMatch("firecloud_|dotnet_", withoutLabels);
        });
    }

    [ConditionalTheory(Needs.Promtool)]
    [InlineData(20, true)]
    [InlineData(2, false)]
    public async Task Refusal_alert_fires_only_if_the_refusals_last(int minutes, bool fires)
    {
        using var directory = new WorkDirectory();
        var file = Path.Combine(directory.Path, "test.yml");
        const string Metric = "firecloud_operation_duration_seconds_count";
        await File.WriteAllTextAsync(
            file,
            $$"""
            rule_files: [{{JsonSerializer.Serialize(Alerts)}}]
            evaluation_interval: 1m
            tests:
              - interval: 30s
                input_series:
                  - { series: '{{Metric}}{job="firecloud"}', values: {{Scrape(20)}} }
                  - { series: '{{Metric}}{job="firecloud", error_type="Busy"}', values: {{Scrape(minutes)}} }
                promql_expr_test:
                  - expr: count(max_over_time(ALERTS{alertname="FirecloudRequestsRefused", alertstate="firing"}[20m]))
                    eval_time: 20m
                    exp_samples: [{{(fires ? "{ labels: '{}', value: 1 }" : "")}}]
            """
        );

        var run = await Command.RunAsync(Command.Program("promtool", "test", "rules", file));

        Assert.True(run.ExitCode == 0, $"{run}");

        // The scrapes fall between the evaluations of the rules.
        static string Scrape(int growingMinutes) =>
            string.Join(' ', Enumerable.Range(0, 20).Select(minute => $"_ {100 * Math.Min(minute, growingMinutes)}"));
    }
}
