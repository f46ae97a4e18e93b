using System.Collections.Concurrent;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Checks Pub/Sub failover in StackExchange.Redis, which the SignalR and FusionCache backplanes use.</summary>
[Collection(nameof(SharedCluster))]
[Trait("Category", "Extended")]
public sealed class SubscriberFailoverTests(SharedCluster shared)
{
    [Fact]
    public async Task StackExchange_Redis_subscribes_at_another_node_when_its_node_is_killed()
    {
        var cluster = await shared.HealthyAsync();
        await using var client = await ConnectionMultiplexer.ConnectAsync(RedisOrFirecloud.GetFailoverOptions(shared.RespPorts));
        var (subscriber, received) = (client.GetSubscriber(), new ConcurrentQueue<string?>());
        var channel = RedisChannel.Literal($"{shared.NewKeyPrefix()}channel");
        await subscriber.SubscribeAsync(channel, (_, message) => received.Enqueue(message));
        var node = Array.IndexOf(client.GetEndPoints(), subscriber.SubscribedEndpoint(channel));
        await using var publisher = await ConnectionMultiplexer.ConnectAsync(
            RedisOrFirecloud.GetOptions(shared.RespPorts[(node + 1) % 4])
        );

        await cluster.Node(node).KillAsync();

        // Messages are lost until the client has subscribed again.
        await Polling.UntilAsync(
            async () =>
            {
                await publisher.GetSubscriber().PublishAsync(channel, "after the kill");
                return received.Contains("after the kill");
            },
            "The client received no message after its node was killed."
        );
    }
}
