using Firecloud.Protocol.Cluster;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public sealed class StreamMonitorTests
{
    [Fact]
    public void StreamMonitor_estimates_the_rate_and_the_remaining_time_of_each_pass_separately()
    {
        var monitor = new StreamMonitor();
        monitor.Update(0, "repair", 0, 1_280_000);
        monitor.Update(32_000, "repair", 0.25, 1_280_000);
        Assert.Equal("The repair on a:1 is 25% complete, 10,000 records/s, 0:01:36 left.", monitor.Status!.Describe("a:1"));

        monitor.Update(33_000, "repair", double.NaN, 1_280_000);
        Assert.Null(monitor.Status);

        monitor.Update(34_000, "repair", 0.5, 1_280_000);
        Assert.Equal("The repair on a:1 is 50% complete.", monitor.Status!.Describe("a:1"));
    }
}
