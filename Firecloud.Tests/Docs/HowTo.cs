// Contains the code samples of the how-to guides. The code between the markers of a page must appear verbatim on that page.
// HowToTests verifies this and runs the samples.
using Akka.Actor;
using Akka.Actor.Dsl;
using Firecloud.Actors.Node;
using Firecloud.Client;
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
        // cache.md begins
        services.AddFirecloud(o => o.Nodes.Add("127.0.0.1:8808"));
        services.AddFirecloudCache();
        services.AddHybridCache();
        services.AddFirecloudCacheInvalidation(); // Evicts local copies on all instances when an entry changes.
        // cache.md ends
        await using var provider = services.BuildServiceProvider();
        var cache = provider.GetRequiredService<HybridCache>();
        var id = 7;
        // cache.md begins
        var page = await cache.GetOrCreateAsync(
            $"page {id}",
            async _ => await load(id),
            new HybridCacheEntryOptions { Expiration = TimeSpan.FromMinutes(5) }
        );
        // cache.md ends
        // HybridCache writes to the distributed cache in the background, so wait for the write before disposing the services.
        await provider.GetRequiredService<IDistributedCache>().UntilThereAsync($"page {id}");
        return page;
    }

    public static async Task<string> CountAsync(FirecloudClient store)
    {
        // counter.md begins
        var text = await store.IncrementAsync("visits") switch
        {
            Done<long>(var count) => $"visit {count}",
            Refused<long> no => $"not counted: {no.Message}",
            var unknown => $"outcome unknown: {((Unknown<long>)unknown).Message}",
        };
        // counter.md ends
        return text;
    }

    public static IActorRef FollowNodeEvents(ActorSystem system, Action<string> log)
    {
        // node-events.md begins
        var listener = system.ActorOf(actor =>
        {
            actor.Receive<MemberUnreachable>((e, _) => log($"{e.Address} is unreachable"));
            actor.Receive<QuorumChanged>((e, _) => log(e.HasQuorum ? "serving" : "no quorum"));
            actor.Receive<INodeEvent>((_, _) => { }); // Ignore the other events.
        });
        FirecloudNode.Start(system).Subscribe(listener);
        // node-events.md ends
        return listener;
    }

    public static async Task LockAsync(FirecloudClient store, Func<string, CancellationToken, Task> write)
    {
        // lock.md begins
        await using var held = await store.LockAsync("report");
        await write(held.Token, held.Lost);
        // lock.md ends
    }

    public static async Task LeadAsync(FirecloudClient store, Func<CancellationToken, Task> lead, CancellationToken stop)
    {
        // leader.md begins
        while (!stop.IsCancellationRequested)
        {
            await using var leads = await store.LockAsync("leader of my-service", cancellationToken: stop);
            using var either = CancellationTokenSource.CreateLinkedTokenSource(leads.Lost, stop);
            try
            {
                await lead(either.Token);
            }
            catch (OperationCanceledException) when (leads.Lost.IsCancellationRequested)
            {
                // The lock was lost, so another instance may be the leader now.
            }
        }
        // leader.md ends
    }

    public static async Task<string> ConfigureAsync(FirecloudClient store)
    {
        // configuration.md begins
        await store.UpdateAsync("settings:colour", old => old?.Text == "green" ? "blue" : "green");
        var settings = new Dictionary<string, string>();
        await foreach (var (key, entry) in store.EntriesAsync("settings:"))
            settings[key.Text["settings:".Length..]] = entry.Text;
        // configuration.md ends
        return settings["colour"];
    }

    public static async Task FollowAsync(FirecloudClient store, IDictionary<string, string> settings, CancellationToken stop)
    {
        // watch.md begins
        await foreach (var told in store.WatchAsync("settings:", cancellationToken: stop))
        {
            if (told.Kind == WatchEventKind.Set)
                settings[told.Key.Text] = told.Entry!.Text;
            else if (told.Kind == WatchEventKind.Deleted)
                settings.Remove(told.Key.Text);
            else if (told.Kind == WatchEventKind.Gap)
                settings.Clear();
        }
        // watch.md ends
    }

    public static WebApplication Web(WebApplicationBuilder builder)
    {
        // data-protection.md begins
        builder.Services.AddFirecloud(o => o.Nodes.Add("127.0.0.1:8808"));
        builder.Services.AddDataProtection().SetApplicationName("shop").PersistKeysToFirecloud();
        // data-protection.md ends
        // sessions.md begins
        builder.Services.AddFirecloudCache();
        builder.Services.AddSession(o => o.IdleTimeout = TimeSpan.FromMinutes(20));
        var app = builder.Build();
        app.UseSession();
        app.MapGet("/basket", (HttpContext request) =>
        {
            var items = (request.Session.GetInt32("items") ?? 0) + 1;
            request.Session.SetInt32("items", items);
            return items;
        });
        // sessions.md ends
        return app;
    }
}
