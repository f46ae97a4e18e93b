using Firecloud.Protocol.Cluster;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public sealed class TransferMonitorTests
{
    [Fact]
    public void TransferMonitor_estimates_the_rate_and_the_remaining_time_of_each_pass_separately()
    {
        var monitor = new TransferMonitor();
        monitor.Update(0, "repair", 0, 1_280_000);
        monitor.Update(32_000, "repair", 0.25, 1_280_000);
        Assert.Equal("The repair on a:1 is 25% complete, 10,000 records/s, 0:01:36 left.", monitor.Status!.Describe("a:1"));

        monitor.Update(33_000, "repair", double.NaN, 1_280_000);
        Assert.Null(monitor.Status);

        monitor.Update(34_000, "repair", 0.5, 1_280_000);
        Assert.Equal("The repair on a:1 is 50% complete.", monitor.Status!.Describe("a:1"));
    }

    [Fact]
    public void Status_of_an_older_node_that_reports_streams_has_no_transfers()
    {
        var json =
            """
            {"node": 0, "address": "a:1", "state": "recovering", "epoch": 1, "shards": 1, "votesReachable": 3, "votesNeeded": 3,
             "serving": true, "members": [], "counters": {}, "streams": [{"kind": "recovery", "progress": 0.5}]}
            """u8;

        Assert.Empty(NodeStatus.FromJson(json)!.DescribeTransfers());
    }
}
