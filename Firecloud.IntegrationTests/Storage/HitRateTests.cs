using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.IntegrationTests.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Compares Firecloud's cache hit rate with Redis's, using keys whose popularity follows a Zipf distribution.</summary>
[Trait("Category", "Extended")]
public sealed class HitRateTests(ITestOutputHelper output)
{
    private const int Keys = 5700;
    private const int Batches = 800;
    private const int BatchSize = 25;
    private const double Skew = 0.9;

    private static readonly string Value = new('v', 5000);

    [ConditionalFact(Needs.Redis)]
    public async Task Cache_hit_rate_is_close_to_Redis_with_the_same_number_of_entries()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            settings: """
            firecloud.resp.listen = "127.0.0.1:0"
            firecloud.storage.caches = ["cache:*"]
            firecloud.storage.memory-limit = 16 MiB
            """
        );
        await cluster.StartRespServerAsync(2);
        await using var firecloud = await cluster.ConnectAsync(2);
        var (hitRate, entries) = await RunAsync(firecloud);

        await using var server = await RealRedis.StartAsync("--maxmemory-policy", "volatile-lru");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        for (var i = 0; i < entries; i++)
            await redis.ExecuteAsync(CreateSet($"cache:{i}"));
        var usedBytes = Regex.Match(await redis.ExecuteAsync("INFO", "memory"), @"used_memory:(\d+)").Groups[1].Value;
        await redis.PipelineAsync(["FLUSHALL"], ["CONFIG", "SET", "maxmemory", usedBytes]);
        // Slow down the workload for Redis, because its LRU clock has a resolution of only one second.
        var (redisHitRate, redisEntries) = await RunAsync(redis, pause: TimeSpan.FromMilliseconds(5));

        output.WriteLine(
            $"Firecloud: {hitRate:P1} with {entries} entries. Redis: {redisHitRate:P1} with {redisEntries} entries."
        );
        Assert.InRange(entries, Keys / 4, Keys / 3);
        Assert.InRange(redisEntries, 0.95 * entries, 1.05 * entries);
        Assert.InRange(hitRate, 0.9 * redisHitRate, 1);
    }

    private static string[] CreateSet(string key) => ["SET", key, Value, "EX", "3600"];

    // Runs the workload, and returns the hit rate and the mean number of cached entries during its second half.
    private static async Task<(double HitRate, int Entries)> RunAsync(RespTestClient client, TimeSpan pause = default)
    {
        var total = 0.0;
        double[] distribution = [.. Enumerable.Range(1, Keys).Select(rank => total += Math.Pow(rank, -Skew))];
        var random = new Random(1);
        List<int> misses = [];
        List<int> entries = [];
        for (var batch = 0; batch < Batches; batch++)
        {
            var keys = Enumerable.Range(0, BatchSize).Select(_ => DrawKey()).ToArray();
            var values = await client.PipelineAsync([.. keys.Select(key => (string[])["GET", key])]);
            var missing = keys.Where((_, i) => values[i].Length < Value.Length).ToArray();
            Assert.All(await client.PipelineAsync([.. missing.Select(CreateSet)]), reply => Assert.Equal("+OK", reply));
            await Task.Delay(pause);
            if (batch < Batches / 2)
                continue;
            misses.Add(missing.Length);
            if (batch % 20 == 0)
                entries.Add(int.Parse((await client.ExecuteAsync("DBSIZE"))[1..], CultureInfo.InvariantCulture));
        }
        return (1 - (misses.Average() / BatchSize), (int)entries.Average());

        string DrawKey() => $"cache:{~Array.BinarySearch(distribution, random.NextDouble() * total)}";
    }
}
