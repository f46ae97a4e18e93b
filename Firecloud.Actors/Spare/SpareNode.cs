// A spare alternates between two states (see "Spare nodes" in docs/internals/cells.md). While it waits, it takes part in the
// control plane and polls the cluster map. While a cell lists its address, it runs an ordinary data node.
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Control;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.Transport;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Spare;

/// <summary>Runs a spare node, which waits until the cluster assigns it to a cell and then serves as a member.</summary>
internal sealed class SpareNode : IAsyncDisposable
{
    private const string NodeSystemName = "firecloud";
    private const int RevocationPolls = 5;

    // The configuration for the spare's own actor system, which logs and polls the cluster map. That system uses a separate port,
    // so that the data port stays closed.
    private static readonly Config PollingConfig = ConfigurationFactory.ParseString(
        $$"""
        firecloud.security { client-secrets = [], derived-client-secret = off }
        akka {
          coordinated-shutdown { run-by-clr-shutdown-hook = off, run-by-actor-system-terminate = off }
          remote.log-remote-lifecycle-events = DEBUG
          remote.firecloud-udp { port = 0, members = [] }
          remote.firecloud-udp.advanced { receive-buffer = 208 KiB, send-buffer = 208 KiB, datagrams-per-call = 2 }
          discovery.dns.class = "{{typeof(DnsDiscovery).FullName}}, {{typeof(DnsDiscovery).Assembly.GetName().Name}}"
        }
        """
    );

    private readonly Config _config;
    private readonly NodeSettings _settings;
    private readonly Func<ActorSystem, FirecloudNode, Task<IAsyncDisposable?>> _startServers;
    private readonly Func<SettingsReloader, Task<IAsyncDisposable?>>? _startProbes;
    private readonly SpareDirectory _directory;
    private readonly ActorSystem _system;
    private readonly ILoggingAdapter _log;
    private readonly NodeQueries _queries;
    private readonly MapPoller _poller;
    private readonly CancellationTokenSource _stopping = new();
    private volatile FirecloudNode? _node;

    /// <summary>Starts a spare, or resumes its stored assignment.</summary>
    /// <param name="config">The result of <see cref="FirecloudNode.SystemConfig"/> for settings with a join address.</param>
    /// <param name="startServers">
    /// A function that starts the servers of a data node. The result is disposed when the node stops.
    /// </param>
    /// <param name="startProbes">
    /// A function that starts serving the health probes of a waiting spare. The result is disposed before the data node starts.
    /// </param>
    /// <exception cref="ConfigurationException">A setting is invalid.</exception>
    /// <exception cref="StoreRefusedException">The data directory cannot be used.</exception>
    public SpareNode(
        Config config,
        Func<ActorSystem, FirecloudNode, Task<IAsyncDisposable?>> startServers,
        Func<SettingsReloader, Task<IAsyncDisposable?>>? startProbes = null
    )
    {
        _startProbes = startProbes;
        _config = config;
        _settings = NodeSettings.From(config);
        _startServers = startServers;
        _directory = new SpareDirectory(_settings.Storage);
        var assignment = _directory.DiscardIfForeign(_directory.Load(), _settings.Address);
        _system = AkkaOverUdp.CreateSystem("firecloud-spare", PollingConfig.WithFallback(config));
        // Do not log closed sessions as warnings, because the cluster map poller closes them on purpose and logs its own
        // failures.
        PeerDirectory.For(_system).AreOutagesRoutine = true;
        _log = Logging.GetLogger(_system, "spare");
        _queries = new NodeQueries(_system, NodeSystemName);
        try
        {
            _poller = new MapPoller(_system, _settings.Join!, _queries, _log);
        }
        catch (ConfigurationException)
        {
            _ = _system.Terminate();
            throw;
        }
        Reloader = new SettingsReloader(config, _settings, _log, TimeProvider.System);
        _system.RegisterOnTermination(Reloader.Dispose);
        Completion = Task.Run(() => RunAsync(assignment, _stopping.Token));
    }

    /// <summary>Gets the reloader that keeps the credentials up to date for the next start of the data node.</summary>
    public SettingsReloader Reloader { get; }

    /// <summary>Gets the running data node, or null while the node is a spare.</summary>
    public FirecloudNode? Node => _node;

    /// <summary>
    /// Gets a task that completes when the node has stopped, which also happens after a fatal error in the data node. The task
    /// faults if the data node or its servers cannot start.
    /// </summary>
    public Task Completion { get; }

