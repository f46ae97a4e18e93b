using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the Redis output cache of ASP.NET Core in two applications that use different nodes.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class OutputCacheTests(SharedRedisServers servers)
{
    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Output_cache_shares_responses_between_servers_and_evicts_them_by_tag(string server)
    {
        var redis = await servers.GetAsync(server);
        await using var first = await StartAsync(redis.Ports[1]);
        await using var second = await StartAsync(redis.Ports[2]);
        using var http = new HttpClient();
        // The host name is part of the cache key, so both servers must see the same name, as they do behind a load balancer.
        http.DefaultRequestHeaders.Host = "shop.example";

        string[] paths = ["/products/1", "/products/2", "/news"];
        var cached = new Dictionary<string, string>();
        foreach (var path in paths)
        {
            // Poll, because the middleware caches a response only after sending it.
            await Polling.UntilAsync(
                async () => (cached[path] = await GetAsync(first, path)) == await GetAsync(first, path),
                $"The response for {path} was not cached."
            );
            Assert.Equal(cached[path], await GetAsync(second, path));
        }

        // The library tags cache entries with fire-and-forget commands, so wait for those commands before evicting by tag.
        await Polling.UntilAsync(
            async () => await redis.Database.SortedSetLengthAsync("shop:__MSOCT_products") == 2,
            "The responses were not tagged."
        );
        await second.Services.GetRequiredService<IOutputCacheStore>().EvictByTagAsync("products", CancellationToken.None);

        foreach (var path in paths[..2])
            await Polling.UntilAsync(async () => await GetAsync(first, path) != cached[path], $"{path} was not evicted.");
        Assert.Equal(cached["/news"], await GetAsync(first, "/news"));

        Task<string> GetAsync(WebApplication app, string path) => http.GetStringAsync(app.GetUrl(path));
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task Output_cache_evicts_a_tag_whose_keys_exceed_the_size_limit_of_a_value(string server)
    {
        var redis = await servers.GetAsync(server);
        await using var app = await StartAsync(redis.Ports[1]);
        var store = app.Services.GetRequiredService<IOutputCacheStore>();
        string[] keys = [.. Enumerable.Range(0, 1300).Select(i => $"{i}".PadRight(900, '/'))];
        await Parallel.ForEachAsync(keys, new ParallelOptions { MaxDegreeOfParallelism = 32 }, (key, token) =>
            store.SetAsync(key, [1], ["large"], TimeSpan.FromHours(1), token)
        );
        await UntilTaggedAsync(keys.Length);
        Assert.NotNull(await store.GetAsync(keys[^1], CancellationToken.None));

        await store.EvictByTagAsync("large", CancellationToken.None);

        await UntilTaggedAsync(0);
        Assert.All(await Task.WhenAll(keys.Select(key => store.GetAsync(key, CancellationToken.None).AsTask())), Assert.Null);

        Task UntilTaggedAsync(int count) =>
            Polling.UntilAsync(
                async () => await redis.Database.SortedSetLengthAsync("shop:__MSOCT_large") == count,
                $"The tag does not have {count} keys."
            );
    }

    // Starts an application that generates a unique response each time, so a repeated response must come from the cache.
    private static Task<WebApplication> StartAsync(int port) =>
        WebApp.StartAsync(
            services =>
                services
                    .AddOutputCache(options => options.DefaultExpirationTimeSpan = TimeSpan.FromHours(1))
                    .AddStackExchangeRedisOutputCache(options =>
                        (options.ConfigurationOptions, options.InstanceName) = (RedisOrFirecloud.GetOptions(port), "shop:")
                    ),
            app =>
            {
                app.UseOutputCache();
                app.MapGet("/products/{id}", () => $"{Guid.NewGuid()}").CacheOutput(policy => policy.Tag("products"));
                app.MapGet("/news", () => $"{Guid.NewGuid()}").CacheOutput(policy => policy.Tag("news"));
            }
        );
}
