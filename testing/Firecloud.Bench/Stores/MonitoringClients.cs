using System.Globalization;
using System.Net;
using Firecloud.TestSupport.Clusters;

namespace Firecloud.Bench.Stores;

/// <summary>
/// Simulates the monitoring of a cluster: a Prometheus scraper for each node, a browser on the status page, and an OpenTelemetry
/// collector.
/// </summary>
internal sealed class MonitoringClients : IAsyncDisposable
{
    // Scrape three times as often as a typical Prometheus setup, which uses 15 seconds.
    private static readonly TimeSpan ScrapeInterval = TimeSpan.FromSeconds(5);
    private const int WarmUpScrapes = 300;

    private readonly CancellationTokenSource _stop = new();
    private readonly HttpListener _collector = new();
    private readonly HttpClient _client = new();
    private readonly int[] _ports;
    private readonly List<Task> _tasks = [];

    public MonitoringClients(int nodes)
    {
        var ports = FreePorts.Tcp(nodes + 1);
        (_ports, CollectorUrl) = (ports[1..], string.Create(CultureInfo.InvariantCulture, $"http://127.0.0.1:{ports[0]}/"));
        _collector.Prefixes.Add(CollectorUrl);
        _collector.Start();
        _tasks.Add(CollectAsync());
    }

    private string CollectorUrl { get; }

    /// <summary>Returns the environment variables that enable monitoring on a node.</summary>
    public IEnumerable<KeyValuePair<string, string>> GetEnvironment(int node) =>
        [
            KeyValuePair.Create(
                "FIRECLOUD__HTTP__LISTEN",
                string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{_ports[node]}")
            ),
            KeyValuePair.Create("OTEL_EXPORTER_OTLP_ENDPOINT", CollectorUrl),
            KeyValuePair.Create("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
            KeyValuePair.Create("OTEL_METRIC_EXPORT_INTERVAL", "5000"),
        ];

    /// <summary>
    /// Warms up the metrics endpoints and starts the monitoring. Call this method after the nodes are serving. The warm-up is
    /// needed because the JIT compiler optimizes a method only after 30 calls, which would take minutes at the normal scrape
    /// interval.
    /// </summary>
    public async Task StartAsync()
    {
        foreach (var port in _ports)
        {
            for (var i = 0; i < WarmUpScrapes; i++)
                await _client.GetByteArrayAsync(new Uri($"http://127.0.0.1:{port}/metrics"), _stop.Token);
        }
        _tasks.AddRange(_ports.Select(ScrapeAsync));
        _tasks.Add(ReadEventStreamAsync(_ports[0]));
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        _collector.Close();
        _client.Dispose();
        await Task.WhenAll(_tasks);
        _stop.Dispose();
    }

    // Scrapes a node's metrics periodically. Errors are ignored, because the node is paused while other stores are measured.
    private async Task ScrapeAsync(int port)
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                await _client.GetByteArrayAsync(new Uri($"http://127.0.0.1:{port}/metrics"), _stop.Token);
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException) { }
            await Task.Delay(ScrapeInterval, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task ReadEventStreamAsync(int port)
    {
        var buffer = new byte[64 << 10];
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                using var events = await _client.GetStreamAsync(new Uri($"http://127.0.0.1:{port}/api/v1/events"), _stop.Token);
                while (await events.ReadAsync(buffer, _stop.Token) > 0) { }
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException or IOException) { }
            await Task.Delay(ScrapeInterval, _stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task CollectAsync()
    {
        while (_collector.IsListening)
        {
            try
            {
                var context = await _collector.GetContextAsync();
                await context.Request.InputStream.CopyToAsync(Stream.Null);
                context.Response.Close();
            }
            catch (Exception e) when (e is HttpListenerException or ObjectDisposedException)
            {
                return; // The listener was closed.
            }
        }
    }
}
