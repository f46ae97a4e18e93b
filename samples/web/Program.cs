using Firecloud.Client;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.Caching.Distributed;

var builder = WebApplication.CreateBuilder(args);
builder.Services.AddFirecloud();
builder.Services.AddFirecloudCache();
builder.Services.AddFirecloudSessions().AddSession();
builder.Services.AddDataProtection().PersistKeysToFirecloud();
builder.Services.AddHealthChecks().AddFirecloud();
var app = builder.Build();
app.UseSession();
app.MapHealthChecks("/health");
app.MapGet("/visits", (IFirecloudClient store) => store.IncrementAsync("visits"));
app.MapGet("/basket", async (HttpContext context) =>
{
    await context.Session.LoadAsync();
    var items = (context.Session.GetInt32("items") ?? 0) + 1;
    context.Session.SetInt32("items", items);
    await context.Session.CommitAsync();
    return items;
});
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
