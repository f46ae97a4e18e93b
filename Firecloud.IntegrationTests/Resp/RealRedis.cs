using System.Diagnostics;
using System.Net.Sockets;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>A local redis-server process with persistence disabled.</summary>
internal sealed class RealRedis : IAsyncDisposable
{
    private readonly ProcessStartInfo _info;
    private ServerProcess _process;

    private RealRedis(ProcessStartInfo info, int port)
    {
        _info = info;
        _process = ServerProcess.Start(info);
        Port = port;
    }

    public int Port { get; }

    public static Task<RealRedis> StartAsync(params string[] options) => StartProgramAsync("redis-server", options);

    public static Task<RealRedis> StartRecentAsync() => StartProgramAsync(Prerequisites.RecentRedis, []);

    /// <summary>Stops the server, and starts an empty one on the same port.</summary>
    public async Task RestartAsync()
    {
        await _process.DisposeAsync();
        _process = ServerProcess.Start(_info);
        await WaitUntilReadyAsync();
    }

    public ValueTask DisposeAsync() => _process.DisposeAsync();

    private static async Task<RealRedis> StartProgramAsync(string program, string[] options)
    {
        var port = FreePorts.Tcp(1)[0];
        var info = Command.Program(
            program,
            ["--port", $"{port}", "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", .. options]
        );
        info.Environment["LC_ALL"] = "C"; // SORT ALPHA depends on the locale.
        var redis = new RealRedis(info, port);
        try
        {
            await redis.WaitUntilReadyAsync();
            return redis;
        }
        catch
        {
            await redis.DisposeAsync();
            throw;
        }
    }

    private async Task WaitUntilReadyAsync()
    {
        await Polling.UntilAsync(async () => !_process.IsRunning || await RespondsAsync(), Describe);
        if (!_process.IsRunning)
            throw new SetupException(Describe());

        string Describe() => $"redis-server did not start:\n{_process.LogTail}";
    }

    private async Task<bool> RespondsAsync()
    {
        try
        {
            await using var client = await RespTestClient.ConnectAsync(Port);
            return await client.ExecuteAsync("PING") == "+PONG";
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            return false; // The server is not listening yet.
        }
    }
}
