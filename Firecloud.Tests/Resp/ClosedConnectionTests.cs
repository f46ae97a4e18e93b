using System.Net.Sockets;
using System.Text;
using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Scripts;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests which commands of a client still run after it has closed its connection.</summary>
public sealed class ClosedConnectionTests : IAsyncLifetime
{
    private const string Stopped = "the client closed its side";

    private static readonly string[] CheapScript = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "cheap"];
    private static readonly string[] EndlessScript = ["EVAL", "redis.call('SET', KEYS[1], 1) while true do end", "1", "endless"];

    private readonly FakeTimeProvider _time = new();
    private InProcessCluster _cluster = null!;
    private RespServer _server = null!;
    private RespTestClient _client = null!;
    private RespConnection _connection = null!;

    private UserScripts Scripts => _server.Context.GetScripts(_connection.Session);

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartWithRespAsync(
            "scripts { max-time = 200 ms, max-instructions = 2000000000 }",
            "firecloud.request-timeout = 60 s",
            [1]
        );
        _server = await RespServer.StartAsync(_cluster.System(0), _cluster.Node(0), time: _time);
        _client = await RespTestClient.ConnectAsync(_server.Address.Port);
        Assert.Equal("+PONG", await _client.ExecuteAsync("PING"));
        _connection = _server.Clients.Active.Single();
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _server.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task Client_disconnect_stops_expensive_scripts_but_lets_cheap_scripts_run()
    {
        var responses = await SendAndLeaveAsync([
            CheapScript,
            .. Enumerable.Repeat(EndlessScript, 20),
            CheapScript,
            ["GET", "endless"],
        ]);

        Assert.Equal([":1", ":2", "nil"], [responses[0], .. responses[^2..]]);
        Assert.Contains(Stopped, responses[^3], StringComparison.Ordinal);
    }

    [Fact]
    public async Task Exec_from_a_disconnected_client_rejects_a_long_script_once_the_time_budget_is_used_up()
    {
        var text = $"return 1 --{new string('x', 2000)}";
        string[][] transaction =
        [
            ["MULTI"],
            CheapScript,
            ["EVAL", text, "0"],
            ["EXEC"],
        ];

        var responses = await SendAndLeaveAsync([.. transaction, ["GET", "cheap"]], isExhausted: true);

        Assert.Matches($"^-EXECABORT .*{Stopped}", responses[^2]);
        Assert.Equal("nil", responses[^1]);
        Assert.Null(Scripts.Find(Script.ComputeHash(Encoding.ASCII.GetBytes(text))));
    }

    [Fact]
    public void Time_budget_for_abandoned_scripts_is_reset_after_one_idle_second()
    {
        var abandoned = Scripts.Abandoned;
        Assert.True(abandoned.TryCharge(TimeSpan.FromMilliseconds(400), nowMs: 400, "slow"));
        Assert.False(abandoned.TryCharge(TimeSpan.FromMilliseconds(1), nowMs: 401, "slow"));

        Assert.True(abandoned.MayStart("other", nowMs: 1400));
        Assert.False(abandoned.MayStart("slow", nowMs: 1400));
        Assert.True(abandoned.MayStart("slow", nowMs: 2400));
    }

    [LinuxFact]
    public async Task Server_detects_a_disconnect_even_if_unread_input_remains()
    {
        // The pipelined commands exceed the connection's read-ahead limit, but fit into the kernel's socket buffer.
        var responses = await SendAndLeaveAsync([.. Enumerable.Repeat<string[]>(["ECHO", new string('x', 1000)], 70)]);

        Assert.Equal(70, responses.Length);
    }

    [LinuxFact]
    public async Task Writes_received_before_a_connection_reset_are_still_applied()
    {
        using (
            await SendWhileBusyAsync([
                ["INCR", "cheap"],
                CheapScript,
            ])
        )
        {
            _client.Socket.Close(timeout: 0);
            await Polling.UntilAsync(() => _connection.HasInputEnded);
        }
        await Polling.UntilAsync(() => _server.Clients.Count == 0);

        await using var other = await _cluster.ConnectAsync();
        Assert.Equal(":3", await other.ExecuteAsync("INCR", "cheap"));
    }

    private async Task<string[]> SendAndLeaveAsync(string[][] commands, bool isExhausted = false)
    {
        using (await SendWhileBusyAsync(commands))
        {
            _client.Socket.Shutdown(SocketShutdown.Send);
            await Polling.UntilAsync(() =>
            {
                _time.Advance(TimeSpan.FromSeconds(1));
                return _connection.HasLeft();
            });
            if (isExhausted)
                Scripts.Abandoned.TryCharge(TimeSpan.FromSeconds(1), _time.MonotonicMs());
        }
        List<string> responses = [];
        while (await _client.ReadAsync() is { } response)
            responses.Add(response);
        return [.. responses.Skip(1)];
    }

    // Sends commands that stay queued behind an expensive command until the returned object is disposed.
    private async Task<IDisposable> SendWhileBusyAsync(string[][] commands)
    {
        var occupation = await RespFairnessTests.OccupyAsync(_server.Context.Work);
        await _client.SendAsync(RespClient.EncodeCommand("LCS", "a", "b"));
        await Polling.UntilAsync(() => _server.Context.Work.Count == 1);
        await _client.SendAsync([.. commands.SelectMany(command => RespClient.EncodeCommand(command))]);
        return occupation;
    }
}
