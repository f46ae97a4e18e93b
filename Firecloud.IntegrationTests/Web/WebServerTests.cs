// Tests the HTTP endpoints of a node (health, status, metrics, keys and members) and their access control.
using System.Net;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>A fixture with four nodes, a web server on the first node, and an HTTP client for that server.</summary>
public sealed class WebNodes : IAsyncLifetime
{
    internal InProcessCluster Cluster { get; private set; } = null!;

    internal WebServer Server { get; private set; } = null!;

    internal HttpClient Http { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync(settings: "firecloud.http.listen = \"127.0.0.1:0\"", onDisk: true, spares: 1);
        Server = await Cluster.StartWebServerAsync(0);
        Http = new HttpClient { BaseAddress = new Uri($"http://{Server.Address}") };
        Http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
    }

    public async Task DisposeAsync()
    {
        Http?.Dispose();
        if (Cluster is not null)
            await Cluster.DisposeAsync();
    }

    internal async Task<(HttpStatusCode Code, string Text)> GetAsync(string path)
    {
        using var response = await Http.GetAsync(path);
        return (response.StatusCode, await response.Content.ReadAsStringAsync());
    }
}

public sealed partial class WebServerTests(WebNodes nodes) : IClassFixture<WebNodes>
{
    private readonly HttpClient _http = nodes.Http;
    private readonly InProcessCluster _cluster = nodes.Cluster;

    [Fact]
    public async Task Events_endpoint_streams_the_cluster_status_repeatedly()
    {
        using var stream = new StreamReader(await _http.GetStreamAsync("/api/v1/events"));
        for (var i = 0; i < 2; i++)
        {
            Assert.Equal("event: cluster", await stream.ReadLineAsync());
            var data = await stream.ReadLineAsync();
            Assert.Equal(4, JsonNode.Parse(data!["data: ".Length..])!["nodes"]!.AsArray().Count);
            Assert.Equal("", await stream.ReadLineAsync());
        }
    }

    [Theory]
    [InlineData("plain")]
    [InlineData("a/b c+d%&?#")]
    [InlineData("schlüssel")]
    public async Task Key_endpoints_support_the_full_lifecycle_of_a_key(string key)
    {
        var path = $"/api/v1/keys/{Uri.EscapeDataString(key)}";
        var version = await PutAsync(path, "one");
        var entry = JsonNode.Parse((await GetAsync(path)).Text)!;
        Assert.Equal((key, "one", version), ((string)entry["key"]!, (string)entry["text"]!, (string)entry["version"]!));
        var list = JsonNode.Parse((await GetAsync($"/api/v1/keys?prefix={Uri.EscapeDataString(key[..2])}")).Text)!;
        Assert.Equal([key], list["keys"]!.AsArray().Select(k => (string)k!));

        await PutAsync($"{path}?expiresMs=60000", "two", version);
        var staleWrite = await SendAsync(HttpMethod.Put, path, "three", version);
        Assert.Equal(HttpStatusCode.PreconditionFailed, staleWrite.Code);
        Assert.Equal("two", (string)JsonNode.Parse((await GetAsync(path)).Text)!["text"]!);
        Assert.Equal(HttpStatusCode.OK, (await SendAsync(HttpMethod.Delete, path)).Code);
        Assert.Equal(HttpStatusCode.NotFound, (await GetAsync(path)).Code);
    }

    [Fact]
    public async Task Put_preserves_a_sliding_expiration_when_the_request_asks_to_keep_the_expiration()
    {
        await using var client = FirecloudClient.For(_cluster.System(0));
        var version = await client.PutAsync("sliding", "one", Expiry.Sliding(TimeSpan.FromMinutes(10)));
        var edited = await PutAsync("/api/v1/keys/sliding?expiresMs=keep", "two", version.ToString());

        // Check that the key kept its sliding expiration by renewing it. A renewal writes a new version only if the expiration is
        // sliding.
        var renewed = (await client.GetAndRenewAsync("sliding"))!;
        Assert.Equal("two", renewed.Text);
        Assert.NotEqual(edited, renewed.Version.ToString());
        await client.DeleteAsync("sliding");
    }

