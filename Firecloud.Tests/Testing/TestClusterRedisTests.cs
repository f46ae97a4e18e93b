using Firecloud.Testing;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.Tests.Testing;

public sealed class TestClusterRedisTests
{
    [Fact]
    public async Task Redis_clients_share_the_data_the_clock_and_the_failures_of_the_cluster()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        await using var redis = await ConnectionMultiplexer.ConnectAsync(await cluster.StartRedisAsync());
        await redis.GetDatabase().StringSetAsync("session:42", "ada", TimeSpan.FromMinutes(20));
        Assert.Equal("ada", (await cluster.Client.GetAsync("session:42"))?.Text);
        var database = redis.GetDatabase();
        cluster.Clock.Advance(TimeSpan.FromMinutes(15));
        Assert.InRange((await database.KeyTimeToLiveAsync("session:42"))!.Value.TotalMinutes, 3, 5);
        cluster.Clock.Advance(TimeSpan.FromMinutes(5));
        Assert.False(await database.KeyExistsAsync("session:42"));

        cluster.MakeWriteOutcomesUnknown(applied: true, count: 1);
        var unknown = await Assert.ThrowsAsync<RedisServerException>(() => database.StringIncrementAsync("visits"));
        Assert.StartsWith("UNKNOWN", unknown.Message, StringComparison.Ordinal);
        cluster.LoseQuorum();
        var refusal = await Assert.ThrowsAsync<RedisServerException>(() => database.StringIncrementAsync("visits"));
        Assert.StartsWith("NOQUORUM", refusal.Message, StringComparison.Ordinal);
        await Assert.ThrowsAsync<RedisServerException>(() => database.ExecuteAsync("SCAN", 0));
        await cluster.HealAsync();
        Assert.Equal(2, await database.StringIncrementAsync("visits"));
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Multi_key_Redis_command_counts_as_one_write_when_unknown_outcomes_are_injected(bool applied)
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        await using var redis = await ConnectionMultiplexer.ConnectAsync(await cluster.StartRedisAsync());
        var database = redis.GetDatabase();
        cluster.MakeWriteOutcomesUnknown(applied, count: 1);
        var unknown = await Assert.ThrowsAsync<RedisServerException>(() => database.ExecuteAsync("MSET", "a", 1, "b", 2));
        Assert.StartsWith("UNKNOWN", unknown.Message, StringComparison.Ordinal);
        Assert.Equal(applied ? 2 : 0, await database.KeyExistsAsync(["a", "b"]));
        await database.ExecuteAsync("MSET", "c", 1, "d", 2);
    }

    [Fact]
    public async Task Redis_listener_restarts_with_its_node_at_the_same_address()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        var address = await cluster.StartRedisAsync();
        await cluster.Client.PutAsync("k", "v");
        await cluster.RestartNodeAsync(0);
        await using var redis = await ConnectionMultiplexer.ConnectAsync($"{address},allowAdmin=true");
        Assert.Equal("v", await redis.GetDatabase().StringGetAsync("k"));
        await redis.GetServer(address).FlushAllDatabasesAsync();
        Assert.False(await redis.GetDatabase().KeyExistsAsync("k"));
        Assert.Equal(address, await cluster.StartRedisAsync());
    }
}
