using System.Security.Cryptography;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Xunit;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Tests that caches cannot fill a store.</summary>
[Trait("Category", "Extended")]
public sealed class EvictionTests : IAsyncLifetime
{
    private const int ValueBytes = 50_000;
    private const string Settings = """
        firecloud.resp.listen = "127.0.0.1:0"
        firecloud.storage.caches = ["cache:*"]
        firecloud.storage.memory-limit = 16 MiB
        firecloud.advanced.storage.write-buffer = 8 MiB
        firecloud.advanced.storage.reserve = 24 MiB
        """;

    private readonly SmallDisks _disks = new();
    private InProcessCluster _cluster = null!;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        if (_cluster is not null)
            await _cluster.DisposeAsync();
        _disks.Dispose();
    }

    [Fact]
    public Task Cache_can_write_five_times_the_memory_limit_despite_a_failover() => OverfillAsync(onDisk: false);

    [ConditionalFact(Needs.Mount)]
    public Task Cache_can_write_five_times_the_disk_capacity_despite_a_failover() => OverfillAsync(onDisk: true);

    [Fact]
    public async Task Only_cache_writes_are_refused_if_the_cache_entries_never_expire()
    {
        _cluster = await InProcessCluster.StartAsync([1], Settings);
        await _cluster.StartRespServerAsync(0);
        await using var redis = await _cluster.ConnectAsync();
        await using var services = new ServiceCollection()
            .AddLogging()
            .AddFirecloud(_cluster.GetEndpoint(0))
            .AddHealthChecks()
            .AddFirecloud()
            .Services.BuildServiceProvider();
        var health = services.GetRequiredService<HealthCheckService>();

        var count = 0;
        while ((await _cluster.PutAsync(0, $"cache:{count}", new string('v', ValueBytes))).Kind == ResultKind.Done)
            count++;

        var replies = await redis.PipelineAsync([
            ["HSET", "cache:hash", "f", "v"],
            ["SET", "session", "v"],
            ["RPUSH", "cache:list", "v"],
        ]);
        Assert.Matches("^-DISKFULL .*firecloud.storage.caches", replies[0]);
        Assert.Equal(["+OK", replies[0].Replace("HSET", "RPUSH", StringComparison.Ordinal)], replies[1..]);
        Assert.Equal($":{count + 1}", await redis.ExecuteAsync("DBSIZE"));
        await Polling.UntilAsync(async () => (await health.CheckHealthAsync()).Status == HealthStatus.Degraded);
        await redis.ExecuteAsync(["DEL", .. Enumerable.Range(0, count).Select(i => $"cache:{i}")]);
        await Polling.UntilAsync(async () => (await health.CheckHealthAsync()).Status == HealthStatus.Healthy);
    }

    [Fact]
    public async Task Cache_does_not_fill_the_stores_that_are_smaller_than_that_of_the_master()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings);
        await _cluster.CrashAsync(0);
        _cluster.StartNode(0, "firecloud.storage.memory-limit = 64 MiB");
        await _cluster.UntilAsync(1, status => status.Members.All(member => member.Voting));

        var count = 0;
        while ((await _cluster.PutAsync(1, $"cache:{count}", new string('v', ValueBytes))).Reason != RefusalCode.DiskFull)
            count++;

        Assert.Equal(ResultKind.Done, (await _cluster.PutAsync(1, "session", "v")).Kind);
        Assert.All(_cluster.RunningNodes, node => Assert.False(_cluster.Node(node).Counters.Store!.Full));
    }

    private async Task OverfillAsync(bool onDisk)
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings, directory: onDisk ? _disks.Mount(4, 140) : null);
        await using var client = await FirecloudClient.ConnectAsync(
            [_cluster.GetEndpoint(1)],
            new FirecloudClientOptions { OperationTimeout = TimeSpan.FromMinutes(1) }
        );
        await _cluster.UntilAsync(1, status => status.Store is not null);
        var entries = (int)(5 * _cluster.Node(1).Counters.CacheSpace.CapacityBytes / ValueBytes);

        for (var i = 0; i < entries; i++)
        {
            // Eviction may fall behind on a busy machine, which must affect only the cache.
            await Polling.UntilAsync(() => TryCacheAsync(client, $"cache:{i}"));
            if (i % 10 == 0)
                await client.PutAsync($"session:{i}", "v", Expiry.After(TimeSpan.FromMinutes(30)));
            if (i == entries / 2)
                await _cluster.CrashAsync(0);
            if (i == entries * 2 / 3)
                _cluster.StartNode(0);
        }

        Assert.Equal((entries + 9) / 10, await client.KeysAsync(KeyRange.Prefix("session:")).CountAsync());
        Assert.NotNull(await client.GetAsync($"cache:{entries - 1}"));
        Assert.Null(await client.GetAsync("cache:0"));
        var cachedBytes = (long)ValueBytes * await client.KeysAsync(KeyRange.Prefix("cache:")).CountAsync();
        var capacityBytes = _cluster.Node(1).Counters.CacheSpace.CapacityBytes;
        Assert.InRange(cachedBytes, capacityBytes / 2, 2 * capacityBytes);
    }

    private static async Task<bool> TryCacheAsync(FirecloudClient client, string key) =>
        await client.PutAsync(key, RandomNumberGenerator.GetBytes(ValueBytes), Expiry.After(TimeSpan.FromHours(1))).AsResult()
        is Done<EntryVersion>;
}
