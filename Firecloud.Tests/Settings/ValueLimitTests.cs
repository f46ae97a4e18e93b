using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Settings;

public sealed class ValueLimitTests
{
    [Fact]
    public async Task Cluster_serves_the_largest_configurable_value_size_without_advanced_settings()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], "firecloud.limits.value = 8 MiB");
        var timeout = TimeSpan.FromMinutes(1);
        var options = new FirecloudClientOptions
        {
            ConnectTimeout = timeout,
            OperationTimeout = timeout,
            QuorumGrace = TimeSpan.FromSeconds(10),
        };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], options);
        var value = new string('x', 8 << 20);
        await client.PutAsync("key", value);
        Assert.Equal(value, (await client.GetAsync("key"))?.Text);
    }
}
