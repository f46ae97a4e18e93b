using Firecloud.TestSupport.Clusters;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Runs the code samples of the guides that use a Redis client.</summary>
public sealed class RedisGuideTests
{
    [Fact]
    public async Task Redis_samples_count_requests_and_deliver_a_message()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var redis = await ConnectionMultiplexer.ConnectAsync($"{cluster.Resp(0).Address},syncTimeout=60000");

        Assert.Equal((1, 2), (await CountRequestAsync(redis), await CountRequestAsync(redis)));
        Assert.InRange((await redis.GetDatabase().KeyTimeToLiveAsync("requests:ada"))!.Value.TotalSeconds, 0, 60);
        Assert.Equal("created", await ExchangeMessageAsync(redis).WaitAsync(TimeSpan.FromSeconds(60)));
    }

    private static async Task<long> CountRequestAsync(ConnectionMultiplexer redis)
    {
        // Start of the code sample in lua.md.
        const string Script = """
            local count = redis.call('INCR', KEYS[1])
            if count == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end
            return count
            """;
        var count = (long)await redis.GetDatabase().ScriptEvaluateAsync(Script, ["requests:ada"], [60]);
        // End of the code sample in lua.md.
        return count;
    }

    private static async Task<string?> ExchangeMessageAsync(ConnectionMultiplexer redis)
    {
        // Start of the code sample in publish-subscribe.md.
        var orders = RedisChannel.Literal("orders");
        var messages = await redis.GetSubscriber().SubscribeAsync(orders);
        await redis.GetSubscriber().PublishAsync(orders, "created");
        var received = await messages.ReadAsync();
        // End of the code sample in publish-subscribe.md.
        return received.Message;
    }
}
