// Tests the IDistributedCache implementation against the contract of the interface, and tests HybridCache on top of it.
using System.Buffers;
using System.Buffers.Binary;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Testing;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Firecloud.Tests.Extensions;

internal static class DistributedCacheTestExtensions
{
    public static Task WaitForKeyAsync(this IDistributedCache cache, string key) =>
        Polling.UntilAsync(async () => await cache.GetAsync(key) is not null, $"The cache entry {key} was not written.");
}

public sealed class CacheTests : IClassFixture<ClientFixture>, IAsyncDisposable
{
    private readonly ServiceProvider _services;
    private readonly IBufferDistributedCache _cache;
    private readonly string _key = Guid.NewGuid().ToString();
    private readonly FirecloudClient _client;

    public CacheTests(ClientFixture fixture)
    {
        _client = fixture.Remote;
        _services = new ServiceCollection()
            .AddFirecloud(o => o.Nodes.Add(fixture.Cluster.GetEndpoint(0)))
            .AddFirecloudCache()
            .BuildServiceProvider();
        _cache = (IBufferDistributedCache)_services.GetRequiredService<IDistributedCache>();
    }

    public ValueTask DisposeAsync() => _services.DisposeAsync();

    [Fact]
    public async Task Cache_treats_a_foreign_value_as_a_miss_that_a_conditional_write_replaces()
    {
        var cache = new FirecloudCache(_client, $"{_key}:", TimeProvider.System);
        await _client.PutAsync($"{_key}:text", "text");
        await _client.PutAsync($"{_key}:empty", "");
        await _client.HashSetAsync($"{_key}:hash", "a", "1");
        await _client.HashSetAsync($"{_key}:malformed", [new("absexp", "soon"), new("sldexp", "-1"), new("data", "1")]);

        foreach (var key in (string[])["text", "empty", "hash", "malformed"])
        {
            var (value, version) = await cache.ReadAsync(key, default);
            Assert.Null(value);
            Assert.True(await cache.WriteAsync(key, new ReadOnlySequence<byte>([1]), new(), version, default));
            Assert.Equal([1], await cache.GetAsync(key));
        }
    }

    [Fact]
    public async Task Cache_returns_a_stored_value_until_the_entry_is_removed()
    {
        Assert.Null(await _cache.GetAsync(_key));
        Assert.Null(_cache.Get(_key));
        foreach (
            var value in (byte[][])
                [
                    [],
                    [0],
                    [1, 2, 3],
                ]
        )
        {
            await _cache.SetAsync(_key, value, new DistributedCacheEntryOptions());
            Assert.Equal(value, await _cache.GetAsync(_key));
            Assert.Equal(value, _cache.Get(_key));
            var buffer = new ArrayBufferWriter<byte>();
            Assert.True(await _cache.TryGetAsync(_key, buffer));
            Assert.Equal(value, buffer.WrittenSpan.ToArray());
        }
        await _cache.RemoveAsync(_key);
        Assert.False(_cache.TryGet(_key, new ArrayBufferWriter<byte>()));
        await _cache.RemoveAsync(_key);
        await _cache.RefreshAsync(_key);
        _cache.Set(_key, new ReadOnlySequence<byte>([4]), new DistributedCacheEntryOptions());
        Assert.Equal([4], _cache.Get(_key));
        _cache.Remove(_key);
        Assert.Null(_cache.Get(_key));
    }

