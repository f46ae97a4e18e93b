using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Pauses a node with SIGSTOP while its clients give up and continue at another node. The node must not undo their newer writes
/// when it resumes.
/// </summary>
[Trait("Category", "Extended")]
public sealed class PausedNodeTests : IAsyncLifetime
{
    private const int OtherNode = 1;
    private static readonly TimeSpan PauseDuration = TimeSpan.FromSeconds(1.5);

    // In each case, @ stands for a key of its own, and a semicolon separates the commands of a pipeline.
    private static readonly RedisCase[] RedisCases =
    [
        new("SET @ abandoned", "SET @ newest", "GET @", "\"newest\""),
        new("SET @ abandoned", "DEL @", "GET @", "nil"),
        new("DEL @", "SET @ newest", "GET @", "\"newest\""),
        new("SET @ one;SET @2 two;SET @ abandoned", "SET @ newest", "MGET @ @2", "[\"newest\", \"two\"]"),
        new("HSET @ field abandoned", "HSET @ field newest", "HGET @ field", "\"newest\""),
        new("SADD @ member", "SREM @ member", "SCARD @", ":0"),
        new("EXPIRE @ 1000", "SET @ newest", "TTL @", ":-1"),
        new("EVAL redis.call('SET',KEYS[1],'abandoned') 1 @", "SET @ newest", "GET @", "\"newest\""),
        new("MULTI;SET @ abandoned;SET @2 abandoned;EXEC", "SET @ newest", "MGET @ @2", "[\"newest\", nil]"),
        new("BLPOP @ 0", "RPUSH @ job", "LLEN @", ":1"),
    ];

    private readonly int[] _respPorts = FreePorts.Tcp(4);
    private readonly int[] _httpPorts = FreePorts.Tcp(4);
    private ProcessCluster _cluster = null!;

    private enum Departure
    {
        Close,
        Reset,

        /// <summary>The client connects during the pause, and closes its connection while it is in the accept backlog.</summary>
        CloseInBacklog,
    }

