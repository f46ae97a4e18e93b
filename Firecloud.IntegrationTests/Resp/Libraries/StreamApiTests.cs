using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Tests the stream methods of StackExchange.Redis.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class StreamApiTests(SharedRedisServers servers)
{
    private const string Group = "workers";

    private readonly RedisKey _key = $"stream:{Guid.NewGuid():N}";

    [Theory, OnFirecloud, OnRedis]
    public async Task Entries_can_be_read_deleted_and_trimmed(string server)
    {
        var database = (await servers.GetAsync(server)).Database;
        var ids = await AddEntriesAsync(database);

        Assert.Equal(ids, GetIds(await database.StreamRangeAsync(_key)));
        Assert.Equal(ids[3..], GetIds(await database.StreamRangeAsync(_key, count: 1, messageOrder: Order.Descending)));
        Assert.Equal(ids[1..3], GetIds(await database.StreamReadAsync(_key, ids[0], count: 2)));
        Assert.Equal(1, await database.StreamDeleteAsync(_key, [ids[3]]));
        Assert.Equal(1, await database.StreamTrimAsync(_key, maxLength: 2));

        var info = await database.StreamInfoAsync(_key);
        Assert.Equal((2, ids[1], ids[3]), (info.Length, info.FirstEntry.Id, info.LastGeneratedId));
        Assert.Equal(2, (int)info.LastEntry["number"]);
    }

    [Theory, OnFirecloud, OnRedis]
    public async Task Consumers_share_claim_and_acknowledge_the_entries_of_a_group(string server)
    {
        var database = (await servers.GetAsync(server)).Database;
        Assert.True(await database.StreamCreateConsumerGroupAsync(_key, Group));
        var ids = await AddEntriesAsync(database);

        Assert.Equal(ids[..3], GetIds(await database.StreamReadGroupAsync(_key, Group, "a", count: 3)));
        Assert.Equal(ids[3..], GetIds(await database.StreamReadGroupAsync(_key, Group, "b")));
        Assert.Equal(1, await database.StreamAcknowledgeAsync(_key, Group, ids[0]));
        Assert.Equal(3, (await database.StreamPendingAsync(_key, Group)).PendingMessageCount);
        Assert.Equal(ids[1..2], GetIds(await database.StreamClaimAsync(_key, Group, "b", 0, [ids[1]])));
        Assert.Equal(ids[1..], GetIds((await database.StreamAutoClaimAsync(_key, Group, "b", 0, "0-0")).ClaimedEntries));

        var pending = await database.StreamPendingMessagesAsync(_key, Group, 10, "b");
        Assert.Equal([3, 2, 2], pending.Select(entry => entry.DeliveryCount));
        var consumers = await database.StreamConsumerInfoAsync(_key, Group);
        Assert.Equal([("a", 0), ("b", 3)], consumers.Select(consumer => (consumer.Name, consumer.PendingMessageCount)));
        var group = Assert.Single(await database.StreamGroupInfoAsync(_key));
        Assert.Equal((Group, 2, 3), (group.Name, group.ConsumerCount, group.PendingMessageCount));
        Assert.Equal(3, await database.StreamDeleteConsumerAsync(_key, Group, "b"));
        Assert.True(await database.StreamDeleteConsumerGroupAsync(_key, Group));
    }

    [Theory, OnFirecloud, OnRedis]
    public async Task Stream_survives_when_another_database_is_flushed(string server)
    {
        var redis = await servers.GetAsync(server);
        var options = RedisOrFirecloud.GetOptions(redis.Ports[1]);
        options.AllowAdmin = true;
        await using var connection = await ConnectionMultiplexer.ConnectAsync(options);
        var cache = connection.GetDatabase(2);
        var ids = await AddEntriesAsync(connection.GetDatabase());
        Assert.True(await cache.StringSetAsync(_key, "cached"));

        await connection.GetServers()[0].FlushDatabaseAsync(cache.Database);

        Assert.False(await cache.KeyExistsAsync(_key));
        Assert.Equal(ids, GetIds(await connection.GetDatabase().StreamRangeAsync(_key)));
    }

    private static RedisValue[] GetIds(StreamEntry[] entries) => Array.ConvertAll(entries, entry => entry.Id);

    private async Task<RedisValue[]> AddEntriesAsync(IDatabase database)
    {
        var ids = new RedisValue[4];
        for (var number = 0; number < ids.Length; number++)
            ids[number] = await database.StreamAddAsync(_key, "number", number);
        return ids;
    }
}
