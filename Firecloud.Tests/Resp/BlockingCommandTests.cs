using System.Net.Sockets;
using System.Text;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

/// <summary>
/// Tests blocking commands such as BLPOP. The server's clock is frozen, so only a key change notification can wake a blocked
/// client unless the test advances the clock. The producer connects to a different node.
/// </summary>
public sealed class BlockingCommandTests(ScriptServerFixture fixture) : IClassFixture<ScriptServerFixture>, IAsyncLifetime
{
    private readonly FakeTimeProvider _time = new();
    private readonly List<RespTestClient> _clients = [];
    private readonly string _key = NewKey();
    private RespServer _server = null!;
    private RespTestClient _producer = null!;

    public async Task InitializeAsync()
    {
        _server = await RespServer.StartAsync(fixture.Cluster.System(1), fixture.Cluster.Node(1), time: _time);
        _clients.Add(_producer = await fixture.ConnectAsync(node: 2));
    }

    public async Task DisposeAsync()
    {
        await _server.DisposeAsync();
        await UntilBlockedAsync(0);
        foreach (var client in _clients)
            await client.DisposeAsync();
    }

    [Theory]
    [InlineData("BLPOP @2 @ @ 0", "RPUSH @ a b", """["@", "a"]""")]
    [InlineData("BRPOP @ 0", "RPUSH @ a b", """["@", "b"]""")]
    [InlineData("BLMOVE @ @2 LEFT LEFT 0", "RPUSH @ a b", "\"a\"")]
    [InlineData("BRPOPLPUSH @ @ 0", "RPUSH @ a", "\"a\"")]
    [InlineData("BLMPOP 0 2 @2 @ RIGHT COUNT 5", "RPUSH @ a b", """["@", ["b", "a"]]""")]
    [InlineData("BZPOPMIN @2 @ 0", "ZADD @ 1 a 2 b", """["@", "a", "1"]""")]
    [InlineData("BZPOPMAX @ 1e9", "ZADD @ 1 a 2 b", """["@", "b", "2"]""")]
    [InlineData("BZMPOP 0 1 @ MAX", "ZADD @ 1 a 2 b", """["@", [["b", "2"]]]""")]
    public async Task Blocking_command_returns_an_element_that_another_node_adds(string pop, string push, string expected)
    {
        var client = await BlockAsync(pop);
        await ProduceAsync(push);
        Assert.Equal(Bind(expected), await client.ReadAsync());
    }

    [Fact]
    public async Task Waiters_are_served_in_the_order_of_their_arrival()
    {
        var waiters = new Queue<RespTestClient>();
        while (waiters.Count < 8)
            waiters.Enqueue(await BlockAsync("BLPOP @ 0"));
        for (var i = 0; waiters.TryDequeue(out var oldest); i++)
        {
            await UntilBlockedAsync(waiters.Count + 1);
            await ProduceAsync($"RPUSH @ {i}");
            Assert.Equal($"[\"{_key}\", \"{i}\"]", await oldest.ReadAsync());
        }
    }

    [Fact]
    public async Task Element_goes_to_the_next_waiter_if_the_oldest_one_does_not_take_it()
    {
        await ProduceAsync("SET @2 text");
        await BlockAsync("BZPOPMIN @ 0");
        var failing = await BlockAsync("BLMOVE @ @2 LEFT LEFT 0");
        var next = await BlockAsync("BRPOPLPUSH @ @3 0");
        await ProduceAsync("RPUSH @ a");
        Assert.StartsWith("-WRONGTYPE", await failing.ReadAsync(), StringComparison.Ordinal);
        Assert.Equal("\"a\"", await next.ReadAsync());
        await UntilBlockedAsync(1);
    }

    [Fact]
    public async Task Blocked_connection_sends_earlier_responses_and_delays_later_commands_until_the_timeout()
    {
        var client = await BlockAsync("INCR @2; BLPOP @ 5; INCR @2");
        Assert.Equal(":1", await client.ReadAsync());
        await client.SendAsync(Encode("INCR @2"));
        _time.Advance(TimeSpan.FromSeconds(4));
        Assert.Equal("\"1\"", await ProduceAsync("GET @2"));
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.Equal(("nil", ":2", ":3"), (await client.ReadAsync(), await client.ReadAsync(), await client.ReadAsync()));
    }

