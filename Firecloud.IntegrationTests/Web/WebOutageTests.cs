using System.Net;
using System.Text.Json.Nodes;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

[Trait("Category", "Extended")]
public sealed class WebOutageTests(WebNodes nodes) : IClassFixture<WebNodes>
{
    private readonly InProcessCluster _cluster = nodes.Cluster;

    [Fact]
    public async Task Node_without_a_quorum_reports_the_outage_in_its_readiness_and_status_endpoints()
    {
        Assert.Equal((HttpStatusCode.OK, "serving\n"), await nodes.GetAsync("/readyz"));
        // Wait until the status endpoint has received a status from every node.
        while ((await GetFreshStatusAsync())["nodes"]!.AsArray().Any(n => n!["status"] is null)) { }
        foreach (var node in new[] { 1, 2, 3 })
            await _cluster.CrashAsync(node);
        await _cluster.UntilAsync(0, s => !s.Serving);
        Assert.Equal((HttpStatusCode.OK, "ok\n"), await nodes.GetAsync("/livez"));
        var (code, reason) = await nodes.GetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, code);
        Assert.StartsWith("The node is not serving requests (reachable votes: 2, quorum: 3).", reason, StringComparison.Ordinal);
        var status = await GetFreshStatusAsync();
        Assert.Equal([true, false, false, false], status["nodes"]!.AsArray().Select(n => n!["status"] is not null));
        var events = status["events"]!.AsArray().Select(e => $"{e!["node"]} {e["text"]}").ToList();
        Assert.Contains($"{_cluster.GetEndpoint(1)} The node stopped responding.", events);
        Assert.Contains($"{_cluster.GetEndpoint(0)} The node is not serving requests (reachable votes: 2, quorum: 3).", events);
    }

    private async Task<JsonNode> GetFreshStatusAsync()
    {
        await Task.Delay(1000); // The server caches the status for one second.
        return JsonNode.Parse((await nodes.GetAsync("/api/v1/status")).Text)!;
    }
}
