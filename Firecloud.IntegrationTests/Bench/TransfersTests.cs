using Firecloud.Bench.Peers.Transfers;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

public class TransfersTests
{
    [Theory]
    [InlineData(200, 1, 0, 0, null)]
    [InlineData(199, 1, 0, 0, "Firecloud : etcd")]
    [InlineData(200, 0, 0, 0, "fewest transfers")]
    [InlineData(200, 1, 1, 0, "failed")]
    [InlineData(200, 1, 0, -1, "wrong total")]
    public void Report_names_the_target_that_is_missed(int rate, int fewest, int failures, int totalError, string? expected)
    {
        var firecloud = new TransferResult(
            [new(rate, [fewest, 9], [1], [.. Enumerable.Repeat("timeout", failures)])],
            totalError
        );
        var etcd = new TransferResult([new(100, [0, 9], [1], ["timeout"])], 0);
        var missed = TransferReport.Targets(new TransferComparison(10, 2, firecloud, etcd)).Where(t => t.IsMet != true);
        if (expected is null)
            Assert.Empty(missed);
        else
            Assert.Contains(expected, Assert.Single(missed).Description, StringComparison.Ordinal);
    }
}
