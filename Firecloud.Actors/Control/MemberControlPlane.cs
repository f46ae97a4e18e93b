using Akka;
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Control;

/// <summary>Starts the control plane of a member and stops it together with the node.</summary>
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
        _node = node;
        // The control plane needs a second port, so start it only once the cluster has had a spare or a second cell. A nonzero ID
        // in the cluster map indicates this.
        if (node.Configuration.Placement is { Map.ClusterId: not 0 })
            Start();
    }

    /// <summary>Starts the control plane in the background, unless it is disabled or has been started.</summary>
    /// <param name="onSystemCreated">A callback with which a test injects faults into each control system.</param>
    public void Start(Action<ActorSystem>? onSystemCreated = null)
    {
        lock (_lock)
        {
            var node = _node!;
            if (_running is not null || !node.Settings.Control.IsEnabled || system.WhenTerminated.IsCompleted)
                return;
            var queries = new NodeQueries(system, system.Name);
            var plane = new ControlPlane(system, node.Settings, queries, GetMap, onSystemCreated: onSystemCreated);
            _running = plane;
            node.Shared.GetControlPlaneStatus = () => plane.Status;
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
