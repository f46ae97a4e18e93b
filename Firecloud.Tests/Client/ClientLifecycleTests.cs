// Tests the client lifecycle: connecting, deadlines, cancellation, disposal and node failures.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Logging;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class ClientLifecycleTests
{
    [Theory]
    [InlineData("localhost")]
    [InlineData("localhost:")]
    [InlineData(":8808")]
    [InlineData("localhost:0")]
    [InlineData("localhost:65536")]
    [InlineData("localhost:http")]
    [InlineData("")]
    public async Task Connect_rejects_an_invalid_address_and_quotes_the_address_in_the_error(string address)
    {
        var e = await Assert.ThrowsAsync<ArgumentException>(() => FirecloudClient.ConnectAsync([address]));
        Assert.Contains($"'{address}'", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connect_rejects_an_empty_address_list()
    {
        var e = await Assert.ThrowsAsync<ArgumentException>(() => FirecloudClient.ConnectAsync([]));
        Assert.Contains("Specify at least one address as host:port", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connect_times_out_and_lists_the_addresses_when_no_node_responds()
    {
        using var unresponsiveSocket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var address = $"127.0.0.1:{((IPEndPoint)unresponsiveSocket.Client.LocalEndPoint!).Port}";
        var e = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudClient.ConnectAsync(
                [address],
                new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromMilliseconds(400) }
            )
        );
        Assert.Contains($"None of the nodes {address} responded within 400 ms", e.Message, StringComparison.Ordinal);
        using var cancellation = new CancellationTokenSource(200);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            FirecloudClient.ConnectAsync([address], new FirecloudClientOptions(), cancellation.Token)
        );
    }

    [Fact]
    public async Task Client_runs_in_an_unmodified_ActorSystem_until_the_system_terminates()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var system = ActorSystem.Create("plain");
        Assert.Throws<ArgumentException>(() => FirecloudClient.For(system));
        var originalConfig = system.Settings.Config.ToString();
        var client = FirecloudClient.For(system, $"127.0.0.1:{cluster.Ports[0]}");
        await client.PutAsync("k", "v");
        Assert.Equal(originalConfig, system.Settings.Config.ToString());
        await system.Terminate();
        await Polling.UntilAsync(() => !client.IsOpen, "The client is still open after its ActorSystem terminated.");
        await Assert.ThrowsAsync<ObjectDisposedException>(() => client.PutAsync("k", "v"));
    }

    [Fact]
    public async Task Client_completes_a_pending_write_when_the_node_starts_after_the_client()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await cluster.CrashAsync(0);
        await using var client = FirecloudClient.Create([cluster.GetEndpoint(0)]);
        await using var unresolvableClient = FirecloudClient.Create(["no-such-host.invalid:1"]);
        var put = client.WithTimeout(TimeSpan.FromSeconds(60)).PutAsync("early", "v");
        var unresolvedResult = await unresolvableClient
            .WithTimeout(TimeSpan.FromMilliseconds(300))
            .PutAsync("early", "v")
            .AsResult();
        Assert.Contains(
            "no-such-host.invalid",
            Assert.IsType<Refused<EntryVersion>>(unresolvedResult).Message,
            StringComparison.Ordinal
        );
        cluster.StartNode(0);
        await put;
    }

    [Fact]
    public async Task Client_refuses_operations_without_waiting_while_no_node_is_reachable_and_then_recovers()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        using var log = new RecordingLog();
        var options = new FirecloudClientOptions { QuorumGrace = TimeSpan.Zero, LoggerFactory = log };
        await using var client = await FirecloudClient.ConnectAsync($"{cluster.GetEndpoint(0)},connectTimeout=20s", options);
        await using var unanswered = FirecloudClient.Create("127.0.0.1:1,connectTimeout=10ms");
        await using var unresolvable = FirecloudClient.Create("no-such-host.invalid:1,connectTimeout=10ms");
        await cluster.CrashAsync(0);
        foreach (var disconnected in new[] { client, unanswered, unresolvable })
        {
            // The reason Unavailable proves that the client did not wait, because waiting would end with TimedOut.
            await GetUntilAsync(disconnected, result => result is Refused<Entry?> { Reason: RefusalReason.Unavailable });
            var put = disconnected.WithTimeout(TimeSpan.FromMinutes(1)).PutAsync("k", "v");
            Assert.Contains(
                "No node is reachable",
                (await Assert.ThrowsAsync<FirecloudRefusedException>(() => put)).Message,
                StringComparison.Ordinal
            );
        }
        cluster.StartNode(0);
        await GetUntilAsync(client, result => result is Done<Entry?>(null));
        Assert.DoesNotContain(log.Messages, m => m.Text.Contains("Disassociated", StringComparison.Ordinal));

        static async Task GetUntilAsync(FirecloudClient client, Func<FirecloudResult<Entry?>, bool> condition)
        {
            FirecloudResult<Entry?>? result = null;
            var hurried = client.WithTimeout(TimeSpan.FromMilliseconds(200));
            await Polling.UntilAsync(async () => condition(result = await hurried.GetAsync("k").AsResult()), () => $"{result}");
        }
    }

    [Fact]
    public async Task Client_reports_unsent_writes_as_refused_when_they_time_out_or_are_aborted()
    {
        using var unresponsiveSocket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var address = $"127.0.0.1:{((IPEndPoint)unresponsiveSocket.Client.LocalEndPoint!).Port}";
        var config = ConfigurationFactory.ParseString("akka.loglevel = OFF").WithFallback(FirecloudClient.ActorSystemConfig);
        var system = ActorSystem.Create("application", config);
        try
        {
            var client = FirecloudClient.For(system, address);
            var timedOut = Assert.IsType<Refused<EntryVersion>>(
                await client.WithTimeout(TimeSpan.FromMilliseconds(300)).PutAsync("k", "v").AsResult()
            );
            Assert.Equal(RefusalReason.TimedOut, timedOut.Reason);
            Assert.Contains($"None of the nodes {address} responded within 300 ms", timedOut.Message, StringComparison.Ordinal);

            using var cancellation = new CancellationTokenSource();
            var cancelled = client.PutAsync("k", "v", cancellation.Token);
            await cancellation.CancelAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => cancelled);

            var closed = client.PutAsync("k", "v").AsResult();
            await client.DisposeAsync();
            Assert.Equal(RefusalReason.Unavailable, Assert.IsType<Refused<EntryVersion>>(await closed).Reason);
            await Assert.ThrowsAsync<ObjectDisposedException>(() => client.PutAsync("k", "v"));
        }
        finally
        {
            await system.Terminate();
        }
    }

    [Fact]
    public async Task Client_fails_over_to_other_members_when_its_only_seed_node_crashes()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        using var log = new RecordingLog();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0), new() { LoggerFactory = log });
        await log.WaitForAsync(LogLevel.Information, $"Connected to Firecloud node {cluster.GetEndpoint(0)}.");
        Assert.Equal(1, await client.IncrementAsync("counter"));
        await cluster.CrashAsync(0);
        for (var i = 2; i <= 20; i++)
            Assert.Equal(i, await client.IncrementAsync("counter"));
        Assert.Equal("20", (await client.GetAsync("counter"))!.Text);
        await log.WaitForAsync(LogLevel.Warning, $"Firecloud node {cluster.GetEndpoint(0)} is unreachable.");
    }

    [Fact]
    public async Task Client_fails_fast_without_a_quorum_and_succeeds_after_the_quorum_is_restored()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        using var log = new RecordingLog();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(3), new() { LoggerFactory = log });
        await client.PutAsync("k", "v");
        await cluster.PartitionAsync([0], [1, 2, 3]);
        await cluster.PartitionAsync([1], [2, 3]);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => !s.Serving);
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            client.WithTimeout(Polling.LongTimeout).PutAsync("k", "w").WaitAsync(Polling.Timeout)
        );
        Assert.Equal((RefusalReason.NoQuorum, 3), (refused.Reason, refused.VotesNeeded));
        await log.WaitForAsync(LogLevel.Error, "The Firecloud cluster has no quorum");
        await cluster.PartitionAsync([0], [1, 2, 3], heal: true);
        await cluster.PartitionAsync([1], [2, 3], heal: true);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.VotesReachable == 5);
        Assert.Equal("v", (await client.GetAsync("k"))!.Text);
        await client.PutAsync("k", "x");
        await log.WaitForAsync(LogLevel.Information, "has a quorum again");
    }

    [Fact]
    public async Task Client_operations_end_on_a_timeout_a_cancellation_or_disposal_when_all_nodes_are_down()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[1]}");
        await client.PutAsync("k", "v");
        for (var node = 0; node < 4; node++)
            await cluster.CrashAsync(node);
        var put = client.WithTimeout(TimeSpan.FromMilliseconds(800)).PutAsync("k", "w").AsResult();
        var get = client.WithTimeout(TimeSpan.FromMilliseconds(800)).GetAsync("k").AsResult();
        using var cancellation = new CancellationTokenSource();
        var cancelled = client.WithTimeout(Polling.LongTimeout).PutAsync("k", "w", cancellation.Token);
        Assert.False((await put).IsDone);
        Assert.IsType<Refused<Entry?>>(await get);
        await cancellation.CancelAsync();
        var error = await Record.ExceptionAsync(() => cancelled.WaitAsync(Polling.Timeout));
        Assert.True(error is OperationCanceledException or FirecloudException, $"{error}");
        var closed = client.WithTimeout(Polling.LongTimeout).PutAsync("k", "w").AsResult();
        await client.DisposeAsync();
        Assert.False((await closed.WaitAsync(Polling.Timeout)).IsDone);
    }

    [Fact]
    public async Task Embedded_client_fails_pending_operations_when_its_node_terminates()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var client = FirecloudClient.For(cluster.System(2));
        await cluster.PartitionAsync([2], [0, 1, 3]);
        var calls = Enumerable
            .Range(0, 50)
            .Select(i => client.WithTimeout(Polling.LongTimeout).PutAsync($"k{i}", "v").AsResult())
            .ToArray();
        await cluster.CrashAsync(2);
        var results = await Task.WhenAll(calls).WaitAsync(Polling.Timeout);
        Assert.All(results, a => Assert.False(a.IsDone));
        // The client closes shortly after its node, and refuses operations until then.
        var error = await Record.ExceptionAsync(() =>
            client.WithTimeout(Polling.LongTimeout).PutAsync("k", "v").WaitAsync(Polling.Timeout)
        );
        Assert.True(error is ObjectDisposedException or FirecloudRefusedException, $"{error}");
    }
}
