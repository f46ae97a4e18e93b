using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Targets;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the parsing of redis-benchmark output and the comparison of measurements with performance targets.</summary>
public sealed class TargetsTests
{
    private const string CsvHeader =
        "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n";

    [Fact]
    public void RedisBenchmark_reads_the_request_rate_from_the_line_after_the_CSV_header() =>
        Assert.Equal(
            5722.46,
            RedisBenchmark.ParseThroughput(
                $"{CsvHeader}\"SET\",\"5722.46\",\"10.546\",\"1.2\",\"9.9\",\"20.0\",\"30.1\",\"40.7\"\n"
            )
        );

    [Theory]
    [InlineData("")]
    [InlineData(CsvHeader)]
    [InlineData(CsvHeader + "Error from server: NOQUORUM\n\"SET\",\"5722.46\",\"10.546\"\n")]
    public void RedisBenchmark_throws_when_the_output_has_an_error_or_no_result(string output) =>
        Assert.Throws<SetupException>(() => RedisBenchmark.ParseThroughput(output));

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
    public void TargetsTable_compares_the_median_ratio_with_the_target()
    {
        var (ours, theirs, absent) = (Figure("ours"), Figure("theirs"), Figure("absent"));
        PerformanceTarget[] rows =
        [
            new("a", "at least", 2, ours) { Baseline = theirs },
            new("b", "too much", 5, ours) { IsUpperBound = true },
            new("c", "absent", 1, ours) { Baseline = absent },
        ];
        // The per-round ratios are 2, 3 and 1, so their median is 2. The ratio of the medians would be 6 / 2 = 3.
        var measured = new Dictionary<Metric, List<double>> { [ours] = [2, 6, 8], [theirs] = [1, 2, 8] };
        Assert.Equal(
            "| target | --only | wanted | measured |  |\n| --- | --- | --- | --- | --- |\n"
                + "| at least | a | at least 2 | 2 (1–3) | met |\n"
                + "| too much | b | at most 5 | 6 (2–8) | MISSED |\n"
                + "| absent | c | at least 1 |  | not measured |\n",
            TargetsBench.TargetsTable(rows, measured).ToMarkdown()
        );
    }

    [Fact]
    public void TargetsTable_gives_no_verdict_when_a_row_has_no_threshold_or_an_invalid_run()
    {
        var (ours, invalid, interrupted) = (Figure("ours"), Figure("invalid"), Figure("interrupted"));
        PerformanceTarget[] rows =
        [
            new("a", "reported", null, ours),
            new("b", "invalid", 1, ours) { Baseline = invalid },
            new("c", "interrupted", 1, interrupted),
        ];
        var measured = new Dictionary<Metric, List<double>>
        {
            [ours] = [2, 2, 2],
            [invalid] = [1, 1, double.NaN],
            [interrupted] = [],
        };
        Assert.EndsWith(
            "| reported | a |  | 2 |  |\n| invalid | b | at least 1 |  | not measured |\n"
                + "| interrupted | c | at least 1 |  | not measured |\n",
            TargetsBench.TargetsTable(rows, measured).ToMarkdown(),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void ReadmeSummary_shows_the_median_of_each_measured_metric()
    {
        var (store, puts, _) = PerformanceTargets.Summary[0];
        var metrics = MetricRunner.ToTable(new Dictionary<Metric, List<double>> { [puts] = [1000, 3000, 2000] });
        var summary = ReadmeSummary.FromResults($"{metrics.ToMarkdown()}\nMedians; commit abc, 2 cores; 9 minutes.\n");
        Assert.Contains($"| {store} | 2,000 |  |\n", summary, StringComparison.Ordinal);
        Assert.EndsWith(": commit abc, 2 cores.\n", summary, StringComparison.Ordinal);
    }

    private static Metric Figure(string title) => new(title, Contender.Etcd, (_, _) => Task.FromResult(0.0));
}
