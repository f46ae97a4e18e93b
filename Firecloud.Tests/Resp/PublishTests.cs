// Tests PUBLISH and the subscriptions to published messages: their order, rights and limits, and the isolation of users.
using Akka.Actor;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Tests.Transport;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>A cluster of three nodes, which the tests of one class share. Each test uses its own channels.</summary>
public sealed class PublishFixture : IAsyncLifetime
{
    internal InProcessCluster Cluster { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        string[] users = ["app # admin", "ann # write ann:", "bob # write bob:", "reader # read", "mallory # read"];
        var entries = users.Select(user => $"\"{user.Replace("#", $"{hash}", StringComparison.Ordinal)}\"");
        // Raise the failure detection timeouts. A busy test machine could otherwise make a member appear to have failed, and
        // PUBLISH would not count its subscribers.
        Cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [{string.Join(", ", entries)}]",
            "akka.remote.firecloud-udp.advanced { suspect-after = 5 s, unreachable-after = 5 s }",
            [1, 1, 1]
        );
    }

    public async Task DisposeAsync() => await Cluster.DisposeAsync();
}

public sealed class PublishTests(PublishFixture fixture) : IClassFixture<PublishFixture>
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task PUBLISH_reaches_and_counts_the_subscribers_at_all_nodes()
    {
        await using RespTestClient publisher = await ConnectAsync("app", 0),
            local = await ConnectAsync("app", 0, "SUBSCRIBE", "all:1"),
            remote = await ConnectAsync("reader", 1, "SUBSCRIBE", "all:1"),
            ownPattern = await ConnectAsync("app", 2, "PSUBSCRIBE", "all:[0-9]"),
            otherPattern = await ConnectAsync("reader", 2, "PSUBSCRIBE", "all:*");
        Assert.Equal([":0", ":3"], await publisher.PipelineAsync(["PUBLISH", "al", "no"], ["PUBLISH", "all:1", "hi"]));
        Assert.Equal(Message("all:1", "hi"), await local.ReadAsync());
        Assert.Equal(Message("all:1", "hi"), await remote.ReadAsync());
        Assert.Equal(PatternMessage("all:[0-9]", "all:1", "hi"), await ownPattern.ReadAsync());
        Assert.Equal(PatternMessage("all:*", "all:1", "hi"), await otherPattern.ReadAsync());
        Assert.Equal("[\"all:1\", :2]", await publisher.ExecuteAsync("PUBSUB", "NUMSUB", "all:1"));
        await Cluster.UntilAsync(0, status => status.Counters["pubsubPublished"] >= 2 && status.Counters["pubsubDelivered"] > 0);
    }

    [Fact]
    public async Task Pipelined_messages_of_every_size_arrive_in_order()
    {
        await using RespTestClient publisher = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 1, "SUBSCRIBE", "order");
        string[] payloads = [.. Enumerable.Range(0, 5000).Select(i => $"{i}".PadRight(i % 2000 == 7 ? 1 << 20 : 0, 'x'))];
        var publishing = publisher.PipelineAsync([.. payloads.Select(payload => new[] { "PUBLISH", "order", payload })]);
        foreach (var payload in payloads)
            Assert.Equal(Message("order", payload), await subscriber.ReadAsync());
        Assert.All(await publishing, response => Assert.StartsWith(":", response, StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("SET written #;PUBLISH written #")]
    [InlineData("MSET written # other #;PUBLISH written #")]
    [InlineData("MULTI;PUBLISH written #;SET written #;SET other #;EXEC")]
    public async Task Message_arrives_after_the_writes_of_its_pipeline_or_transaction(string commands)
    {
        await using RespTestClient publisher = await ConnectAsync("app", 2),
            subscriber = await ConnectAsync("app", 2, "SUBSCRIBE", "written");
        for (var i = 0; i < 20; i++)
        {
            var value = $"{commands.Length}.{i}";
            var publishing = RunAsync(publisher, commands.Replace("#", value, StringComparison.Ordinal));
            Assert.Equal(Message("written", value), await subscriber.ReadAsync());
            Assert.Equal(value, Make.Text((await Cluster.GetAsync(0, "written")).Value));
            await publishing;
        }
    }

    [Fact]
    public async Task Transaction_publishes_only_when_it_commits()
    {
        await using RespTestClient client = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 1, "SUBSCRIBE", "txn");
        Assert.Equal("nil", (await RunAsync(client, "WATCH txn;SET txn 1;MULTI;PUBLISH txn aborted;EXEC"))[^1]);
        await RunAsync(client, "MULTI;PUBLISH txn discarded;DISCARD");
        var responses = await RunAsync(client, "PUBLISH txn 1;MULTI;INCR txn;PUBLISH txn 2;EXEC;PUBLISH txn 3");
        Assert.Equal("[:2, :1]", responses[^2]);
        foreach (var payload in new[] { "1", "2", "3" })
            Assert.Equal(Message("txn", payload), await subscriber.ReadAsync());
    }

    [Fact]
    public async Task Script_publishes_once_after_its_commit_and_in_the_order_of_the_pipeline()
    {
        await using RespTestClient client = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 1, "SUBSCRIBE", "lua");
        // The first script runs three times because it uses an undeclared key. The second aborts on an unsupported command.
        const string Repeated = "redis.call('PUBLISH','lua',2)redis.call('INCR','lua')";
        const string Stopped = "redis.call('PUBLISH','lua',0)redis.call('GEOADD','lua',1)";
        await RunAsync(client, $"PUBLISH lua 1;EVAL {Repeated} 0;EVAL {Stopped} 0;PUBLISH lua 3");
        foreach (var payload in new[] { "1", "2", "3" })
            Assert.Equal(Message("lua", payload), await subscriber.ReadAsync());
    }

    [Fact]
    public async Task Script_cannot_buffer_published_messages_beyond_its_memory_limit()
    {
        await using var client = await ConnectAsync("app", 0);
        const string Script = "for i = 1, 1000 do redis.call('PUBLISH', 'held', ARGV[1]) end";
        var response = await client.ExecuteAsync("EVAL", Script, "0", new string('m', 1 << 20));
        Assert.Contains("max-memory", response, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Message_loss_disconnects_only_subscribers_of_channels_that_the_publisher_may_write_to()
    {
        await using RespTestClient channel = await ConnectAsync("reader", 1, "SUBSCRIBE", "ann:lost"),
            pattern = await ConnectAsync("reader", 1, "PSUBSCRIBE", "a*"),
            unrelated = await ConnectAsync("reader", 1, "SUBSCRIBE", "bob:kept");
        await Cluster.Resp(1).DeliverAsync("ann", [], followsLoss: true);
        Assert.Null(await channel.ReadAsync());
        Assert.Null(await pattern.ReadAsync());
        Assert.Equal("+PONG", await unrelated.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Channel_permissions_follow_the_access_level_and_key_prefixes_of_the_user()
    {
        await using RespTestClient ann = await ConnectAsync("ann", 0),
            reader = await ConnectAsync("reader", 0),
            bob = await ConnectAsync("bob", 1, "SUBSCRIBE", "bob:secret");
        Assert.StartsWith("-NOPERM", await reader.ExecuteAsync("PUBLISH", "ann:1", "m"), StringComparison.Ordinal);
        foreach (var command in new[] { "PUBLISH bob:secret m", "SUBSCRIBE ann:1 bob:secret", "SUBSCRIBE an", "PSUBSCRIBE b*" })
            Assert.Equal([$"-{ChannelNames.NoPermission}"], await RunAsync(ann, command));
        Assert.StartsWith("-EXECABORT", (await RunAsync(ann, "MULTI;PUBLISH bob:secret m;EXEC"))[^1], StringComparison.Ordinal);
        const string Inspect = "PUBSUB CHANNELS bob*;PUBSUB NUMSUB bob:secret";
        Assert.Equal(["[]", "[\"bob:secret\", :0]"], await RunAsync(ann, Inspect));
        Assert.Equal(["[\"bob:secret\"]", "[\"bob:secret\", :1]"], await RunAsync(reader, Inspect));
    }

    [Fact]
    public async Task Subscriber_receives_only_the_channels_that_its_current_user_may_read()
    {
        await using RespTestClient publisher = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 1, "PSUBSCRIBE", "???:auth");
        await RunAsync(subscriber, "SUBSCRIBE bob:auth;AUTH ann sesame");
        Assert.Equal(":1", (await RunAsync(publisher, "PUBLISH bob:auth hidden;PUBLISH ann:auth shown"))[1]);
        Assert.Equal(PatternMessage("???:auth", "ann:auth", "shown"), await subscriber.ReadAsync());
        await RunAsync(subscriber, "RESET;HELLO 3 AUTH bob sesame");
        Assert.Equal(":0", await publisher.ExecuteAsync("PUBLISH", "bob:auth", "after the reset"));
        await RunAsync(subscriber, "PSUBSCRIBE ???:auth");
        await RunAsync(publisher, "PUBLISH ann:auth hidden;PUBLISH bob:auth shown");
        Assert.Equal(PatternMessage("???:auth", "bob:auth", "shown"), await subscriber.ReadAsync());
    }

    [Fact]
    public async Task PUBLISH_refuses_notification_channels_and_oversized_arguments()
    {
        await using RespTestClient client = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 0, "SUBSCRIBE", "__keyspace@0__:forged");
        string[] channels = ["__keyspace@0__:forged", "__keyevent@0__:del", "__redis__:invalidate", new('c', 2000)];
        foreach (var channel in channels)
            Assert.StartsWith("-ERR The channel", await client.ExecuteAsync("PUBLISH", channel, "del"), StringComparison.Ordinal);
        var response = await client.ExecuteAsync("PUBLISH", "c", new string('m', (1 << 20) + 1));
        Assert.StartsWith("-ERR The message has 1048577 bytes", response, StringComparison.Ordinal);
        await client.ExecuteAsync("SET", "forged", "1");
        Assert.Equal(Message("__keyspace@0__:forged", "set"), await subscriber.ReadAsync());
    }

    [Fact]
    public async Task Client_can_have_many_channels_but_few_patterns_and_releases_them_when_it_disconnects()
    {
        string[] names = [.. Enumerable.Range(0, 3000).Select(i => $"many:{i}")];
        await using (var subscriber = await ConnectAsync("app", 1))
        {
            var refusal = await subscriber.ExecuteAsync(["PSUBSCRIBE", .. names]);
            Assert.StartsWith("-ERR A client can have at most", refusal, StringComparison.Ordinal);
            var responses = await subscriber.PipelineAsync([.. names.Select(name => new[] { "SUBSCRIBE", name })]);
            Assert.EndsWith(":3000]", responses[^1], StringComparison.Ordinal);
        }
        await Cluster.UntilAsync(1, status => status.Counters["pubsubSubscriptions"] == 0);
        Assert.Equal(
            (0, 0),
            (
                Cluster.Resp(1).Context.Channels.Channels.Count,
                Cluster.Resp(1).Context.Channels.CountPatterns(new("any", default, []))
            )
        );
    }

    [Fact]
    public async Task Subscriber_that_does_not_read_is_disconnected_while_the_others_continue()
    {
        await using RespTestClient publisher = await ConnectAsync("app", 0),
            stalled = await ConnectAsync("app", 0, "SUBSCRIBE", "slow"),
            reading = await ConnectAsync("app", 0, "SUBSCRIBE", "slow");
        var payload = new string('m', 512 * 1024);
        for (var sent = 0; Cluster.Resp(0).Context.Channels.CountSubscribers(Make.Bytes("slow")) == 2; sent++)
        {
            Assert.InRange(sent, 0, 60); // The bound allows for the 8 MiB output limit plus the socket buffers.
            await publisher.ExecuteAsync("PUBLISH", "slow", payload);
            Assert.Equal(Message("slow", payload), await reading.ReadAsync());
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Expensive_patterns_disconnect_their_subscriber_and_delay_no_other_user()
    {
        await using RespTestClient publisher = await ConnectAsync("app", 0),
            subscriber = await ConnectAsync("app", 0, "SUBSCRIBE", "cheap"),
            attacker = await ConnectAsync("mallory", 0);
        await attacker.PipelineAsync([
            .. Enumerable.Range(0, 100).Select(i => new[] { "PSUBSCRIBE", $"a*{new string('a', 500)}{i}b" }),
        ]);
        // Matching each message against the patterns takes about 0.1 s, so the attacker's message queue overflows.
        string[] command = ["PUBLISH", new('a', 1000), new('m', 20_000)];
        Assert.All(await publisher.PipelineAsync([.. Enumerable.Repeat(command, 1200)]), count => Assert.Equal(":0", count));
        Assert.Equal(":1", await publisher.ExecuteAsync("PUBLISH", "cheap", "hi"));
        Assert.Equal(Message("cheap", "hi"), await subscriber.ReadAsync());
        Assert.Null(await attacker.ReadAsync());
    }

    [Fact]
    public async Task Script_counts_the_same_receivers_as_PUBLISH()
    {
        await using RespTestClient client = await ConnectAsync("app", 0),
            channel = await ConnectAsync("reader", 1, "SUBSCRIBE", "tally"),
            ownPattern = await ConnectAsync("app", 2, "PSUBSCRIBE", "tal*"),
            mismatch = await ConnectAsync("app", 0, "PSUBSCRIBE", "tal*x"),
            otherPattern = await ConnectAsync("reader", 2, "PSUBSCRIBE", "tal*");
        Assert.Equal([":2", ":2"], await RunAsync(client, "PUBLISH tally 1;EVAL return(redis.call('PUBLISH','tally',1)) 0"));
    }

    [Theory]
    [InlineData("redis.call('PUBLISH', 'c', redis.call('GET', 'k')) return redis.status_reply('OK')", false)]
    [InlineData("if redis.call('del', 'k') == 1 then redis.call(ARGV[1], 'c', 1); redis.pcall('publish', 'c', 2) end", false)]
    [InlineData("return redis.call('publish', 'c', 1)", true)]
    [InlineData("local n = -- (comment)\n redis.call('PUB' .. 'LISH', 'c', 1)", true)]
    [InlineData("return { 1; redis.pcall(ARGV[1], 'c', 1) }", true)]
    [InlineData("local call = redis.call", true)]
    [InlineData("return _G['redis'].call('PUBLISH', 'c', 1)", true)]
    public void Script_translation_detects_whether_the_PUBLISH_result_may_be_used(string text, bool expected) =>
        Assert.Equal(expected, Script.Parse(Make.Bytes(text)).MayUseReceiverCount);

    [Fact]
    public async Task Node_ignores_messages_from_a_sender_that_is_not_a_member()
    {
        var actor = await Cluster.System(0).ActorSelection("/user/firecloud/pubsub").ResolveOne(UdpSystem.Timeout);
        using var outsider = Inbox.Create(Cluster.System(0));
        var badFrames = Cluster.Node(0).Counters.BadFrames;
        outsider.Send(actor, new Frame(new Codec(3, 1).Encode(new PublishBatch(1, new("app", 1, 1), 0, []))));
        outsider.Send(actor, new Frame(new byte[1]));
        await Polling.UntilAsync(() => Cluster.Node(0).Counters.BadFrames > badFrames, "the actor has handled both frames");
        // If this marker is the first message in the inbox, the node has not responded. A response would reveal the node's boot
        // ID, which an outsider needs to inject messages.
        outsider.Receiver.Tell("nothing else");
        Assert.Equal("nothing else", await outsider.ReceiveAsync(UdpSystem.Timeout));
    }

    private static string Message(string channel, string payload) => $"[\"message\", \"{channel}\", \"{payload}\"]";

    private static string PatternMessage(string pattern, string channel, string payload) =>
        $"[\"pmessage\", \"{pattern}\", \"{channel}\", \"{payload}\"]";

    // Sends commands, which are separated by semicolons, in one write.
    private static Task<string[]> RunAsync(RespTestClient client, string commands) =>
        client.PipelineAsync([.. commands.Split(';').Select(command => command.Split(' '))]);

    private async Task<RespTestClient> ConnectAsync(string user, int node, params string[] command)
    {
        var client = await Cluster.ConnectAsync(node);
        await client.ExecuteAsync("HELLO", "3", "AUTH", user, "sesame");
        if (command.Length > 0)
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command));
        return client;
    }
}
