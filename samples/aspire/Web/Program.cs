using Firecloud.Client;
using OpenTelemetry;
using StackExchange.Redis;

var builder = WebApplication.CreateBuilder(args);
builder.Services.AddFirecloud();
builder.AddRedisClient("store");
builder
    .Services.AddOpenTelemetry()
    .WithTracing(traces => traces.AddSource("Microsoft.AspNetCore", "Firecloud.*"))
    .UseOtlpExporter();

// Both clients increment the same counter.
var app = builder.Build();
app.MapGet("/", (IFirecloudClient store) => store.IncrementAsync("visits"));
app.MapGet("/redis", (IConnectionMultiplexer redis) => redis.GetDatabase().StringIncrementAsync("visits"));
app.Run();
