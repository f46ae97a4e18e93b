using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Suites;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>
/// Tests how the benchmark report compares results with their targets, and the documentation sections that it generates.
/// </summary>
public sealed class ReportTests
{
    private static readonly Metric Ours = LoadMetrics.Run(Contenders.Disk.Owner, LoadMetrics.Puts);
    private static readonly Metric Theirs = LoadMetrics.Run(Contenders.Etcd, LoadMetrics.Puts);

    [Fact]
    public void Spread_summarizes_measurements_as_median_minimum_and_maximum()
    {
        Assert.Equal(new Spread(2, 1, 9), Spread.FromValues([9, 1, 2]));
        Assert.Equal(new Spread(1.5, 1, 2), Spread.FromValues([2, 1]));
        Assert.Equal("2 (1–9)", Spread.FromValues([9, 1, 2]).DisplayText);
        Assert.Equal("1,235", Spread.FromValues([1234.5678]).DisplayText);
        Assert.Throws<ArgumentException>(() => Spread.FromValues([]));
    }

    [Fact]
    public void Report_compares_the_median_of_the_ratios_with_the_target()
    {
        // The ratios of the rounds are 2, 3 and 1, so their median is 2. The ratio of the medians would be 6 / 2 = 3.
        Row[] rows = [Row.Ratio("a", Ours, Theirs, min: 2), new("b", Ours[Sample.PerSecond]) { Max = 5 }];
        var report = CreateReport(rows, [2, 6, 8], [1, 2, 8]);

        Assert.EndsWith(
            "| put, 64 clients: per second | Firecloud, RESP, owner node | 6 | etcd | 2 | 2 (1–3) | at least 2: met |\n"
                + "| put, 64 clients: per second | Firecloud, RESP, owner node | 6 (2–8) |  |  |  | at most 5: MISSED |\n",
            report.ToTable().ToMarkdown(),
            StringComparison.Ordinal
        );
        Assert.False(report.HasPassed);
    }