    /// <summary>Stops the node and keeps its assignment.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await Completion.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _system.Terminate().ConfigureAwait(false);
        _stopping.Dispose();
    }

    private async Task RunAsync(Assignment? assignment, CancellationToken cancellationToken)
    {
        for (; ; assignment = null)
        {
            assignment ??= await WaitForAssignmentAsync(cancellationToken).ConfigureAwait(false);
            _log.Info("F267 This node starts as member {Slot} of cell {Cell}.", assignment.Slot, assignment.Placement.Cell);
            if (!await ServeAsync(assignment, cancellationToken).ConfigureAwait(false))
                return;
            if (_settings.Storage.IsOnDisk)
                await WaitForSuccessorAsync(assignment, cancellationToken).ConfigureAwait(false);
            _log.Info(
                "F268 Cell {Cell} has been removed or has replaced this node, which deletes its data and becomes a spare again.",
                assignment.Placement.Cell
            );
            _directory.Clear();
        }
    }

    // Waits until this node's replacement has recovered. Until then, the local store may hold one of only two copies of a write.
    private async Task WaitForSuccessorAsync(Assignment assignment, CancellationToken cancellationToken)
    {
        _log.Info(
            "F269 This node has left cell {Cell}, and keeps its data until the cell no longer needs it.",
            assignment.Placement.Cell
        );
        var probes = _startProbes is null ? null : await _startProbes(Reloader).ConfigureAwait(false);
        try
        {
            for (; ; await Task.Delay(_settings.Control.Interval, cancellationToken).ConfigureAwait(false))
            {
                var map = _poller.Map!;
                var cell = map.FindCell(assignment.Placement.Cell)!;
                var members = cell.State == CellState.Removed ? [] : cell.Members;
                var statuses = await _queries.GetStatusesAsync(map, members, cancellationToken).ConfigureAwait(false);
                if (assignment.IsStoreObsolete(cell, statuses))
                    return;
                await _poller.PollAsync(mayChangeCluster: false, cancellationToken).ConfigureAwait(false);
            }
        }
        finally
        {
            if (probes is not null)
                await probes.DisposeAsync().ConfigureAwait(false);
        }
    }

    private async Task<Assignment> WaitForAssignmentAsync(CancellationToken cancellationToken)
    {
        _log.Info(
            "F265 This node is a spare with the address {Address}. It serves no clients until a cell needs it.",
            _settings.Address
        );
        ControlPlane? control = null;
        (ulong ClusterId, long? FreeBytes) advertised = default;
        var probes = _startProbes is null ? null : await _startProbes(Reloader).ConfigureAwait(false);
        try
        {
            for (; ; await Task.Delay(_settings.Control.Interval, cancellationToken).ConfigureAwait(false))
            {
                await _poller.PollAsync(mayChangeCluster: true, cancellationToken).ConfigureAwait(false);
                if (_poller.Map is not { } map)
                    continue;
                if (Assignment.Find(map, _settings.Address) is { } assignment)
                {
                    _directory.Save(assignment);
                    return assignment;
                }
                // Free space is advertised as an Akka.Cluster role. Roles cannot change after joining, so the spare rejoins when
                // its free space changes significantly.
                var freeBytes = _directory.GetFreeBytes();
                var hasChanged = freeBytes < 0.75 * advertised.FreeBytes || 0.75 * freeBytes > advertised.FreeBytes;
                if (map.ClusterId == advertised.ClusterId && !hasChanged)
                    continue;
                await (control?.StopAsync() ?? Task.CompletedTask).ConfigureAwait(false);
                advertised = (map.ClusterId, freeBytes);
                control = new ControlPlane(_system, _settings, _queries, () => _poller.Map!, freeBytes);
            }
        }
        finally
        {
            await (control?.StopAsync() ?? Task.CompletedTask).ConfigureAwait(false);
            if (probes is not null)
                await probes.DisposeAsync().ConfigureAwait(false);
        }
    }

    // Runs the data node. Returns true if the assignment was revoked, and false if the node has shut itself down.
    private async Task<bool> ServeAsync(Assignment assignment, CancellationToken cancellationToken)
    {
        _poller.Merge(assignment.Placement.Map);
        var revocation = new TaskCompletionSource<ClusterMap>(TaskCreationOptions.RunContinuationsAsynchronously);
        var config = Reloader.Reloaded is { } reloaded ? FirecloudNode.SystemConfig(reloaded) : _config;
        var system = AkkaOverUdp.CreateSystem(NodeSystemName, assignment.ToConfig(_settings).WithFallback(config));
        IAsyncDisposable? servers = null;
        try
        {
            var node = FirecloudNode.StartAssigned(system, TryRevoke);
            servers = await _startServers(system, node).ConfigureAwait(false);
            _node = node;
            while (!revocation.Task.IsCompleted && !system.WhenTerminated.IsCompleted)
            {
                // Poll for the cluster map only until the data node has its own copy. From then on, other cells notify the data
                // node if its cell is removed.
                if (_poller.Merge(node.Cells.Placement.Map))
                    _queries.Disconnect();
                else
                    await _poller.PollAsync(mayChangeCluster: false, cancellationToken).ConfigureAwait(false);
                if (!TryRevoke(_poller.Map!))
                    await Task.Delay(_settings.Control.Interval, cancellationToken).ConfigureAwait(false);
            }
            return revocation.Task.IsCompleted && _poller.Merge(await revocation.Task.ConfigureAwait(false));
        }
        catch (StoreRefusedException)
        {
            // The store may have refused to open because this node was removed from its cell just before a crash. Check the
            // cluster map for such a removal before reporting the error.
            for (var attempt = 0; attempt < RevocationPolls && !TryRevoke(_poller.Map!); attempt++)
                await _poller.PollAsync(mayChangeCluster: false, cancellationToken).ConfigureAwait(false);
            if (TryRevoke(_poller.Map!))
                return true;
            throw;
        }
        finally
        {
            _node = null;
            if (!system.WhenTerminated.IsCompleted)
                await CoordinatedShutdown.Get(system).Run(CoordinatedShutdown.ClrExitReason.Instance).ConfigureAwait(false);
            if (servers is not null)
                await servers.DisposeAsync().ConfigureAwait(false);
            await system.Terminate().ConfigureAwait(false);
        }

        bool TryRevoke(ClusterMap map)
        {
            if (assignment.IsRevokedBy(map))
                revocation.TrySetResult(map);
            return revocation.Task.IsCompleted;
        }
    }
}