    [Theory]
    [InlineData("XREAD BLOCK 1 STREAMS @ @s $ $", "XADD @s 1 f v", """[["@s", [["1-0", ["f", "v"]]]]]""")]
    [InlineData("XREADGROUP GROUP g c BLOCK 1 STREAMS @s >", "XADD @s 1 f v", """[["@s", [["1-0", ["f", "v"]]]]]""")]
    [InlineData("BLPOP @ 0.001", "RPUSH @ a", """["@", "a"]""")]
    [InlineData("BZPOPMIN @ 0.001", "ZADD @ 1 a", """["@", "a", "1"]""")]
    public async Task Blocking_command_returns_an_element_that_the_node_has_not_noticed_by_the_timeout(
        string command,
        string add,
        string expected
    )
    {
        // These keys use all watches, and the timeout is shorter than the interval at which the other keys are polled.
        await BlockAsync($"BLPOP {string.Join(' ', Enumerable.Range(0, WaitQueues.MaxWatchedKeys).Select(i => $"@{i}"))} 0");
        await ProduceAsync("XGROUP CREATE @s g $ MKSTREAM");
        var client = await BlockAsync(command);
        // A new stream reader causes two background reads, which must not find the entry. These writes give them time to end.
        for (var i = 0; i < 20; i++)
            await ProduceAsync("INCR @n");
        await ProduceAsync(add);
        _time.Advance(TimeSpan.FromMilliseconds(1));
        Assert.Equal(Bind(expected), await client.ReadAsync());
    }