    [Theory]
    [InlineData("PUT", "/api/v1/keys/k?expiresMs=soon", "v", "Invalid expiresMs value 'soon'")]
    [InlineData("POST", "/api/v1/members", "{\"action\":\"dance\"}", "Send a JSON object with 'action'")]
    [InlineData("POST", "/api/v1/members", "no json", "Send a JSON object with 'action'")]
    [InlineData("POST", "/api/v1/members", "{\"action\":\"add\",\"new\":\"h:1\",\"votes\":101}", "'votes' (0 to 100)")]
    public async Task Api_returns_400_with_an_error_message_for_an_invalid_request(
        string method,
        string path,
        string body,
        string expectedError
    )
    {
        var (code, text) = await SendAsync(new HttpMethod(method), path, body);
        Assert.Equal(HttpStatusCode.BadRequest, code);
        Assert.Contains(expectedError, (string)JsonNode.Parse(text)!["error"]!, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Members_endpoint_dry_run_returns_the_plan_without_applying_it()
    {
        var command = $$"""{"action":"move-master","new":"{{_cluster.GetEndpoint(1)}}","dryRun":true}""";
        var reply = JsonNode.Parse((await SendAsync(HttpMethod.Post, "/api/v1/members", command)).Text)!;
        Assert.True((bool)reply["done"]!);
        Assert.Contains(
            $"epoch 3: {_cluster.GetEndpoint(0)}=1, {_cluster.GetEndpoint(1)}=2",
            (string)reply["message"]!,
            StringComparison.Ordinal
        );
        Assert.Equal(1u, _cluster.Node(0).Configuration.Epoch);
    }

    [Fact]
    public async Task Api_returns_403_for_a_missing_CSRF_header_or_a_foreign_Host_header()
    {
        using var plainClient = new HttpClient { BaseAddress = _http.BaseAddress };
        Assert.Equal(HttpStatusCode.Forbidden, (await plainClient.PutAsync("/api/v1/keys/k", new StringContent("v"))).StatusCode);
        plainClient.DefaultRequestHeaders.Host = "firecloud.evil.example";
        Assert.Equal(HttpStatusCode.Forbidden, (await plainClient.GetAsync("/api/v1/status")).StatusCode);
    }

    [Fact]
    public async Task Metrics_endpoint_exports_exactly_the_documented_metrics()
    {
        var text = await GetAllMetricsAsync();
        var rows = MetricMetadata()
            .Matches(text)
            .Where(m => m.Groups[1].Value.StartsWith("firecloud_", StringComparison.Ordinal))
            .Select(m => MetricList.FormatRow(m.Groups[1].Value, m.Groups[2].Value, m.Groups[3].Value, text))
            .Order(StringComparer.Ordinal);
        var page = $"""
            # Metric list

            This page is generated from a node's `/metrics` endpoint by `{nameof(WebServerTests)}`. Do not edit it.
            [Metrics](metrics.md) describes how to collect and interpret the metrics.
            The metrics that the shipped alerts and dashboard use are [stable](compatibility.md).

            | Metric | Type | Stable | Labels | Description |
            | --- | --- | --- | --- | --- |
            {string.Join('\n', rows.Distinct())}

            """;
        GeneratedDocument.AssertCurrent("docs/reference/metric-list.md", page);
        Assert.Contains("firecloud_votes_reachable{otel_scope_name=\"Firecloud.Node\"} 5", text, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Promtool)]
    public async Task Monitoring_files_pass_promtool_and_use_only_exported_metrics()
    {
        var metrics = await GetAllMetricsAsync();
        var checkedMetrics = await Command.RunAsync(Command.Program("promtool", "check", "metrics"), metrics);
        Assert.True(checkedMetrics is { ExitCode: 0, Errors: "" }, $"{checkedMetrics}");
        var alerts = Path.Combine(Command.Root, "deploy", "prometheus-alerts.yml");
        var checkedAlerts = await Command.RunAsync(Command.Program("promtool", "check", "rules", alerts));
        Assert.True(checkedAlerts.ExitCode == 0, $"{checkedAlerts}");
        var tested = await Command.RunAsync(
            Command.Program("promtool", "test", "rules", Path.ChangeExtension(alerts, "test.yml"))
        );
        Assert.True(tested.ExitCode == 0, $"{tested}");
        foreach (var file in new[] { alerts, Path.Combine(Command.Root, "deploy", "grafana-dashboard.json") })
        {
            var names = ReferencedMetricName()
                .Matches(await File.ReadAllTextAsync(file))
                .Select(m => m.Value)
                .Distinct()
                .ToList();
            Assert.NotEmpty(names);
            Assert.All(names, name => Assert.Contains($"\n{name}{{", metrics, StringComparison.Ordinal));
        }
    }

    [Fact]
    public void Every_backlog_metric_has_a_Grafana_panel_and_matching_alert_and_status_page_thresholds()
    {
        foreach (var backlog in Backlog.All)
        {
            var metric = backlog.Metric.Replace('.', '_') + (backlog.Unit == "s" ? "_seconds" : "");
            AssertContains("deploy/grafana-dashboard.json", metric);
            AssertContains("deploy/prometheus-alerts.yml", $"{metric} > {backlog.Threshold}\n");
            AssertContains("deploy/prometheus-alerts.yml", backlog.Remedy);
            AssertContains(
                "Firecloud.Server/Web/Page/page.js",
                $"[\"{backlog.Counter}\", {backlog.Threshold}, {backlog.NormalAmount},"
            );
        }

        static void AssertContains(string file, string text) =>
            Assert.Contains(text, File.ReadAllText(Path.Combine(Command.Root, file)), StringComparison.Ordinal);
    }

    // Request metrics are exported only after the first request, and cell metrics only after a cluster map exists.
    private async Task<string> GetAllMetricsAsync()
    {
        await PutAsync("/api/v1/keys/k", "v");
        await _cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        string[] lateMetrics = ["cell_local", "backup_last_success_timestamp_seconds", "spares"];
        var text = "";
        await Polling.UntilAsync(
            async () =>
            {
                text = (await GetAsync("/metrics")).Text;
                return lateMetrics.All(name => text.Contains($"\nfirecloud_{name}{{", StringComparison.Ordinal));
            },
            () => text
        );
        return text;
    }

    private Task<(HttpStatusCode Code, string Text)> GetAsync(string path) => nodes.GetAsync(path);

    private async Task<string> PutAsync(string path, string value, string? version = null)
    {
        var (code, text) = await SendAsync(HttpMethod.Put, path, value, version);
        Assert.True(code == HttpStatusCode.OK, text);
        return (string)JsonNode.Parse(text)!["version"]!;
    }

    private async Task<(HttpStatusCode Code, string Text)> SendAsync(
        HttpMethod method,
        string path,
        string body = "",
        string? version = null
    )
    {
        using var request = new HttpRequestMessage(method, path) { Content = new StringContent(body) };
        if (version is not null)
            request.Headers.TryAddWithoutValidation("If-Match", version);
        using var response = await _http.SendAsync(request);
        return (response.StatusCode, await response.Content.ReadAsStringAsync());
    }

    // Matches metric names. The lookbehind excludes the labels firecloud_cell, firecloud_member and firecloud_outcome, which have
    // the same prefix as the metrics.
    [GeneratedRegex("(?:firecloud|dotnet)_\\w+(?=[\\[{ )]|\\\\?\")(?<!firecloud_(?:cell|cluster|member|outcome|problem))")]
    private static partial Regex ReferencedMetricName();

    [GeneratedRegex("^# TYPE (\\S+) (\\S+)\n(?:# UNIT .*\n)?# HELP \\S+ (.*)$", RegexOptions.Multiline)]
    private static partial Regex MetricMetadata();
}
