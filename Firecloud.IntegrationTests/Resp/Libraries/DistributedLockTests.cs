using Firecloud.TestSupport.Clusters;
using Medallion.Threading;
using Medallion.Threading.Redis;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the semaphores and reader-writer locks of DistributedLock.Redis, with contenders on every node.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class DistributedLockTests(SharedRedisServers servers)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(1);

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Semaphore_admits_only_its_maximum_count_when_clients_on_all_nodes_compete(string server)
    {
        var redis = await servers.GetAsync(server);
        var semaphores = (await redis.GetNodeConnectionsAsync())
            .Select(node => new RedisDistributedSemaphore("semaphore", maxCount: 3, node.GetDatabase(), Configure))
            .ToArray();

        var attempts = await Task.WhenAll(Enumerable.Range(0, 12).Select(i => semaphores[i % 4].TryAcquireAsync().AsTask()));
        var held = attempts.OfType<RedisDistributedSemaphoreHandle>().ToArray();
        Assert.Equal(3, held.Length);

        await held[0].DisposeAsync();
        await using var next = await semaphores[1].AcquireAsync(Timeout);
        Assert.Null(await semaphores[2].TryAcquireAsync());
        await held[1].DisposeAsync();
        await held[2].DisposeAsync();
        await AssertRenewedUntilDeletedAsync(redis.Database, "semaphore", next);
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Reader_writer_lock_admits_many_readers_or_one_writer(string server)
    {
        var redis = await servers.GetAsync(server);
        var locks = (await redis.GetNodeConnectionsAsync())
            .Select(node => new RedisDistributedReaderWriterLock("document", node.GetDatabase(), Configure))
            .ToArray();

        var readers = await Task.WhenAll(locks[..2].Select(each => each.AcquireReadLockAsync(Timeout).AsTask()));
        var writing = locks[2].AcquireWriteLockAsync(Timeout).AsTask();
        // A waiting writer keeps new readers out, and waits for the last of the current readers.
        await Polling.UntilAsync(() => redis.Database.KeyExistsAsync("document.writer"), "The writer did not start to wait.");
        Assert.Null(await locks[3].TryAcquireReadLockAsync());
        await readers[0].DisposeAsync();
        await UntilRenewedAsync(redis.Database, "document.readers");
        Assert.False(writing.IsCompleted);
        await readers[1].DisposeAsync();

        await using (var writer = await writing)
        {
            Assert.Null(await locks[0].TryAcquireReadLockAsync());
            Assert.Null(await locks[1].TryAcquireWriteLockAsync());
            await UntilRenewedAsync(redis.Database, "document.writer");
            Assert.False(writer.HandleLostToken.IsCancellationRequested);
        }
        await using var reader = await locks[3].AcquireReadLockAsync(Timeout);
        await AssertRenewedUntilDeletedAsync(redis.Database, "document.readers", reader);
    }

    private static void Configure(RedisDistributedSynchronizationOptionsBuilder options) =>
        options
            .Expiry(2 * Timeout)
            .MinValidityTime(Timeout)
            .ExtensionCadence(TimeSpan.FromMilliseconds(50))
            .BusyWaitSleepTime(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(30));

    private static async Task UntilRenewedAsync(IDatabase database, string key)
    {
        var before = await database.KeyExpireTimeAsync(key);
        await Polling.UntilAsync(async () => await database.KeyExpireTimeAsync(key) > before, $"The key {key} was not renewed.");
    }

    private static async Task AssertRenewedUntilDeletedAsync(
        IDatabase database,
        string key,
        IDistributedSynchronizationHandle held
    )
    {
        var lost = held.HandleLostToken;
        await UntilRenewedAsync(database, key);
        Assert.False(lost.IsCancellationRequested);
        await database.KeyDeleteAsync(key);
        await Polling.UntilAsync(() => lost.IsCancellationRequested, $"The holder did not detect the deletion of {key}.");
    }
}
