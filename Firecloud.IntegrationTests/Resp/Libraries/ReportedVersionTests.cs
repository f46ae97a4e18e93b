using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Makes the calls that libraries choose if the server reports Redis 8.4. Redis 7.0 lacks these commands.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class ReportedVersionTests(SharedRedisServers servers)
{
    private readonly string _key = $"version:{Guid.NewGuid():N}";

    // Foundatio.Redis makes this call in SetAllAsync.
    [Theory, OnFirecloud]
    public async Task Several_values_can_be_set_with_an_expiration(string server)
    {
        var database = (await servers.GetAsync(server)).Database;
        KeyValuePair<RedisKey, RedisValue>[] pairs = [new($"{_key}:a", 1), new($"{_key}:b", 2)];

        Assert.True(await database.StringSetAsync(pairs, When.Always, new Expiration(TimeSpan.FromHours(1))));

        Assert.Equal(2, (int)await database.StringGetAsync(pairs[1].Key));
        Assert.InRange((await database.KeyTimeToLiveAsync(pairs[1].Key))!.Value.TotalMinutes, 50, 61);
    }

    // Redis OM for Python sends HTTL before it saves a hash.
    [Theory, OnFirecloud]
    public async Task Hash_fields_report_that_they_do_not_expire(string server)
    {
        var database = (await servers.GetAsync(server)).Database;
        await database.HashSetAsync(_key, "name", "Ada");

        var codes = await database.HashFieldGetTimeToLiveAsync(_key, ["name", "age"]);

        Assert.Equal([-1L, -2L], codes);
    }

    // Wolverine makes these calls with DeleteStreamEntryOnAck.
    [Theory, OnFirecloud]
    public async Task Stream_entry_can_be_acknowledged_and_deleted(string server)
    {
        var database = (await servers.GetAsync(server)).Database;
        Assert.False((await database.ExecuteAsync("COMMAND", "INFO", "XACKDEL"))[0].IsNull);
        await database.StreamCreateConsumerGroupAsync(_key, "workers");
        var id = await database.StreamAddAsync(_key, "body", "hello");
        Assert.Single(await database.StreamReadGroupAsync(_key, "workers", "a"));

        var result = await database.StreamAcknowledgeAndDeleteAsync(_key, "workers", StreamTrimMode.DeleteReferences, id);

        Assert.Equal(StreamTrimResult.Deleted, result);
        Assert.Equal(0, await database.StreamLengthAsync(_key));
        Assert.Equal(0, (await database.StreamPendingAsync(_key, "workers")).PendingMessageCount);
    }
}
