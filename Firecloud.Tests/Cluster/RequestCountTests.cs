using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Runtime;
using Firecloud.Client;
using Firecloud.Host.Startup;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Server.Kv739;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

/// <summary>Compares the request metrics, summed over all nodes, with the number of requests that clients have sent.</summary>
public sealed class RequestCountTests
{
    private const int Keys = 30;
    private const int TimeoutMs = 60_000;
    private const string Settings = "firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.request-timeout = 60 s";

    [Fact]
    public async Task Cluster_counts_each_request_once_when_clients_use_every_protocol()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1, 1, 1]);
        var web = await cluster.StartWebServerAsync(0);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        http.DefaultRequestHeaders.Add("X-Firecloud", "1");
        var expected = new ExpectedCounts(cluster);

        // The warm-up and a watch cause internal requests, which must not appear in any of the totals below.
        await WarmUp.RunAsync(cluster.Node(1));
        await using var embedded = FirecloudClient.For(cluster.System(1));
        await RunAsync(embedded, expected, Operation.Put([1]));
        await RunAsync(embedded, expected, Operation.Get);
        await expected.AssertTotalAsync("embedded client");

        await using (var remote = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0)))
        {
            await using (var watch = remote.WatchAsync("key").GetAsyncEnumerator())
            {
                await SkipUntilAsync(watch, WatchEventKind.CaughtUp);
                await RunAsync(remote, expected, Operation.Put([2]));
                await SkipUntilAsync(watch, WatchEventKind.Set);
            }
            await RunAsync(remote, expected, Operation.Get, count: 3 * RequestReport.MaxRequests);
            await expected.AssertTotalAsync("remote client");
            foreach (var client in new[] { remote, embedded })
            {
                await client.TransactAsync(async tx => tx.Put("copy", $"{await tx.GetAsync("key")}"));
                await client.SnapshotAsync(["key", "copy"]);
                expected.Add(OperationKind.Update).Add(OperationKind.Get);
            }
            await expected.AssertTotalAsync("transactions");
            await RunAsync(remote, expected, Operation.Delete(), count: 1);
        }
        await expected.AssertTotalAsync("remote client that is disposed immediately");

        await RunRespAsync(cluster, expected);
        await expected.AssertTotalAsync("RESP");

        var key = new Uri("/api/v1/keys/web", UriKind.Relative);
        using var value = new StringContent("v");
        (await http.PutAsync(key, value)).EnsureSuccessStatusCode();
        Assert.Contains("\"text\":\"v\"", await http.GetStringAsync(key), StringComparison.Ordinal);
        await http.GetStringAsync(new Uri("/api/v1/keys", UriKind.Relative));
        expected.Add(OperationKind.Put).Add(OperationKind.Get);
        await expected.AssertTotalAsync("HTTP");

        await using var first = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        await using var second = await Kv739Server.StartAsync(cluster.System(1), cluster.Node(1));
        using var text = new TextProtocolClient();
        Assert.Equal("OK [1] []", await text.RequestAsync(cluster.Ports[0], "PUT [text] [v] [1]"));
        await text.RequestAsync(cluster.Ports[1], "PUT [text] [v] [1]");
        Assert.Equal("OK [2] [v]", await text.RequestAsync(cluster.Ports[1], "GET [text] [2]"));
        expected.Add(OperationKind.Put).Add(OperationKind.Get);
        await expected.AssertTotalAsync("kv739");

        await expected.AssertStatusAsync();
        var metrics = await http.GetStringAsync(new Uri("/metrics", UriKind.Relative));
        var accepted = Regex.Match(metrics, @"\nfirecloud_requests_completed_total\{[^}]*\} (\d+)").Groups[1].Value;
        Assert.Equal(cluster.Node(0).Counters.ClientRequests, long.Parse(accepted, CultureInfo.InvariantCulture));
    }

    [Fact]
    public async Task Cluster_counts_each_request_once_when_nodes_fail_and_the_quorum_is_lost()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        var expected = new ExpectedCounts(cluster);
        await using var remote = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await using var embedded = FirecloudClient.For(cluster.System(0));

        await cluster.CrashAsync(2);
        await RunAsync(remote, expected, Operation.Put([1]));
        await RunAsync(remote, expected, Operation.Get);
        await expected.AssertTotalAsync("failover");
        await expected.AssertStatusAsync();

        await cluster.CrashAsync(1);
        await cluster.UntilUnreachableAsync(1, 2);
        var results = await Task.WhenAll(
            RunAsync(remote, expected, Operation.Get, timeoutMs: 500),
            RunAsync(remote, expected, Operation.Put([2]), timeoutMs: 500),
            RunAsync(embedded, expected, Operation.Put([2]), timeoutMs: 500)
        );
        Assert.DoesNotContain(results.SelectMany(r => r), result => result.Kind == ResultKind.Done);
        await expected.AssertTotalAsync("no quorum");
        await expected.AssertStatusAsync();
    }

    [Fact]
    public async Task Node_counts_a_refusal_when_it_is_not_ready()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1]);
        await Task.WhenAll(cluster.CrashAsync(0), cluster.CrashAsync(1));
        var node = cluster.StartNode(0);

        var result = await cluster.GetAsync(0, "k", timeoutMs: 10);

        Assert.Equal((RefusalCode.NotReady, 1), (result.Reason, node.Counters.ClientRequests));
    }

    [Fact]
    public void OperationMeter_records_the_outcome_and_latency_of_a_remote_request_when_it_is_reported()
    {
        // Other tests record to the same instrument, but not on this thread.
        var (thread, measurements) = (Environment.CurrentManagedThreadId, new List<(double Seconds, string Tags)>());
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, self) =>
        {
            if (instrument.Name == "firecloud.operation.duration")
                self.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<double>(
            (_, seconds, tags, _) =>
            {
                if (Environment.CurrentManagedThreadId == thread)
                    measurements.Add((seconds, string.Join(' ', tags.ToArray().Select(tag => tag.Value))));
            }
        );
        listener.Start();
        var meter = new OperationMeter(new NodeCounters());

        meter.Record(new RequestReport([new(OperationKind.Put, ResultKind.Refused, RefusalCode.NoQuorum, 300_000)]));

        Assert.Equal((0.3, "Put refused NoQuorum"), Assert.Single(measurements));
        var status = Assert.Single(meter.TakeSummary(nowMs: 1000)!);
        Assert.Equal(("Put", 0, 1, 0), (status.Kind, status.Done, status.Refused, status.Unknown));
        Assert.InRange(status.P99Micros!.Value, 297_000, 303_000);
    }

    private static async Task<OperationResult[]> RunAsync(
        FirecloudClient client,
        ExpectedCounts expected,
        Operation operation,
        int count = Keys,
        int timeoutMs = TimeoutMs
    )
    {
        var timeout = TimeSpan.FromMilliseconds(timeoutMs);
        var results = await Task.WhenAll(
            Enumerable.Range(0, count).Select(i => client.RunAsync($"key{i % Keys}", operation, timeout, CancellationToken.None))
        );
        foreach (var result in results)
            expected.Add(operation.Kind, result: result.Kind);
        return results;
    }

    // The server merges the commands for each key. The merged increments at the end overflow, so the server resends them
    // individually.
    private static async Task RunRespAsync(InProcessCluster cluster, ExpectedCounts expected)
    {
        await using var client = await cluster.ConnectAsync(node: 2);
        await client.PipelineAsync([
            ["PING"],
            ["MGET", "a", "b", "c"],
            ["MGET", "a", "d"],
            ["MSET", "a", "1", "b", "2"],
            .. Enumerable.Repeat<string[]>(["SET", "k", "1"], 10),
            .. Enumerable.Repeat<string[]>(["GET", "k"], 10),
            .. Enumerable.Repeat<string[]>(["INCR", "k"], 10),
            ["SET", "full", $"{long.MaxValue - 2}"],
            .. Enumerable.Repeat<string[]>(["INCR", "full"], 5),
        ]);
        expected.Add(OperationKind.Update).Add(OperationKind.Get, 12).Add(OperationKind.Put, 11).Add(OperationKind.Increment, 15);
    }

    private static async Task SkipUntilAsync(IAsyncEnumerator<WatchEvent> watch, WatchEventKind kind)
    {
        do
        {
            Assert.True(await watch.MoveNextAsync().AsTask().WaitAsync(TimeSpan.FromMilliseconds(TimeoutMs)));
        } while (watch.Current.Kind != kind);
    }

    // The counts are cumulative, so a request that is counted again after one assertion fails the next assertion.
    private sealed class ExpectedCounts(InProcessCluster cluster)
    {
        private readonly NodeCounters[] _nodes = [.. cluster.RunningNodes.Select(node => cluster.Node(node).Counters)];
        private readonly ConcurrentDictionary<(string Kind, ResultKind Result), long> _counts = [];

        private long Total => _counts.Values.Sum();

        private IEnumerable<OperationStatus> Operations => _nodes.SelectMany(node => node.Operations);

        public ExpectedCounts Add(OperationKind kind, int count = 1, ResultKind result = ResultKind.Done)
        {
            _counts.AddOrUpdate(($"{kind}", result), count, (_, previous) => previous + count);
            return this;
        }

        public async Task AssertTotalAsync(string step)
        {
            await Polling.UntilAsync(() => _nodes.Sum(node => node.ClientRequests) >= Total, $"the requests are counted: {step}");
            Assert.Equal((step, Total), (step, _nodes.Sum(node => node.ClientRequests)));
        }

        public async Task AssertStatusAsync()
        {
            await Polling.UntilAsync(() => Operations.Sum(o => o.Done + o.Refused + o.Unknown) >= Total, "the status is updated");
            Assert.Equal(Total, Operations.Sum(o => o.Done + o.Refused + o.Unknown));
            foreach (var ((kind, result), count) in _counts)
            {
                var actual = Operations
                    .Where(o => o.Kind == kind)
                    .Sum(o =>
                        result == ResultKind.Done ? o.Done
                        : result == ResultKind.Refused ? o.Refused
                        : o.Unknown
                    );
                Assert.Equal((kind, result, count), (kind, result, actual));
            }
        }
    }
}
