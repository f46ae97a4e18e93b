using System.Collections.Concurrent;
using Firecloud.TestSupport.Clusters;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.SignalR;
using Microsoft.AspNetCore.SignalR.Client;
using Microsoft.Extensions.DependencyInjection;
using Xunit;
using ZiggyCreatures.Caching.Fusion;
using ZiggyCreatures.Caching.Fusion.Backplane.StackExchangeRedis;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs the backplanes of SignalR and FusionCache between two applications that use different nodes.</summary>
[Collection(nameof(SharedRedisServers))]
[Trait("Category", "Extended")]
public sealed class BackplaneTests(SharedRedisServers servers)
{
    [Theory]
    [OnFirecloud, OnRedis]
    public async Task SignalR_delivers_broadcast_group_and_direct_messages_to_a_client_of_another_server(string server)
    {
        var redis = await servers.GetAsync(server);
        await using var sender = await StartSignalRAsync(redis.Ports[1]);
        await using var other = await StartSignalRAsync(redis.Ports[2]);
        var (localMessages, remoteMessages) = (new ConcurrentQueue<string>(), new ConcurrentQueue<string>());
        await using var local = await ConnectAsync(sender, localMessages);
        await using var remote = await ConnectAsync(other, remoteMessages);
        var hub = sender.Services.GetRequiredService<IHubContext<ChatHub>>();

        // The client is connected to the other server, which adds it to the group and acknowledges over the backplane.
        await hub.Groups.AddToGroupAsync(remote.ConnectionId!, "room");
        await hub.Clients.Group("room").SendAsync("Receive", "group");
        await Polling.UntilAsync(() => remoteMessages.Count == 1, "The group message did not arrive.");
        await hub.Clients.Client(remote.ConnectionId!).SendAsync("Receive", "direct");
        await Polling.UntilAsync(() => remoteMessages.Count == 2, "The direct message did not arrive.");
        await hub.Groups.RemoveFromGroupAsync(remote.ConnectionId!, "room");
        await hub.Clients.Group("room").SendAsync("Receive", "empty group");
        string[] broadcasts = [.. Enumerable.Range(0, 50).Select(i => $"broadcast {i}")];
        foreach (var message in broadcasts)
            await hub.Clients.All.SendAsync("Receive", message);

        await Polling.UntilAsync(
            () => localMessages.Contains(broadcasts[^1]) && remoteMessages.Contains(broadcasts[^1]),
            "The last broadcast did not arrive."
        );
        Assert.Equal(broadcasts, localMessages);
        Assert.Equal(["group", "direct", .. broadcasts], remoteMessages);
    }

    [Theory]
    [OnFirecloud, OnRedis]
    public async Task FusionCache_invalidates_the_memory_cache_of_another_instance_when_an_entry_changes(string server)
    {
        var redis = await servers.GetAsync(server);
        using var first = CreateCache(redis.Ports[1]);
        using var second = CreateCache(redis.Ports[2]);
        foreach (var key in new[] { "changed", "removed", "kept" })
            await second.SetAsync(key, "old", options => options.SetSkipBackplaneNotifications(true));

        await first.SetAsync("changed", "new");
        await first.RemoveAsync("removed");

        foreach (var key in new[] { "changed", "removed" })
            await Polling.UntilAsync(() => !second.TryGet<string>(key).HasValue, $"The entry '{key}' was not invalidated.");
        Assert.Equal("old", await second.GetOrDefaultAsync<string>("kept"));
        Assert.Equal("new", await first.GetOrDefaultAsync<string>("changed"));
    }

    private static Task<WebApplication> StartSignalRAsync(int port) =>
        WebApp.StartAsync(
            services =>
                services.AddSignalR().AddStackExchangeRedis(options => options.Configuration = RedisOrFirecloud.GetOptions(port)),
            app => app.MapHub<ChatHub>("/chat")
        );

    private static async Task<HubConnection> ConnectAsync(WebApplication app, ConcurrentQueue<string> messages)
    {
        var connection = new HubConnectionBuilder().WithUrl(app.GetUrl("/chat")).Build();
        connection.On<string>("Receive", messages.Enqueue);
        await connection.StartAsync();
        // Invoke a hub method to wait until the server has subscribed to the backplane for this connection, which happens only
        // after the handshake.
        var id = await connection.InvokeAsync<string>(nameof(ChatHub.GetConnectionId));
        Assert.Equal(connection.ConnectionId, id);
        return connection;
    }

    private static FusionCache CreateCache(int port)
    {
        var cache = new FusionCache(
            new FusionCacheOptions
            {
                WaitForInitialBackplaneSubscribe = true,
                DefaultEntryOptions = new FusionCacheEntryOptions(TimeSpan.FromHours(1)),
            }
        );
        cache.SetupBackplane(
            new RedisBackplane(new RedisBackplaneOptions { ConfigurationOptions = RedisOrFirecloud.GetOptions(port) })
        );
        return cache;
    }

    private sealed class ChatHub : Hub
    {
        public string GetConnectionId() => Context.ConnectionId;
    }
}
