using Akka;
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Control;

/// <summary>Starts the control plane of a member when its cell has a cluster map, and stops it together with the node.</summary>
/// <param name="system">The actor system of the data node.</param>
internal sealed class MemberControlPlane(ActorSystem system)
{
    private readonly Lock _lock = new();
    private volatile NodeContext? _node;
    private ControlPlane? _running;

    /// <summary>Gets the control plane, or null if it has not been started.</summary>
    public ControlPlane? Running => Volatile.Read(ref _running);

    /// <summary>Handles the initial configuration and each later one. This method does not block.</summary>
    public void OnConfigurationInstalled(NodeContext node)
    {
        if (node.Configuration.Placement is not { Map.ClusterId: not 0 } || !node.Settings.Control.IsEnabled)
            return;
        lock (_lock)
        {
            _node = node;
            if (_running is not null)
                return;
            var plane = _running = new ControlPlane(system, node.Settings, new NodeQueries(system, system.Name), GetMap);
            node.GetControlPlaneStatus = () => plane.Status;
            _ = system.WhenTerminated.ContinueWith(_ => plane.StopAsync(notifiesPeers: false), TaskScheduler.Default);
            CoordinatedShutdown
                .Get(system)
                .AddTask(CoordinatedShutdown.PhaseClusterLeave, "firecloud-control", async () =>
                {
                    await plane.StopAsync().ConfigureAwait(false);
                    return Done.Instance;
                });
        }
    }

    private ClusterMap GetMap()
    {
        var node = _node!;
        var own = node.Configuration.Placement!.Map;
        return node.OtherCells?.Placement.Map is { } newest && own.IsOfSameCluster(newest) ? own.Merge(newest) : own;
    }
}
