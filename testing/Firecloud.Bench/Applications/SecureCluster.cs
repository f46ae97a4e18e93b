using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Applications;

/// <summary>Four nodes on disk with passwords, secrets and TLS, as in a deployment.</summary>
internal sealed class SecureCluster : IRespServers
{
    private const int Nodes = 4;
    private const string MasterCpu = "CPU of the master, µs";
    private const string TotalCpu = "CPU of all nodes, µs";

    private static readonly TimeSpan MetricsCacheDuration = TimeSpan.FromMilliseconds(500);

    // The name of each cost, and the field of INFO or the metric that counts it.
    private static readonly (string Cost, string Counter)[] Counters =
    [
        ("Redis commands", "total_commands_processed"),
        ("Script calls", "script_calls"),
        ("Script runs", "script_runs"),
        ("Quorum rounds", "firecloud_batch_size_count"),
        ("Operations in rounds", "firecloud_batch_size_sum"),
        ("Syncs", "firecloud_sync_duration_seconds_count"),
        ("Bytes between nodes", "firecloud_link_sent_bytes_total"),
    ];

    private readonly int[] _httpPorts = FreePorts.Tcp(Nodes);
    private readonly ProcessCluster _cluster;
    private readonly HttpClient _http;
    private Task _metricsCacheExpired = Task.CompletedTask;

    private SecureCluster(string directory, bool baseline)
    {
        var host = FirecloudNodes.GetHostDll(baseline ? FirecloudNodes.BaselineHostVariable : FirecloudNodes.HostVariable);
        var respPorts = FreePorts.Tcp(Nodes);
        var pki = new TestPki();
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                HostDll = host,
                RootDirectory = directory,
                OnDisk = true,
                RespPorts = respPorts,
                ClientSecret = TestSecrets.Members,
                Settings = $"{FirecloudNodes.FormatSecuritySettings()}\n{pki.GetSettings(pki.IssueServer())}",
            }
        );
        _http = pki.CreateHttpClient();
        _http.DefaultRequestHeaders.Add("Authorization", User.Application.Authorization);
        Master = new SecureEndpoint(respPorts[0], pki);
        Actors = new FirecloudActors(_cluster.Addresses, TestSecrets.Clients);
        Meter = new WorkMeter(ReadCountersAsync);
    }

    /// <summary>Gets the names of the quantities that <see cref="Meter"/> reports in addition to the rate.</summary>
    public static string[] Costs => [.. Counters.Select(counter => counter.Cost), MasterCpu, TotalCpu];

    public IReadOnlyList<ServerProcess> Servers => [.. Enumerable.Range(0, Nodes).Select(_cluster.Node)];

    public SecureEndpoint Master { get; }

    public int[] Ports => [Master.Port];

    public string[] RedisBenchmarkOptions =>
        ["--tls", "--cacert", Master.Pki.RootFile, .. User.Application.RedisBenchmarkOptions];

    public PersistentActors Actors { get; }

    public WorkMeter Meter { get; }

    public static async Task<SecureCluster> StartAsync(string directory, bool baseline = false)
    {
        var secure = new SecureCluster(directory, baseline);
        for (var node = 0; node < Nodes; node++)
            secure._cluster.Start(node, environment: [new("FIRECLOUD__HTTP__LISTEN", $"127.0.0.1:{secure._httpPorts[node]}")]);
        await secure._cluster.UntilReadyAsync();
        await secure._cluster.DisconnectAsync();
        await Readiness.WaitAsync("Firecloud", secure.Servers, async () => (await secure.ReadCountersAsync()).Count > 0);
        await secure.Actors.StartAsync();
        return secure;
    }

    /// <summary>Sums each counter in the output of INFO and /metrics. A counter that a build lacks is omitted.</summary>
    public static Dictionary<string, double> SumCounters(IEnumerable<string> texts)
    {
        var lines = texts.SelectMany(text => text.Split('\n')).ToLookup(line => line.Split([':', '{', ' '], 2)[0]);
        return Counters
            .Where(counter => lines.Contains(counter.Counter))
            .ToDictionary(counter => counter.Cost, counter => lines[counter.Counter].Sum(ParseValue));

        // The value follows the name and any labels. A timestamp may follow the value.
        static double ParseValue(string line)
        {
            var start = line.Contains('}', StringComparison.Ordinal) ? line.LastIndexOf('}') : line.IndexOfAny([':', ' ']);
            return double.Parse(line[(start + 1)..].Trim().Split(' ')[0], CultureInfo.InvariantCulture);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await Actors.DisposeAsync();
        await _cluster.DisposeAsync();
        _http.Dispose();
        Master.Pki.Dispose();
    }

    private async Task<Dictionary<string, double>> ReadCountersAsync()
    {
        await _metricsCacheExpired;
        var metrics = _httpPorts.Select(port => _http.GetStringAsync(new Uri($"https://localhost:{port}/metrics")));
        var totals = SumCounters(await Task.WhenAll(metrics.Append(Master.ReadStatisticsAsync())));
        _metricsCacheExpired = Task.Delay(MetricsCacheDuration);
        totals[MasterCpu] = 1e6 * Servers[0].CpuSeconds;
        totals[TotalCpu] = 1e6 * Servers.Sum(server => server.CpuSeconds);
        return totals;
    }
}