    [Fact]
    public async Task Blocked_connection_receives_published_messages()
    {
        var client = await BlockAsync("SUBSCRIBE @; BLPOP @ 0", protocol: 3);
        await client.ReadAsync();
        await ProduceAsync("PUBLISH @ hello");
        Assert.Contains("hello", await client.ReadAsync(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2 << 20)]
    public async Task Blocked_pop_ends_without_a_response_when_the_client_disconnects_even_with_unread_input(int bytes)
    {
        var client = await BlockAsync("BLPOP @ 0; SET @2 v");
        await client.SendAsync(new byte[bytes]);
        client.Socket.Shutdown(SocketShutdown.Send);
        Assert.Null(await client.ReadAsync());
        await ProduceAsync("RPUSH @ a");
        Assert.Equal((":1", "nil"), (await ProduceAsync("LLEN @"), await ProduceAsync("GET @2")));
    }

    [Theory]
    [InlineData("BLPOP @ 0", "RPUSH @ a", """["@", "a"]""")]
    [InlineData("BZPOPMIN @ 0", "ZADD @ 1 a", """["@", "a", "1"]""")]
    [InlineData("XREAD BLOCK 0 STREAMS @ $", "XADD @ 1 f v", """[["@", [["1-0", ["f", "v"]]]]]""")]
    public async Task Blocking_command_beyond_the_watch_limit_wakes_without_polling(string command, string add, string expected)
    {
        await BlockAsync($"BLPOP {string.Join(' ', Enumerable.Range(0, WaitQueues.MaxWatchedKeys).Select(i => $"@{i}"))} 0");
        var client = await BlockAsync(command);
        // These writes give the first reads of the key time to end.
        for (var i = 0; i < 20; i++)
            await ProduceAsync("INCR @n");
        await ProduceAsync(add);
        Assert.Equal(Bind(expected), await client.ReadAsync());
    }

    [Fact]
    public async Task Blocking_command_polls_the_keys_that_exceed_the_watch_limit_in_rotation()
    {
        await ProduceAsync("XGROUP CREATE @s g $ MKSTREAM");
        var others = Enumerable.Range(0, WaitQueues.MaxWatchedKeys + (2 * WaitQueues.MaxPollsPerTick)).Select(i => $"@{i}");
        await BlockAsync($"BLPOP {string.Join(' ', others)} 0");
        var client = await BlockAsync("XREADGROUP GROUP g c BLOCK 0 STREAMS @s >");
        await ProduceAsync("DEL @s"); // The replica does not announce a deletion.
        Assert.Matches("^-(NOGROUP|UNBLOCKED)", await ReadWhileTickingAsync(client));
    }

    [Fact]
    public async Task Blocked_clients_are_reported_except_to_a_user_restricted_to_key_prefixes()
    {
        await BlockAsync("BLPOP @ 0");
        var (boss, app) = (await ConnectAsync("boss"), await ConnectAsync("app"));
        Assert.Contains("blocked_clients:1", await boss.ExecuteAsync("INFO", "clients"), StringComparison.Ordinal);
        Assert.Contains("flags=b ", await boss.ExecuteAsync("CLIENT", "LIST"), StringComparison.Ordinal);
        Assert.DoesNotContain("blocked_clients", await app.ExecuteAsync("INFO", "clients"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("reader", "BLPOP @ 0")]
    [InlineData("app", "BLPOP @ secret 0")]
    [InlineData("app", "BLMOVE @ secret LEFT LEFT 0")]
    [InlineData("reader", "XREADGROUP GROUP g c STREAMS @ >")]
    [InlineData("app", "XREAD BLOCK 0 STREAMS @ secret 0 0")]
    [InlineData("app", "XREADGROUP GROUP STREAMS @ STREAMS secret >")]
    [InlineData("app", "BZMPOP 0 2 @ secret MIN")]
    public async Task Blocking_command_needs_rights_for_all_keys(string user, string command) =>
        Assert.Matches("^-NOPERM", await (await ConnectAsync(user)).ExecuteAsync(Bind(command).Split(' ')));

    [Fact]
    public async Task Every_element_is_returned_once_when_timeouts_race_with_pushes_at_all_nodes()
    {
        const int Elements = 100;
        var producer = Task.Run(async () =>
        {
            for (var i = 0; i < Elements; i++)
                await ProduceAsync($"RPUSH @ {i:d3}");
        });
        var received = await Task.WhenAll(Enumerable.Range(0, 6).Select(i => ConsumeAsync(i % fixture.Cluster.Count)));
        await producer;
        Assert.Equal(
            Enumerable.Range(0, Elements).Select(i => $"[\"{_key}\", \"{i:d3}\"]"),
            received.SelectMany(responses => responses).Order(StringComparer.Ordinal)
        );

        async Task<List<string>> ConsumeAsync(int node)
        {
            await using var client = await fixture.ConnectAsync(node: node);
            for (List<string> responses = []; ; )
            {
                var isLast = producer.IsCompleted;
                if (await client.ExecuteAsync("BLPOP", _key, "0.005") is not "nil" and var response)
                    responses.Add(response);
                else if (isLast)
                    return responses;
            }
        }
    }

    [Fact]
    public async Task Blocked_connection_ignores_the_idle_timeout_but_closes_when_its_credential_becomes_invalid()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"idle-timeout = 1 s\nusers = [\"app {Hash} write\"]",
            1
        );
        await _server.DisposeAsync();
        _server = await RespServer.StartAsync(cluster.System(0), cluster.Node(0), time: _time);
        var (served, revoked) = (await BlockAsync("BRPOPLPUSH @ @2 0"), await BlockAsync("BLPOP @3 0"));
        _time.Advance(TimeSpan.FromSeconds(3));
        _time.Advance(TimeSpan.FromSeconds(1)); // A timeout takes effect at the next check.
        await (await ConnectAsync("app")).ExecuteAsync("RPUSH", _key, "a");
        Assert.Equal("\"a\"", await served.ReadAsync());

        cluster.Node(0).Settings.Access.Users.Replace([]);
        Assert.Null(await revoked.ReadAsync());
        await UntilBlockedAsync(0);
    }

    [Fact]
    public async Task Blocked_command_survives_a_failover_and_is_disconnected_when_the_quorum_is_lost()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"app {Hash} write\"]", 1, 1, 1);
        await _server.DisposeAsync();
        _server = await RespServer.StartAsync(cluster.System(1), cluster.Node(1), time: _time);
        var (served, refused) = (await BlockAsync("BRPOPLPUSH @ @2 0"), await BlockAsync("BLPOP @3 0"));
        await cluster.CrashAsync(0);
        await cluster.UntilUnreachableAsync(0);
        Assert.Equal(":1", await (await ConnectAsync("app")).ExecuteAsync("RPUSH", _key, "a"));
        Assert.Equal("\"a\"", await ReadWhileTickingAsync(served));

