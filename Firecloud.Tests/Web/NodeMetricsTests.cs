using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class NodeMetricsTests
{
    private const string Settings = "firecloud.http.listen = \"127.0.0.1:0\"";

    [Fact]
    public async Task Node_keeps_its_metrics_when_another_node_in_the_process_stops()
    {
        await using var cluster = await InProcessCluster.StartAsync([7], Settings);
        var server = await cluster.StartWebServerAsync(0);
        await using (var other = await InProcessCluster.StartAsync([1], Settings))
            await other.StartWebServerAsync(0);

        using var http = new HttpClient();
        var metrics = await http.GetStringAsync(new Uri($"http://{server.Address}/metrics"));

        Assert.Matches(@"\nfirecloud_votes_reachable\{[^}]*\} 7\b", metrics);
        // A single-cell cluster does not export the multi-cell metrics.
        Assert.DoesNotMatch("(?m)^firecloud_(cell|balancer|spares)", metrics);
    }
}