    [Fact]
    public async Task Cache_entry_expires_at_its_absolute_expiration_even_when_accessed()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        var cache = new FirecloudCache(cluster.Client, "cache:", cluster.Clock);
        var expiresAt = cluster.Clock.GetUtcNow().AddHours(15);
        DistributedCacheEntryOptions[] entryOptions =
        [
            new() { AbsoluteExpiration = expiresAt },
            new() { AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(15) },
            new() { AbsoluteExpiration = expiresAt, SlidingExpiration = TimeSpan.FromHours(10) },
        ];
        for (var i = 0; i < entryOptions.Length; i++)
            await cache.SetAsync($"{_key}{i}", [7], entryOptions[i]);
        for (var step = 0; step < 2; step++)
        {
            cluster.Clock.Advance(TimeSpan.FromHours(7));
            for (var i = 0; i < entryOptions.Length; i++)
                Assert.Equal([7], await cache.GetAsync($"{_key}{i}"));
        }
        cluster.Clock.Advance(TimeSpan.FromHours(2));
        for (var i = 0; i < entryOptions.Length; i++)
            Assert.Null(await cache.GetAsync($"{_key}{i}"));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() =>
            _cache.SetAsync(
                _key,
                [7],
                new DistributedCacheEntryOptions { AbsoluteExpiration = DateTimeOffset.UtcNow.AddDays(-1) }
            )
        );
    }

    [Fact]
    public async Task Every_cache_read_method_treats_a_sliding_entry_as_missing_after_its_absolute_expiration()
    {
        Func<string, Task<bool>>[] reads =
        [
            async key => await _cache.GetAsync(key) is not null,
            key => _cache.TryGetAsync(key, new ArrayBufferWriter<byte>()).AsTask(),
            key => Task.Run(() => _cache.Get(key) is not null),
            key => Task.Run(() => _cache.TryGet(key, new ArrayBufferWriter<byte>())),
            async key =>
            {
                await _cache.RefreshAsync(key);
                return await _client.GetAsync($"cache:{key}") is not null;
            },
        ];
        var options = new DistributedCacheEntryOptions
        {
            SlidingExpiration = TimeSpan.FromHours(1),
            AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(2),
        };
        foreach (var isHit in reads)
        {
            await _cache.SetAsync(_key, [7], options);
            Assert.True(await isHit(_key));

            // Overwrite the entry so that its absolute expiration has passed but its sliding expiration has not. The cluster
            // still stores the key, so the cache itself must detect the expiration.
            var record = (await _client.GetAsync($"cache:{_key}"))!.Value.ToArray();
            BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(1), DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - 1);
            await _client.PutAsync($"cache:{_key}", record, Expiry.Sliding(TimeSpan.FromHours(1)));

            Assert.False(await isHit(_key));
            Assert.Null(await _client.GetAsync($"cache:{_key}"));
        }
    }

    [Fact]
    public async Task Cache_entry_with_a_sliding_expiration_expires_only_when_idle()
    {
        // A single node never changes owners, which could lengthen the expiration.
        await using var cluster = await FirecloudTestCluster.StartAsync();
        await using var services = new ServiceCollection()
            .AddFirecloud(cluster.ConnectionString)
            .AddFirecloudCache()
            .BuildServiceProvider();
        var cache = services.GetRequiredService<IDistributedCache>();
        await cache.SetAsync(_key, [7], new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromMinutes(10) });
        for (var i = 0; i < 8; i++)
        {
            cluster.Clock.Advance(TimeSpan.FromMinutes(6));
            if (i % 2 == 0)
                Assert.Equal([7], await cache.GetAsync(_key));
            else
                await cache.RefreshAsync(_key);
        }
        cluster.Clock.Advance(TimeSpan.FromMinutes(11));
        Assert.Null(await cache.GetAsync(_key));
    }

    [Fact]
    public async Task Cache_throws_instead_of_reporting_a_miss_when_the_cluster_is_unreachable()
    {
        await using var unreachableServices = new ServiceCollection()
            .AddFirecloud(o =>
            {
                o.Nodes.Add("127.0.0.1:1");
                o.OperationTimeout = TimeSpan.FromMilliseconds(200);
            })
            .AddFirecloudCache()
            .BuildServiceProvider();
        var cache = unreachableServices.GetRequiredService<IDistributedCache>();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => cache.GetAsync(_key));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => cache.SetAsync(_key, [1], new DistributedCacheEntryOptions()));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => cache.RemoveAsync(_key));
    }

    [Fact]
    public async Task HybridCache_computes_a_value_once_for_all_instances()
    {
        var computed = 0;
        for (var instance = 0; instance < 3; instance++)
        {
            // Each instance has its own in-memory cache, and all instances share the distributed cache.
            var services = new ServiceCollection().AddSingleton<IDistributedCache>(_cache);
            services.AddHybridCache();
            await using var provider = services.BuildServiceProvider();
            var hybrid = provider.GetRequiredService<HybridCache>();
            var value = await hybrid.GetOrCreateAsync(_key, _ => ValueTask.FromResult($"value {++computed}"), tags: ["tag"]);
            Assert.Equal("value 1", value);
            await _cache.WaitForKeyAsync(_key); // HybridCache writes to the distributed cache in the background.
            if (instance == 2)
                await hybrid.RemoveAsync(_key);
        }
        Assert.Equal(1, computed);
        Assert.Null(await _cache.GetAsync(_key));
    }

    [Fact]
    public async Task Cache_throws_OperationCanceledException_when_an_operation_is_cancelled()
    {
        await using var node = new ScriptedNode { OnCancel = request => request.Complete(ScriptedNode.Unknown) };
        await using var services = new ServiceCollection().AddSingleton(node.Client).AddFirecloudCache().BuildServiceProvider();
        var cache = services.GetRequiredService<IDistributedCache>();
        Func<CancellationToken, Task>[] operations =
        [
            token => cache.GetAsync(_key, token),
            token => cache.RefreshAsync(_key, token),
            token => cache.SetAsync(_key, [1], token),
            token => cache.RemoveAsync(_key, token),
        ];
        foreach (var operation in operations)
        {
            using var cancellation = new CancellationTokenSource();
            var inFlight = operation(cancellation.Token);
            await node.NextAsync();
            await cancellation.CancelAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => inFlight);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => operation(cancellation.Token));
        }
    }

    [Fact]
    public async Task Cache_rejects_null_arguments_and_accepts_the_maximum_expirations()
    {
        await Assert.ThrowsAsync<ArgumentNullException>(() => _cache.GetAsync(null!));
        await Assert.ThrowsAsync<ArgumentNullException>(() => _cache.RemoveAsync(null!));
        await Assert.ThrowsAsync<ArgumentNullException>(() => _cache.SetAsync(_key, null!, new DistributedCacheEntryOptions()));
        await Assert.ThrowsAsync<ArgumentNullException>(() => _cache.SetAsync(_key, [1], null!));
        DistributedCacheEntryOptions[] maximums =
        [
            new() { AbsoluteExpirationRelativeToNow = TimeSpan.MaxValue },
            new() { AbsoluteExpiration = DateTimeOffset.MaxValue },
            new() { SlidingExpiration = TimeSpan.MaxValue },
        ];
        foreach (var options in maximums)
        {
            await _cache.SetAsync(_key, [1], options);
            Assert.Null((await _client.GetAsync($"cache:{_key}"))!.ExpiresAt);
        }
    }
}
