using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Session;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Tests that Firecloud.Extensions continues with the state that Microsoft's Redis packages have written.</summary>
[Trait("Category", "Extended")]
public sealed class RedisStateTests : IAsyncLifetime
{
    private const string RedisRing = "DataProtection-Keys";
    private static readonly TimeSpan Hour = TimeSpan.FromHours(1);

    private readonly List<ServiceProvider> _providers = [];
    private InProcessCluster _cluster = null!;
    private ConnectionMultiplexer _redis = null!;
    private FirecloudClient _client = null!;

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartWithRespAsync("", 1);
        _redis = await ConnectionMultiplexer.ConnectAsync(RedisOrFirecloud.GetOptions(_cluster.RespPort()));
        _client = FirecloudClient.For(_cluster.System(0));
    }

    public async Task DisposeAsync()
    {
        foreach (var provider in _providers)
            await provider.DisposeAsync();
        await _redis.DisposeAsync();
        await _client.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Theory]
    [InlineData(RedisRing, "data-protection")]
    [InlineData(RedisRing, RedisRing)]
    [InlineData("shop:keys", "shop:keys")]
    public void Key_ring_of_the_Redis_package_is_read_and_survives_the_next_key(string redisKey, string key)
    {
        var before = BuildProtection(keys => keys.PersistKeysToStackExchangeRedis(_redis, redisKey));
        var cookie = before.GetDataProtector("login").Protect("ada");

        var after = BuildProtection(keys => keys.PersistKeysToFirecloud(key));
        Assert.Equal("ada", after.GetDataProtector("login").Unprotect(cookie));
        Assert.Equal("bob", before.GetDataProtector("login").Unprotect(after.GetDataProtector("login").Protect("bob")));
        after.GetRequiredService<IKeyManager>().CreateNewKey(DateTimeOffset.UtcNow, DateTimeOffset.UtcNow.AddDays(90));

        var restarted = BuildProtection(keys => keys.PersistKeysToFirecloud(key));
        Assert.Equal(2, restarted.GetRequiredService<IKeyManager>().GetAllKeys().Count);
        Assert.Equal("ada", restarted.GetDataProtector("login").Unprotect(cookie));
    }

    [Fact]
    public void Key_ring_with_its_own_name_ignores_the_Redis_key_ring_of_another_application()
    {
        BuildProtection(keys => keys.PersistKeysToStackExchangeRedis(_redis)).GetDataProtector("login").Protect("ada");

        var other = BuildProtection(keys => keys.PersistKeysToFirecloud("billing:keys"));

        Assert.Empty(other.GetRequiredService<IKeyManager>().GetAllKeys());
    }

    [Theory]
    [InlineData(0)]
    [InlineData(100_000)]
    public async Task Cache_reads_a_Redis_entry_with_a_fixed_expiration_and_leaves_it_unchanged(int size)
    {
        var data = new byte[size];
        Random.Shared.NextBytes(data);
        var before = BuildRedisCache("cache:").GetRequiredService<IDistributedCache>();
        await before.SetAsync("price", data, new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = Hour });
        var stored = await _client.GetAsync("cache:price");
        var after = Build(s => s.AddFirecloudCache()).GetRequiredService<IDistributedCache>();

        Assert.Equal(data, await after.GetAsync("price"));
        Assert.Equal(stored, await _client.GetAsync("cache:price"));

        await after.SetStringAsync("price", "4");
        Assert.Equal("4", await after.GetStringAsync("price"));
    }

    [Theory]
    [InlineData(1, 10, 1)]
    [InlineData(100_000, 10, 1)]
    [InlineData(1, 0.5, 0.5)]
    public async Task Cache_renews_a_sliding_Redis_entry_up_to_its_absolute_expiration(int size, double maxHours, double hours)
    {
        var data = new byte[size];
        var options = new DistributedCacheEntryOptions
        {
            SlidingExpiration = Hour,
            AbsoluteExpirationRelativeToNow = maxHours * Hour,
        };
        await BuildRedisCache("cache:").GetRequiredService<IDistributedCache>().SetAsync("price", data, options);
        await _client.ExpireAsync("cache:price", TimeSpan.FromMinutes(5));
        var after = Build(s => s.AddFirecloudCache()).GetRequiredService<IDistributedCache>();

        Assert.Equal(data, await after.GetAsync("price"));

        var renewed = await _client.GetAsync("cache:price");
        Assert.InRange((renewed!.ExpiresAt!.Value - DateTimeOffset.UtcNow).TotalHours, 0.9 * hours, 1.2 * hours);
        Assert.Equal(data, await after.GetAsync("price"));
    }

    [Theory]
    [InlineData("cache:", null)]
    [InlineData("shop:", "shop:")]
    [InlineData("session:", "session:")]
    [InlineData("", "")]
    public async Task Session_of_the_Redis_cache_continues(string instanceName, string? previousPrefix)
    {
        var before = BuildRedisCache(instanceName);
        var after = Build(s =>
            previousPrefix is null ? s.AddFirecloudSessions() : s.AddFirecloudSessions("session:", previousPrefix)
        );

        Assert.Equal(1, await AddItemAsync(before));
        Assert.Equal(2, await AddItemAsync(after));
        Assert.Equal(3, await AddItemAsync(after));
    }

    private static async Task<int> AddItemAsync(IServiceProvider services)
    {
        var session = services.GetRequiredService<ISessionStore>().Create("ada", Hour, Hour, () => true, false);
        await session.LoadAsync();
        var items = (session.GetInt32("items") ?? 0) + 1;
        session.SetInt32("items", items);
        await session.CommitAsync();
        return items;
    }

    private ServiceProvider BuildRedisCache(string instanceName) =>
        Build(s =>
            s.AddStackExchangeRedisCache(o =>
            {
                o.InstanceName = instanceName;
                o.ConnectionMultiplexerFactory = () => Task.FromResult<IConnectionMultiplexer>(_redis);
            })
        );

    private ServiceProvider BuildProtection(Func<IDataProtectionBuilder, IDataProtectionBuilder> persist) =>
        Build(s => persist(s.AddDataProtection().SetApplicationName("shop")).Services);

    private ServiceProvider Build(Func<IServiceCollection, IServiceCollection> register)
    {
        var services = new ServiceCollection().AddLogging().AddSingleton<IFirecloudClient>(_client);
        _providers.Add(register(services).AddSession().BuildServiceProvider());
        return _providers[^1];
    }
}
