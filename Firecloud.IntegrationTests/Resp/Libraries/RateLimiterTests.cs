using System.Threading.RateLimiting;
using Firecloud.TestSupport.Clusters;
using RedisRateLimiting;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the four limiters of RedisRateLimiting.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class RateLimiterTests(SharedRedisServers servers)
{
    private const string FixedWindow = "fixed window";
    private const string SlidingWindow = "sliding window";
    private const string TokenBucket = "token bucket";
    private const string Concurrency = "concurrency";

    [Theory]
    [OnFirecloud(FixedWindow), OnRedis(FixedWindow)]
    [OnFirecloud(SlidingWindow), OnRedis(SlidingWindow)]
    [OnFirecloud(TokenBucket), OnRedis(TokenBucket)]
    [OnFirecloud(Concurrency), OnRedis(Concurrency)]
    public async Task Limiter_grants_exactly_its_limit_when_clients_on_all_nodes_compete(string server, string kind)
    {
        var nodes = await (await servers.GetAsync(server)).GetNodeConnectionsAsync();
        var limiters = nodes.Select(node => Create(kind, "contended", node, limit: 10, TimeSpan.FromHours(1))).ToArray();

        var leases = await Task.WhenAll(Enumerable.Range(0, 32).Select(i => limiters[i % 4].AcquireAsync().AsTask()));

        Assert.Equal(10, leases.Count(lease => lease.IsAcquired));
        if (kind is SlidingWindow or Concurrency)
        {
            var statistics = limiters[0].GetStatistics()!;
            Assert.Equal((10, 22), (statistics.TotalSuccessfulLeases, statistics.TotalFailedLeases));
        }
        foreach (var limiter in limiters)
            await limiter.DisposeAsync();
    }

    [Theory]
    [OnFirecloud(FixedWindow), OnRedis(FixedWindow)]
    [OnFirecloud(SlidingWindow), OnRedis(SlidingWindow)]
    [OnFirecloud(TokenBucket), OnRedis(TokenBucket)]
    public async Task Limiter_grants_another_permit_when_its_period_has_passed(string server, string kind)
    {
        var period = TimeSpan.FromMilliseconds(200);
        await using var limiter = Create(kind, "periodic", (await servers.GetAsync(server)).Connection, limit: 1, period);
        // Measure with the wall clock in whole milliseconds, because the library passes that clock to its scripts.
        var start = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        Assert.True((await limiter.AcquireAsync()).IsAcquired);

        await Polling.UntilAsync(async () => (await limiter.AcquireAsync()).IsAcquired, "The limiter granted no second permit.");

        Assert.InRange(DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - start, period.TotalMilliseconds, double.MaxValue);
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Concurrency_limiter_admits_a_queued_request_when_a_lease_is_released(string server)
    {
        var nodes = await (await servers.GetAsync(server)).GetNodeConnectionsAsync();
        await using var first = Create(Concurrency, "queued", nodes[1], limit: 1, TimeSpan.FromMilliseconds(20), queue: 1);
        await using var second = Create(Concurrency, "queued", nodes[2], limit: 1, TimeSpan.FromMilliseconds(20), queue: 1);
        var held = await first.AcquireAsync();
        Assert.True(held.IsAcquired);

        var queued = second.AcquireAsync().AsTask();
        await Polling.UntilAsync(() => first.GetStatistics()!.CurrentQueuedCount == 1, "The request was not queued.");
        Assert.False((await first.AcquireAsync()).IsAcquired);
        Assert.False(queued.IsCompleted);
        held.Dispose();

        Assert.True((await queued.WaitAsync(TimeSpan.FromSeconds(30))).IsAcquired);
    }

    private static RateLimiter Create(
        string kind,
        string partition,
        IConnectionMultiplexer connection,
        int limit,
        TimeSpan period,
        int queue = 0
    ) =>
        kind switch
        {
            FixedWindow => new RedisFixedWindowRateLimiter<string>(
                partition,
                new()
                {
                    PermitLimit = limit,
                    Window = period,
                    ConnectionMultiplexerFactory = () => connection,
                }
            ),
            SlidingWindow => new RedisSlidingWindowRateLimiter<string>(
                partition,
                new()
                {
                    PermitLimit = limit,
                    Window = period,
                    ConnectionMultiplexerFactory = () => connection,
                }
            ),
            TokenBucket => new RedisTokenBucketRateLimiter<string>(
                partition,
                new()
                {
                    TokenLimit = limit,
                    TokensPerPeriod = limit,
                    ReplenishmentPeriod = period,
                    ConnectionMultiplexerFactory = () => connection,
                }
            ),
            _ => new RedisConcurrencyRateLimiter<string>(
                partition,
                new()
                {
                    PermitLimit = limit,
                    QueueLimit = queue,
                    TryDequeuePeriod = period,
                    ConnectionMultiplexerFactory = () => connection,
                }
            ),
        };
}
