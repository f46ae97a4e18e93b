// The RESP and HTTP servers of in-process nodes. A server stops together with its node.
using System.Collections.Concurrent;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;

namespace Firecloud.TestSupport.Clusters;

internal sealed partial class InProcessCluster
{
    private readonly ConcurrentDictionary<int, RespServer> _respServers = [];
    private readonly ConcurrentDictionary<int, WebServer> _webServers = [];
    private readonly ConcurrentDictionary<int, int> _respPorts = [];

    /// <summary>Starts a cluster with a RESP server on every node.</summary>
    /// <param name="respSettings">HOCON settings for the <c>resp</c> and <c>security</c> sections.</param>
    /// <param name="votes">The votes of each member. The default is 2, 1, 1, 1.</param>
    public static Task<InProcessCluster> StartWithRespAsync(string respSettings = "", params int[] votes) =>
        StartWithRespAsync(respSettings, "", votes);

    /// <summary>Starts a cluster with a RESP server on every node.</summary>
    /// <param name="respSettings">HOCON settings for the <c>resp</c> and <c>security</c> sections.</param>
    /// <param name="settings">HOCON settings for all other sections.</param>
    /// <param name="votes">The votes of each member. An empty array means 2, 1, 1, 1.</param>
    /// <param name="time">The clock of all nodes, or null for the system clock.</param>
    /// <param name="getClock">A function that returns the clock of each node, or null to use <paramref name="time"/>.</param>
    public static async Task<InProcessCluster> StartWithRespAsync(
        string respSettings,
        string settings,
        int[] votes,
        TimeProvider? time = null,
        Func<int, TimeProvider>? getClock = null
    )
    {
        var resp = ListenerSettings.ToHocon($"listen = \"127.0.0.1:0\"\nallow-flushall = on\n{respSettings}");
        var cluster = await StartAsync(votes.Length > 0 ? votes : null, $"{resp}\n{settings}", time: time, getClock: getClock);
        try
        {
            for (var node = 0; node < cluster.Count; node++)
                await cluster.StartRespServerAsync(node);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Starts the RESP server of a node whose settings contain firecloud.resp.listen.</summary>
    public async Task<RespServer> StartRespServerAsync(int node)
    {
        var server = await RespServer.StartAsync(System(node), Node(node));
        _respPorts[node] = server.Address.Port;
        return _respServers[node] = server;
    }

    /// <summary>Starts the HTTP server of a node whose settings contain firecloud.http.listen.</summary>
    public async Task<WebServer> StartWebServerAsync(int node) =>
        _webServers[node] = await WebServer.StartAsync(System(node), Node(node));

    /// <summary>Returns the running RESP server of a node.</summary>
    public RespServer Resp(int node) => _respServers[node];

    /// <summary>Returns the port of a node's RESP server, even after the node has crashed.</summary>
    public int RespPort(int node = 0) => _respPorts[node];

    /// <summary>Opens a RESP connection to a node.</summary>
    public Task<RespTestClient> ConnectAsync(int node = 0, int protocol = 2) =>
        RespTestClient.ConnectAsync(RespPort(node), protocol);

    private async Task StopServersAsync(int node)
    {
        if (_webServers.TryRemove(node, out var web))
            await web.DisposeAsync();
        if (_respServers.TryRemove(node, out var resp))
            await resp.DisposeAsync();
    }
}
