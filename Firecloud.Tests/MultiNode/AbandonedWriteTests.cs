using Akka.Actor;
using Firecloud.Client;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.MultiNode;

/// <summary>Checks that a write that a partition has held up does not undo a newer write when the partition heals.</summary>
public sealed class AbandonedWriteTests
{
    // The long timeouts keep the old write pending and its connection open until the partition heals.
    private const string LongTimeouts = """
        firecloud { request-timeout = 60 s, advanced.resp.outage-grace = 60 s }
        """;

    private static readonly int[] Nodes = [0, 1, 2, 3];

    [Theory]
    [InlineData(0, "SET key abandoned")]
    [InlineData(2, "SET key abandoned")]
    [InlineData(0, "MSET key abandoned other abandoned")]
    public async Task Node_does_not_retry_a_Redis_write_that_has_waited_through_an_outage(int node, string command)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", LongTimeouts, []);
        await using var client = await cluster.ConnectAsync(node);
        await using var moved = await cluster.ConnectAsync(node: 1);
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "key", "first"));

        // The connection stays open, as if the partition had also held back its end.
        await cluster.PartitionAsync([node], [.. Nodes.Except([node])]);
        await client.SendAsync(RespClient.EncodeCommand(command.Split(' ')));
        await Polling.UntilAsync(() => cluster.Node(node).Service.Outage is not null);
        await client.SendAsync(RespClient.EncodeCommand("SET", "key", "queued"));
        var sentMs = cluster.Node(node).Time.MonotonicMs();
        Assert.Equal("+OK", await moved.ExecuteAsync("SET", "key", "newest"));
        await Polling.UntilAsync(() => cluster.Node(node).Interruptions.HasWaitedThroughOutage(sentMs + 50));
        await cluster.PartitionAsync([node], [.. Nodes.Except([node])], heal: true);

        Assert.Matches("^-(UNKNOWN|NOQUORUM|LOADING) ", await client.ReadAsync());
        Assert.Matches("^-(NOQUORUM|LOADING) ", await client.ReadAsync());
        await Polling.UntilAsync(async () => await client.ExecuteAsync("SET", "later", "1") == "+OK");
        Assert.Equal("\"newest\"", await client.ExecuteAsync("GET", "key"));
    }

    [Fact]
    public async Task Owner_does_not_execute_a_canceled_write_that_a_returning_member_retransmits()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = FirecloudClient.For(cluster.System(2));
        await client.PutAsync("key", "first");

        await cluster.PartitionAsync([2], [0, 1, 3]);
        await AbandonPutAsync(client);
        await cluster.UntilAsync(0, status => !status.Members[2].Reachable);
        Assert.Equal(ResultKind.Done, (await cluster.PutAsync(0, "key", "newest")).Kind);
        await cluster.PartitionAsync([2], [0, 1, 3], heal: true);

        await AssertNewestAsync(client);
    }

    [Fact]
    public async Task Owner_does_not_execute_a_canceled_write_that_a_returning_client_retransmits()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await client.PutAsync("key", "first");
        var system = await client.Operations.Connection.SystemTask;
        var node = new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[0]);
        var unreachable = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(unreachable.Receiver, typeof(PeerUnreachable));

        await UdpTransport.Manage(system, new SetLinkFault(node, LinkFault.Partition));
        await AbandonPutAsync(client);
        await unreachable.ReceiveAsync(Polling.Timeout);
        Assert.Equal(ResultKind.Done, (await cluster.PutAsync(0, "key", "newest")).Kind);
        await UdpTransport.Manage(system, new SetLinkFault(node, null));

        await AssertNewestAsync(client);
    }

    private static async Task AbandonPutAsync(FirecloudClient client)
    {
        using var giveUp = new CancellationTokenSource(TimeSpan.FromMilliseconds(20));
        Assert.NotNull(await Xunit.Record.ExceptionAsync(() => client.PutAsync("key", "abandoned", giveUp.Token)));
    }

    // A later write travels behind the retransmitted one.
    private static async Task AssertNewestAsync(FirecloudClient client)
    {
        await Polling.UntilAsync(async () => (await client.PutAsync("later", "1").AsResult()).IsDone);
        Assert.Equal("newest", (await client.GetAsync("key"))!.Text);
    }
}
