using System.Globalization;
using System.Net;
using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>
/// Simulates the monitoring of a cluster: a Prometheus scraper for each node, a browser on the status page, and an OpenTelemetry
/// collector.
/// </summary>
internal sealed class Watchers : IAsyncDisposable
{
    // The interval is one third of the usual Prometheus scrape interval of 15 seconds.
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(5);
    private const int FirstScrapes = 300;

    private readonly CancellationTokenSource _end = new();
    private readonly HttpListener _collector = new();
    private readonly HttpClient _client = new();
    private readonly int[] _ports;
    private readonly List<Task> _work = [];

    public Watchers(int nodes)
    {
        var ports = FreePorts.Tcp(nodes + 1);
        (_ports, CollectorUrl) = (ports[1..], string.Create(CultureInfo.InvariantCulture, $"http://127.0.0.1:{ports[0]}/"));
        _collector.Prefixes.Add(CollectorUrl);
        _collector.Start();
        _work.Add(CollectAsync());
    }

    private string CollectorUrl { get; }

    /// <summary>Returns the environment variables that enable monitoring on a node.</summary>
    public IEnumerable<KeyValuePair<string, string>> EnvironmentOf(int node) =>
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
    /// Warms up the metrics endpoints and starts the monitoring. Call this method after the nodes are serving. Tiered JIT
    /// compilation needs thirty calls, which would take minutes at the normal scrape interval and would distort the runs.
    /// </summary>
    public async Task BeginAsync()
    {
        foreach (var port in _ports)
        {
            for (var i = 0; i < FirstScrapes; i++)
                await _client.GetByteArrayAsync(new Uri($"http://127.0.0.1:{port}/metrics"), _end.Token);
        }
        _work.AddRange(_ports.Select(ScrapeAsync));
        _work.Add(FollowAsync(_ports[0]));
    }

    public async ValueTask DisposeAsync()
    {
        await _end.CancelAsync();
        _collector.Close();
        _client.Dispose();
        await Task.WhenAll(_work);
        _end.Dispose();
    }

    // Scrape errors are ignored, because a node does not respond while it is paused for the measurement of another store.
    private async Task ScrapeAsync(int port)
    {
        while (!_end.IsCancellationRequested)
        {
            try
            {
                await _client.GetByteArrayAsync(new Uri($"http://127.0.0.1:{port}/metrics"), _end.Token);
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException) { }
            await Task.Delay(Pause, _end.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task FollowAsync(int port)
    {
        var buffer = new byte[64 << 10];
        while (!_end.IsCancellationRequested)
        {
            try
            {
                using var events = await _client.GetStreamAsync(new Uri($"http://127.0.0.1:{port}/api/v1/events"), _end.Token);
                while (await events.ReadAsync(buffer, _end.Token) > 0) { }
            }
            catch (Exception e) when (e is HttpRequestException or OperationCanceledException or IOException) { }
            await Task.Delay(Pause, _end.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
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
