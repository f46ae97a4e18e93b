// Runs popular .NET Redis packages, unmodified, against both Firecloud and a real redis-server. Each package must behave as
// documented on both servers. docs/reference/redis-compatibility.md lists the packages.
using Medallion.Threading.Redis;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.StackExchangeRedis;
using RedLockNet.SERedis;
using RedLockNet.SERedis.Configuration;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

[Trait("Category", "Extended")]
public sealed class RedisPackagesTests
{
    [Theory]
    [OnFirecloud, OnRedis]
    public async Task RedisCache_stores_refreshes_expires_and_removes_entries(string server)
    {
        await using var redis = await RedisOrFirecloud.StartAsync(server);
        using var cache = new RedisCache(
            new RedisCacheOptions
            {
                ConnectionMultiplexerFactory = () => Task.FromResult(redis.Connection),
                InstanceName = "app:",
            }
        );
        await cache.SetStringAsync(
            "a",
            "one",
            new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromMinutes(5) }
        );
        Assert.Equal("one", await cache.GetStringAsync("a"));
        cache.Set("b", [0, 1, 255], new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromSeconds(2) });
        Assert.Equal([0, 1, 255], cache.Get("b"));
        await cache.SetStringAsync("for ever", "x", new DistributedCacheEntryOptions());
        Assert.Null(await cache.GetAsync("nosuch"));

        // Each refresh resets the sliding expiration. Without refreshes, the entry expires.
        await redis.WaitOnServerClockAsync(3, () => cache.RefreshAsync("b"));
        Assert.NotNull(await cache.GetAsync("b"));
        await redis.WaitOnServerClockAsync(3);
        Assert.Null(await cache.GetAsync("b"));

        await cache.RemoveAsync("a");
        Assert.Null(await cache.GetAsync("a"));
        Assert.Equal("x", await cache.GetStringAsync("for ever"));
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task StackExchange_Redis_lock_can_be_extended_and_released_only_by_its_holder(string server)
    {
        await using var redis = await RedisOrFirecloud.StartAsync(server);
        var database = redis.Database;
        var minute = TimeSpan.FromMinutes(1);
        Assert.True(await database.LockTakeAsync("lock", "me", minute));
        Assert.False(await database.LockTakeAsync("lock", "you", minute));
        Assert.Equal("me", await database.LockQueryAsync("lock"));
        Assert.False(await database.LockExtendAsync("lock", "you", 2 * minute));
        Assert.True(await database.LockExtendAsync("lock", "me", 2 * minute));
        Assert.InRange((await database.KeyTimeToLiveAsync("lock"))!.Value, minute, 2 * minute);
        // Only the holder of the lock can release it.
        Assert.False(await database.LockReleaseAsync("lock", "you"));
        Assert.Equal("me", await database.LockQueryAsync("lock"));
        Assert.True(await database.LockReleaseAsync("lock", "me"));
        Assert.True(await database.LockTakeAsync("lock", "you", minute));
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task StackExchange_Redis_transaction_commits_only_if_its_condition_holds(string server)
    {
        await using var redis = await RedisOrFirecloud.StartAsync(server);
        var database = redis.Database;
        await database.HashSetAsync("order", [new("state", "new"), new("changes", 0)]);

        var transaction = database.CreateTransaction();
        transaction.AddCondition(Condition.HashEqual("order", "state", "new"));
        var set = transaction.HashSetAsync("order", "state", "paid");
        var changes = transaction.HashIncrementAsync("order", "changes");
        Assert.True(await transaction.ExecuteAsync());
        Assert.Equal((false, 1), (await set, await changes));

        transaction = database.CreateTransaction();
        transaction.AddCondition(Condition.HashEqual("order", "state", "new"));
        set = transaction.HashSetAsync("order", "state", "cancelled");
        Assert.False(await transaction.ExecuteAsync());
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => set);
        Assert.Equal("paid", await database.HashGetAsync("order", "state"));

        transaction = database.CreateTransaction();
        transaction.AddCondition(Condition.KeyNotExists("once"));
        _ = transaction.StringSetAsync("once", "1");
        _ = transaction.KeyExpireAsync("once", TimeSpan.FromMinutes(1));
        Assert.True(await transaction.ExecuteAsync());
        Assert.NotNull(await database.KeyTimeToLiveAsync("once"));

        transaction = database.CreateTransaction();
        transaction.AddCondition(Condition.KeyExists("once"));
        transaction.AddCondition(Condition.KeyNotExists("archive"));
        _ = transaction.KeyRenameAsync("order", "archive");
        Assert.True(await transaction.ExecuteAsync());
        Assert.Equal("paid", await database.HashGetAsync("archive", "state"));
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task DistributedLock_Redis_renews_its_lock_and_detects_a_lost_lock(string server)
    {
        await using var redis = await RedisOrFirecloud.StartAsync(server);
        var first = Lock();
        var second = Lock();
        await using (var held = await first.AcquireAsync())
        {
            Assert.Null(await second.TryAcquireAsync());
            // The library renews the lock, so the lock stays held beyond its initial expiration.
            await redis.WaitOnServerClockAsync(4);
            Assert.Null(await second.TryAcquireAsync());
            Assert.False(held.HandleLostToken.IsCancellationRequested);
        }
        await using var next = await second.TryAcquireAsync();
        Assert.NotNull(next);
        // If another client overwrites the lock's key, the library must notify the holder that the lock was lost.
        await redis.Database.StringSetAsync("name", "other");
        var lost = new TaskCompletionSource();
        await using var registration = next.HandleLostToken.Register(lost.SetResult);
        await lost.Task.WaitAsync(TimeSpan.FromSeconds(30));

        RedisDistributedLock Lock() =>
            new("name", redis.Database, options =>
                options
                    .Expiry(TimeSpan.FromSeconds(3))
                    .MinValidityTime(TimeSpan.FromMilliseconds(500))
                    .ExtensionCadence(TimeSpan.FromMilliseconds(200))
            );
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task RedLock_net_renews_its_lock_and_excludes_other_clients(string server)
    {
        await using var redis = await RedisOrFirecloud.StartAsync(server);
        using var factory = RedLockFactory.Create([new RedLockMultiplexer(redis.Connection)]);
        using (var first = await factory.CreateLockAsync("resource", TimeSpan.FromSeconds(3)))
        {
            Assert.True(first.IsAcquired, $"{first.Status}");
            await redis.WaitOnServerClockAsync(4);
            using var second = await factory.CreateLockAsync("resource", TimeSpan.FromSeconds(3));
            Assert.False(second.IsAcquired);
            Assert.True(first.IsAcquired);
            Assert.InRange(first.ExtendCount, 1, int.MaxValue);
        }
        using var next = await factory.CreateLockAsync("resource", TimeSpan.FromSeconds(3));
        Assert.True(next.IsAcquired, $"{next.Status}");
    }
}
