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
    [InlineData(0)]
    [InlineData(1)]
    public async Task Write_behind_a_slow_script_does_not_replace_a_later_write(int laterNode)
    {
        const string Slow = "for i = 1, 200000 do redis.call('EXISTS', KEYS[1]) end return redis.call('INCR', KEYS[1])";
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await WarmUpAsync(laterNode);
        await using (var client = await RespClient.ConnectAsync("127.0.0.1", _ports[0]))
        {
            string[][] pipeline =
            [
                ["EVAL", Slow, "1", "report"],
                ["SET", "state", "abandoned"],
                ["SET", "untouched", "kept"],
            ];
            await client.SendAsync(pipeline.SelectMany(command => RespClient.EncodeCommand(command)).ToArray(), default);
            await Task.Delay(TimeSpan.FromMilliseconds(50)); // The client's timeout.
        }

        Assert.Equal("+OK", await ExecuteAsync(laterNode, "SET", "state", "newest"));

        await Polling.UntilAsync(async () => await ExecuteAsync(laterNode, "GET", "untouched") == "\"kept\"");
        Assert.Equal("\"newest\"", await ExecuteAsync(laterNode, "GET", "state"));
    }

    [Fact]
    public async Task Write_behind_a_slow_script_does_not_replace_a_later_write_if_the_client_ends_with_QUIT()
    {
        const string Slow = "for i = 1, 200000 do redis.call('EXISTS', KEYS[1]) end return redis.call('INCR', KEYS[1])";
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { RespPorts = _ports });
        await WarmUpAsync(node: 0);
        await using (var client = await RespClient.ConnectAsync("127.0.0.1", _ports[0]))
        {
            string[][] commands =
            [
                ["EVAL", Slow, "1", "report"],
                ["SET", "state", "abandoned"],
                ["SET", "untouched", "kept"],
            ];
            foreach (var command in commands)
            {
                await client.SendAsync(RespClient.EncodeCommand(command), default);
                await Task.Delay(TimeSpan.FromMilliseconds(30)); // The client waits for a response.
            }
            await client.SendAsync(RespClient.EncodeCommand(["QUIT"]), default);
        }

        Assert.Equal("+OK", await ExecuteAsync(node: 0, "SET", "state", "newest"));

        await Polling.UntilAsync(async () => await ExecuteAsync(node: 0, "GET", "untouched") == "\"kept\"");
        Assert.Equal("\"newest\"", await ExecuteAsync(node: 0, "GET", "state"));
    }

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
            {
                await using var client = await RespClient.ConnectAsync("127.0.0.1", _ports[node]);
                await client.SendAsync(RespClient.EncodeCommand(command), CancellationToken.None);
                client.Socket.Shutdown(SocketShutdown.Send);
            }
            await Task.Delay(TimeSpan.FromMilliseconds(20)); // Separate connections have no order within a clock tick.
        }
    }

    // A single command goes directly to the owner, whereas a pipeline waits for the earlier pipelines with its key.
    private async Task CountAndCloseAsync(int node, string key)
    {
        for (var i = 0; i < ClientsPerKey; i++)
        {
            await using var client = await RespClient.ConnectAsync("127.0.0.1", _ports[node]);
            var expire = i % 3 == 2 ? [] : RespClient.EncodeCommand(["EXPIRE", key, "999"]);
            await client.SendAsync((byte[])[.. RespClient.EncodeCommand(["INCR", key]), .. expire], CancellationToken.None);
            client.Socket.Shutdown(SocketShutdown.Send);
            await Task.Delay(TimeSpan.FromMilliseconds(100)); // Separate connections have no order within a clock tick.
        }
    }

    private async Task UntilStoredAsync(string prefix)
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
        const string Expected = "\"5\" \"6\" :6 :6 :6 :6";
        var actual = "";
        await Record.ExceptionAsync(() =>
            Polling.UntilAsync(async () =>
            {
                actual = string.Join(' ', await Task.WhenAll(reads.Select(read => ExecuteAsync(node: 1, read))));
                return actual == Expected;
            })
        );
        Assert.Equal(Expected, actual);
    }

    private async Task<string> ExecuteAsync(int node, params string[] command) =>
        $"{await RespClient.ExecuteOnceAsync(_ports[node], command)}";
}
