using System.Net;
using System.Text.Json.Nodes;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

public sealed class WebOutageTests(WebNodes nodes) : IClassFixture<WebNodes>
{
    private readonly InProcessCluster _cluster = nodes.Cluster;

    [Fact]
    public async Task A_node_without_a_quorum_is_alive_and_not_ready_and_its_status_tells_what_happened()
    {
        Assert.Equal((HttpStatusCode.OK, "serving\n"), await nodes.GetAsync("/readyz"));
        // Wait until every node has responded once.
        while ((await StatusAsync())["nodes"]!.AsArray().Any(n => n!["status"] is null)) { }
        foreach (var node in new[] { 1, 2, 3 })
            await _cluster.CrashAsync(node);
        await _cluster.UntilAsync(0, s => !s.Serving);
        Assert.Equal((HttpStatusCode.OK, "ok\n"), await nodes.GetAsync("/livez"));
        var (code, why) = await nodes.GetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, code);
        Assert.StartsWith("The node is not serving requests (reachable votes: 2, quorum: 3).", why, StringComparison.Ordinal);
        var status = await StatusAsync();
        Assert.Equal([true, false, false, false], status["nodes"]!.AsArray().Select(n => n!["status"] is not null));
        var events = status["events"]!.AsArray().Select(e => $"{e!["node"]} {e["text"]}").ToList();
        Assert.Contains($"{_cluster.NameOf(1)} The node stopped responding.", events);
        Assert.Contains($"{_cluster.NameOf(0)} The node is not serving requests (reachable votes: 2, quorum: 3).", events);
    }

    private async Task<JsonNode> StatusAsync()
    {
        await Task.Delay(1000); // The server caches the status for one second.
        return JsonNode.Parse((await nodes.GetAsync("/api/v1/status")).Text)!;
    }
}
