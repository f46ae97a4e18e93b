using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Firecloud.Client;
using Firecloud.Client.Locks;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Measures how long the client's callers wait when nodes or other callers do not respond.</summary>
[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class ClientLatencyTests
{
    [Fact]
    public async Task Connect_and_an_unsent_write_fail_by_their_deadline_when_no_node_responds()
    {
        using var unresponsiveSocket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var address = $"{unresponsiveSocket.Client.LocalEndPoint}";
        var clock = Stopwatch.StartNew();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudClient.ConnectAsync($"{address},connectTimeout=400ms")
        );
        Assert.True(clock.ElapsedMilliseconds >= 400, "Connecting failed before its timeout.");
        LatencyAssert.Below(clock.Elapsed, limitMs: 5000, "Connecting");

        await using var client = FirecloudClient.Create(address);
        clock.Restart();
        Assert.False((await client.WithTimeout(TimeSpan.FromMilliseconds(300)).PutAsync("k", "v").AsResult()).IsDone);
        Assert.True(clock.ElapsedMilliseconds >= 280, "The write failed before its timeout.");
        LatencyAssert.Below(clock.Elapsed, limitMs: 3000, "The write");
    }

    [Fact]
    public async Task Client_operations_fail_by_their_deadline_when_all_nodes_are_down()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await client.PutAsync("k", "v");
        for (var node = 0; node < cluster.Count; node++)
            await cluster.CrashAsync(node);
        var hurried = client.WithTimeout(TimeSpan.FromMilliseconds(800));

        var clock = Stopwatch.StartNew();
        await Task.WhenAll(hurried.PutAsync("k", "w").AsResult(), hurried.GetAsync("k").AsResult());

        Assert.True(clock.ElapsedMilliseconds >= 700, "The operations failed before their timeout.");
        LatencyAssert.Below(clock.Elapsed, limitMs: 3000, "The operations");
    }

    [Fact]
    public async Task Keys_of_a_crashed_holder_outlive_its_lease_by_less_than_a_second()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(2));
        var lease = await client.GrantLeaseAsync(TimeSpan.FromSeconds(3));
        var rows = Enumerable.Range(0, 20).Select(i => new KeyValuePair<StoreKey, StoreValue>($"service/{i}", "address"));
        await client.PutManyAsync(rows, Expiry.With(lease));

        ((FirecloudLock)lease).Abandon();
        var clock = Stopwatch.StartNew();
        await Polling.UntilAsync(async () => await client.CountAsync(KeyRange.All) == 0);

        LatencyAssert.Below(clock.Elapsed, limitMs: 3000 + 1000, "The removal");
    }

    [Fact]
    public async Task Other_client_waits_less_than_a_second_when_a_function_stalls_while_it_holds_locks()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(2));
        await using var other = FirecloudClient.For(cluster.System(1));
        var (runs, clock) = (0, new Stopwatch());

        // The other client's first write forces a second run, which holds a lock on the key.
        await client
            .WithTimeout(Polling.Timeout)
            .TransactAsync(async tx =>
            {
                await tx.GetAsync("k");
                tx.Put("k", "mine");
                if (++runs > 2)
                    return;
                clock.Restart();
                await other.GetAndPutAsync("k", $"overtaken in run {runs}");
                clock.Stop();
            });

        Assert.Equal(3, runs);
        LatencyAssert.Below(clock.Elapsed, limitMs: 1000, "The other client's write");
    }
}
