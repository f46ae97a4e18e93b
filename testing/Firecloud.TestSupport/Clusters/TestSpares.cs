using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Spare;
using Firecloud.Common.Settings;
using Firecloud.Server;
using Firecloud.Server.Web;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Runs spare nodes that join an in-process cluster through the control plane.</summary>
/// <param name="cluster">A cluster that was started with <see cref="Settings"/> and has a spare port for each node.</param>
internal sealed class TestSpares(InProcessCluster cluster) : IAsyncDisposable
{
    /// <summary>The settings that enable the control plane and make it react within seconds.</summary>
    public const string Settings = $$"""
        firecloud.control.replace-after = 1 s
        firecloud.advanced.control { enabled = on, interval = 100 ms, move-interval = 0 s }
        {{TestCells.FastMoves}}
        """;

    private readonly Dictionary<int, SpareNode> _spares = [];

    /// <summary>Gets the running spare node with the given node index.</summary>
    public SpareNode this[int node] => _spares[node];

    /// <summary>Starts a spare node that uses node 1 as its seed node.</summary>
    /// <param name="node">The spare's node index, which selects its port.</param>
    /// <param name="overrides">HOCON settings that override the defaults.</param>
    public void Start(int node, string overrides = "")
    {
        var config = CreateConfig(node, overrides);
        _spares.Add(
            node,
            new SpareNode(config, StartServersAsync, reloader => SpareProbeServer.StartAsync(NodeSettings.From(config), reloader))
        );

        static async Task<IAsyncDisposable?> StartServersAsync(ActorSystem system, FirecloudNode started) =>
            await FirecloudServers.StartAsync(system, started);
    }

    /// <summary>Returns the configuration with which <see cref="Start"/> starts a spare.</summary>
    public Config CreateConfig(int node, string overrides = "")
    {
        var storage = cluster.IsOnDisk ? $"data-dir = {Hocon.Quote(cluster.GetDataDirectory(node))}" : "kind = memory";
        var config = ConfigurationFactory.ParseString(
            $$"""
            {{Settings}}
            firecloud.join { address = "{{cluster.GetEndpoint(node)}}", seeds = ["{{cluster.GetEndpoint(1)}}"] }
            firecloud.storage { {{storage}}, block-cache = 4 MiB }
            firecloud.advanced.storage.write-buffer = 4 MiB
            akka.loglevel = ERROR
            akka.coordinated-shutdown.run-by-clr-shutdown-hook = off
            {{overrides}}
            """
        );
        return FirecloudNode.SystemConfig(config);
    }

    /// <summary>Stops a spare node without deleting its files.</summary>
    public async Task StopAsync(int node)
    {
        _spares.Remove(node, out var spare);
        await spare!.DisposeAsync();
    }

    public async ValueTask DisposeAsync() => await Task.WhenAll(_spares.Keys.ToArray().Select(StopAsync));
}
