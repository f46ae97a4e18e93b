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

    private const string AllKeysSetting = """firecloud.storage.caches = ["cache:*", "rails:*/all-keys"]""";

    private static readonly string Page = new('v', ValueBytes);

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

    [Fact]
    public Task Cache_is_evicted_without_the_fast_path() =>
        OverfillAsync(onDisk: false, "akka.remote.firecloud-udp.advanced.fast-path = off");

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
    public Task Keys_without_an_expiration_are_evicted_from_memory_only_where_declared() => OverfillAllKeysAsync(onDisk: false);

    [ConditionalFact(Needs.Mount)]
    public Task Keys_without_an_expiration_are_evicted_from_disk_only_where_declared() => OverfillAllKeysAsync(onDisk: true);

    [Fact]
    public async Task Undeclared_keys_survive_the_evictions_during_a_rolling_restart_that_adds_a_cache()
    {
        _cluster = await InProcessCluster.StartAsync([1, 1, 1], Settings);
        await using var client = await ConnectClientAsync();
        await client.PutAsync("cache:permanent", "v");
        await client.PutAsync("data", "v");
        var count = 0;

        foreach (var node in (int[])[0, 2, 1])
        {
            await _cluster.CrashAsync(node);
            _cluster.StartNode(node, AllKeysSetting);
            await _cluster.UntilAsync(node, status => status.Members.All(member => member.Voting));
            var evictedBefore = CountEvictions();
            while (CountEvictions() == evictedBefore)
            {
                await Polling.UntilAsync(() => TryCacheAsync(client, $"cache:{count}"));
                await client.PutAsync($"rails:{count}", "v").AsResult();
                count++;
            }
        }

        Assert.NotNull(await client.GetAsync("cache:permanent"));
        Assert.NotNull(await client.GetAsync("data"));

        long CountEvictions() => _cluster.RunningNodes.Sum(node => _cluster.Node(node).Counters.EvictedKeys);
    }

    [Fact]
    public async Task Cache_does_not_fill_the_stores_that_are_smaller_than_that_of_the_master()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings);
        await _cluster.CrashAsync(0);
        _cluster.StartNode(0, "firecloud.storage.memory-limit = 64 MiB");
        await _cluster.UntilAsync(0, status => status.State == "voting");
        await _cluster.UntilAsync(1, status => status.Members.All(member => member.Voting));

        var count = 0;
        while ((await _cluster.PutAsync(1, $"cache:{count}", new string('v', ValueBytes))).Reason != RefusalCode.DiskFull)
            count++;

        Assert.Equal(ResultKind.Done, (await _cluster.PutAsync(1, "session", "v")).Kind);
        Assert.All(_cluster.RunningNodes, node => Assert.False(_cluster.Node(node).Counters.Store!.Full));
    }

    [Fact]
    public async Task Recently_read_cache_entries_are_not_evicted_after_a_failover_or_a_failback()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings);
        await _cluster.StartRespServerAsync(2);
        await using var redis = await _cluster.ConnectAsync(2);
        string[] sessions = [.. Enumerable.Range(0, 20).Select(i => $"cache:session:{i}")];
        await redis.PipelineAsync([.. sessions.Select(key => (string[])["SET", key, "basket", "EX", "1200"])]);
        var pages = 0;

        await UseCacheAsync();
        await _cluster.CrashAsync(0);
        await UseCacheAsync();
        _cluster.StartNode(0);
        await _cluster.UntilAsync(0, status => status.State == "voting");
        await Polling.UntilAsync(async () =>
        {
            await ReadSessionsAsync();
            await WritePagesAsync(5);
            return _cluster.Node(0).Counters.EvictedKeys > 50;
        });

        await ReadSessionsAsync();

        async Task UseCacheAsync()
        {
            for (var round = 0; round < 30; round++)
            {
                await ReadSessionsAsync();
                await WritePagesAsync(10);
            }
        }

        async Task ReadSessionsAsync()
        {
            foreach (var key in sessions)
                Assert.Contains("basket", await redis.ExecuteAsync("GET", key), StringComparison.Ordinal);
        }

        async Task WritePagesAsync(int count)
        {
            for (var i = 0; i < count; i++)
                Assert.Equal("+OK", await redis.ExecuteAsync("SET", $"cache:{pages++}", Page, "EX", "3600"));
        }
    }

    [Fact]
    public async Task Restarted_member_receives_the_last_access_times_of_cache_entries()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings);
        await _cluster.CrashAsync(0);
        await _cluster.GetAsync(2, "cache:read");

        _cluster.StartNode(0);

        await Polling.UntilAsync(() => _cluster.Node(0).Recency!.GetLastUseMs(new Key("cache:read")) > long.MinValue);
    }

    [Fact]
    public async Task Full_follower_triggers_eviction_only_when_it_is_needed_for_a_quorum()
    {
        _cluster = await InProcessCluster.StartAsync([1, 1, 1], $"{Settings}\nfirecloud.storage.memory-limit = 64 MiB");
        await _cluster.CrashAsync(2);
        _cluster.StartNode(2, "firecloud.storage.memory-limit = 16 MiB");
        await _cluster.UntilAsync(2, status => status.State == "voting");
        await _cluster.UntilAsync(0, status => status.Members.All(member => member.Voting));
        await using var client = await FirecloudClient.ConnectAsync([_cluster.GetEndpoint(0)]);

        var count = 0;
        while (!_cluster.Node(2).Counters.Store!.Full)
            Assert.True(await TryCacheAsync(client, $"cache:{count++}"));
        Assert.Equal(count, await client.KeysAsync(KeyRange.Prefix("cache:")).CountAsync());
        Assert.All(_cluster.RunningNodes, node => Assert.Null(_cluster.Node(node).CellSpace.EvictorFreeBytes));

        await _cluster.CrashAsync(1);

        await Polling.UntilAsync(() => TryCacheAsync(client, "cache:last"));
        await Polling.UntilAsync(() => _cluster.Node(2).Counters.EvictedKeys > 0);
        Assert.NotNull(await client.GetAsync($"cache:{count - 50}"));
    }

    [Fact]
    public async Task Cache_writes_wait_instead_of_failing_when_eviction_falls_behind()
    {
        _cluster = await InProcessCluster.StartAsync([1], $"{Settings}\nfirecloud.storage.memory-limit = 64 MiB");
        await _cluster.StartRespServerAsync(0);

        await Task.WhenAll(
            Enumerable
                .Range(0, 64)
                .Select(async worker =>
                {
                    await using var redis = await _cluster.ConnectAsync();
                    for (var i = 0; i < 50; i++)
                    {
                        var key = $"cache:{worker}:{i}";
                        Assert.Equal("+OK", await redis.ExecuteAsync("SETEX", key, "3600", Page));
                        Assert.Equal(":1", await redis.ExecuteAsync("ZADD", "cache:tag", "1", key));
                    }
                })
        );
    }

    [Fact]
    public async Task Cache_writes_that_wait_for_free_space_do_not_delay_large_reads_of_other_keys()
    {
        _cluster = await InProcessCluster.StartAsync([1], Settings);
        for (var i = 0; _cluster.Node(0).Space.Disk.HeadroomBytes > _cluster.Node(0).Space.CacheMarginBytes; i++)
            await _cluster.PutAsync(0, $"data:{i}", Page);
        var large = new string('v', 1_000_000);
        var waiting = Enumerable.Range(0, 12).Select(i => _cluster.PutAsync(0, $"cache:{i}", large)).ToArray();

        var other = await _cluster.GetAsync(0, "data:0");

        Assert.Equal(ResultKind.Done, other.Kind);
        Assert.False(waiting[^1].IsCompleted);
        Assert.Contains("firecloud.storage.caches", (await waiting[^1]).Message, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Mount), Trait("Category", "Soak")]
    public async Task Compactions_of_cached_collections_do_not_fill_the_disk()
    {
        _cluster = await InProcessCluster.StartAsync([1], Settings, directory: _disks.Mount(1, 200));
        await _cluster.StartRespServerAsync(0);
        await using var redis = await _cluster.ConnectAsync();

        for (var i = 0; i < 1500; i++)
        {
            var fields = Enumerable
                .Range(0, 200)
                .SelectMany(field => (string[])[$"{field}", Convert.ToBase64String(RandomNumberGenerator.GetBytes(750))]);
            await redis.PipelineAsync(["HSET", $"cache:{i}", .. fields], ["EXPIRE", $"cache:{i}", "3600"]);
            Assert.Equal("+OK", await redis.ExecuteAsync("SET", "data", "v"));
        }
    }

    [Fact]
    public async Task Eviction_is_reported_to_Redis_clients_on_every_node()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings);
        await _cluster.StartRespServerAsync(1);
        await using var redis = await _cluster.ConnectAsync(1);
        await using var subscriber = await _cluster.ConnectAsync(1);
        await subscriber.ExecuteAsync("SUBSCRIBE", "__keyspace@0__:cache:first");
        await redis.ExecuteAsync("SET", "cache:first", "v", "EX", "3600");
        Assert.EndsWith("\"set\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);

        for (var i = 0; i < 400; i++)
            await redis.ExecuteAsync("SET", $"cache:{i}", Page, "EX", "3600");

        Assert.EndsWith("\"evicted\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
        Assert.Contains($"maxmemory:{16 << 20}", await redis.ExecuteAsync("INFO", "memory"), StringComparison.Ordinal);
    }

    private async Task OverfillAsync(bool onDisk, string overrides = "")
    {
        var directory = onDisk ? _disks.Mount(4, 140) : null;
        _cluster = await InProcessCluster.StartAsync(settings: $"{Settings}\n{overrides}", directory: directory);
        await using var client = await ConnectClientAsync();
        await _cluster.UntilAsync(1, status => status.Store is not null);
        var entries = (int)(5 * _cluster.Node(1).Space.CapacityBytes / ValueBytes);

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
        var capacityBytes = _cluster.Node(1).Space.CapacityBytes - _cluster.Node(1).Space.CacheMarginBytes;
        Assert.InRange(cachedBytes, capacityBytes / 2, 2 * capacityBytes);
    }

    private async Task OverfillAllKeysAsync(bool onDisk)
    {
        var directory = onDisk ? _disks.Mount(1, 140) : null;
        _cluster = await InProcessCluster.StartAsync([1], $"{Settings}\n{AllKeysSetting}", directory: directory);
        await using var client = await ConnectClientAsync(node: 0);
        await client.PutAsync("cache:permanent", "v");
        await client.PutAsync("data", "v");
        await _cluster.StartRespServerAsync(0);
        await using var redis = await _cluster.ConnectAsync();
        await using var held = await client.LockAsync("rails:lock");
        await _cluster.UntilAsync(0, status => status.Store is not null);
        var entries = (int)(2 * _cluster.Node(0).Space.CapacityBytes / ValueBytes);

        for (var i = 0; i < entries; i++)
        {
            var value = RandomNumberGenerator.GetBytes(ValueBytes);
            await Polling.UntilAsync(async () => await client.PutAsync($"rails:{i}", value).AsResult() is Done<EntryVersion>);
        }

        Assert.Null(await client.GetAsync("rails:0"));
        Assert.Equal(":3", await redis.ExecuteAsync("EXISTS", $"rails:{entries - 1}", "cache:permanent", "data"));
        Assert.Null(await client.TryLockAsync("rails:lock"));
    }

    private Task<FirecloudClient> ConnectClientAsync(int node = 1) =>
        FirecloudClient.ConnectAsync(
            [_cluster.GetEndpoint(node)],
            new FirecloudClientOptions { OperationTimeout = TimeSpan.FromMinutes(1) }
        );

    private static async Task<bool> TryCacheAsync(FirecloudClient client, string key) =>
        await client.PutAsync(key, RandomNumberGenerator.GetBytes(ValueBytes), Expiry.After(TimeSpan.FromHours(1))).AsResult()
        is Done<EntryVersion>;
}
