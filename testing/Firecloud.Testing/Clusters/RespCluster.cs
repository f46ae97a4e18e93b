using Firecloud.Host.Resp;

namespace Firecloud.Testing;

/// <summary>A cluster with a RESP server at every node.</summary>
internal sealed class RespCluster : IAsyncDisposable
{
    private readonly RespServer?[] _servers;
    private readonly int[] _ports;

    private RespCluster(TestCluster nodes)
    {
        Nodes = nodes;
        _servers = new RespServer?[nodes.Count];
        _ports = new int[nodes.Count];
    }

    public TestCluster Nodes { get; }

    public RespServer Server(int node) => _servers[node]!;

    public int Port(int node = 0) => _ports[node];

    /// <param name="settings">Of the section firecloud.resp, in HOCON.</param>
    /// <param name="votes">By node.</param>
    public static Task<RespCluster> StartAsync(string settings = "", params int[] votes) => StartAsync(settings, "", votes);

    /// <param name="settings">Of the section firecloud.resp, in HOCON.</param>
    /// <param name="others">Settings of other sections.</param>
    /// <param name="votes">By node.</param>
    /// <param name="time">The clock of the servers, or null for the system clock. The nodes always use the system clock.</param>
    public static async Task<RespCluster> StartAsync(string settings, string others, int[] votes, TimeProvider? time = null)
    {
        var text = $"firecloud.resp {{\nlisten = \"127.0.0.1:0\"\nallow-flushall = on\n{settings}\n}}\n{others}";
        var cluster = new RespCluster(await TestCluster.StartAsync(votes.Length > 0 ? votes : [2, 1, 1, 1], text));
        for (var node = 0; node < cluster.Nodes.Count; node++)
        {
            var server = await RespServer.StartAsync(cluster.Nodes.System(node), cluster.Nodes.Node(node), time: time);
            (cluster._servers[node], cluster._ports[node]) = (server, server.Address.Port);
        }
        return cluster;
    }

    /// <summary>True until it was crashed.</summary>
    public bool IsUp(int node) => _servers[node] is not null;

    public Task<RespTestClient> ConnectAsync(int node = 0, int protocol = 2) => RespTestClient.ConnectAsync(Port(node), protocol);

    /// <summary>Ends a node and its server, as kill -9.</summary>
    public async Task CrashAsync(int node)
    {
        var server = _servers[node]!;
        _servers[node] = null;
        await server.DisposeAsync();
        await Nodes.CrashAsync(node);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var server in _servers)
        {
            if (server is not null)
                await server.DisposeAsync();
        }
        await Nodes.DisposeAsync();
    }
}
