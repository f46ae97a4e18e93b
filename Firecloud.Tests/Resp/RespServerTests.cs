// Tests how the Redis protocol server handles pipelines, resource limits and node failures.
using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Connections;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Microsoft.Extensions.Time.Testing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class RespServerTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Server_limits_the_keys_per_command_but_not_the_length_of_a_pipeline()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-pipeline = 8\nmemory = 16 MiB", 2, 1);
        await using var client = await cluster.ConnectAsync();
        var responses = await client.PipelineAsync([.. Enumerable.Range(0, 500).Select(i => new[] { "SET", $"k{i}", $"{i}" })]);
        Assert.All(responses, a => Assert.Equal("+OK", a));
        var read = await client.PipelineAsync([.. Enumerable.Range(0, 500).Select(i => new[] { "GET", $"k{i}" })]);
        Assert.Equal(Enumerable.Range(0, 500).Select(i => $"\"{i}\""), read);
        Assert.Equal(
            "-ERR MGET was called with 8193 keys, but the limit is 8192 (one per 2048 bytes of firecloud.resp.memory). "
                + "Split it into several commands.",
            await client.ExecuteAsync(["MGET", .. Enumerable.Range(0, 8193).Select(i => $"k{i}")])
        );
        Assert.Equal(":8193", await client.ExecuteAsync(["EXISTS", .. Enumerable.Repeat("k0", 8193)]));
        foreach (var count in (int[])[8193, 32_768, 300_000])
        {
            var response = await client.ExecuteAsync(["DEL", .. Enumerable.Range(0, count).Select(i => $"k{i}")]);
            Assert.Matches("^-ERR DEL .* the limit is .*'firecloud delete-prefix'", response);
        }
        Assert.Contains(
            "the limit is 8192",
            await client.ExecuteAsync(["MSET", .. Enumerable.Range(0, 2 * 8193).Select(i => $"k{i}")]),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task GET_returns_the_latest_value_written_through_another_node()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var first = await cluster.ConnectAsync(0);
        await using var last = await cluster.ConnectAsync(3, protocol: 3);
        for (var i = 0; i < 50; i++)
        {
            Assert.Equal("+OK", await first.ExecuteAsync("SET", "k", $"{i}"));
            Assert.Equal($"\"{i}\"", await last.ExecuteAsync("GET", "k"));
        }
    }

    [Fact]
    public async Task SCAN_returns_every_key_once_when_each_call_goes_to_a_different_node()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var client = await cluster.ConnectAsync();
        var keys = Enumerable.Range(0, 400).Select(i => $"\"k{i}\"").ToHashSet();
        await client.PipelineAsync([.. Enumerable.Range(0, 400).Select(i => new[] { "SET", $"k{i}", "v" })]);
        await client.PipelineAsync([.. Enumerable.Range(0, 100).Select(i => new[] { "SET", $"gone{i}", "v" })]);
        await client.PipelineAsync([.. Enumerable.Range(0, 100).Select(i => new[] { "DEL", $"gone{i}" })]);
        foreach (var count in new[] { "1", "10", "1000" })
        {
            var (cursor, found, calls) = ("0", new List<string>(), 0);
            do
            {
                await using var other = await cluster.ConnectAsync(calls++ % 4);
                var response = await other.ExecuteAsync("SCAN", cursor, "COUNT", count);
                cursor = response.Split('"')[1];
                found.AddRange(
                    response[(response.IndexOf(", [", StringComparison.Ordinal) + 3)..^2]
                        .Split(", ", StringSplitOptions.RemoveEmptyEntries)
                );
            } while (cursor != "0");
            Assert.Equal(found.Count, found.Distinct().Count());
            Assert.Equal(keys, found.ToHashSet());
        }
        Assert.Equal(111, (await client.ExecuteAsync("KEYS", "k1*")).Split(", ").Length);
        Assert.Equal("+OK", await client.ExecuteAsync("FLUSHALL"));
        Assert.Equal("[]", await client.ExecuteAsync("KEYS", "*"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Server_without_a_quorum_returns_LOADING_and_keeps_the_connection_open_in_the_grace_period()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var client = await cluster.ConnectAsync(3);
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", "v"));
        await cluster.PartitionAsync([3], [0, 1, 2]);
        await cluster.UntilAsync(3, s => s.VotesReachable == 1);
        foreach (
            var command in new[]
            {
                "GET k",
                "SET k 2",
                "INCR n",
                "MGET k l",
                "DEL k l",
                "EXISTS k",
                "FIRECLOUD.GET k",
                "COPY k l",
                "SCAN 0",
                "KEYS *",
                "RANDOMKEY",
                "FLUSHALL",
                "SCAN 0 MATCH k*",
                "FIRECLOUD.RANGE",
                "FIRECLOUD.DELPREFIX k",
            }
        )
        {
            var response = await client.ExecuteAsync(command.Split(' '));
            Assert.StartsWith("-LOADING ", response, StringComparison.Ordinal);
            Assert.Contains("1 of the 3 required votes", response, StringComparison.Ordinal);
        }
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        await cluster.PartitionAsync([3], [0, 1, 2], heal: true);
        await cluster.UntilAsync(3, s => s.Serving);
        Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "k"));
    }

    [Fact]
    public async Task Server_closes_connections_that_exceed_a_configured_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "max-clients = 3, max-query-buffer = 1 MiB, max-output = 1 MiB",
            2,
            1
        );
        await using var client = await cluster.ConnectAsync();
        await using (var second = await cluster.ConnectAsync())
        {
            await using var third = await cluster.ConnectAsync();
            foreach (var admitted in new[] { client, second, third })
                Assert.Equal("+PONG", await admitted.ExecuteAsync("PING"));
            await using var fourth = await cluster.ConnectAsync();
            Assert.Equal("-ERR max number of clients reached", await fourth.ReadAsync());
            Assert.Null(await fourth.ReadAsync());
            Assert.Matches(
                "^-ERR The command has .* the limit is 1048576 .*max-query-buffer.*firecloud.limits.value",
                await second.ExecuteAsync("SET", "k", new string('x', 1_048_577))
            );
            await second.SendAsync(Encoding.ASCII.GetBytes("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$536870913\r\n"));
            Assert.Equal("-ERR Protocol error: invalid bulk length", await second.ReadAsync());
            Assert.Null(await second.ReadAsync());
        }
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", new string('x', 1_000_000)));
        await using var greedy = await cluster.ConnectAsync();
        Assert.Matches("^-ERR MGET: .*firecloud.advanced.resp.max-output", await greedy.ExecuteAsync("MGET", "k", "k"));
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Server_disconnects_a_client_that_stops_reading_responses()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("output-timeout = 300 ms", 2, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", new string('x', 1_000_000)));
        await using var slow = await cluster.ConnectAsync();
        slow.Socket.ReceiveBufferSize = 4096;
        var gets = Enumerable
            .Repeat(RespClient.EncodeCommand("GET"u8.ToArray(), "k"u8.ToArray()), 40)
            .SelectMany(b => b)
            .ToArray();
        await slow.SendAsync(gets);
        await Polling.UntilAsync(() => cluster.Resp(0).Clients.Count <= 1, "The server did not disconnect the slow client.", 30);
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Server_buffers_limited_input_for_a_client_that_never_reads()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("output-timeout = 1 s, memory = 16 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        var echo = RespClient.EncodeCommand("ECHO", new string('x', 30_000));
        await Assert.ThrowsAsync<SocketException>(async () =>
        {
            while (true)
                await client.Socket.SendAsync(echo);
        });
        Assert.Equal(0, cluster.Resp(0).Context.Counters.Evicted);
    }

    // The client reads a 12 MB response so slowly that the transfer takes more than twice the output timeout.
    [Fact]
    public async Task Server_sends_the_complete_response_to_a_client_that_reads_slowly()
    {
        const int values = 12,
            bytes = 1_000_000;
        await using var cluster = await InProcessCluster.StartWithRespAsync("output-timeout = 1 s", 2, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", new string('x', bytes)));
        using var slow = new TcpClient { ReceiveBufferSize = 64 * 1024 };
        await slow.ConnectAsync(IPAddress.Loopback, cluster.RespPort());
        await slow.Client.SendAsync(
            RespClient.EncodeCommand([
                .. Enumerable.Range(0, values + 1).Select(i => i == 0 ? "MGET"u8.ToArray() : "k"u8.ToArray()),
            ])
        );
        var (buffer, receivedBytes) = (new byte[100_000], 0L);
        var expected =
            Encoding.ASCII.GetByteCount($"*{values}\r\n")
            + (values * (Encoding.ASCII.GetByteCount($"${bytes}\r\n") + bytes + 2L));
        while (receivedBytes < expected)
        {
            var count = await slow.Client.ReceiveAsync(buffer);
            Assert.True(count > 0, $"The server closed the connection after {receivedBytes} bytes.");
            receivedBytes += count;
            await Task.Delay(20);
        }
        Assert.Equal(expected, receivedBytes);
    }

    [Fact]
    public async Task Server_rejects_oversized_keys_and_values_and_keeps_the_connection_open()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync();
        var responses = await client.PipelineAsync(
            ["SET", "k", new string('x', (1 << 20) + 1)],
            ["MSET", "a", "1", "k", new string('x', (1 << 20) + 1)],
            ["EXISTS", "a"],
            ["GET", new string('k', 1025)],
            ["PING"]
        );
        Assert.StartsWith(
            "-ERR SET: The value has 1048577 bytes, but the limit is 1048576",
            responses[0],
            StringComparison.Ordinal
        );
        Assert.StartsWith("-ERR MSET: The value has 1048577 bytes", responses[1], StringComparison.Ordinal);
        Assert.Equal(":0", responses[2]);
        Assert.StartsWith("-ERR GET: The key has 1025 bytes", responses[3], StringComparison.Ordinal);
        Assert.Equal("+PONG", responses[4]);
        Assert.Contains(
            "reserved for internal use",
            await client.ExecuteAsync("GET", "\0firecloud\0x"),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task FLUSHALL_and_FLUSHDB_are_rejected_when_allow_flushall_is_off()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("allow-flushall = off", 2, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", "v"));
        Assert.Matches("^-NOPERM .*allow-flushall = on", await client.ExecuteAsync("FIRECLOUD.DELPREFIX", ""));
        Assert.Matches("^-ERR FLUSHALL is disabled.*allow-flushall = on", await client.ExecuteAsync("FLUSHALL"));
        Assert.Matches("^-ERR FLUSHDB is disabled.*Give the cache its own database", await client.ExecuteAsync("FLUSHDB"));
        Assert.Equal(["+OK", "+OK", "+OK"], await client.PipelineAsync(["SELECT", "1"], ["FLUSHDB"], ["SELECT", "0"]));
        Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "k"));
    }

    [Fact]
    public async Task Idle_timeout_closes_an_idle_connection()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("idle-timeout = 200 ms", 1);
        var time = new FakeTimeProvider();
        await using var server = await RespServer.StartAsync(cluster.System(0), cluster.Node(0), time: time);
        await using var client = await RespTestClient.ConnectAsync(server.Address.Port);
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        var response = client.ReadAsync();
        await Polling.UntilAsync(() =>
        {
            time.Advance(TimeSpan.FromMilliseconds(200));
            return response.IsCompleted;
        });
        Assert.Null(await response);
    }

    [Fact]
    public async Task Idle_timeout_does_not_close_a_connection_that_waits_for_notifications()
    {
        const string Accepted = "^(\\+OK|\\[\"subscribe)";
        await using var cluster = await InProcessCluster.StartWithRespAsync("idle-timeout = 1 s", 1);
        await using var subscriber = await cluster.ConnectAsync(0, 3);
        Assert.Matches(Accepted, await subscriber.ExecuteAsync("SUBSCRIBE", "__keyspace@0__:k"));
        await using var watcher = await cluster.ConnectAsync(0, 3);
        Assert.Matches(Accepted, await watcher.ExecuteAsync("FIRECLOUD.WATCH", "k"));
        await using var tracker = await cluster.ConnectAsync(0, 3);
        Assert.Matches(Accepted, await tracker.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST"));
        await using var idle = await cluster.ConnectAsync();
        Assert.Equal("+PONG", await idle.ExecuteAsync("PING"));
        Assert.Null(await idle.ReadAsync());
        Assert.Equal("+PONG", await subscriber.ExecuteAsync("PING"));
        Assert.Equal("+PONG", await watcher.ExecuteAsync("PING"));
        Assert.Equal("+PONG", await tracker.ExecuteAsync("PING"));
    }

    // /proc/net/tcp has one line for each end of a connection. The sixth field starts with 02 while the TCP keepalive timer is
    // running.
    [LinuxFact]
    public async Task Server_enables_TCP_keepalive_on_client_connections()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        var (server, clientPort) = ($":{cluster.RespPort():X4}", $":{((IPEndPoint)client.Socket.LocalEndPoint!).Port:X4}");
        await Polling.UntilAsync(IsKeepAliveEnabledAsync, "TCP keepalive is not enabled on the server socket.");

        async Task<bool> IsKeepAliveEnabledAsync() =>
            (await File.ReadAllLinesAsync("/proc/net/tcp"))
                .Select(l => l.Split(' ', StringSplitOptions.RemoveEmptyEntries))
                .Any(w =>
                    w[1].EndsWith(server, StringComparison.Ordinal)
                    && w[2].EndsWith(clientPort, StringComparison.Ordinal)
                    && w[5].StartsWith("02:", StringComparison.Ordinal)
                );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Node_fails_to_start_with_a_descriptive_error_when_the_RESP_port_is_in_use()
    {
        using var listener = new System.Net.Sockets.TcpListener(System.Net.IPAddress.Loopback, 0);
        listener.Start();
        var file = Path.GetTempFileName();
        await File.WriteAllTextAsync(
            file,
            $"firecloud {{\nmembers = [\"127.0.0.1:{FreePorts.Udp(1)[0]}\"], votes = [1], node = 0\nstorage.kind = memory\nresp.listen = \"{listener.LocalEndpoint}\"\n}}\n"
        );
        var run = await Command.RunAsync(Command.Host("--config", file));
        File.Delete(file);
        Assert.True(run.ExitCode == 5, $"{run}");
        Assert.Contains(
            $"Node 0 failed to start: Cannot listen on TCP {listener.LocalEndpoint} (firecloud.resp.listen)",
            run.Errors,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task CLIENT_command_supports_the_LIST_KILL_and_REPLY_subcommands()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync();
        await using var other = await cluster.ConnectAsync(protocol: 3);
        Assert.Equal("+OK", await other.ExecuteAsync("CLIENT", "SETNAME", "other"));
        var id = (await other.ExecuteAsync("CLIENT", "ID"))[1..];
        Assert.Contains($"name=other", await client.ExecuteAsync("CLIENT", "LIST", "ID", id), StringComparison.Ordinal);
        Assert.Equal(":1", await client.ExecuteAsync("CLIENT", "KILL", "ID", id));
        Assert.Null(await other.ReadAsync());
        Assert.Equal(":0", await client.ExecuteAsync("CLIENT", "KILL", "TYPE", "normal"));
        // CLIENT REPLY SKIP and CLIENT REPLY OFF suppress responses.
        await client.SendAsync([
            .. RespClient.EncodeCommand("CLIENT"u8.ToArray(), "REPLY"u8.ToArray(), "SKIP"u8.ToArray()),
            .. RespClient.EncodeCommand("PING"u8.ToArray()),
        ]);
        Assert.Equal("\"next\"", await client.ExecuteAsync("PING", "next"));
        await client.SendAsync([
            .. RespClient.EncodeCommand("CLIENT"u8.ToArray(), "REPLY"u8.ToArray(), "OFF"u8.ToArray()),
            .. RespClient.EncodeCommand("PING"u8.ToArray()),
        ]);
        Assert.Equal("+OK", await client.ExecuteAsync("CLIENT", "REPLY", "ON"));
    }

    [Fact]
    public async Task Server_keeps_serving_after_receiving_random_input()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        for (var i = 0; i < 300; i++)
        {
            await using var client = await cluster.ConnectAsync();
            try
            {
                await client.SendAsync(RespFuzzTests.GenerateStream(random));
                if (i % 3 == 0)
                    await client.SendAsync(
                        RespClient.EncodeCommand([
                            .. Enumerable
                                .Range(0, random.Next(1, 5))
                                .Select(n => n == 0 ? RandomCommandName(random) : [(byte)random.Next(256)]),
                        ])
                    );
            }
            catch (IOException)
            {
                // The server has already closed the connection because of a protocol error.
            }
        }
        await using var last = await cluster.ConnectAsync();
        Assert.Equal("+PONG", await last.ExecuteAsync("PING"));
        Assert.Equal("+OK", await last.ExecuteAsync("SET", "k", "v"));

        static byte[] RandomCommandName(Random random) =>
            Encoding.ASCII.GetBytes(CommandTable.Supported[random.Next(CommandTable.Supported.Count)].Name);
    }

    [Fact]
    public async Task Unsupported_commands_return_an_error_that_suggests_an_alternative()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var client = await cluster.ConnectAsync();
        foreach (var (_, alternative, names) in UnsupportedCommands.Families)
        {
            foreach (var name in names)
                Assert.Equal(
                    $"-ERR unknown command '{name}', with args beginning with: 'x' {alternative}",
                    await client.ExecuteAsync(name, "x")
                );
        }
    }

    // A malicious web page can make a browser send these requests to the Redis port (cross-protocol scripting).
    [Theory]
    [InlineData("POST / HTTP/1.1\r\nHost: 127.0.0.1:7379\r\n\r\nSET k stolen\r\n")]
    [InlineData("SET k stolen\r\nGET k\r\nhost: 127.0.0.1:7379\r\n\r\nSET k stolen\r\n")]
    [InlineData("PUT /x HTTP/1.0\r\n\r\nSET k stolen\r\n")]
    [InlineData("GET / HTTP/1.1\r\nX: y\r\n\r\nSET k stolen\r\n")]
    public async Task Server_executes_no_commands_from_a_connection_that_sends_an_HTTP_request(string request)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using var browser = await cluster.ConnectAsync();
        await browser.SendAsync(Encoding.ASCII.GetBytes(request));
        Assert.Null(await browser.ReadAsync());
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("nil", await client.ExecuteAsync("GET", "k"));
        // HTTP keywords are still valid as keys and values.
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "POST", "HTTP/1.1"));
        Assert.Equal("\"HTTP/1.1\"", await client.ExecuteAsync("GET", "POST"));
    }
}
