using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Targets;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the parsing of redis-benchmark output and the comparison of measurements with performance targets.</summary>
public sealed class TargetsTests
{
    private const string Head =
        "\"test\",\"rps\",\"avg_latency_ms\",\"min_latency_ms\",\"p50_latency_ms\",\"p95_latency_ms\",\"p99_latency_ms\",\"max_latency_ms\"\n";

    [Fact]
    public void The_rate_of_redis_benchmark_is_in_the_line_below_the_head() =>
        Assert.Equal(
            5722.46,
            RedisBenchmark.Read($"{Head}\"SET\",\"5722.46\",\"10.546\",\"1.2\",\"9.9\",\"20.0\",\"30.1\",\"40.7\"\n")
        );

    [Theory]
    [InlineData("")]
    [InlineData(Head)]
    [InlineData(Head + "Error from server: NOQUORUM\n\"SET\",\"5722.46\",\"10.546\"\n")]
    public void A_rate_of_errors_is_none(string output) => Assert.Throws<SetupException>(() => RedisBenchmark.Read(output));

    [Fact]
    public void A_spread_has_the_figure_in_the_middle_and_both_ends()
    {
        Assert.Equal(new Spread(2, 1, 9), Spread.Of([9, 1, 2]));
        Assert.Equal(new Spread(1.5, 1, 2), Spread.Of([2, 1]));
        Assert.Equal("2 (1–9)", Spread.Of([9, 1, 2]).Shown);
        Assert.Equal("1,235", Spread.Of([1234.5678]).Shown);
        Assert.Throws<ArgumentException>(() => Spread.Of([]));
    }

    [Fact]
    public void A_ratio_is_taken_in_each_round_and_its_median_tells()
    {
        var (ours, theirs, absent) = (Figure("ours"), Figure("theirs"), Figure("absent"));
        Row[] rows =
        [
            new("a", "at least", 2, ours) { Theirs = theirs },
            new("b", "too much", 5, ours) { AtMost = true },
            new("c", "absent", 1, ours) { Theirs = absent },
        ];
        // The per-round ratios are 2, 3 and 1, so their median is 2. The ratio of the medians would be 6 / 2 = 3.
        var measured = new Dictionary<Figure, List<double>> { [ours] = [2, 6, 8], [theirs] = [1, 2, 8] };
        Assert.Equal(
            "| target | --only | wanted | measured |  |\n| --- | --- | --- | --- | --- |\n"
                + "| at least | a | at least 2 | 2 (1–3) | met |\n"
                + "| too much | b | at most 5 | 6 (2–8) | MISSED |\n"
                + "| absent | c | at least 1 |  | not measured |\n",
            TargetsBench.TargetsTable(rows, measured).ToMarkdown()
        );
    }

    private static Figure Figure(string title) => new(title, Contender.Etcd, (_, _) => Task.FromResult(0.0));
}
