using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Compares HyperLogLogs on Firecloud and on Redis while the two servers exchange their values.</summary>
[Trait("Category", "Extended")]
public sealed class RandomHyperLogLogTests
{
    private const int DenseBytes = 12_304;

    [ConditionalFact(Needs.Redis)]
    public async Task Both_servers_return_the_same_counts_for_values_that_either_has_written()
    {
        await using var firecloudServer = await RedisOrFirecloud.StartAsync(RedisOrFirecloud.FirecloudName);
        await using var redisServer = await RedisOrFirecloud.StartAsync(RedisOrFirecloud.RedisName);
        var firecloud = firecloudServer.Database;
        var redis = redisServer.Database;
        var random = new Random(1);

        // The small batches cross the limit of the sparse encoding, and the large ones reach far beyond the number of registers.
        foreach (var batchSize in (int[])[1, 50, 63, 400, 10_000])
        {
            RedisKey key = $"batches of {batchSize}";
            for (var round = 0; round < 40; round++)
            {
                RedisValue[] elements = [.. Enumerable.Range(0, batchSize).Select(_ => CreateElement(random))];
                await CompareAsync(server => server.HyperLogLogAddAsync(key, elements));
                await CompareAsync(server => server.HyperLogLogLengthAsync(key));
                await CompareAsync(async server => await server.StringLengthAsync(key) == DenseBytes);
                await SwapAsync(key);
                await CompareAsync(server => server.HyperLogLogLengthAsync(key));
                await CompareAsync(server => server.HyperLogLogLengthAsync([key, "union"]));
            }
            await firecloud.HyperLogLogMergeAsync("union", [key]);
            await redis.HyperLogLogMergeAsync("union", [key]);
            await SwapAsync("union");
            await CompareAsync(server => server.HyperLogLogLengthAsync("union"));
            Assert.Equal(batchSize > 1, await firecloud.StringLengthAsync("union") == DenseBytes);
        }

        async Task CompareAsync<T>(Func<IDatabase, Task<T>> command) =>
            Assert.Equal(await command(redis), await command(firecloud));

        async Task SwapAsync(RedisKey key) =>
            await redis.StringSetAsync(key, await firecloud.StringGetSetAsync(key, await redis.StringGetAsync(key)));
    }

    private static RedisValue CreateElement(Random random)
    {
        var element = new byte[random.Next(0, 34)];
        random.NextBytes(element);
        return element;
    }
}
