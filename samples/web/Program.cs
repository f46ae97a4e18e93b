using Firecloud.Client;
using Microsoft.Extensions.Caching.Distributed;

var builder = WebApplication.CreateBuilder(args);
builder.Services.AddFirecloud();
builder.Services.AddFirecloudCache();
builder.Services.AddHealthChecks().AddFirecloud();
var app = builder.Build();
app.MapHealthChecks("/health");
app.MapGet("/visits", (IFirecloudClient store) => store.IncrementAsync("visits"));
app.MapGet("/time", async (IDistributedCache cache, IFirecloudClient store) =>
{
    if (await cache.GetStringAsync("time") is { } known)
        return known;
    // Only one instance computes the value, and the other instances wait for the lock.
    await using var held = await store.LockAsync("time");
    var time = await cache.GetStringAsync("time") ?? $"{DateTime.UtcNow:O}";
    await cache.SetStringAsync(
        "time",
        time,
        new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromSeconds(10) }
    );
    return time;
});
app.Run();
