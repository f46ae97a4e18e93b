// Contains the code samples of the how-to guides. The code between the markers of a page must appear verbatim on that page.
// HowToTests verifies this and runs the samples.
using Akka.Actor;
using Akka.Actor.Dsl;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Server;
using Firecloud.Tests.Extensions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.Tests.Docs;

internal static class HowTo
{
    public static async Task<string> CacheAsync(IServiceCollection services, Func<int, Task<string>> load)
    {
        // The code sample that cache.md shows starts here.
        services.AddFirecloud(o => o.Nodes.Add("127.0.0.1:8808"));
        services.AddFirecloudCache();
        services.AddHybridCache();
        services.AddFirecloudCacheInvalidation(); // Evicts local copies on all instances when an entry changes.
        // The code sample that cache.md shows ends here.
        await using var provider = services.BuildServiceProvider();
        var cache = provider.GetRequiredService<HybridCache>();
        var id = 7;
        // The code sample that cache.md shows starts here.
        var page = await cache.GetOrCreateAsync(
            $"page {id}",
            async _ => await load(id),
            new HybridCacheEntryOptions { Expiration = TimeSpan.FromMinutes(5) }
        );
        // The code sample that cache.md shows ends here.
        // HybridCache writes to the distributed cache in the background, so wait for the write before disposing the services.
        await provider.GetRequiredService<IDistributedCache>().WaitForKeyAsync($"page {id}");
        return page;
    }

    public static async Task<string> CountAsync(FirecloudClient client)
    {
        // The code sample that counter.md shows starts here.
        var text = await client.IncrementAsync("visits") switch
        {
            Done<long>(var count) => $"visit {count}",
            Refused<long> refused => $"not counted: {refused.Message}",
            var unknown => $"outcome unknown: {((Unknown<long>)unknown).Message}",
        };
        // The code sample that counter.md shows ends here.
        return text;
    }

    public static IActorRef SubscribeToNodeEvents(ActorSystem system, Action<string> log)
    {
        // The code sample that node-events.md shows starts here.
        var listener = system.ActorOf(actor =>
        {
            actor.Receive<MemberUnreachable>((e, _) => log($"{e.Address} is unreachable"));
            actor.Receive<QuorumChanged>((e, _) => log(e.HasQuorum ? "serving" : "no quorum"));
            actor.Receive<INodeEvent>((_, _) => { }); // Ignore the other events.
        });
        FirecloudNode.Start(system).Subscribe(listener);
        // The code sample that node-events.md shows ends here.
        return listener;
    }

    public static async Task ServeAsync(ActorSystem system, Action<string> log)
    {
        // The code sample that embedded-servers.md shows starts here.
        var node = FirecloudNode.Start(system);
        await using var servers = await FirecloudServers.StartAsync(system, node);
        log($"Redis protocol at {servers.RespEndPoint}, HTTP at {servers.HttpEndPoint}");
        await system.WhenTerminated;
        // The code sample that embedded-servers.md shows ends here.
    }

    public static async Task LockAsync(FirecloudClient client, Func<string, CancellationToken, Task> write)
    {
        // The code sample that lock.md shows starts here.
        await using var lockHandle = await client.LockAsync("report");
        await write(lockHandle.FencingToken, lockHandle.Lost);
        // The code sample that lock.md shows ends here.
    }

    public static async Task LeadAsync(
        FirecloudClient client,
        Func<CancellationToken, Task> lead,
        CancellationToken cancellationToken
    )
    {
        // The code sample that leader.md shows starts here.
        while (!cancellationToken.IsCancellationRequested)
        {
            await using var leadership = await client.LockAsync("leader of my-service", cancellationToken: cancellationToken);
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
        // The code sample that leader.md shows ends here.
    }

    public static async Task<string> ConfigureAsync(FirecloudClient client)
    {
        // The code sample that configuration.md shows starts here.
        await client.UpdateAsync("settings:colour", current => current?.Text == "green" ? "blue" : "green");
        var settings = new Dictionary<string, string>();
        await foreach (var (key, entry) in client.EntriesAsync("settings:"))
            settings[key.Text["settings:".Length..]] = entry.Text;
        // The code sample that configuration.md shows ends here.
        return settings["colour"];
    }

    public static async Task WatchSettingsAsync(
        FirecloudClient client,
        IDictionary<string, string> settings,
        CancellationToken cancellationToken
    )
    {
        // The code sample that watch.md shows starts here.
        await foreach (var change in client.WatchAsync("settings:", cancellationToken: cancellationToken))
        {
            if (change.Kind == WatchEventKind.Set)
                settings[change.Key.Text] = change.Entry!.Text;
            else if (change.Kind == WatchEventKind.Deleted)
                settings.Remove(change.Key.Text);
            else if (change.Kind == WatchEventKind.Gap)
                settings.Clear();
        }
        // The code sample that watch.md shows ends here.
    }

    public static WebApplication BuildWebApplication(WebApplicationBuilder builder)
    {
        // The code sample that data-protection.md shows starts here.
        builder.Services.AddFirecloud(o => o.Nodes.Add("127.0.0.1:8808"));
        builder.Services.AddDataProtection().SetApplicationName("shop").PersistKeysToFirecloud();
        // The code sample that data-protection.md shows ends here.
        // The code sample that sessions.md shows starts here.
        builder.Services.AddFirecloudCache();
        builder.Services.AddSession(o => o.IdleTimeout = TimeSpan.FromMinutes(20));
        var app = builder.Build();
        app.UseSession();
        app.MapGet("/basket", (HttpContext context) =>
        {
            var items = (context.Session.GetInt32("items") ?? 0) + 1;
            context.Session.SetInt32("items", items);
            return items;
        });
        // The code sample that sessions.md shows ends here.
        return app;
    }
}
