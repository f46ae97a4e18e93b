using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Stores;

/// <summary>A four-node cluster started by scripts/launch.sh, used for cold-start measurements.</summary>
internal sealed class LaunchedServers(ProcessCluster cluster, int[] respPorts, Stopwatch sinceLaunch) : IRespStore
{
    private const int Nodes = 4;

    private readonly RespLoop _loop = new();

    /// <summary>
    /// Gets the server processes. The list is always empty, because the launch script starts the nodes outside this process's
    /// control.
    /// </summary>
    public IReadOnlyList<ServerProcess> Servers => [];

    public int[] Ports => respPorts[..1];

    /// <summary>Starts the cluster by running scripts/launch.sh.</summary>
    /// <exception cref="SetupException">The script failed.</exception>
    public static async Task<LaunchedServers> StartAsync()
    {
        var respPorts = FreePorts.Tcp(Nodes);
        var clock = Stopwatch.StartNew();
        return new LaunchedServers(await ProcessCluster.LaunchAsync(respPorts), respPorts, clock);
    }

    /// <summary>Waits until every node has completed a put, and returns the seconds since the script was started.</summary>
    public async Task<double> SecondsToServeAsync()
    {
        await FirecloudNodes.WaitUntilServingAsync("scripts/launch.sh", Servers, respPorts);
        return sinceLaunch.Elapsed.TotalSeconds;
    }

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult(_loop.Connect(connections, Ports, data));

    public async ValueTask DisposeAsync()
    {
        _loop.Dispose();
        await cluster.DisposeAsync();
    }
}
