// Tests the client lifecycle: connecting, deadlines, cancellation, disposal and node failures.
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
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
        var e = await Assert.ThrowsAsync<ArgumentException>(() => FirecloudClient.ConnectAsync(address));
        Assert.Contains($"'{address}'", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connect_rejects_an_empty_address_list()
    {
        var e = await Assert.ThrowsAsync<ArgumentException>(() => FirecloudClient.ConnectAsync());
        Assert.Contains("Specify at least one address as host:port", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connect_times_out_and_lists_the_addresses_when_no_node_responds()
    {
        using var unresponsiveSocket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var address = $"127.0.0.1:{((IPEndPoint)unresponsiveSocket.Client.LocalEndPoint!).Port}";
        var stopwatch = Stopwatch.StartNew();
        var e = await Assert.ThrowsAsync<FirecloudException>(() =>
            FirecloudClient.ConnectAsync(
                [address],
                new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromMilliseconds(400) }
            )
        );
        Assert.Contains($"None of the nodes {address} responded within 400 ms", e.Message, StringComparison.Ordinal);
        Assert.InRange(stopwatch.ElapsedMilliseconds, 400, 5000);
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
        Assert.True((await client.PutAsync("k", "v")).IsDone);
        Assert.Equal(originalConfig, system.Settings.Config.ToString());
        await system.Terminate();
        var stopwatch = Stopwatch.StartNew();
        while (await client.PutAsync("k", "v") is not Refused<RecordVersion> { Reason: RefusalCode.NotReady })
            Assert.True(
                stopwatch.Elapsed < TimeSpan.FromSeconds(10),
                "The client still accepts operations after its ActorSystem terminated."
            );
    }

    [Fact]
    public async Task Client_completes_a_pending_write_when_the_node_starts_after_the_client()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await cluster.CrashAsync(0);
        await using var client = FirecloudClient.Create([cluster.GetEndpoint(0)]);
        await using var unresolvableClient = FirecloudClient.Create(["no-such-host.invalid:1"]);
        var put = client.PutAsync("early", "v", timeout: TimeSpan.FromSeconds(60)).AsTask();
        var unresolvedResult = await unresolvableClient.PutAsync("early", "v", timeout: TimeSpan.FromMilliseconds(300));
        Assert.Contains(
            "no-such-host.invalid",
            Assert.IsType<Refused<RecordVersion>>(unresolvedResult).Message,
            StringComparison.Ordinal
        );
        cluster.StartNode(0);
        Assert.True((await put).IsDone);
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
            var stopwatch = Stopwatch.StartNew();
            var timedOut = Assert.IsType<Refused<RecordVersion>>(
                await client.PutAsync("k", "v", timeout: TimeSpan.FromMilliseconds(300))
            );
            Assert.Equal(RefusalCode.TimedOut, timedOut.Reason);
            Assert.Contains($"None of the nodes {address} responded within 300 ms", timedOut.Message, StringComparison.Ordinal);
            Assert.InRange(stopwatch.ElapsedMilliseconds, 280, 3000);

            using var cancellation = new CancellationTokenSource();
            var cancelled = client.PutAsync("k", "v", cancellationToken: cancellation.Token).AsTask();
            await cancellation.CancelAsync();
            Assert.Equal(RefusalCode.Cancelled, Assert.IsType<Refused<RecordVersion>>(await cancelled).Reason);

            var closed = client.PutAsync("k", "v").AsTask();
            await client.DisposeAsync();
            Assert.Equal(RefusalCode.NotReady, Assert.IsType<Refused<RecordVersion>>(await closed).Reason);
            Assert.Equal(RefusalCode.NotReady, Assert.IsType<Refused<RecordVersion>>(await client.PutAsync("k", "v")).Reason);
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
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[0]}");
        Assert.Equal(1, (await client.IncrementAsync("counter")).Result);
        await cluster.CrashAsync(0);
        for (var i = 2; i <= 20; i++)
            Assert.Equal(i, (await client.IncrementAsync("counter")).Result);
        Assert.Equal("20", (await client.GetAsync("counter")).Result!.Text);
    }

    [Fact]
    public async Task Client_fails_fast_without_a_quorum_and_succeeds_after_the_quorum_is_restored()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[3]}");
        Assert.True((await client.PutAsync("k", "v")).IsDone);
        await cluster.PartitionAsync([0], [1, 2, 3]);
        await cluster.PartitionAsync([1], [2, 3]);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => !s.Serving);
        var stopwatch = Stopwatch.StartNew();
        var refused = Assert.IsType<Refused<RecordVersion>>(await client.PutAsync("k", "w", timeout: TimeSpan.FromSeconds(30)));
        Assert.True(
            stopwatch.ElapsedMilliseconds < 3000,
            $"The write was refused only after {stopwatch.ElapsedMilliseconds} ms."
        );
        Assert.Equal((RefusalCode.NoQuorum, 3), (refused.Reason, refused.VotesNeeded));
        await cluster.PartitionAsync([0], [1, 2, 3], heal: true);
        await cluster.PartitionAsync([1], [2, 3], heal: true);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.VotesReachable == 5);
        Assert.Equal("v", (await client.GetAsync("k")).Result!.Text);
        Assert.True((await client.PutAsync("k", "x")).IsDone);
    }

    [Fact]
    public async Task Client_operations_fail_by_their_deadline_when_all_nodes_are_down()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync($"127.0.0.1:{cluster.Ports[1]}");
        Assert.True((await client.PutAsync("k", "v")).IsDone);
        for (var node = 0; node < 4; node++)
            await cluster.CrashAsync(node);
        var stopwatch = Stopwatch.StartNew();
        var put = client.PutAsync("k", "w", timeout: TimeSpan.FromMilliseconds(800)).AsTask();
        var get = client.GetAsync("k", TimeSpan.FromMilliseconds(800)).AsTask();
        using var cancellation = new CancellationTokenSource();
        var cancelled = client
            .PutAsync("k", "w", timeout: TimeSpan.FromSeconds(60), cancellationToken: cancellation.Token)
            .AsTask();
        Assert.False((await put).IsDone);
        Assert.IsType<Refused<Entry?>>(await get);
        Assert.InRange(stopwatch.ElapsedMilliseconds, 700, 3000);
        await cancellation.CancelAsync();
        Assert.False((await cancelled.WaitAsync(TimeSpan.FromSeconds(3))).IsDone);
        var closed = client.PutAsync("k", "w", timeout: TimeSpan.FromSeconds(60)).AsTask();
        await client.DisposeAsync();
        Assert.False((await closed.WaitAsync(TimeSpan.FromSeconds(3))).IsDone);
    }

    [Fact]
    public async Task Embedded_client_fails_pending_operations_when_its_node_terminates()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var client = FirecloudClient.For(cluster.System(2));
        await cluster.PartitionAsync([2], [0, 1, 3]);
        var calls = Enumerable
            .Range(0, 50)
            .Select(i => client.PutAsync($"k{i}", "v", timeout: TimeSpan.FromMinutes(5)).AsTask())
            .ToArray();
        await cluster.CrashAsync(2);
        var results = await Task.WhenAll(calls).WaitAsync(TimeSpan.FromSeconds(5));
        Assert.All(results, a => Assert.False(a.IsDone));
        Assert.IsType<Refused<RecordVersion>>(await client.PutAsync("k", "v").AsTask().WaitAsync(TimeSpan.FromSeconds(5)));
    }
}
