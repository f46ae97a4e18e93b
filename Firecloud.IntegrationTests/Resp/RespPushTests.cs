// Tests the change notifications for Redis clients: client-side cache invalidation, keyspace subscriptions and FIRECLOUD.WATCH.
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol;
using Microsoft.Extensions.Time.Testing;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

public sealed class RespPushTests
{
    [Fact]
    public async Task A_client_that_caches_is_told_of_each_key_that_it_has_read_and_somebody_changed()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(2);
        await other.AskAsync("SET", "read", "1");
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "ON"));
        Assert.Equal("\"1\"", await caching.AskAsync("GET", "read"));
        // Enabling tracking again keeps the tracked keys.
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "ON"));
        Assert.StartsWith("-ERR BCAST", await caching.AskAsync("CLIENT", "TRACKING", "ON", "BCAST"), StringComparison.Ordinal);
        await other.AskAsync("SET", "not read", "1");
        await other.AskAsync("SET", "read", "2");
        Assert.Equal("[\"invalidate\", [\"read\"]]", await caching.ReadAsync());
        // The server sends no further invalidation for the key until the client reads the key again.
        await other.AskAsync("SET", "read", "3");
        Assert.Equal("\"3\"", await caching.AskAsync("GET", "read"));
        await other.AskAsync("DEL", "read");
        Assert.Equal("[\"invalidate\", [\"read\"]]", await caching.ReadAsync());
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "OFF"));
    }

    [Fact]
    public async Task By_prefixes_it_is_told_of_keys_that_it_never_read()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(2);
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a:", "PREFIX", "b:"));
        // Adds a prefix and keeps the others.
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "d:"));
        foreach (var key in new[] { "c:1", "a:1", "b:1" })
            await other.AskAsync("SET", key, "1");
        var told = new[] { await caching.ReadAsync(), await caching.ReadAsync() };
        Assert.Equal(["[\"invalidate\", [\"a:1\"]]", "[\"invalidate\", [\"b:1\"]]"], told.Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task At_a_node_that_is_cut_off_it_is_told_to_forget_everything()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        Assert.Equal("+OK", await caching.AskAsync("CLIENT", "TRACKING", "ON"));
        await cluster.CutAsync([1], [0, 2, 3]);
        Assert.Equal("[\"invalidate\", nil]", await caching.ReadAsync());
    }

    [Fact]
    public async Task One_user_gets_half_of_the_prefixes_however_many_connections_it_has()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        var (users, time) = ($"users = [\"ann {hash} read\", \"bob {hash} read\"]", new FakeTimeProvider());
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, "", [2, 1], time);
        await using RespTestClient first = await cluster.ConnectAsync(),
            second = await cluster.ConnectAsync(),
            third = await cluster.ConnectAsync(),
            fourth = await cluster.ConnectAsync(),
            fifth = await cluster.ConnectAsync(),
            other = await cluster.ConnectAsync();
        var number = 0;
        foreach (var each in new[] { first, second, third, fourth })
            Assert.Equal("+OK", await FollowAsync(each, "ann", 64));
        Assert.StartsWith("-ERR This user can subscribe to 0 more", await FollowAsync(fifth, "ann", 1), StringComparison.Ordinal);
        Assert.Equal("+OK", await FollowAsync(other, "bob", 64));
        Assert.Equal("+OK", await first.AskAsync("CLIENT", "TRACKING", "OFF"));
        time.Advance(TimeSpan.FromMilliseconds(UserPrefixes.CountsOnMs - 1));
        Assert.StartsWith("-ERR This user can subscribe to 0 more", await FollowAsync(fifth, "ann", 1), StringComparison.Ordinal);
        time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.Equal("+OK", await FollowAsync(fifth, "ann", 1));

        async Task<string> FollowAsync(RespTestClient client, string user, int count)
        {
            await client.AskAsync("HELLO", "3", "AUTH", user, "sesame");
            var prefixes = Enumerable.Range(0, count).SelectMany(_ => new[] { "PREFIX", $"{number++}:" });
            return await client.AskAsync(["CLIENT", "TRACKING", "ON", "BCAST", .. prefixes]);
        }
    }

    [Fact]
    public async Task FIRECLOUD_WATCH_tells_keys_with_their_values()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var watching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(3);
        Assert.Equal("+OK", await watching.AskAsync("FIRECLOUD.WATCH", "a:"));
        await other.AskAsync("SET", "a:1", "one");
        Assert.Equal("[\"firecloud.watch\", \"set\", \"a:1\", \"one\"]", await watching.ReadAsync());
        await other.AskAsync("DEL", "a:1");
        Assert.Equal("[\"firecloud.watch\", \"deleted\", \"a:1\", nil]", await watching.ReadAsync());
    }

    [Fact]
    public async Task StackExchange_Redis_hears_of_keys_as_from_Redis()
    {
        await using var redis = await RedisOrFirecloud.StartAsync("Firecloud");
        var subscriber = redis.Connection.GetSubscriber();
        var (byPattern, byEvent) = (new TaskCompletionSource<string>(), new TaskCompletionSource<string>());
        await subscriber.SubscribeAsync(RedisChannel.Pattern("__keyspace@0__:user:*"), (channel, what) =>
            byPattern.TrySetResult($"{channel} {what}")
        );
        await subscriber.SubscribeAsync(RedisChannel.Literal("__keyevent@0__:del"), (channel, key) =>
            byEvent.TrySetResult($"{channel} {key}")
        );
        await redis.Database.StringSetAsync("other", "1");
        await redis.Database.StringSetAsync("user:7", "1");
        Assert.Equal("__keyspace@0__:user:7 set", await byPattern.Task.WaitAsync(TimeSpan.FromSeconds(20)));
        await redis.Database.KeyDeleteAsync("other");
        Assert.Equal("__keyevent@0__:del other", await byEvent.Task.WaitAsync(TimeSpan.FromSeconds(20)));
        await Assert.ThrowsAnyAsync<RedisException>(() => subscriber.SubscribeAsync(RedisChannel.Literal("news"), (_, _) => { }));
    }

    [Fact]
    public async Task A_client_hears_only_of_keys_that_it_may_name()
    {
        var users = $"users = [\"default {Hash("of all")} admin\", \"reader {Hash("of a reader")} read a:\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, 2, 1);
        await using var reader = await cluster.ConnectAsync();
        await reader.AskAsync("HELLO", "3", "AUTH", "reader", "of a reader");
        Assert.Equal("+OK", await reader.AskAsync("FIRECLOUD.WATCH"));
        await using var other = await cluster.ConnectAsync();
        await other.AskAsync("AUTH", "of all");
        Assert.Equal("+OK", await other.AskAsync("SET", "b:1", "hidden"));
        Assert.Equal("+OK", await other.AskAsync("SET", "a:1", "shown"));
        Assert.Equal("[\"firecloud.watch\", \"set\", \"a:1\", \"shown\"]", await reader.ReadAsync());
    }

    [Fact]
    public async Task One_change_is_one_message_for_each_subscription_and_none_comes_as_an_answer()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync(protocol: 3);
        await using var other = await cluster.ConnectAsync(1);
        await client.AskAsync("SUBSCRIBE", "__keyspace@0__:user:7");
        await client.AskAsync("PSUBSCRIBE", "__keyspace@0__:user:*");
        // This expiration time is beyond the range of DateTimeOffset, and must not break the notification.
        Assert.Equal("+OK", await other.AskAsync("SET", "user:7", "v", "PXAT", "9000000000000000000"));
        var told = new[] { await client.ReadAsync(), await client.ReadAsync() };
        Assert.Equal(
            [
                "[\"message\", \"__keyspace@0__:user:7\", \"set\"]",
                "[\"pmessage\", \"__keyspace@0__:user:*\", \"__keyspace@0__:user:7\", \"set\"]",
            ],
            told.Order(StringComparer.Ordinal)
        );
        Assert.Equal("+OK", await client.AskAsync("CLIENT", "TRACKING", "ON"));
        Assert.Equal("\"v\"", await client.AskAsync("GET", "user:7"));
        // After a switch to RESP2, the server must stop sending push messages, because the client could not distinguish them from
        // responses.
        Assert.StartsWith("[\"server\"", await client.AskAsync("HELLO", "2"), StringComparison.Ordinal);
        await other.AskAsync("SET", "user:7", "w");
        Assert.Equal("\"w\"", await client.AskAsync("GET", "user:7"));
        // If one of the channels is invalid, SUBSCRIBE must not subscribe to any of them.
        Assert.StartsWith(
            "-ERR 'news'",
            await client.AskAsync("SUBSCRIBE", "__keyspace@0__:a", "news"),
            StringComparison.Ordinal
        );
        Assert.Equal("nil", await client.AskAsync("GET", "a"));
    }

    private static string Hash(string password) => PasswordHash.Create(Encoding.UTF8.GetBytes(password), 1000).ToString();
}
