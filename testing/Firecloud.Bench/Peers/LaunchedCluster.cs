using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Resp;
using Firecloud.Testing;

namespace Firecloud.Bench.Peers;

/// <summary>Four nodes that scripts/launch.sh has started an instant ago.</summary>
internal sealed class LaunchedCluster : IRespPeer
{
    private const int Nodes = 4;

    private static readonly List<LaunchedCluster> Running = [];

    private readonly RespLoop _loop = new();
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly string _folder;
    private readonly int[] _udpPorts = FreePorts.Udp(Nodes);
    private readonly int[] _respPorts = FreePorts.Tcp(Nodes);

    // Nodes of a script outlive who called it.
    static LaunchedCluster() =>
        AppDomain.CurrentDomain.ProcessExit += (_, _) =>
        {
            foreach (var cluster in Running)
            {
                using var kill = Process.Start(cluster.Script("kill.sh", "-9"));
                kill?.WaitForExit(TimeSpan.FromSeconds(5));
            }
        };

    private LaunchedCluster(string folder, int nodesAsked) => (_folder, Ports) = (folder, _respPorts[..nodesAsked]);

    /// <summary>Those of the script are no children of this process.</summary>
    public IReadOnlyList<ServerProcess> Servers => [];

    public int[] Ports { get; }

    /// <summary>host:port of each node, for datagrams.</summary>
    public IEnumerable<string> Addresses => _udpPorts.Select(p => string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{p}"));

    /// <summary>Runs the script.</summary>
    /// <param name="folder">An empty one.</param>
    /// <param name="nodesAsked">How many of the four the clients are spread over.</param>
    /// <exception cref="SetupException">The script failed.</exception>
    public static async Task<LaunchedCluster> StartAsync(string folder, int nodesAsked)
    {
        var cluster = new LaunchedCluster(folder, nodesAsked);
        Running.Add(cluster);
        var finished = await Command.RunAsync(cluster.Script("launch.sh"));
        if (finished.ExitCode == 0)
            return cluster;
        await cluster.DisposeAsync();
        throw new SetupException($"scripts/launch.sh: {finished}");
    }

    /// <summary>Puts at every node until it is done.</summary>
    /// <returns>Seconds since the script was called.</returns>
    public async Task<double> SecondsToServeAsync()
    {
        foreach (var port in _respPorts)
        {
            await Patience.UntilAsync("scripts/launch.sh", [], async () =>
                (await RespClient.AskOnceAsync(port, "SET", "ready", "yes")).Text == "OK"
            );
        }
        return _clock.Elapsed.TotalSeconds;
    }

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult(_loop.Connect(connections, Ports, new RespDialect(RespSwap.IfEqual, 0), data));

    public async ValueTask DisposeAsync()
    {
        _loop.Dispose();
        await Command.RunAsync(Script("kill.sh", "-9"));
        Running.Remove(this);
        Directory.Delete(_folder, recursive: true);
    }

    private ProcessStartInfo Script(string name, params string[] arguments)
    {
        var info = Command.Program(Path.Combine(Command.Root, "scripts", name), arguments);
        info.Environment["FIRECLOUD_SERVERS"] = string.Join(' ', Addresses);
        info.Environment["FIRECLOUD_VOTES"] = "";
        info.Environment["FIRECLOUD_RESP_PORTS"] = string.Join(' ', _respPorts);
        info.Environment["FIRECLOUD_STATE"] = _folder;
        info.Environment["FIRECLOUD_SETTINGS"] = "";
        return info;
    }
}
