using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests the delivery of published messages while links fail, nodes restart and the members change.</summary>
public sealed class PublishFailureTests
{
    private const string Settings = "firecloud { resp.listen = \"127.0.0.1:0\" }";

    [Fact]
    public async Task Message_is_delivered_once_when_a_link_fails_and_after_a_short_partition()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using RespTestClient publisher = await cluster.ConnectAsync(0),
            subscriber = await SubscribeAsync(cluster, 2);
        await cluster.PartitionAsync([0], [2]);
        await PublishAsync(publisher, "while the route changes");
        await ExpectAsync(subscriber, "while the route changes");
        await PublishAsync(publisher, "relayed");
        await ExpectAsync(subscriber, "relayed");

        // The publisher's node has no quorum, which PUBLISH does not need.
        await cluster.PartitionAsync([0], [1]);
        Assert.Equal(":0", await publisher.ExecuteAsync("PUBLISH", "c", "before the failure is detected"));
        await cluster.UntilAsync(0, status => status.Members.Count(member => member.Reachable) == 1);
        Assert.Equal(":0", await publisher.ExecuteAsync("PUBLISH", "c", "partitioned"));
        await cluster.PartitionAsync([0], [1, 2], heal: true);
        await PublishAsync(publisher, "healed");
        await ExpectAsync(subscriber, "before the failure is detected", "partitioned", "healed");
    }

    [Fact]
    public async Task Message_is_delivered_from_and_to_a_node_that_has_restarted_or_joined()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], Settings, spares: 1);
        await cluster.StartRespServerAsync(0);
        await using var client = await cluster.ConnectAsync(0);
        await using var subscriber = await SubscribeAsync(cluster, 0, "back");
        await PublishAsync(client, "before the crash");
        await cluster.CrashAsync(2);
        cluster.StartNode(2);
        await AssertExchangeAsync(2);

        await cluster.UntilAsync(0, status => status.Members.All(member => member.Voting));
        cluster.StartSpare(3, slot: 3);
        await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.Add, "", cluster.GetEndpoint(3), 1));
        await AssertExchangeAsync(3);
        await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.Remove, cluster.GetEndpoint(1), "", 0));
        await AssertExchangeAsync(3, isServing: true);

        async Task AssertExchangeAsync(int node, bool isServing = false)
        {
            if (!isServing)
                await cluster.StartRespServerAsync(node);
            await using RespTestClient otherSubscriber = await SubscribeAsync(cluster, node, $"to {node}"),
                otherClient = await cluster.ConnectAsync(node);
            await PublishAsync(client, "hello", $"to {node}");
            await PublishAsync(otherClient, $"from {node}", "back");
            await ExpectAsync(otherSubscriber, "hello");
            await ExpectAsync(subscriber, $"from {node}");
        }
    }

    private static async Task<RespTestClient> SubscribeAsync(InProcessCluster cluster, int node, string channel = "c")
    {
        var subscriber = await cluster.ConnectAsync(node);
        Assert.Equal($"[\"subscribe\", \"{channel}\", :1]", await subscriber.ExecuteAsync("SUBSCRIBE", channel));
        return subscriber;
    }

    private static async Task PublishAsync(RespTestClient client, string payload, string channel = "c") =>
        Assert.Matches("^:[01]$", await client.ExecuteAsync("PUBLISH", channel, payload));

    private static async Task ExpectAsync(RespTestClient subscriber, params string[] payloads)
    {
        foreach (var payload in payloads)
            Assert.EndsWith($", \"{payload}\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
    }
}
