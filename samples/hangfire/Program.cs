using Hangfire;
using Hangfire.Redis.StackExchange;
using StackExchange.Redis;

var builder = WebApplication.CreateBuilder(args);

var nodes = builder.Configuration["Nodes"] ?? "127.0.0.1:7379,127.0.0.1:7380,127.0.0.1:7381,127.0.0.1:7382";
var options = ConfigurationOptions.Parse(nodes);
options.BacklogPolicy = BacklogPolicy.FailFast;
options.ReconnectRetryPolicy = new LinearRetry(500);
var connection = await ConnectionMultiplexer.ConnectAsync(options);

var storage = new RedisStorageOptions { Prefix = "app:{hangfire}:", FetchTimeout = TimeSpan.FromSeconds(5) };
builder.Services.AddHangfire(hangfire => hangfire.UseRedisStorage(connection, storage));
builder.Services.AddHangfireServer();

var app = builder.Build();
app.UseHangfireDashboard();
app.MapPost("/hello/{name}", (string name, IBackgroundJobClient jobs) => jobs.Enqueue(() => Console.WriteLine($"Hello, {name}")));
app.Run();
