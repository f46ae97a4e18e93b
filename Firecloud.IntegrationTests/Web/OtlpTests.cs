using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Xunit;

namespace Firecloud.IntegrationTests.Web;

/// <summary>Metrics and traces are pushed where OpenTelemetry's variables say.</summary>
public sealed partial class OtlpTests : IDisposable
{
    private const string OfHttp = "Microsoft.AspNetCore.Hosting.HttpRequestIn";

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
    public async Task A_collector_hears_of_the_node_and_one_trace_leads_from_the_client_to_the_replicas()
    {
        string[] addresses = [.. FreePorts.Udp(2).Select(p => $"127.0.0.1:{p}")];
        var nodes = new List<ServerProcess>();
        try
        {
            foreach (var node in new[] { 0, 1 })
            {
                var info = Command.Host();
                info.Environment["FIRECLOUD__NODE"] = $"{node}";
                info.Environment["FIRECLOUD__MEMBERS"] = string.Join(',', addresses);
                info.Environment["FIRECLOUD__VOTES"] = "1,1";
                info.Environment["FIRECLOUD__STORAGE__KIND"] = "memory";
                info.Environment["FIRECLOUD__HTTP__LISTEN"] = "127.0.0.1:0";
                info.Environment["OTEL_EXPORTER_OTLP_ENDPOINT"] = _url;
                info.Environment["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/protobuf";
                info.Environment["OTEL_METRIC_EXPORT_INTERVAL"] = "300";
                info.Environment["OTEL_BSP_SCHEDULE_DELAY"] = "300";
                nodes.Add(ServerProcess.Start(info));
            }
            await UntilAsync(() => nodes.All(n => n.Log.Contains("Page, metrics", StringComparison.Ordinal)));
            await using var client = await FirecloudClient.ConnectAsync(addresses);
            Assert.True((await client.PutAsync("k", "v")).IsDone);

            using var http = new HttpClient();
            var page = PageAddress().Match(nodes[0].Log).Value;
            var trace = Convert.ToHexStringLower(RandomNumberGenerator.GetBytes(16));
            // Some keys are this node's own, others the other's.
            for (var key = 0; key < 10; key++)
            {
                using var request = new HttpRequestMessage(HttpMethod.Put, $"{page}/api/v1/keys/k{key}");
                request.Content = new StringContent("v");
                request.Headers.Add("X-Firecloud", "1");
                request.Headers.Add("traceparent", $"00-{trace}-00000000000000c1-01");
                Assert.Equal(HttpStatusCode.OK, (await http.SendAsync(request)).StatusCode);
            }
            string[] way = ["00000000000000c1", OfHttp, "Put", "gateway Put", "owner Put", "replica Accept"];
            await UntilAsync(() => Ways(trace).Any(way.SequenceEqual));
            await UntilAsync(() =>
                _received.Any(r => r.Path == "/v1/metrics" && r.Body.AsSpan().IndexOf("firecloud.votes.reachable"u8) >= 0)
            );
        }
        finally
        {
            foreach (var node in nodes)
                await node.DisposeAsync();
        }
    }

    // From the client's id down to each span, by names.
    private IEnumerable<string[]> Ways(string trace)
    {
        var spans = _received
            .Where(r => r.Path == "/v1/traces")
            .SelectMany(r => OtlpSpan.Read(r.Body))
            .Where(s => s.Trace == trace)
            .ToDictionary(s => s.Id);
        return spans.Values.Select(span =>
        {
            var way = new List<string> { span.Name };
            var parent = span.Parent;
            for (; spans.TryGetValue(parent, out var above); parent = above.Parent)
                way.Insert(0, above.Name);
            return (string[])[parent, .. way];
        });
    }

    private async Task UntilAsync(Func<bool> condition)
    {
        for (var clock = Stopwatch.StartNew(); !condition(); await Task.Delay(50))
        {
            Assert.True(
                clock.Elapsed < TimeSpan.FromSeconds(30),
                string.Join('\n', _received.Where(r => r.Path == "/v1/traces").SelectMany(r => OtlpSpan.Read(r.Body)))
            );
        }
    }

    [GeneratedRegex("http://127.0.0.1:[0-9]+")]
    private static partial Regex PageAddress();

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
                return; // closed
            }
        }
    }
}
