// A shop that runs on Redis or on Firecloud, depending on its connection strings. See docs/guides/move-from-redis.md.
using System.Security.Claims;
using Hangfire;
using Hangfire.Redis.StackExchange;
using Medallion.Threading;
using Medallion.Threading.Redis;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Distributed;
using RedisRateLimiting.AspNetCore;
using StackExchange.Redis;

var builder = WebApplication.CreateBuilder(args);
var services = builder.Services;
IConnectionMultiplexer redis = await ConnectionMultiplexer.ConnectAsync(builder.Configuration.GetConnectionString("Redis")!);

if (builder.Configuration.GetConnectionString("Firecloud") is null)
    UseRedisPackages();
else
    UseFirecloudExtensions();

services.AddStackExchangeRedisOutputCache(o =>
{
    o.InstanceName = "output-cache:";
    o.ConnectionMultiplexerFactory = () => Task.FromResult(redis);
});
services.AddSignalR().AddStackExchangeRedis(o => o.ConnectionFactory = _ => Task.FromResult(redis));
services.AddRateLimiter(limiters => limiters.AddRedisFixedWindowLimiter("orders", o =>
    {
        o.ConnectionMultiplexerFactory = () => redis;
        o.PermitLimit = 100;
        o.Window = TimeSpan.FromMinutes(1);
    }));

var storage = new RedisStorageOptions { FetchTimeout = TimeSpan.FromSeconds(5) };
services.AddHangfire(hangfire => hangfire.UseRedisStorage(redis, storage));
services.AddHangfireServer();

services.AddOutputCache().AddSession().AddAuthorization().AddAuthentication().AddCookie();

var app = builder.Build();
app.UseSession().UseRateLimiter().UseOutputCache().UseHangfireDashboard();
app.MapHub<OrdersHub>("/orders");

// A real application would check a password.
app.MapPost("/login/{name}", (string name) => Results.SignIn(new(new ClaimsIdentity([new(ClaimTypes.Name, name)], "Cookies"))));
app.MapGet("/user", (ClaimsPrincipal user) => user.Identity!.Name).RequireAuthorization();
app.MapGet("/offer", () => $"Offer {Guid.NewGuid()}").CacheOutput(policy => policy.Expire(TimeSpan.FromMinutes(10)));
app.MapGet("/basket", async (HttpContext context) =>
{
    await context.Session.LoadAsync();
    var items = (context.Session.GetInt32("items") ?? 0) + 1;
    context.Session.SetInt32("items", items);
    await context.Session.CommitAsync();
    return items;
});
app.MapGet("/price", async (IDistributedCache cache, IDistributedLockProvider locks) =>
{
    await using var held = await locks.AcquireLockAsync("price");
    var price = await cache.GetStringAsync("price") ?? $"{Random.Shared.Next()}";
    await cache.SetStringAsync("price", price, new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromHours(1) });
    return price;
});
app.MapPost("/order/{item}", OrderAsync).RequireRateLimiting("orders");
app.Run();

void UseRedisPackages()
{
    services.AddDataProtection().SetApplicationName("shop").PersistKeysToStackExchangeRedis(redis);
    services.AddStackExchangeRedisCache(o =>
    {
        o.InstanceName = "shop:";
        o.ConnectionMultiplexerFactory = () => Task.FromResult(redis);
    });
    services.AddSingleton<IDistributedLockProvider>(new RedisDistributedSynchronizationProvider(redis.GetDatabase()));
}

void UseFirecloudExtensions()
{
    services.AddFirecloud();
    services.AddDataProtection().SetApplicationName("shop").PersistKeysToFirecloud();
    services.AddFirecloudSessions("session:", previousPrefix: "shop:"); // The InstanceName of the Redis cache.
    services.AddFirecloudCache();
    services.AddFirecloudLocks();
}

static async Task<string> OrderAsync(string item, IBackgroundJobClient jobs, IHubContext<OrdersHub> hub, int delaySeconds = 0)
{
    var job = jobs.Schedule(() => Console.WriteLine($"Shipped {item}"), TimeSpan.FromSeconds(delaySeconds));
    await hub.Clients.All.SendAsync("ordered", item);
    return job;
}

public sealed class OrdersHub : Hub;