        await cluster.CrashAsync(2);
        Assert.Null(await ReadWhileTickingAsync(refused));
    }

    [Fact]
    public async Task Refused_pop_is_repeated_until_the_quorum_returns()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.request-timeout = 50 s", [1, 1, 1]);
        await using RespTestClient client = await cluster.ConnectAsync(1),
            other = await cluster.ConnectAsync(1);
        await client.ExecuteAsync("ZADD", "queue", "1", "a");
        await cluster.PartitionAsync([1], [0, 2]);
        await cluster.UntilAsync(1, status => !status.Serving);
        var response = client.ExecuteAsync("BZPOPMIN", "queue", "0.001");
        await Polling.UntilAsync(() => cluster.Resp(1).Clients.Active.Any(c => c.Session.LastCommand == "bzpopmin"));
        Assert.Matches("^-LOADING", await other.ExecuteAsync("ZPOPMIN", "queue"));
        await cluster.PartitionAsync([1], [0, 2], heal: true);
        Assert.Equal("""["queue", "a", "1"]""", await response);
    }

    [Theory, InlineData("RPUSH", "BRPOP", "LLEN"), InlineData("ZADD", "BZPOPMIN", "ZCARD")]
    public async Task Pop_does_not_commit_if_its_client_disconnected_while_it_waited(string add, string pop, string count)
    {
        const string Settings = "firecloud { request-timeout = 50 s, advanced.gateway.quorum-grace = 10 s }";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1, 1, 1]);
        await using var observer = await cluster.ConnectAsync(1);
        await observer.ExecuteAsync(add == "ZADD" ? [add, "queue", "1", "a"] : [add, "queue", "a"]);
        await cluster.PartitionAsync([1], [0, 2]);
        await using (var worker = await cluster.ConnectAsync(1))
        {
            await worker.SendAsync(Encoding.ASCII.GetBytes($"{pop} queue 0\r\n"));
            await Polling.UntilAsync(() =>
                cluster.Resp(1).Clients.Active.Any(client => client.Session.LastCommand is "brpop" or "bzpopmin")
            );
            await cluster.UntilAsync(1, status => status.Counters["requestsPending"] > 0);
        }
        // A command that has only read so far ends with its connection.
        await Polling.UntilAsync(() =>
            cluster.Resp(1).Clients.Count == 1 || cluster.Resp(1).Clients.Active.Any(client => client.HasInputEnded)
        );

        await cluster.PartitionAsync([1], [0, 2], heal: true);
        await Polling.UntilAsync(() => cluster.Resp(1).Clients.Count == 1);
        Assert.Equal(":1", await observer.ExecuteAsync(count, "queue"));
    }

    [Fact]
    public async Task Blocked_connection_is_closed_when_its_input_exceeds_the_query_buffer()
    {
        var client = await BlockAsync("BLPOP @ 0");
        await client.SendAsync(new byte[_server.Context.Settings.MaxQueryBytes + 1]);
        Assert.Null(await client.ReadAsync());
    }

    [Fact]
    public async Task Every_blocked_XREAD_receives_the_next_entry_of_a_capped_stream()
    {
        await ProduceAsync("XADD @ 1 f old");
        var readers = await BlockReadersAsync(3, "XREAD BLOCK 0 STREAMS @2 @ $ $");
        await ProduceAsync("XADD @ MAXLEN 1 2 f v");
        foreach (var reader in readers)
            Assert.Equal(FormatEntry(2), await reader.ReadAsync());
    }

    [Fact]
    public async Task Entry_wakes_only_the_oldest_consumer_of_each_group_and_a_burst_reaches_all_consumers()
    {
        await ProduceAsync("XGROUP CREATE @ g $ MKSTREAM");
        await ProduceAsync("XGROUP CREATE @ other $");
        var consumers = await BlockReadersAsync(12, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS @ >");
        var other = await BlockReadersAsync(1, "XREADGROUP GROUP other c COUNT 1 BLOCK 0 STREAMS @ >");
        for (var id = 1; id <= 6; id++)
        {
            await ProduceAsync($"XADD @ {id} f v");
            Assert.Equal(FormatEntry(id), await consumers[id - 1].ReadAsync());
        }
        Assert.Equal(FormatEntry(1), await other[0].ReadAsync());

        int[] burst = [.. Enumerable.Range(10, 6)];
        await _producer.PipelineAsync([.. burst.Select(id => Bind($"XADD @ {id} f v").Split(' '))]);
        var responses = await Task.WhenAll(consumers[6..].Select(consumer => consumer.ReadAsync()));
        Assert.Equal(burst.Select(FormatEntry), responses.Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("DEL @", "^-NOGROUP")]
    [InlineData("XGROUP DESTROY @ g", "^-NOGROUP")]
    [InlineData("SET @ text", "^-WRONGTYPE")]
    public async Task Loss_of_a_group_ends_the_wait_of_all_its_consumers(string command, string error)
    {
        await ProduceAsync("XGROUP CREATE @ g $ MKSTREAM");
        var consumers = await BlockReadersAsync(3, "XREADGROUP GROUP g c BLOCK 0 STREAMS @ >");
        await ProduceAsync(command);
        foreach (var consumer in consumers)
            Assert.Matches(error, await consumer.ReadAsync());
    }

    [Fact]
    public async Task Consumer_that_times_out_or_disconnects_does_not_write_the_stream()
    {
        await ProduceAsync("XGROUP CREATE @ g $ MKSTREAM");
        await ProduceAsync("WATCH @");
        var consumers = await BlockReadersAsync(2, "XREADGROUP GROUP g c BLOCK 500 STREAMS @ >");
        consumers[0].Socket.Shutdown(SocketShutdown.Send);
        Assert.Null(await consumers[0].ReadAsync());
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.Equal("nil", await consumers[1].ReadAsync());
        Assert.Equal("[:0]", (await _producer.PipelineAsync(["MULTI"], ["XLEN", _key], ["EXEC"]))[^1]);
    }

    private string FormatEntry(int id) => $"""[["{_key}", [["{id}-0", ["f", "v"]]]]]""";

    // Waits for all clients except the producer, because a reader does not count as blocked while it checks its stream.
    private async Task<List<RespTestClient>> BlockReadersAsync(int count, string command)
    {
        for (var i = 0; i < count; i++)
        {
            await (await ConnectAsync("app")).SendAsync(Encode(command));
            await UntilBlockedAsync(_clients.Count - 1);
        }
        return _clients[^count..];
    }

    private string Bind(string text) => text.Replace("@", _key, StringComparison.Ordinal);

    private byte[] Encode(string commands) =>
        [.. Bind(commands).Split("; ").SelectMany(command => RespClient.EncodeCommand(command.Split(' ')))];

    private Task<string> ProduceAsync(string command) => _producer.ExecuteAsync(Bind(command).Split(' '));

    private Task UntilBlockedAsync(int count) => Polling.UntilAsync(() => _server.Context.Counters.BlockedClients == count);

    private async Task<string?> ReadWhileTickingAsync(RespTestClient client)
    {
        var response = client.ReadAsync();
        await Polling.UntilAsync(() =>
        {
            _time.Advance(TimeSpan.FromMilliseconds(WaitQueues.TickMs));
            return response.IsCompleted;
        });
        return await response;
    }

    private async Task<RespTestClient> ConnectAsync(string user, int protocol = 2)
    {
        var client = await RespTestClient.ConnectAsync(_server.Address.Port);
        _clients.Add(client);
        Assert.DoesNotMatch("^-", await client.ExecuteAsync("HELLO", $"{protocol}", "AUTH", user, Password));
        return client;
    }

    private async Task<RespTestClient> BlockAsync(string commands, int protocol = 2)
    {
        var (client, blocked) = (await ConnectAsync("app", protocol), _server.Context.Counters.BlockedClients);
        await client.SendAsync(Encode(commands));
        await UntilBlockedAsync(blocked + 1);
        return client;
    }
}
