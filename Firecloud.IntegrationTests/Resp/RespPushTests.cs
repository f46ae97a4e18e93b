// Tests the change notifications for Redis clients: client-side cache invalidation, keyspace subscriptions and FIRECLOUD.WATCH.
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

[Trait("Category", "Extended")]
public sealed class RespPushTests
{
    [Fact]
    public async Task Client_tracking_invalidates_only_changed_keys_that_the_client_has_read()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(2);
        await other.ExecuteAsync("SET", "read", "1");
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        Assert.Equal("\"1\"", await caching.ExecuteAsync("GET", "read"));
        // Repeating CLIENT TRACKING ON must not clear the set of tracked keys.
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        Assert.StartsWith(
            "-ERR BCAST",
            await caching.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST"),
            StringComparison.Ordinal
        );
        await other.ExecuteAsync("SET", "not read", "1");
        await other.ExecuteAsync("SET", "read", "2");
        Assert.Equal("[\"invalidate\", [\"read\"]]", await caching.ReadAsync());
        // The server sends no further invalidation for the key until the client reads the key again.
        await other.ExecuteAsync("SET", "read", "3");
        Assert.Equal("\"3\"", await caching.ExecuteAsync("GET", "read"));
        await other.ExecuteAsync("DEL", "read");
        Assert.Equal("[\"invalidate\", [\"read\"]]", await caching.ReadAsync());
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "OFF"));
    }

    [Fact]
    public async Task Client_tracking_in_BCAST_mode_invalidates_matching_keys_even_if_they_were_never_read()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(2);
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a:", "PREFIX", "b:"));
        // A second CLIENT TRACKING command adds the prefix "d:" and must keep the prefixes "a:" and "b:".
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "d:"));
        foreach (var key in new[] { "c:1", "a:1", "b:1" })
            await other.ExecuteAsync("SET", key, "1");
        var messages = new[] { await caching.ReadAsync(), await caching.ReadAsync() };
        Assert.Equal(["[\"invalidate\", [\"a:1\"]]", "[\"invalidate\", [\"b:1\"]]"], messages.Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task Client_tracking_invalidates_all_keys_when_the_node_is_partitioned()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var caching = await cluster.ConnectAsync(1, protocol: 3);
        Assert.Equal("+OK", await caching.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        await cluster.PartitionAsync([1], [0, 2, 3]);
        Assert.Equal("[\"invalidate\", nil]", await caching.ReadAsync());
    }

    [Fact]
    public async Task Prefix_subscription_quota_is_shared_by_all_connections_of_a_user()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        var (users, time) = ($"users = [\"ann {hash} read\", \"bob {hash} read\"]", new FakeTimeProvider());
        const string Memory = "firecloud.advanced.watch.memory = 64 MiB"; // This memory allows 512 prefixes.
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, Memory, [2, 1], time);
        await using RespTestClient first = await cluster.ConnectAsync(),
            second = await cluster.ConnectAsync(),
            third = await cluster.ConnectAsync(),
            fourth = await cluster.ConnectAsync(),
            fifth = await cluster.ConnectAsync(),
            other = await cluster.ConnectAsync();
        var number = 0;
        foreach (var connection in new[] { first, second, third, fourth })
            Assert.Equal("+OK", await TrackPrefixesAsync(connection, "ann", 64));
        Assert.StartsWith(
            "-ERR This user can subscribe to 0 more",
            await TrackPrefixesAsync(fifth, "ann", 1),
            StringComparison.Ordinal
        );
        Assert.Equal("+OK", await TrackPrefixesAsync(other, "bob", 64));
        Assert.Equal("+OK", await first.ExecuteAsync("CLIENT", "TRACKING", "OFF"));
        time.Advance(TimeSpan.FromMilliseconds(UserPrefixQuota.ReleaseDelayMs - 1));
        Assert.StartsWith(
            "-ERR This user can subscribe to 0 more",
            await TrackPrefixesAsync(fifth, "ann", 1),
            StringComparison.Ordinal
        );
        time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.Equal("+OK", await TrackPrefixesAsync(fifth, "ann", 1));

        async Task<string> TrackPrefixesAsync(RespTestClient client, string user, int count)
        {
            await client.ExecuteAsync("HELLO", "3", "AUTH", user, "sesame");
            var prefixes = Enumerable.Range(0, count).SelectMany(_ => new[] { "PREFIX", $"{number++}:" });
            return await client.ExecuteAsync(["CLIENT", "TRACKING", "ON", "BCAST", .. prefixes]);
        }
    }

    [Fact]
    public async Task FIRECLOUD_WATCH_pushes_changed_keys_with_their_values()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var watching = await cluster.ConnectAsync(1, protocol: 3);
        await using var other = await cluster.ConnectAsync(3);
        Assert.Equal("+OK", await watching.ExecuteAsync("FIRECLOUD.WATCH", "a:"));
        await other.ExecuteAsync("SET", "a:1", "one");
        Assert.Equal("[\"firecloud.watch\", \"set\", \"a:1\", \"one\"]", await watching.ReadAsync());
        await other.ExecuteAsync("DEL", "a:1");
        Assert.Equal("[\"firecloud.watch\", \"deleted\", \"a:1\", nil]", await watching.ReadAsync());
        await other.ExecuteAsync("HSET", "a:1", "f", "1");
        Assert.Equal("[\"firecloud.watch\", \"set\", \"a:1\", {\"f\": \"1\"}]", await watching.ReadAsync());
    }

    [Fact]
    public async Task StackExchange_Redis_receives_keyspace_and_keyevent_notifications()
    {
        await using var redis = await RedisOrFirecloud.StartAsync("Firecloud");
        var subscriber = redis.Connection.GetSubscriber();
        var (byPattern, byEvent) = (new TaskCompletionSource<string>(), new TaskCompletionSource<string>());
        await subscriber.SubscribeAsync(RedisChannel.Pattern("__keyspace@0__:user:*"), (channel, eventName) =>
            byPattern.TrySetResult($"{channel} {eventName}")
        );
        await subscriber.SubscribeAsync(RedisChannel.Literal("__keyevent@0__:del"), (channel, key) =>
            byEvent.TrySetResult($"{channel} {key}")
        );
        await redis.Database.StringSetAsync("other", "1");
        await redis.Database.StringSetAsync("user:7", "1");
        Assert.Equal("__keyspace@0__:user:7 set", await byPattern.Task.WaitAsync(TimeSpan.FromSeconds(20)));
        await redis.Database.KeyDeleteAsync("other");
        Assert.Equal("__keyevent@0__:del other", await byEvent.Task.WaitAsync(TimeSpan.FromSeconds(20)));
        var unsupported = RedisChannel.Literal("__keyevent@0__:lpush");
        await Assert.ThrowsAnyAsync<RedisException>(() => subscriber.SubscribeAsync(unsupported, (_, _) => { }));
    }

    [Fact]
    public async Task FIRECLOUD_WATCH_pushes_only_keys_that_the_user_may_access()
    {
        var users = $"users = [\"default {Hash("of all")} admin\", \"reader {Hash("of a reader")} read a:\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, 2, 1);
        await using var reader = await cluster.ConnectAsync();
        await reader.ExecuteAsync("HELLO", "3", "AUTH", "reader", "of a reader");
        Assert.Equal("+OK", await reader.ExecuteAsync("FIRECLOUD.WATCH"));
        await using var other = await cluster.ConnectAsync();
        await other.ExecuteAsync("AUTH", "of all");
        Assert.Equal("+OK", await other.ExecuteAsync("SET", "b:1", "hidden"));
        Assert.Equal("+OK", await other.ExecuteAsync("SET", "a:1", "shown"));
        Assert.Equal("[\"firecloud.watch\", \"set\", \"a:1\", \"shown\"]", await reader.ReadAsync());
    }

    [Fact]
    public async Task Subscriber_receives_push_messages_only_until_it_switches_from_RESP3_to_RESP2()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync(protocol: 3);
        await using var other = await cluster.ConnectAsync(1);
        await client.ExecuteAsync("SUBSCRIBE", "__keyspace@0__:user:7");
        await client.ExecuteAsync("PSUBSCRIBE", "__keyspace@0__:user:*");
        // This expiration time is outside the range of DateTimeOffset. The notifications must still be sent.
        Assert.Equal("+OK", await other.ExecuteAsync("SET", "user:7", "v", "PXAT", "9000000000000000000"));
        var messages = new[] { await client.ReadAsync(), await client.ReadAsync() };
        Assert.Equal(
            [
                "[\"message\", \"__keyspace@0__:user:7\", \"set\"]",
                "[\"pmessage\", \"__keyspace@0__:user:*\", \"__keyspace@0__:user:7\", \"set\"]",
            ],
            messages.Order(StringComparer.Ordinal)
        );
        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "TRACKING", "ON"));
        Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "user:7"));
        // After a switch to RESP2, the server must stop sending push messages, because the client could not distinguish them from
        // responses.
        Assert.StartsWith("[\"server\"", await client.ExecuteAsync("HELLO", "2"), StringComparison.Ordinal);
        await other.ExecuteAsync("SET", "user:7", "w");
        Assert.Equal("\"w\"", await client.ExecuteAsync("GET", "user:7"));
        // If one of the channels is invalid, SUBSCRIBE must not subscribe to any of them.
        Assert.StartsWith(
            "-ERR '__redis__:news'",
            await client.ExecuteAsync("SUBSCRIBE", "__keyspace@0__:a", "__redis__:news"),
            StringComparison.Ordinal
        );
        Assert.Equal("nil", await client.ExecuteAsync("GET", "a"));
    }

    private static string Hash(string password) => PasswordHash.Create(Encoding.UTF8.GetBytes(password), 1000).ToString();
}
