// Contains the code samples of the how-to guides. The code between the markers of a page must appear verbatim on that page.
// HowToTests verifies this and runs the samples.
using Akka.Actor;
using Akka.Actor.Dsl;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Server;
using Firecloud.Tests.Extensions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Tests.Docs;

internal static class HowTo
{
    public static void AddClient(IServiceCollection services)
    {
        // Start of the code sample in aspnet-core.md.
        services.AddFirecloud();
        services.AddHealthChecks().AddFirecloud();
        // End of the code sample in aspnet-core.md.
    }

    public static async Task<string> CacheAsync(IServiceCollection services, Func<int, Task<string>> load)
    {
        // Start of the code sample in cache.md.
        services.AddFirecloud();
        services.AddFirecloudHybridCache();
        // End of the code sample in cache.md.
        await using var provider = services.BuildServiceProvider();
        var cache = provider.GetRequiredService<HybridCache>();
        var id = 7;
        // Start of the code sample in cache.md.
        var page = await cache.GetOrCreateAsync(
            $"page {id}",
            async _ => await load(id),
            new HybridCacheEntryOptions { Expiration = TimeSpan.FromMinutes(5) }
        );
        // End of the code sample in cache.md.
        // HybridCache writes to the distributed cache in the background, so wait for the write before disposing the services.
        var client = provider.GetRequiredService<IFirecloudClient>();
        await new FirecloudCache(client, "hybrid-cache:", TimeProvider.System).WaitForKeyAsync($"page {id}");
        return page;
    }

    public static async Task<long> CountAsync(IFirecloudClient client)
    {
        // Start of the code sample in counter.md.
        var visits = await client.IncrementAsync("visits");
        // End of the code sample in counter.md.
        return visits;
    }

    public static IActorRef SubscribeToNodeEvents(ActorSystem system, Action<string> log)
    {
        // Start of the code sample in node-events.md.
        var listener = system.ActorOf(actor =>
        {
            actor.Receive<MemberUnreachable>((e, _) => log($"{e.Address} is unreachable"));
            actor.Receive<QuorumChanged>((e, _) => log(e.HasQuorum ? "serving" : "no quorum"));
            actor.Receive<INodeEvent>((_, _) => { }); // Ignore the other events.
        });
        FirecloudNode.Start(system).Subscribe(listener);
        // End of the code sample in node-events.md.
        return listener;
    }

    public static async Task ServeAsync(ActorSystem system, Action<string> log)
    {
        // Start of the code sample in embedded-servers.md.
        var node = FirecloudNode.Start(system);
        await using var servers = await FirecloudServers.StartAsync(system, node);
        log($"Redis protocol at {servers.RespEndPoint}, HTTP at {servers.HttpEndPoint}");
        await system.WhenTerminated;
        // End of the code sample in embedded-servers.md.
    }

    public static async Task LockAsync(IFirecloudClient client, Func<string, CancellationToken, Task> write)
    {
        // Start of the code sample in lock.md.
        await using var lockHandle = await client.LockAsync("report");
        await write(lockHandle.FencingToken, lockHandle.Lost);
        // End of the code sample in lock.md.
    }

    public static async Task RegisterAsync(IFirecloudClient client, string address, Func<CancellationToken, Task> serve)
    {
        // Start of the code sample in lock.md.
        await using var lease = await client.GrantLeaseAsync(TimeSpan.FromSeconds(10));
        await client.PutAsync($"services/api/{address}", address, Expiry.With(lease));
        await serve(lease.Lost);
        // End of the code sample in lock.md.
    }

    public static async Task LeadAsync(
        IFirecloudClient client,
        Func<CancellationToken, Task> lead,
        CancellationToken cancellationToken
    )
    {
        // Start of the code sample in leader.md.
        var options = new LockOptions { Wait = Timeout.InfiniteTimeSpan }; // Keep trying during an outage of the cluster.
        while (!cancellationToken.IsCancellationRequested)
        {
            await using var leadership = await client.LockAsync("leader of my-service", options, cancellationToken);
            using var linked = CancellationTokenSource.CreateLinkedTokenSource(leadership.Lost, cancellationToken);
            try
            {
                await lead(linked.Token);
            }
            catch (OperationCanceledException) when (leadership.Lost.IsCancellationRequested)
            {
                // The lock was lost, so another instance may be the leader now.
            }
        }
        // End of the code sample in leader.md.
    }

    public static void AddConfigurationSource(HostApplicationBuilder builder)
    {
        // Start of the code sample in configuration.md.
        builder.Configuration.AddFirecloud(prefix: "settings:");
        // End of the code sample in configuration.md.
    }

    public static async Task ConfigureAsync(IFirecloudClient client)
    {
        // Start of the code sample in configuration.md.
        await client.PutAsync("settings:Logging:LogLevel:Default", "Warning");
        await client.TransactAsync(tx =>
        {
            tx.Put("settings:Mail:Host", "smtp.example.com");
            tx.Put("settings:Mail:Port", "587");
        });
        // End of the code sample in configuration.md.
    }

    public static async Task WatchSettingsAsync(IFirecloudClient client, Action<string?> setColour, CancellationToken stop)
    {
        // Start of the code sample in watch.md.
        await foreach (var settings in client.WatchDictionaryAsync("settings:", stop))
            setColour(settings.GetValueOrDefault("settings:colour")?.Text);
        // End of the code sample in watch.md.
    }

    public static async Task WatchSessionsAsync(IFirecloudClient client, Action<string> log, CancellationToken stop)
    {
        // Start of the code sample in watch.md.
        await foreach (var change in client.WatchAsync("sessions:", stop))
        {
            if (change.Kind == WatchEventKind.Set)
                log($"{change.Key} is {change.Entry}");
            else if (change.Kind == WatchEventKind.Deleted)
                log(change.HasExpired ? $"{change.Key} has expired" : $"{change.Key} was deleted");
        }
        // End of the code sample in watch.md.
    }

    public static async Task ResumeWatchAsync(
        IFirecloudClient client,
        string? savedToken,
        Action<WatchEvent> apply,
        Action<string> saveToken,
        CancellationToken stop
    )
    {
        // Start of the code sample in watch.md.
        var options = new WatchOptions { ResumeAfter = savedToken }; // The token is null at the first start.
        await foreach (var change in client.WatchAsync("prices:", options, stop))
        {
            apply(change);
            if (change.ResumeToken is { } token)
                saveToken(token);
        }
        // End of the code sample in watch.md.
    }

    public static WebApplication BuildWebApplication(WebApplicationBuilder builder)
    {
        // Start of the code sample in data-protection.md.
        builder.Services.AddFirecloud();
        builder.Services.AddDataProtection().SetApplicationName("shop").PersistKeysToFirecloud();
        // End of the code sample in data-protection.md.
        // Start of the code sample in sessions.md.
        builder.Services.AddFirecloudSessions();
        builder.Services.AddSession(o => o.IdleTimeout = TimeSpan.FromMinutes(20));
        var app = builder.Build();
        app.UseSession();
        app.MapGet("/basket", async (HttpContext context) =>
        {
            await context.Session.LoadAsync();
            var items = (context.Session.GetInt32("items") ?? 0) + 1;
            context.Session.SetInt32("items", items);
            await context.Session.CommitAsync();
            return items;
        });
        // End of the code sample in sessions.md.
        return app;
    }
}
