// Verifies that no notification channel loses a change silently. Each channel must deliver the change, report the loss, or close.
using System.Net;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Push;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Caching.Memory;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class NotificationLossTests
{
    private const string Http = "firecloud.http.listen = \"127.0.0.1:0\"";
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(25);

    [Fact, Trait("Category", "Extended")]
    public async Task Notification_channels_never_lose_a_change_silently_during_a_partition()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Http, [1, 1, 1]);
        var web = await cluster.StartWebServerAsync(1);
        await using var local = FirecloudClient.For(cluster.System(1));
        await using var writer = FirecloudClient.For(cluster.System(0));
        await using (var subscriber = await OpenAsync(cluster, 2, "SUBSCRIBE", "__keyspace@0__:short"))
        {
            await cluster.PartitionAsync([1], [0, 2]);
            await writer.WithTimeout(Timeout).PutAsync("short", "v");
            await cluster.PartitionAsync([1], [0, 2], heal: true);
            Assert.Matches("^(closed|.*:short\", \"set\"])$", await ObserveAsync(subscriber.ReadAsync()));
        }
        await cluster.UntilAsync(1, Settling.AllVote);
        await using RespTestClient keyspace = await OpenAsync(cluster, 2, "SUBSCRIBE", "__keyspace@0__:k"),
            keyevent = await OpenAsync(cluster, 3, "SUBSCRIBE", "__keyevent@0__:set"),
            pattern = await OpenAsync(cluster, 2, "PSUBSCRIBE", "__keyspace@0__:k*"),
            watch = await OpenAsync(cluster, 3, "FIRECLOUD.WATCH", "k"),
            tracking = await OpenAsync(cluster, 3, "CLIENT", "TRACKING", "ON"),
            broadcast = await OpenAsync(cluster, 3, "CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "k");
        using var http = new HttpClient();
        using var events = new StreamReader(await http.GetStreamAsync($"http://{web.Address}/api/v1/watch?prefix=k"));
        await using var library = local.WatchKeyAsync("k", new WatchOptions { OnlyChanges = true }).GetAsyncEnumerator();
        Assert.True(await library.MoveNextAsync());
        using var memory = new MemoryCache(new MemoryCacheOptions());
        using var invalidation = new LocalCacheInvalidation(local, "k", memory.Remove, memory.Clear);
        var evicted = AddCacheEntry(memory);
        await invalidation.StartAsync(default);
        await evicted.WaitAsync(Timeout);
        evicted = AddCacheEntry(memory);
        var next = library.MoveNextAsync().AsTask();

        await cluster.PartitionAsync([1], [0, 2]);
        await writer.WithTimeout(Timeout).PutAsync("k", "v");
        var observed = await Task.WhenAll(
            ObserveAsync(keyspace.ReadAsync()),
            ObserveAsync(keyevent.ReadAsync()),
            ObserveAsync(pattern.ReadAsync()),
            ObserveAsync(watch.ReadAsync()),
            ObserveAsync(tracking.ReadAsync()),
            ObserveAsync(broadcast.ReadAsync()),
            ObserveAsync(LastEventAsync()),
            ObserveAsync(EvictedAsync())
        );
        await cluster.PartitionAsync([1], [0, 2], heal: true);
        Assert.True(await next.WaitAsync(Timeout));
        Assert.Equal(
            "closed closed closed [\"firecloud.watch\", \"gap\"] [\"invalidate\", nil] [\"invalidate\", nil] event: error evicted",
            string.Join(' ', observed)
        );
        Assert.True(library.Current is { Kind: WatchEventKind.Gap } or { Entry.Text: "v" }, $"{library.Current}");
        await invalidation.StopAsync(default);

        async Task<string?> LastEventAsync() =>
            (await events.ReadToEndAsync()).Split('\n').Last(l => l.StartsWith("event:", StringComparison.Ordinal));

        async Task<string?> EvictedAsync()
        {
            await evicted;
            return "evicted";
        }
    }

    [Fact]
    public async Task FIRECLOUD_WATCH_keeps_the_previous_watch_when_a_new_one_is_refused()
    {
        const string Memory = "firecloud.advanced.watch.memory = 64 MiB"; // This memory allows 512 prefixes.
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Memory, [1]);
        var (clients, number) = (new List<RespTestClient>(), 0);
        await using var watch = await OpenAsync(cluster, 3, 0, ["FIRECLOUD.WATCH", "first:"]);
        foreach (var count in new[] { 64, 64, 64, 63 })
        {
            var prefixes = Enumerable.Range(0, count).SelectMany(_ => new[] { "PREFIX", $"{number++}:" });
            clients.Add(await OpenAsync(cluster, 3, 0, ["CLIENT", "TRACKING", "ON", "BCAST", .. prefixes]));
        }
        Assert.StartsWith(
            "-ERR This user can subscribe to",
            await watch.ExecuteAsync("FIRECLOUD.WATCH", "other:"),
            StringComparison.Ordinal
        );
        await clients[0].ExecuteAsync("SET", "first:1", "v");
        Assert.Equal("[\"firecloud.watch\", \"set\", \"first:1\", \"v\"]", await ObserveAsync(watch.ReadAsync()));
        foreach (var client in clients)
            await client.DisposeAsync();
    }

    [Fact]
    public async Task Subscription_commands_are_refused_when_they_could_never_deliver_a_notification()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"bob {hash} read app:\"]", Http, [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("HELLO", "3", "AUTH", "bob", "sesame");
        var responses = await client.PipelineAsync(
            ["SUBSCRIBE", "__keyevent@0__:lpush"],
            ["PSUBSCRIBE", "__keyevent@*__:lpush"],
            ["CLIENT", "TRACKING", "ON", "REDIRECT", "1"],
            ["SUBSCRIBE", "__keyspace@0__:ap"],
            ["PSUBSCRIBE", "__keyspace@0__:other:*"],
            ["FIRECLOUD.WATCH", "other:"],
            ["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "other:"],
            ["PSUBSCRIBE", "__keyevent@*__:*"],
            ["FIRECLOUD.WATCH", "ap"]
        );
        Assert.Equal(
            "-ERR -ERR -ERR -NOPERM -NOPERM -NOPERM -NOPERM [\"psubscribe\", +OK",
            string.Join(' ', responses.Select(r => r.Split(' ')[0]))
        );
        var web = await cluster.StartWebServerAsync(0);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("bob:sesame"u8));
        using var response = await http.GetAsync(
            $"http://{web.Address}/api/v1/watch?prefix=other:",
            HttpCompletionOption.ResponseHeadersRead
        );
        Assert.Equal(HttpStatusCode.Forbidden, response.StatusCode);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task FIRECLOUD_WATCH_delivers_every_key_or_closes_the_connection_when_the_client_is_slow()
    {
        const int keys = 300;
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var slow = await OpenAsync(cluster, 3, 0, ["FIRECLOUD.WATCH"]);
        await using var writer = FirecloudClient.For(cluster.System(0));
        var value = new string('x', 100_000);
        // Pace the writes with a second, fast subscriber. Otherwise the node itself could fall behind and report missed changes
        // to every subscriber.
        await using var fast = await OpenAsync(cluster, 3, 0, ["FIRECLOUD.WATCH"]);
        for (var i = 0; i < keys; i++)
        {
            await writer.PutAsync($"{i}", value);
            Assert.StartsWith("[\"firecloud.watch\", \"set\"", await ObserveAsync(fast.ReadAsync()), StringComparison.Ordinal);
        }
        var received = new HashSet<string>();
        while (received.Count < keys && await ObserveAsync(slow.ReadAsync()) is var message and not "closed")
        {
            Assert.StartsWith("[\"firecloud.watch\", \"set\"", message, StringComparison.Ordinal);
            received.Add(message.Split(',')[2]);
        }
    }

    [Fact]
    public async Task HTTP_watch_warns_again_of_missed_changes_when_resumed_from_the_ID_of_such_a_warning()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Http);
        var web = await cluster.StartWebServerAsync(0);
        using var http = new HttpClient { Timeout = Timeout };
        var unknown = Firecloud.Protocol.Wire.WatchTokens.Format(new([], 0, 0, null), [new(0, 0, new([new(0, 1, 0)]))]);
        var gap = await ReadAsync($"after={unknown}", 2);
        Assert.Equal("event: gap", gap[1]);
        Assert.Equal("event: gap", (await ReadAsync($"after={gap[0]["id: ".Length..]}", 2))[1]);
        var caughtUp = await ReadAsync("", 1);
        Assert.Equal(": keep-alive", (await ReadAsync($"after={caughtUp[0]["id: ".Length..]}", 1))[0]);

        async Task<string[]> ReadAsync(string query, int count)
        {
            using var events = new StreamReader(await http.GetStreamAsync($"http://{web.Address}/api/v1/watch?{query}"));
            var lines = new string[count];
            for (var i = 0; i < count; i++)
                lines[i] = await ObserveAsync(events.ReadLineAsync());
            return lines;
        }
    }

    [Fact]
    public async Task KeyWatches_keeps_notifying_other_subscribers_when_one_subscriber_throws()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var client = FirecloudClient.For(cluster.System(0));
        using var work = new FairWorkQueue(new(), TimeProvider.System);
        using var watches = new KeyWatches(client.Operations, work, TimeProvider.System, maxPrefixes: 512);
        var (failing, healthy) = (new FakeSubscriber { Fails = true }, new FakeSubscriber());
        Assert.Null(await watches.SubscribeAsync(failing, new HashSet<string> { "k" }));
        Assert.Null(await watches.SubscribeAsync(healthy, new HashSet<string> { "k" }));
        await client.PutAsync("k", "v");
        Assert.Equal("k", await ObserveAsync(healthy.Change.Task));
        Assert.Contains("test failure", await ObserveAsync(failing.Closed.Task), StringComparison.Ordinal);
        await client.DisposeAsync();
        await healthy.Gap.Task.WaitAsync(Timeout);
        var refusal = await watches.SubscribeAsync(new FakeSubscriber(), new HashSet<string> { "k" });
        Assert.StartsWith("NOQUORUM", refusal, StringComparison.Ordinal);
    }

    private static Task<RespTestClient> OpenAsync(InProcessCluster cluster, int protocol, params string[] command) =>
        OpenAsync(cluster, protocol, 1, command);

    private static async Task<RespTestClient> OpenAsync(InProcessCluster cluster, int protocol, int node, string[] command)
    {
        var client = await cluster.ConnectAsync(node, protocol);
        Assert.Matches("^(\\+OK|\\[\"p?subscribe)", await client.ExecuteAsync(command));
        return client;
    }

    private static async Task<string> ObserveAsync(Task<string?> read)
    {
        try
        {
            return await read.WaitAsync(Timeout) ?? "closed";
        }
        catch (TimeoutException)
        {
            return "silent";
        }
    }

    // Adds an entry to the cache and returns a task that completes when the entry is evicted.
    private static Task AddCacheEntry(MemoryCache memory)
    {
        var evicted = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        memory.Set("entry", 0, new MemoryCacheEntryOptions().RegisterPostEvictionCallback((_, _, _, _) => evicted.SetResult()));
        return evicted.Task;
    }

    private sealed class FakeSubscriber : IKeySubscriber
    {
        public bool Fails { get; init; }

        public bool IsDisconnected => false;

        public string User => "";

        public TaskCompletionSource<string?> Change { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource<string?> Closed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Gap { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public void OnWatchEvent(string prefix, in WatchEvent watchEvent)
        {
            if (Fails && watchEvent.Kind != WatchEventKind.CaughtUp)
                throw new InvalidOperationException("test failure");
            if (watchEvent.Kind == WatchEventKind.Set)
                Change.TrySetResult(Encoding.UTF8.GetString(watchEvent.Key.Bytes));
            if (watchEvent.Kind == WatchEventKind.Gap)
                Gap.TrySetResult();
        }

        public void Disconnect(string reason) => Closed.TrySetResult(reason);
    }
}