    [Fact]
    public void Report_marks_the_value_and_the_ratio_of_a_run_that_was_stopped_at_its_time_limit()
    {
        var samples = new Dictionary<Metric, List<Sample>>
        {
            [Ours] = [new() { [Sample.PerSecond] = 6 }],
            [Theirs] = [new() { [Sample.PerSecond] = 2, IsPartial = true }],
        };
        var report = new Report([Row.Ratio("a", Ours, Theirs, min: 1, max: 2)], samples, "");

        Assert.EndsWith("| 6 | etcd | ~2 | ~3 | 1 to 2: MISSED |\n", report.ToTable().ToMarkdown(), StringComparison.Ordinal);
        Assert.Contains("extrapolated", report.Summary, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(double.NaN)]
    [InlineData(0)]
    public void Report_fails_when_one_run_of_the_baseline_store_has_no_result(double value)
    {
        var row = Row.Ratio("a", Ours, Theirs, min: 1);
        var report = CreateReport([row], [2, 2, 2], [1, 1, value]);

        Assert.Equal(Verdict.Invalid, report.Judge(row));
        Assert.False(report.HasPassed);
    }

    [Fact]
    public void Report_passes_when_a_row_has_no_target_or_its_store_is_not_installed()
    {
        var absent = LoadMetrics.Run(Contenders.Garnet, LoadMetrics.Puts);
        Row[] rows = [Row.Ratio("a", Ours, Theirs), Row.Ratio("b", Ours, absent, min: 1)];
        var report = CreateReport(rows, [1], [2]);

        Assert.Equal([Verdict.NoTarget, Verdict.NotMeasured], rows.Select(report.Judge));
        Assert.True(report.HasPassed);
    }

    [Fact]
    public void Report_fails_a_check_when_a_single_round_has_an_error()
    {
        Row[] rows = [Row.Check("a", Ours[Sample.PerSecond]), Row.Check("b", Theirs[Sample.PerSecond])];

        Assert.Equal([Verdict.Missed, Verdict.Met], rows.Select(CreateReport(rows, [0, 1, 0], [0, 0, 0]).Judge));
    }

    [Fact]
    public void Summary_names_the_node_role_and_has_no_missing_values_when_only_ResultsBench_has_run()
    {
        var rows = ResultsBench.Suite.SelectRows(ResultsBench.Suite.Defaults, only: null);
        var samples = rows.SelectMany(row => row.Metrics).Distinct().ToDictionary(m => m, _ => ToSamples([1000, 3000, 2000]));

        var summary = ResultsBench.FormatSummary(new Report(rows, samples, "Conditions."));

        Assert.Contains("| Firecloud, RESP, non-owner node | 2,000 | 2,000 | 50 | 50 |\n", summary, StringComparison.Ordinal);
        Assert.DoesNotContain("|  |", summary, StringComparison.Ordinal);
        Assert.EndsWith("Conditions.\n", summary, StringComparison.Ordinal);
    }

    [Fact]
    public void Readme_table_has_every_row_and_the_versions_of_the_peers_when_only_ResultsBench_has_run()
    {
        var rows = ResultsBench.Suite.SelectRows(ResultsBench.Suite.Defaults, only: null);
        var series = rows.SelectMany(row => new[] { row.Measured, row.Reference }).OfType<Series>();
        var samples = series
            .Select(each => each.Metric)
            .Distinct()
            .ToDictionary(metric => metric, _ => new List<Sample> { new() });
        foreach (var (metric, quantity) in series)
            samples[metric][0][quantity] = metric.Contender.Peer is null ? 1234 : 5678;
        var peers = new Dictionary<ExternalProgram, string> { [ExternalProgram.Etcd] = "3.5", [ExternalProgram.Redis] = "8.0" };

        var table = ResultsBench.FormatReadme(new Report(rows, samples, "Conditions.") { Peers = peers });

        var lines = table.Split('\n');
        Assert.Equal(5, lines.Count(line => line.EndsWith("| 1,200 | etcd 3.5 | 5,700 | 0.22 |", StringComparison.Ordinal)));
        Assert.Equal(4, lines.Count(line => line.EndsWith("| 1,200 | Redis 8.0 | 5,700 | 0.22 |", StringComparison.Ordinal)));
        Assert.EndsWith("Conditions.\nCompared with etcd 3.5, Redis 8.0.\n", table, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(152_938, "150,000")]
    [InlineData(9.96, "10")]
    [InlineData(5.02, "5.0")]
    [InlineData(0.0556, "0.056")]
    [InlineData(0, "0")]
    public void Spread_rounds_to_two_significant_digits(double value, string expected) =>
        Assert.Equal(expected, Spread.FormatRounded(value));

    [Fact]
    public void Readme_and_results_page_show_the_same_run()
    {
        var conditions = ResultsBench.ReadmeSummary.Read().Split("\n\n")[1];
        Assert.EndsWith(conditions, ResultsBench.PageSummary.Read(), StringComparison.Ordinal);
        Assert.NotEmpty(ResultsBench.PageRatios.Read());
    }

    [Fact]
    public void PageSection_replaces_text_only_between_its_markers()
    {
        using var directory = new WorkDirectory();
        var page = Path.Combine(directory.Path, "page.md");
        File.WriteAllText(page, "a\n<!-- x:start -->\nold\n<!-- x:end -->\nb\n");

        new DocumentSection(page, "x").Write("new\n");

        Assert.Throws<SetupException>(() => new DocumentSection(page, "y").Write("other\n"));
        Assert.Equal("a\n<!-- x:start -->\nnew\n<!-- x:end -->\nb\n", File.ReadAllText(page));
    }

    private static Report CreateReport(Row[] rows, double[] ours, double[] theirs) =>
        new(rows, new Dictionary<Metric, List<Sample>> { [Ours] = ToSamples(ours), [Theirs] = ToSamples(theirs) }, "");

    private static List<Sample> ToSamples(double[] rates) =>
        [.. rates.Select(rate => new Sample { [Sample.PerSecond] = rate, [LoadMetrics.ServerCpu] = 50 })];
}