    public async Task InitializeAsync()
    {
        _cluster = ProcessCluster.Create(new ProcessClusterOptions { RespPorts = _respPorts });
        for (var node = 0; node < _cluster.Count; node++)
        {
            await File.AppendAllTextAsync(_cluster.ConfigFile(node), $"firecloud.http.listen = \"127.0.0.1:{_httpPorts[node]}\"");
            _cluster.Start(node);
        }
        await _cluster.UntilReadyAsync();
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task Resumed_node_drops_the_Redis_writes_that_later_writes_have_overtaken(int node)
    {
        List<(RedisCase Case, Departure How, RespClient? Client)> clients = [];
        foreach (var how in Enum.GetValues<Departure>())
        {
            foreach (var template in RedisCases)
            {
                var client = how == Departure.CloseInBacklog ? null : await ConnectAsync(node);
                clients.Add((template.WithKey($"{how}{clients.Count}"), how, client));
            }
        }
        await using var staying = await ConnectAsync(node);
        var blocked = await ConnectAsync(node);
        await blocked.SendAsync(Encode("BLPOP jobs 0"), CancellationToken.None);
        await UntilInfoAsync(node, "blocked_clients:1");

        await PauseDuringAsync(node, async () =>
        {
            await staying.SendAsync(Encode("INCR stayed;MULTI;INCR stayed;INCR other;EXEC"), CancellationToken.None);
            await blocked.DisposeAsync();
            await ExecuteAsync(OtherNode, "RPUSH jobs job");
            foreach (var (redisCase, how, connected) in clients)
            {
                await using (var client = connected ?? await ConnectWithoutResponseAsync(node))
                {
                    await client.SendAsync(Encode(redisCase.Abandoned), CancellationToken.None);
                    if (how == Departure.Reset)
                        client.Socket.Close(timeout: 0);
                }
                Assert.DoesNotMatch("^-", await ExecuteAsync(OtherNode, redisCase.Newer));
            }
        });

        var responses = await staying.ReadAsync(5, CancellationToken.None).AsTask().WaitAsync(Polling.Timeout);
        Assert.Equal(":1 +OK +QUEUED +QUEUED [:2, :1]", string.Join(' ', responses.Select(response => $"{response}")));
        await UntilInfoAsync(node, "connected_clients:2");
        foreach (var (redisCase, _, _) in clients)
            Assert.Equal((redisCase, redisCase.Expected), (redisCase, await ExecuteAsync(node, redisCase.Read)));
        Assert.Equal(":1", await ExecuteAsync(node, "LLEN jobs"));
        await AssertRunsCommandOfClosedConnectionAsync(node);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task Resumed_node_runs_only_the_HTTP_kv739_and_client_requests_whose_senders_still_wait(int node)
    {
        // The first requests compile the code, so that the resumed node would run the abandoned ones before the test's last ones.
        await _cluster.PutAtAsync(node, "kv739", "first");
        await _cluster.Client.PutAsync("client", "first");
        using var closed = await SendHttpPutAsync(node, "http", "first");
        await ReadHttpStatusAsync(closed);
        using var datagrams = new UdpClient(AddressFamily.InterNetwork);
        Socket? staying = null;

        await PauseDuringAsync(node, async () =>
        {
            using (var giveUp = new CancellationTokenSource(TimeSpan.FromMilliseconds(20)))
                await Record.ExceptionAsync(() => _cluster.Client.PutAsync("client", "abandoned", giveUp.Token));
            await datagrams.SendAsync("PUT [kv739] [abandoned] [1]"u8.ToArray(), "127.0.0.1", _cluster.Ports[node]);
            await closed.SendAsync(EncodeHttpPut("http", "abandoned"));
            closed.Close();
            (await SendHttpPutAsync(node, "backlog", "abandoned")).Close();
            staying = await SendHttpPutAsync(node, "stayed", "newest");
            Assert.Equal("+OK", await ExecuteAsync(OtherNode, "MSET client newest kv739 newest http newest backlog newest"));
        });

        using (staying)
            Assert.StartsWith("HTTP/1.1 20", await ReadHttpStatusAsync(staying!), StringComparison.Ordinal);
        await _cluster.PutAtAsync(node, "repeated", "newest");
        await _cluster.Client.PutAsync("later", "newest");
        foreach (var key in (string[])["client", "kv739", "http", "backlog", "stayed", "repeated", "later"])
            Assert.Equal((key, "\"newest\""), (key, await ExecuteAsync(node, $"GET {key}")));
    }

    [Fact]
    public async Task Resumed_node_does_not_continue_the_flush_of_a_client_that_has_left()
    {
        const int KeyCount = 10_000;
        await using var moved = await ConnectAsync(OtherNode);
        var flushing = await ConnectAsync(node: 0);
        await moved.ExecuteAsync(["SELECT", "1"], CancellationToken.None);
        foreach (var keys in Enumerable.Range(0, KeyCount).Chunk(1000))
            await moved.ExecuteAsync(["MSET", .. keys.SelectMany(key => (string[])[$"a{key}", "old"])], CancellationToken.None);
        await flushing.SendAsync(Encode("SELECT 1;FLUSHDB"), CancellationToken.None);
        await Polling.UntilAsync(async () => (await moved.ExecuteAsync(["GET", "a0"], CancellationToken.None)).IsNull);

        await PauseDuringAsync(node: 0, async () =>
        {
            await flushing.DisposeAsync();
            Assert.False((await moved.ExecuteAsync(["SET", "z", "newest"], CancellationToken.None)).IsError);
        });

        await UntilInfoAsync(node: 0, "connected_clients:1");
        Assert.Equal("newest", (await moved.ExecuteAsync(["GET", "z"], CancellationToken.None)).Text);
    }

    [Fact]
    public async Task Resumed_node_keeps_the_push_of_a_reset_connection_beside_a_later_push()
    {
        await using var client = await ConnectAsync(node: 2);

        await PauseDuringAsync(node: 2, async () =>
        {
            await client.SendAsync(Encode("RPUSH jobs first"), CancellationToken.None);
            client.Socket.Close(timeout: 0);
            Assert.Equal(":1", await ExecuteAsync(OtherNode, "RPUSH jobs second"));
        });

        await Polling.UntilAsync(async () => await ExecuteAsync(OtherNode, "LLEN jobs") == ":2");
    }

    [Fact]
    public async Task Listings_and_counts_are_exact_while_the_owner_is_paused_and_resumes()
    {
        var options = new FirecloudClientOptions { OperationTimeout = Polling.Timeout };
        await using var client = await FirecloudClient.ConnectAsync(_cluster.Addresses, options);
        await MovingIndex.AssertExactDuringAsync(client, () => PauseDuringAsync(node: 0, () => Task.CompletedTask));
    }

    private async Task PauseDuringAsync(int node, Func<Task> run)
    {
        await ServerProcess.PauseAsync([_cluster.Node(node)], pause: true);
        await Task.WhenAll(run(), Task.Delay(PauseDuration));
        await ServerProcess.PauseAsync([_cluster.Node(node)], pause: false);
    }

    private async Task AssertRunsCommandOfClosedConnectionAsync(int node)
    {
        await using (var client = await ConnectWithoutResponseAsync(node))
            await client.SendAsync(Encode("SET sent closed"), CancellationToken.None);
        await Polling.UntilAsync(async () => await ExecuteAsync(node, "GET sent") == "\"closed\"");
    }

    private Task UntilInfoAsync(int node, string line) =>
        Polling.UntilAsync(async () =>
        {
            var info = await RespClient.ExecuteOnceAsync(_respPorts[node], "INFO", "clients");
            return info.Text.Split("\r\n").Contains(line);
        });

    private async Task<RespClient> ConnectAsync(int node)
    {
        var client = await ConnectWithoutResponseAsync(node);
        await client.ExecuteAsync(["PING"], CancellationToken.None);
        return client;
    }

    private Task<RespClient> ConnectWithoutResponseAsync(int node) => RespClient.ConnectAsync("127.0.0.1", _respPorts[node]);

    private async Task<string> ExecuteAsync(int node, string command) =>
        $"{await RespClient.ExecuteOnceAsync(_respPorts[node], command.Split(' '))}";

    private static byte[] Encode(string pipeline) =>
        [.. pipeline.Split(';').SelectMany(command => RespClient.EncodeCommand(command.Split(' ')))];

    private async Task<Socket> SendHttpPutAsync(int node, string key, string value)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(IPAddress.Loopback, _httpPorts[node]);
        await socket.SendAsync(EncodeHttpPut(key, value));
        return socket;
    }

    private static byte[] EncodeHttpPut(string key, string value) =>
        Encoding.ASCII.GetBytes(
            $"PUT /api/v1/keys/{key} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Firecloud: 1\r\nContent-Length: {value.Length}\r\n\r\n{value}"
        );

    private static async Task<string> ReadHttpStatusAsync(Socket socket)
    {
        var buffer = new byte[4096];
        return Encoding.ASCII.GetString(buffer, 0, await socket.ReceiveAsync(buffer).WaitAsync(Polling.Timeout));
    }

    private sealed record RedisCase(string Abandoned, string Newer, string Read, string Expected)
    {
        public RedisCase WithKey(string key)
        {
            return new(Bind(Abandoned), Bind(Newer), Bind(Read), Expected);

            string Bind(string text) => text.Replace("@", $"{key}:", StringComparison.Ordinal);
        }
    }
}
