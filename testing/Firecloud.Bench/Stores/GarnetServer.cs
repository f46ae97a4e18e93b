using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Stores;

/// <summary>
/// Runs one in-memory Garnet node with default settings. Garnet neither replicates nor writes to disk here, so it serves as a
/// baseline for a .NET Redis protocol server.
/// </summary>
internal sealed class GarnetServer : IRespStore
{
    private readonly RespLoop _loop = new();
    private readonly ServerProcess _server;

    private GarnetServer(ServerProcess server, int port) => (_server, Servers, Ports) = (server, [server], [port]);

    public IReadOnlyList<ServerProcess> Servers { get; }

    public int[] Ports { get; }

    public static async Task<GarnetServer> StartAsync()
    {
        var port = FreePorts.Tcp(1)[0];
        string[] arguments = ["--bind", "127.0.0.1", "--port", port.ToString(CultureInfo.InvariantCulture)];
        var server = ServerProcess.Start(Command.Program(Command.Find("garnet-server")!, arguments));
        var garnet = new GarnetServer(server, port);
        try
        {
            await Readiness.WaitAsync("Garnet", garnet.Servers, async () =>
                (await RespClient.ExecuteOnceAsync(port, "SET", "ready", "yes")).Text == "OK"
            );
            return garnet;
        }
        catch
        {
            await garnet.DisposeAsync();
            throw;
        }
    }

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult(_loop.Connect(connections, Ports, data));

    public async ValueTask DisposeAsync()
    {
        _loop.Dispose();
        await _server.DisposeAsync();
    }
}
