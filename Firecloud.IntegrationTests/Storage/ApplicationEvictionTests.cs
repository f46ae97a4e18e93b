using System.Net;
using Firecloud.Client;
using Firecloud.IntegrationTests.Resp;
using Firecloud.IntegrationTests.Resp.Libraries;
using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Tests eviction by overfilling the caches of an ASP.NET Core application that is configured as documented.</summary>
[Trait("Category", "Extended")]
public sealed class ApplicationEvictionTests : IAsyncLifetime, IDisposable
{
    private const int ValueBytes = 100_000;
    private const int Users = 10;
    private const string Settings = """
        firecloud.storage.caches = ["cache:*", "hybrid-cache:*", "output-cache:*"]
        firecloud.storage.memory-limit = 16 MiB
        """;

    private readonly HttpClient _http = new(new SocketsHttpHandler { UseCookies = false });
    private InProcessCluster _cluster = null!;
    private ConnectionMultiplexer _redis = null!;
    private WebApplication _app = null!;
    private volatile char _edition = 'a';

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartWithRespAsync("", Settings, []);
        _redis = await ConnectionMultiplexer.ConnectAsync(RedisOrFirecloud.GetOptions(_cluster.RespPort(1)));
        _app = await WebApp.StartAsync(AddServices, Map);
    }

    public async Task DisposeAsync()
    {
        await _app.DisposeAsync();
        await _redis.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    public void Dispose() => _http.Dispose();

    [Fact]
    public async Task Sessions_and_output_cache_tags_survive_heavy_cache_eviction_and_a_failover()
    {
        var capacityBytes = 0L;
        await _cluster.UntilAsync(1, status => (capacityBytes = status.Store?.CapacityBytes ?? 0) > 0);
        var rounds = (int)(5 * capacityBytes / (2 * ValueBytes)) + 1;
        var idle = await Task.WhenAll(Enumerable.Range(0, Users).Select(LogInAsync));
        var active = await Task.WhenAll(Enumerable.Range(0, Users).Select(LogInAsync));
        var cache = _app.Services.GetRequiredService<IDistributedCache>();
        var expiration = new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromHours(1) };

        for (var i = 0; i < rounds; i++)
        {
            await cache.SetAsync($"{i}", new byte[ValueBytes], expiration);
            await GetAsync($"/pages/{i}");
            await GetAsync("/pages/0"); // Keep reading this page, so that it is not evicted.
            Assert.Equal($"{i % Users}", await GetAsync("/user", active[i % Users]));
            if (i == rounds / 2)
                await _cluster.CrashAsync(0);
        }

        foreach (var (user, cookie) in idle.Index().Concat(active.Index()))
            Assert.Equal($"{user}", await GetAsync("/user", cookie));
        Assert.Null(await cache.GetAsync("0"));
        await AssertTagInvalidatesAllPagesAsync(rounds - 1);
    }

    private async Task AssertTagInvalidatesAllPagesAsync(int lastPage)
    {
        // Wait until the last page is tagged, because the output cache stores and tags a page asynchronously after the response.
        var database = _redis.GetDatabase();
        await Polling.UntilAsync(async () =>
            (await database.SortedSetRangeByRankAsync("output-cache:__MSOCT_pages")).Any(key =>
                $"{key}".Contains($"/pages/{lastPage}", StringComparison.OrdinalIgnoreCase)
            )
        );
        var client = _app.Services.GetRequiredService<IFirecloudClient>();
        var pages = KeyRange.Prefix("output-cache:__MSOCV_");
        Assert.NotEmpty(await client.KeysAsync(pages).ToListAsync());
        _edition = 'b';
        Assert.Equal('a', (await GetAsync("/pages/0"))[0]);

        await _app.Services.GetRequiredService<IOutputCacheStore>().EvictByTagAsync("pages", CancellationToken.None);

        await database.PingAsync(); // Wait for the deletions, which were sent earlier on the same connection.
        Assert.Empty(await client.KeysAsync(pages).ToListAsync());
        Assert.Equal('b', (await GetAsync("/pages/0"))[0]);
    }

    private void AddServices(IServiceCollection services)
    {
        services.AddFirecloud(_cluster.GetEndpoint(1), options => options.OperationTimeout = Polling.Timeout);
        services.AddDataProtection().PersistKeysToFirecloud();
        services.AddFirecloudCache().AddFirecloudSessions().AddSession();
        services.AddOutputCache(options => options.DefaultExpirationTimeSpan = TimeSpan.FromHours(1));
        services.AddStackExchangeRedisOutputCache(options =>
        {
            options.InstanceName = "output-cache:";
            options.ConnectionMultiplexerFactory = () => Task.FromResult<IConnectionMultiplexer>(_redis);
        });
    }

    private void Map(WebApplication app)
    {
        app.UseOutputCache();
        app.UseSession();
        app.MapGet("/pages/{id}", () => new string(_edition, ValueBytes)).CacheOutput(policy => policy.Tag("pages"));
        app.MapGet("/login/{user}", async (HttpContext context, string user) =>
        {
            await context.Session.LoadAsync();
            context.Session.SetString("user", user);
            await context.Session.CommitAsync();
        });
        app.MapGet("/user", async (HttpContext context) =>
        {
            await context.Session.LoadAsync();
            return context.Session.GetString("user") ?? "logged out";
        });
    }

    // Logs in the user and returns the session cookie.
    private async Task<string> LogInAsync(int user)
    {
        using var response = await _http.GetAsync(_app.GetUrl($"/login/{user}"));
        return response.Headers.GetValues("Set-Cookie").Single().Split(';')[0];
    }

    private async Task<string> GetAsync(string path, string? cookie = null)
    {
        using var request = new HttpRequestMessage(HttpMethod.Get, _app.GetUrl(path));
        if (cookie is not null)
            request.Headers.Add("Cookie", cookie);
        using var response = await _http.SendAsync(request);
        Assert.Equal(HttpStatusCode.OK, response.StatusCode);
        return await response.Content.ReadAsStringAsync();
    }
}
