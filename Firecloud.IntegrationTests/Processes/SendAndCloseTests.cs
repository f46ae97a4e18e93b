using System.Globalization;
using System.Net.Sockets;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Delays the writes of clients that send a command and close their connection. As in Redis, all of them must take effect, unless
/// a later write of their key has run first.
/// </summary>
[Trait("Category", "Extended")]
public sealed class SendAndCloseTests
{
    private const int ClientsPerKey = 6;
    private static readonly TimeSpan Delay = TimeSpan.FromSeconds(0.9);

    private readonly int[] _ports = FreePorts.Tcp(4);

    [ConditionalFact(Needs.NetworkNamespaces, Needs.Gcc)]
    public async Task Slow_sync_loses_no_write()
    {
        using var directory = new WorkDirectory();
        var disks = await DelayedDisks.CreateAsync(directory.Path, members: 4);
        await using var cluster = await ProcessCluster.StartAsync(
            new ProcessClusterOptions
            {
                OnDisk = true,
                RespPorts = _ports,
                WrapCommand = disks.Wrap,
            }
        );
        foreach (var node in (int[])[0, 2])
        {
            await WarmUpAsync(node);
            SetSyncDelay(DelayedDisks.Hung);
            await Task.WhenAll(SendAndCloseAsync(node, $"sync{node}"), Task.Delay(Delay));
            SetSyncDelay(TimeSpan.Zero);
            await UntilStoredAsync($"sync{node}");

            SetSyncDelay(DelayedDisks.Hung);
            await Task.WhenAll(CountAndCloseAsync(node, $"hits{node}"), Task.Delay(Delay));
            SetSyncDelay(TimeSpan.Zero);
            await Polling.UntilAsync(async () => await ExecuteAsync(node, "GET", $"hits{node}") == $"\"{ClientsPerKey}\"");
        }

        void SetSyncDelay(TimeSpan delay)
        {
            for (var member = 0; member < cluster.Count; member++)
                disks.SetSyncDelay(member, delay);
        }
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(2, 2)]
    [InlineData(0, 2)]
    public async Task Pause_loses_no_write_while_other_keys_are_written(int paused, int node)
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await WarmUpAsync(node);

        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: true);
        await Task.WhenAll(SendAndCloseAsync(node, "pause"), Task.Delay(Delay));
        for (var i = 0; i < 500; i++)
            Assert.Equal("+OK", await ExecuteAsync(node: 1, "SET", $"other{i}", "value"));
        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: false);

        await UntilStoredAsync("pause");
    }

    [Theory]
    [InlineData(0, 0, 300)]
    [InlineData(0, 0, 900)]
    [InlineData(2, 2, 900)]
    [InlineData(0, 2, 900)]
    public async Task Pause_loses_only_the_writes_that_another_node_has_replaced(int paused, int node, int pauseMs)
    {
        (string Delayed, string Later, string Read, string Expected)[] cases =
        [
            ("INCR #", "INCR #", "GET #", "\"2\""),
            ("RPUSH # a", "RPUSH # b", "LLEN #", ":2"),
            ("RPUSH # a", "LPOP # 0", "LLEN #", ":1"),
            ("XADD # * f a", "XADD # * f b", "XLEN #", ":2"),
            ("HINCRBY # f 1", "HINCRBY # f 1", "HGET # f", "\"2\""),
            ("HSET # a 1", "HSET # b 1", "HLEN #", ":2"),
            ("SADD # a b", "SADD # a c", "SCARD #", ":3"),
            ("ZADD # 1 a", "ZADD # 1 b", "ZCARD #", ":2"),
            ("MULTI;INCR #;EXPIRE # 99;EXEC", "INCR #", "GET #", "\"2\""),
            ("SET # old", "SET # new", "GET #", "\"new\""),
            ("INCR #", "SET # 5", "GET #", "\"5\""),
            ("RPUSH # a", "DEL #", "LLEN #", ":0"),
            ("HSET # f old", "HSET # f new", "HGET # f", "\"new\""),
            ("SADD # a", "SREM # a", "SCARD #", ":0"),
        ];
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await SendAllAsync("warm");
        await WarmUpAsync(node);

        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: true);
        await Task.WhenAll(SendAllAsync("key"), Task.Delay(pauseMs));
        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: false);

        await Polling.UntilAsync(async () => await ExecuteAsync(node, "GET", "key:last") == "\"1\"");
        await UntilEqualAsync(
            string.Join(' ', cases.Select(each => each.Expected)),
            [.. cases.Select((each, i) => Parse(each.Read, $"key{i}")[0])]
        );

        async Task SendAllAsync(string prefix)
        {
            for (var i = 0; i < cases.Length; i++)
                await SendOnceAsync(node, Parse(cases[i].Delayed, $"{prefix}{i}"));
            await SendOnceAsync(
                node,
                [
                    ["SET", $"{prefix}:last", "1"],
                ]
            );
            await Task.Delay(TimeSpan.FromMilliseconds(50)); // The clocks of two nodes cannot order closer arrivals.
            var responses = cases.Select((each, i) => ExecuteAsync(node: 1, Parse(each.Later, $"{prefix}{i}")[0]));
            Assert.All(await Task.WhenAll(responses), response => Assert.DoesNotMatch("^-", response));
        }

        static string[][] Parse(string commands, string key) =>
            [.. commands.Replace("#", key, StringComparison.Ordinal).Split(';').Select(command => command.Split(' '))];
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task Write_that_was_given_up_during_a_pause_does_not_follow_a_read(int paused)
    {
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await WarmUpAsync(paused);
        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: true);
        await using (var client = await RespClient.ConnectAsync("127.0.0.1", _ports[paused]))
        {
            await client.SendAsync(RespClient.EncodeCommand(["SET", "key", "abandoned"]), default);
            await Task.Delay(Delay); // The client waits for a response.
        }
        Assert.Equal(":0", await ExecuteAsync(node: 1, "EXISTS", "key"));
        await SendAndCloseAsync(paused, "later");

        await ServerProcess.PauseAsync([cluster.Node(paused)], pause: false);

        await UntilStoredAsync("later");
        Assert.Equal(":0", await ExecuteAsync(paused, "EXISTS", "key"));
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, false)]
    [InlineData(0, true)]
    public async Task Write_behind_a_slow_script_does_not_replace_a_later_write(int laterNode, bool endsWithQuit)
    {
        const string Slow = "for i = 1, 200000 do redis.call('EXISTS', KEYS[1]) end return redis.call('INCR', KEYS[1])";
        string[][] commands =
        [
            ["EVAL", Slow, "1", "report"],
            ["SET", "state", "abandoned"],
            ["SET", "untouched", "kept"],
        ];
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await WarmUpAsync(laterNode);
        await using (var client = await RespClient.ConnectAsync("127.0.0.1", _ports[0]))
        {
            foreach (var pipeline in commands.Chunk(endsWithQuit ? 1 : commands.Length))
            {
                await client.SendAsync(Encode(pipeline), default);
                await Task.Delay(TimeSpan.FromMilliseconds(40)); // The client waits for a response.
            }
            if (endsWithQuit)
                await client.SendAsync(
                    Encode([
                        ["QUIT"],
                    ]),
                    default
                );
        }

        Assert.Equal("+OK", await ExecuteAsync(laterNode, "SET", "state", "newest"));

        await Polling.UntilAsync(async () => await ExecuteAsync(laterNode, "GET", "untouched") == "\"kept\"");
        Assert.Equal("\"newest\"", await ExecuteAsync(laterNode, "GET", "state"));
    }

    private static byte[] Encode(string[][] commands) => [.. commands.SelectMany(command => RespClient.EncodeCommand(command))];

    private static string[][] GetCommands(string prefix, int client)
    {
        var value = client.ToString(CultureInfo.InvariantCulture);
        return
        [
            ["SET", $"{prefix}:string", value],
            ["INCR", $"{prefix}:counter"],
            ["HSET", $"{prefix}:hash", value, value],
            ["RPUSH", $"{prefix}:list", value],
            ["XADD", $"{prefix}:stream", "*", "field", value],
            ["MSET", $"{prefix}:{value}:a", value, $"{prefix}:{value}:b", value],
        ];
    }

    // Compiles the code, so that only the fault delays the commands.
    private async Task WarmUpAsync(int node)
    {
        foreach (var command in Enumerable.Range(0, ClientsPerKey).SelectMany(client => GetCommands($"warm{node}", client)))
            Assert.DoesNotMatch("^-", await ExecuteAsync(node, command));
    }

    private async Task SendAndCloseAsync(int node, string prefix)
    {
        for (var i = 0; i < ClientsPerKey; i++)
        {
            foreach (var command in GetCommands(prefix, i))
                await SendOnceAsync(node, command);
            await Task.Delay(TimeSpan.FromMilliseconds(20)); // Separate connections have no order within a clock tick.
        }
    }

    // A single command goes directly to the owner, whereas a pipeline waits for the earlier pipelines with its key.
    private async Task CountAndCloseAsync(int node, string key)
    {
        for (var i = 0; i < ClientsPerKey; i++)
        {
            string[] increment = ["INCR", key];
            await SendOnceAsync(node, i % 3 == 2 ? [increment] : [increment, ["EXPIRE", key, "999"]]);
            await Task.Delay(TimeSpan.FromMilliseconds(100)); // Separate connections have no order within a clock tick.
        }
    }

    private async Task SendOnceAsync(int node, params string[][] commands)
    {
        await using var client = await RespClient.ConnectAsync("127.0.0.1", _ports[node]);
        await client.SendAsync(Encode(commands), CancellationToken.None);
        client.Socket.Shutdown(SocketShutdown.Send);
    }

    private Task UntilStoredAsync(string prefix)
    {
        string[][] reads =
        [
            ["GET", $"{prefix}:string"],
            ["GET", $"{prefix}:counter"],
            ["HLEN", $"{prefix}:hash"],
            ["LLEN", $"{prefix}:list"],
            ["XLEN", $"{prefix}:stream"],
            ["EXISTS", .. Enumerable.Range(0, ClientsPerKey).Select(client => $"{prefix}:{client}:b")],
        ];
        return UntilEqualAsync("\"5\" \"6\" :6 :6 :6 :6", reads);
    }

    private async Task UntilEqualAsync(string expected, string[][] reads)
    {
        var actual = "";
        await Record.ExceptionAsync(() =>
            Polling.UntilAsync(async () =>
            {
                actual = string.Join(' ', await Task.WhenAll(reads.Select(read => ExecuteAsync(node: 1, read))));
                return actual == expected;
            })
        );
        Assert.Equal(expected, actual);
    }

    private async Task<string> ExecuteAsync(int node, params string[] command) =>
        $"{await RespClient.ExecuteOnceAsync(_ports[node], command)}";
}
