using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

public class TransfersTests
{
    [Theory]
    [InlineData(200, 1, 0, 0, null)]
    [InlineData(199, 1, 0, 0, Sample.PerSecond)]
    [InlineData(200, 0, 0, 0, TransferLoad.Fewest)]
    [InlineData(200, 1, 1, 0, Sample.Failures)]
    [InlineData(200, 1, 0, 1, TransferLoad.TotalError)]
    public void Report_names_the_target_that_is_missed(int rate, int fewest, int failures, int totalError, string? expected)
    {
        var rows = TransferLoad.Compare(Contenders.Disk.Library, Contenders.Etcd, accounts: 10, minRatio: 2);
        var samples = new Dictionary<Metric, List<Sample>>
        {
            [rows[0].Measured.Metric] = [CreateSample(rate, fewest, failures, totalError)],
            [rows[0].Reference!.Metric] = [CreateSample(100, fewest: 0, failures: 1, totalError: 0)],
        };
        var report = new Report(rows, samples, "");

        Assert.Equal(expected, rows.SingleOrDefault(row => report.Judge(row) != Verdict.Met)?.Measured.Quantity);
    }

    private static Sample CreateSample(int rate, int fewest, int failures, int totalError) =>
        new()
        {
            [Sample.PerSecond] = rate,
            [TransferLoad.Fewest] = fewest,
            [Sample.Failures] = failures,
            [TransferLoad.TotalError] = totalError,
        };
}
