using Firecloud.Bench.Fairness;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the order in which the benchmark runner starts stores and measures metrics.</summary>
public sealed class MetricRunnerTests
{
    private readonly List<string> _events = [];

    [Theory]
    [InlineData(false, "A a1 B b a2 a2 b a1 late")]
    [InlineData(true, "A a1 a2 B b b a2 a1 late")]
    public async Task Runner_starts_each_store_once_and_reverses_the_order_in_each_round(bool pauses, string expected)
    {
        var (a, b) = (CreateContender("A"), CreateContender("B"));
        var late = CreateMetric("late", a) with { Stage = 1, RunsOnce = true };

        await RunAsync(pauses, late, CreateMetric("a1", a), CreateMetric("b", b), CreateMetric("a2", a), CreateMetric("a1", a));

        Assert.Equal(expected, string.Join(' ', _events));
    }

    [Fact]
    public async Task Runner_measures_the_other_metrics_when_one_fails_or_is_unsupported()
    {
        var store = CreateContender("A");
        Metric[] metrics =
        [
            new("failing", store, (_, _) => throw new SetupException("The result is wrong.")),
            CreateMetric("unsupported", store) with
            {
                UnsupportedReason = "A program is missing.",
            },
            CreateMetric("working", store),
        ];
        Row[] rows = [.. metrics.Select(metric => new Row("a", metric[Sample.PerSecond]) { Min = 1 })];

        var report = new Report(rows, await RunAsync(pauses: false, metrics), "");

        Assert.Equal([Verdict.Invalid, Verdict.NotMeasured, Verdict.Met], rows.Select(report.Judge));
    }

    [Fact]
    public void Suite_selection_by_ID_includes_targets_and_error_checks_and_rejects_an_unknown_ID()
    {
        var suite = AbuseBench.Suite;

        Assert.Equal([10, 10, 20, 1024, 0, 0, 0], suite.SelectRows(suite.Defaults, "passwords").Select(row => row.Max));
        Assert.Throws<SetupException>(() => suite.SelectRows(suite.Defaults, "passwords,unknown"));
    }

    private static async Task<IReadOnlyDictionary<Metric, List<Sample>>> RunAsync(bool pauses, params Metric[] metrics)
    {
        await using var stores = new StoreManager(pauses);
        var runner = new MetricRunner(stores, new Plan(Rounds: 2, Seconds: 1, WarmSeconds: 0));
        return await runner.RunAsync(metrics, CancellationToken.None);
    }

    private Contender CreateContender(string title) => new(title, _ => RecordAsync<IAsyncDisposable>(title, Stream.Null));

    private Metric CreateMetric(string title, Contender contender) =>
        new(title, contender, (_, _) => RecordAsync(title, new Sample { [Sample.PerSecond] = 1 }));

    private Task<T> RecordAsync<T>(string name, T result)
    {
        _events.Add(name);
        return Task.FromResult(result);
    }
}
