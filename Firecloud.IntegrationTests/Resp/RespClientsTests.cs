// Tests Firecloud with the standard Redis clients redis-cli, redis-benchmark and StackExchange.Redis.
using System.Globalization;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

[Trait("Category", "Extended")]
public sealed class RespClientsTests
{
    [ConditionalFact(Needs.Redis)]
    public async Task Redis_cli_works_with_every_node()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        Assert.Equal("OK", await RunRedisCliAsync(cluster.RespPort(1), "SET", "k", "a b"));
        Assert.Equal("\"a b\"", await RunRedisCliAsync(cluster.RespPort(2), "--no-raw", "GET", "k"));
        Assert.Equal("(integer) 5", await RunRedisCliAsync(cluster.RespPort(3), "--no-raw", "-3", "INCRBY", "n", "5"));
        Assert.Contains("redis_version:", await RunRedisCliAsync(cluster.RespPort(), "INFO"), StringComparison.Ordinal);
        Assert.Equal(
            "k\nn",
            string.Join('\n', (await RunRedisCliAsync(cluster.RespPort(), "--scan")).Split('\n').Order(StringComparer.Ordinal))
        );
        Assert.Contains(
            "1) \"node\"",
            await RunRedisCliAsync(cluster.RespPort(), "--no-raw", "FIRECLOUD.NODES"),
            StringComparison.Ordinal
        );
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Redis_benchmark_completes_without_errors()
    {
        // Raise the request timeout. The benchmark keeps about 10,000 writes in flight, and a busy machine cannot complete that
        // many within the default timeout.
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 60 s", []);
        var run = await Command.RunAsync(
            Command.Program(
                "redis-benchmark",
                "-p",
                Text(cluster.RespPort()),
                "-t",
                "set,get,incr,mset",
                "-c",
                "64",
                "-P",
                "16",
                "-n",
                "6400",
                "-r",
                "100000",
                "-q"
            )
        );
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.DoesNotContain("error", $"{run}", StringComparison.OrdinalIgnoreCase);
        foreach (var name in new[] { "SET", "GET", "INCR", "MSET (10 keys)" })
            Assert.Contains($"{name}: ", run.Output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task StackExchange_Redis_connects_to_all_nodes_and_fails_over_when_one_crashes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var options = new ConfigurationOptions
        {
            AbortOnConnectFail = false,
            SyncTimeout = 20_000,
            AsyncTimeout = 20_000,
            ConnectRetry = 5,
        };
        for (var node = 0; node < 4; node++)
            options.EndPoints.Add("127.0.0.1", cluster.RespPort(node));
        await using var redis = await ConnectionMultiplexer.ConnectAsync(options);
        Assert.All(redis.GetServers(), s => Assert.True(s.IsConnected, $"{s.EndPoint}"));
        var database = redis.GetDatabase();

        Assert.True(await database.StringSetAsync("k", "v"));
        Assert.Equal("v", await database.StringGetAsync("k"));
        Assert.Equal("v", await database.StringGetSetAsync("k", "w"));
        Assert.False(await database.StringSetAsync("k", "x", when: When.NotExists));
        Assert.Equal(5, await database.StringIncrementAsync("n", 5));
        Assert.Equal([(RedisValue)"w", RedisValue.Null, "5"], await database.StringGetAsync(["k", "nosuch", "n"]));
        Assert.Equal(2, await database.KeyDeleteAsync(["k", "n", "nosuch"]));
        Assert.Equal(RedisType.None, await database.KeyTypeAsync("k"));
        await Task.WhenAll(Enumerable.Range(0, 1000).Select(i => database.StringSetAsync($"key:{i}", i)));
        var found = new HashSet<string>();
        await foreach (var key in redis.GetServers()[2].KeysAsync(pattern: "key:*", pageSize: 50))
            found.Add(key!);
        Assert.Equal(1000, found.Count);

        // Crash the node to which the client sends its writes.
        var usedPort = ((System.Net.IPEndPoint)(await database.IdentifyEndpointAsync("k"))!).Port;
        await cluster.CrashAsync(Enumerable.Range(0, 4).Single(n => cluster.RespPort(n) == usedPort));
        await Polling.UntilAsync(HasFailedOverAsync);
        Assert.Equal("again", await database.StringGetAsync("key:17"));

        async Task<bool> HasFailedOverAsync()
        {
            try
            {
                // Use a short timeout so that the wait retries quickly. StackExchange.Redis would keep a request for the crashed
                // node queued for 20 s.
                Assert.Equal("17", await database.StringGetAsync("key:17").WaitAsync(TimeSpan.FromSeconds(1)));
                Assert.True(await database.StringSetAsync("key:17", "again"));
                return true;
            }
            catch (Exception e) when (e is RedisException or TimeoutException)
            {
                return false;
            }
        }
    }

    private static async Task<string> RunRedisCliAsync(int port, params string[] arguments)
    {
        var run = await Command.RunAsync(Command.Program("redis-cli", ["-p", Text(port), .. arguments]));
        Assert.True(run.ExitCode == 0, $"{run}");
        return run.Output.TrimEnd();
    }

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
