// Tests the order and the selection of push messages, and the isolation of subscribers from each other.
using System.Net.Sockets;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Push;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class PushTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(25);

    [Theory]
    [InlineData("CLIENT TRACKING ON")]
    [InlineData("CLIENT TRACKING ON BCAST PREFIX k")]
    public async Task Tracking_client_that_writes_a_key_receives_the_invalidation_before_the_response(string enable)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient client = await cluster.ConnectAsync(0, 3),
            other = await cluster.ConnectAsync();
        await ExpectAsync(client, enable, "+OK");
        await ExpectAsync(client, "GET k;SET k 1;GET k", "nil", Invalidation("k"), "+OK", "\"1\"");
        // The key must still be tracked, because the last read followed the invalidation.
        await other.ExecuteAsync("SET", "k", "2");
        Assert.Equal(Invalidation("k"), await client.ReadAsync());
        await ExpectAsync(client, "MULTI;GET k;SET k 3", "+OK", "+QUEUED", "+QUEUED");
        await ExpectAsync(client, "EXEC", Invalidation("k"), "[\"2\", +OK]", Invalidation("k"));
    }

    [Fact]
    public async Task Tracking_invalidates_a_key_when_a_command_with_several_keys_writes_it()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient client = await cluster.ConnectAsync(0, 3),
            other = await cluster.ConnectAsync();
        await ExpectAsync(client, "CLIENT TRACKING ON;MGET a b", "+OK", "[nil, nil]");
        Assert.Equal("+OK", await other.ExecuteAsync("MSET", "a", "1", "c", "1"));
        Assert.Equal(Invalidation("a"), await client.ReadAsync());
        await ExpectAsync(client, "RENAME c b", Invalidation("b"), "+OK");
    }

    [Fact]
    public async Task Tracking_client_receives_the_invalidation_before_the_error_when_its_write_fails()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 500 ms", [1, 1, 1]);
        await using var client = await cluster.ConnectAsync(1, 3);
        await ExpectAsync(client, "CLIENT TRACKING ON BCAST", "+OK");
        await cluster.PartitionAsync([1], [0, 2]);
        var messages = new List<string?> { await client.ExecuteAsync("SET", "k", "1") };
        while (!messages[^1]!.StartsWith('-'))
            messages.Add(await client.ReadAsync());
        Assert.Equal(Invalidation("k"), messages[^2]);
    }

    [Fact]
    public async Task Tracking_options_select_the_keys_that_are_invalidated()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync(0, 3);
        await ExpectAsync(client, "CLIENT TRACKING ON OPTIN;CLIENT CACHING YES", "+OK", "+OK");
        Assert.Contains("caching-yes", await client.ExecuteAsync("CLIENT", "TRACKINGINFO"), StringComparison.Ordinal);
        await ExpectAsync(client, "MULTI;STRLEN a;EXEC;GET b", "+OK", "+QUEUED", "[:0]", "nil");
        await ExpectAsync(client, "SET b 1;SET a 1", "+OK", Invalidation("a"), "+OK");
        Assert.StartsWith("-ERR", await client.ExecuteAsync("CLIENT", "CACHING", "NO"), StringComparison.Ordinal);
        Assert.StartsWith("-ERR", await client.ExecuteAsync("CLIENT", "TRACKING", "ON", "OPTOUT"), StringComparison.Ordinal);
        await ExpectAsync(client, "CLIENT TRACKING OFF;CLIENT TRACKING ON OPTOUT;CLIENT CACHING NO", "+OK", "+OK", "+OK");
        await ExpectAsync(client, "GET c;GET d;SET c 1;SET d 1", "nil", "nil", "+OK", Invalidation("d"), "+OK");
    }

    [Fact]
    public async Task Tracking_with_NOLOOP_skips_the_invalidation_only_when_the_client_itself_replaces_the_value()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient client = await cluster.ConnectAsync(0, 3),
            watcher = await cluster.ConnectAsync(0, 3),
            other = await cluster.ConnectAsync();
        await ExpectAsync(client, "CLIENT TRACKING ON BCAST NOLOOP", "+OK");
        await ExpectAsync(watcher, "CLIENT TRACKING ON BCAST", "+OK");
        foreach (var (command, response) in new[] { ("SET own 1", "+OK"), ("DEL own", ":1"), ("SET own 2", "+OK") })
        {
            await ExpectAsync(client, command, response);
            Assert.Equal(Invalidation("own"), await watcher.ReadAsync());
        }
        await other.ExecuteAsync("SET", "marker", "1");
        Assert.Equal(Invalidation("marker"), await client.ReadAsync());
        await other.ExecuteAsync("SET", "own", "3");
        Assert.Equal(Invalidation("own"), await client.ReadAsync());
        await ExpectAsync(client, "APPEND own x", ":2", Invalidation("own"));
    }

    [Fact]
    public async Task Keyspace_events_distinguish_an_expiration_from_a_delete_on_every_node()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using RespTestClient writer = await cluster.ConnectAsync(),
            byEvent = await cluster.ConnectAsync(1),
            byKey = await cluster.ConnectAsync(2);
        await ExpectAsync(writer, "SET a 1 EX 1000;SET b 1", "+OK", "+OK");
        await ExpectAsync(writer, "CONFIG SET notify-keyspace-events Egx", "+OK");
        var refusal = await writer.ExecuteAsync("CONFIG", "SET", "notify-keyspace-events", "El");
        Assert.StartsWith("-ERR CONFIG SET failed", refusal, StringComparison.Ordinal);
        await byEvent.ExecuteAsync("SUBSCRIBE", "__keyevent@0__:expired");
        await byKey.ExecuteAsync("PSUBSCRIBE", "__keyspace@0__:[ab]");
        await ExpectAsync(writer, "DEL a", ":1");
        Assert.EndsWith(":a\", \"del\"]", await ReadRemovalAsync(), StringComparison.Ordinal);
        await ExpectAsync(writer, "PEXPIRE b 50", ":1");
        Assert.EndsWith(":b\", \"expired\"]", await ReadRemovalAsync(), StringComparison.Ordinal);
        Assert.Equal("[\"message\", \"__keyevent@0__:expired\", \"b\"]", await byEvent.ReadAsync());

        async Task<string?> ReadRemovalAsync() =>
            await byKey.ReadAsync() is var message && message!.EndsWith("\"set\"]", StringComparison.Ordinal)
                ? await ReadRemovalAsync()
                : message;
    }

    [Fact]
    public async Task Expensive_patterns_do_not_delay_the_invalidations_of_another_user()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"ann {hash} read\", \"bob {hash} admin\"]",
            1
        );
        await using RespTestClient attacker = await cluster.ConnectAsync(),
            caching = await cluster.ConnectAsync(),
            writer = await cluster.ConnectAsync();
        await attacker.ExecuteAsync("AUTH", "ann", "sesame");
        await caching.ExecuteAsync("HELLO", "3", "AUTH", "bob", "sesame");
        await writer.ExecuteAsync("AUTH", "bob", "sesame");
        await ExpectAsync(caching, "CLIENT TRACKING ON;GET k", "+OK", "nil");
        var patterns = Enumerable.Range(0, 1024).Select(i => $"*{new string('a', 500)}{i}b");
        await attacker.ExecuteAsync(["PSUBSCRIBE", .. patterns]);
        // Matching these keys against the patterns would take minutes.
        await writer.PipelineAsync([
            .. Enumerable.Range(0, 200).Select(i => new[] { "SET", $"{new string('a', 1000)}{i}", "v" }),
        ]);
        await writer.ExecuteAsync("SET", "k", new string('v', 10_000));
        Assert.Equal(Invalidation("k"), await caching.ReadAsync().WaitAsync(Timeout));
        var subscribers = await writer.ExecuteAsync("CLIENT", "LIST", "TYPE", "pubsub");
        Assert.Contains("flags=P db=0 sub=0 psub=1024 ", subscribers, StringComparison.Ordinal);
        Assert.DoesNotContain("user=bob", subscribers, StringComparison.Ordinal);
    }

    [Fact]
    public async Task UserFeed_reports_a_gap_to_its_subscribers_when_it_falls_behind()
    {
        using var work = new FairWorkQueue(new(), TimeProvider.System);
        using var subscriber = new BlockedSubscriber();
        var feed = new UserFeed(work, "ann");
        var group = new SubscriberGroup("", feed) { Subscribers = [subscriber] };
        var change = new WatchEvent(WatchEventKind.Set, "k", new Entry(new byte[1 << 20], default));
        for (var i = 0; i < 20; i++)
            feed.Post(group, change);
        subscriber.Unblocked.Set();
        await subscriber.Gap.Task.WaitAsync(Timeout);
    }

    [Fact]
    public async Task Tracking_covers_the_undeclared_keys_that_a_script_reads()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient client = await cluster.ConnectAsync(0, 3),
            other = await cluster.ConnectAsync();
        await ExpectAsync(client, "CLIENT TRACKING ON", "+OK");
        Assert.Equal("nil", await client.ExecuteAsync("EVAL", "return redis.call('GET', 'k')", "0"));
        await other.ExecuteAsync("SET", "k", "1");
        Assert.Equal(Invalidation("k"), await client.ReadAsync());
    }

    [Fact]
    public async Task Tracking_with_NOLOOP_suppresses_the_writes_of_transactions_scripts_and_pipelines()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient client = await cluster.ConnectAsync(0, 3),
            watcher = await cluster.ConnectAsync(0, 3);
        await ExpectAsync(client, "CLIENT TRACKING ON BCAST NOLOOP", "+OK");
        await ExpectAsync(watcher, "CLIENT TRACKING ON BCAST", "+OK");
        await ExpectAsync(client, "MULTI;SET a 1;SET b 1;EXEC", "+OK", "+QUEUED", "+QUEUED", "[+OK, +OK]");
        await WaitForEventsAsync("a", "b");
        Assert.Equal("nil", await client.ExecuteAsync("EVAL", "redis.call('MSET', 'c', 1, 'd', 1)", "0"));
        await WaitForEventsAsync("c", "d");
        await ExpectAsync(client, "DEL a b;DEL c;DEL d", ":2", ":1", ":1");
        await WaitForEventsAsync("a", "b", "c", "d");
        // Commands on a single key commit with a compare-and-set instead of a transaction.
        await ExpectAsync(client, "MULTI;GET e;SET e 1;EXEC", "+OK", "+QUEUED", "+QUEUED", "[nil, +OK]");
        await WaitForEventsAsync("e");
        Assert.Equal("nil", await client.ExecuteAsync("EVAL", "redis.call('DEL', KEYS[1])", "1", "e"));
        await WaitForEventsAsync("e");
        await watcher.ExecuteAsync("SET", "marker", "1");
        Assert.Equal(Invalidation("marker"), await client.ReadAsync());

        async Task WaitForEventsAsync(params string[] keys)
        {
            for (var missing = keys.Select(Invalidation).ToHashSet(); missing.Count > 0; )
                missing.Remove((await watcher.ReadAsync())!);
        }
    }

    [Fact]
    public async Task Tracking_ignores_an_empty_key_or_channel()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync(0, 3);
        await ExpectAsync(client, "CLIENT TRACKING ON BCAST;MULTI;PUBLISH '' x;EXEC", "+OK", "+OK", "+QUEUED", "[:0]");
        await ExpectAsync(
            client,
            "CLIENT TRACKING OFF;MSET a 1 b 1;CLIENT TRACKING ON NOLOOP;DEL a b",
            "+OK",
            "+OK",
            "+OK",
            ":2"
        );
        Assert.Equal(":1", await client.ExecuteAsync("EVAL", "return 1", "1", ""));
    }

    [LinuxFact]
    public void EnableKeepAlive_limits_the_time_for_which_data_may_stay_unacknowledged()
    {
        using var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        TcpProgress.EnableKeepAlive(socket, 300_000);
        var userTimeout = new byte[sizeof(int)];
        socket.GetRawSocketOption(6, 18, userTimeout); // IPPROTO_TCP, TCP_USER_TIMEOUT
        Assert.Equal(600_000, BitConverter.ToInt32(userTimeout));
    }

    private static string Invalidation(string key) => $"[\"invalidate\", [\"{key}\"]]";

    // Sends commands, which are separated by semicolons, in one write and checks the messages that follow.
    private static async Task ExpectAsync(RespTestClient client, string commands, params string[] expected)
    {
        await client.SendAsync(
            System.Text.Encoding.ASCII.GetBytes(commands.Replace(";", "\r\n", StringComparison.Ordinal) + "\r\n")
        );
        foreach (var message in expected)
            Assert.Equal(message, await client.ReadAsync());
    }

    private sealed class BlockedSubscriber : IKeySubscriber, IDisposable
    {
        public ManualResetEventSlim Unblocked { get; } = new();

        public TaskCompletionSource Gap { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public bool IsDisconnected => false;

        public string User => "ann";

        public void OnWatchEvent(string prefix, in WatchEvent watchEvent)
        {
            Unblocked.Wait(Timeout);
            if (watchEvent.Kind == WatchEventKind.Gap)
                Gap.TrySetResult();
        }

        public void Disconnect(string reason) { }

        public void Dispose() => Unblocked.Dispose();
    }
}
