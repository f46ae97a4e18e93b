using System.Diagnostics;
using System.Net.Sockets;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>A redis-server of this machine's, without files.</summary>
internal sealed class RealRedis : IAsyncDisposable
{
    private readonly Process _process;

    private RealRedis(Process process, int port) => (_process, Port) = (process, port);

    public int Port { get; }

    public static async Task<RealRedis> StartAsync()
    {
        var port = FreePorts.Tcp(1)[0];
        var info = Command.Program(
            "redis-server",
            "--port",
            $"{port}",
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--appendonly",
            "no"
        );
        info.RedirectStandardInput = false;
        Process process;
        try
        {
            process = Process.Start(info)!;
        }
        catch (System.ComponentModel.Win32Exception e)
        {
            Assert.Fail($"redis-server can't be run ({e.Message}); install it (Debian: redis-server), this test needs it.");
            throw;
        }
        process.BeginOutputReadLine();
        process.BeginErrorReadLine();
        var redis = new RealRedis(process, port);
        for (var end = DateTime.UtcNow.AddSeconds(30); ; await Task.Delay(20))
        {
            try
            {
                await using var client = await RespTestClient.ConnectAsync(port);
                if (await client.AskAsync("PING") == "+PONG")
                    return redis;
            }
            catch (Exception e) when (e is SocketException or IOException && DateTime.UtcNow < end && !process.HasExited)
            {
                // It is starting.
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        _process.Kill();
        await _process.WaitForExitAsync();
        _process.Dispose();
    }
}
