using Firecloud.Host.Startup;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

public sealed class StatusCountTests
{
    [Fact]
    public async Task Status_shows_only_user_keys_and_significant_backlogs()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            settings: "firecloud.advanced.coordinator.tombstone-purge-delay = 600 s"
        );
        await WarmUp.RunAsync(cluster.Node(0)); // The warm-up leaves the tombstone of a reserved key.
        await cluster.PutAsync(0, "key", "value");
        await cluster.UntilAsync(0, s => s.Counters["storedKeys"] == 2 && s.Counters["tombstones"] == 1);

        var status = await cluster.Node(0).StatusAsync(TimeSpan.FromMinutes(1));
        Assert.Equal(1, status.Counters["keys"]);
        Assert.Empty(Describe("tombstones", 1));
        Assert.Equal("100,001 tombstones", Assert.Single(Describe("tombstones", 100_001)));
        Assert.Equal("1 record behind", Assert.Single(Describe("behind", 1)));
        Assert.Equal("2 records behind", Assert.Single(Describe("behind", 2)));

        string[] Describe(string counter, long amount) =>
            Backlog.DescribeSignificant(status with { Counters = new Dictionary<string, long> { [counter] = amount } });
    }
}
