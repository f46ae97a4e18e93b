using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>
/// Checks that a node exports metrics and traces to the collector that the standard OpenTelemetry environment variables specify.
/// </summary>
[Trait("Category", "Extended")]
public sealed partial class OtlpTests : IDisposable
{
    private const string HttpSpanName = "Microsoft.AspNetCore.Hosting.HttpRequestIn";

    private readonly HttpListener _collector = new();
    private readonly ConcurrentQueue<(string Path, byte[] Body)> _received = [];
    private readonly string _url = $"http://127.0.0.1:{FreePorts.Tcp(1)[0]}/";

    public OtlpTests()
    {
        _collector.Prefixes.Add(_url);
        _collector.Start();
        _ = CollectAsync();
    }

    public void Dispose() => _collector.Close();

    [Fact]
    public async Task Collector_receives_metrics_and_an_end_to_end_trace()
    {
        var environment = new Dictionary<string, string>
        {
            ["FIRECLOUD__HTTP__LISTEN"] = "127.0.0.1:0",
            ["OTEL_EXPORTER_OTLP_ENDPOINT"] = _url,
            ["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/protobuf",
            ["OTEL_METRIC_EXPORT_INTERVAL"] = "300",
            ["OTEL_BSP_SCHEDULE_DELAY"] = "300",
        };
        await using var cluster = await ProcessCluster.StartAsync(
            new ProcessClusterOptions { Votes = [1, 1], WrapCommand = (_, command) => command.WithEnvironment(environment) }
        );
        await WaitUntilAsync(() => cluster.Node(1).Log.Contains("Serving the web UI, metrics", StringComparison.Ordinal));
        await cluster.Client.PutAsync("k", "v");

        using var http = new HttpClient();
        var baseUrl = WebAddress().Match(cluster.Node(1).Log).Value;
        var trace = Convert.ToHexStringLower(RandomNumberGenerator.GetBytes(16));
        // Node 1 forwards the writes to the owner.
        for (var key = 0; key < 10; key++)
        {
            using var request = new HttpRequestMessage(HttpMethod.Put, $"{baseUrl}/api/v1/keys/k{key}");
            request.Content = new StringContent("v");
            request.Headers.Add("X-Firecloud", "1");
            request.Headers.Add("traceparent", $"00-{trace}-00000000000000c1-01");
            Assert.Equal(HttpStatusCode.OK, (await http.SendAsync(request)).StatusCode);
        }
        string[] spanPath = ["00000000000000c1", HttpSpanName, "Put", "gateway Put", "owner Put", "replica Accept"];
        await WaitUntilAsync(() => GetSpanPaths(trace).Any(spanPath.SequenceEqual));
        Assert.DoesNotContain(_received, r => r.Body.AsSpan().IndexOf("/keys/k"u8) >= 0);
        await WaitUntilAsync(() =>
            _received.Any(r => r.Path == "/v1/metrics" && r.Body.AsSpan().IndexOf("firecloud.votes.reachable"u8) >= 0)
        );
    }

    [Fact]
    public async Task Node_stops_before_the_deadline_of_its_drain_if_the_collector_does_not_respond()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        var info = Command.Host("0", $"127.0.0.1:{FreePorts.Udp(1)[0]}", "--memory");
        info.Environment["FIRECLOUD__HTTP__LISTEN"] = "127.0.0.1:0";
        info.Environment["OTEL_EXPORTER_OTLP_ENDPOINT"] = $"http://{silent.LocalEndpoint}";
        await using var node = ServerProcess.Start(info);
        await WaitUntilAsync(() => node.Log.Contains("Serving the web UI, metrics", StringComparison.Ordinal));
        // The request leaves a span to export.
        using var http = new HttpClient();
        using var response = await http.GetAsync($"{WebAddress().Match(node.Log).Value}/readyz");

        var (exitCode, _) = await node.TerminateAsync();

        Assert.Equal(0, exitCode);
        Assert.DoesNotContain("some requests have not completed", node.Log, StringComparison.Ordinal);
    }

    // Returns the ancestry of each span in the trace: the client's span ID, followed by the span names from the outermost span to
    // the span itself.
    private IEnumerable<string[]> GetSpanPaths(string trace)
    {
        var spans = _received
            .Where(r => r.Path == "/v1/traces")
            .SelectMany(r => OtlpSpan.Read(r.Body))
            .Where(s => s.Trace == trace)
            .ToDictionary(s => s.Id);
        return spans.Values.Select(span =>
        {
            var spanPath = new List<string> { span.Name };
            var parent = span.Parent;
            for (; spans.TryGetValue(parent, out var parentSpan); parent = parentSpan.Parent)
                spanPath.Insert(0, parentSpan.Name);
            return (string[])[parent, .. spanPath];
        });
    }

    private Task WaitUntilAsync(Func<bool> condition) =>
        Polling.UntilAsync(condition, () =>
            string.Join('\n', _received.Where(r => r.Path == "/v1/traces").SelectMany(r => OtlpSpan.Read(r.Body)))
        );

    [GeneratedRegex("http://127.0.0.1:[0-9]+")]
    private static partial Regex WebAddress();

    private async Task CollectAsync()
    {
        while (_collector.IsListening)
        {
            try
            {
                var context = await _collector.GetContextAsync();
                using var body = new MemoryStream();
                await context.Request.InputStream.CopyToAsync(body);
                _received.Enqueue((context.Request.Url!.AbsolutePath, body.ToArray()));
                context.Response.Close();
            }
            catch (Exception e) when (e is HttpListenerException or ObjectDisposedException)
            {
                return; // The listener was closed at the end of the test.
            }
        }
    }
}
