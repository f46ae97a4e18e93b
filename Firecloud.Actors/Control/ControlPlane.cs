// Keeps a node in the Akka cluster of the control plane (see "Control plane" in docs/internals/cells.md). Every failure ends in a
// restart of the control system, and none reaches the data node.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Control;

/// <summary>
/// Runs the control plane's actor system on a member or spare node. Restarts the actor system if Akka.Cluster downs it or if no
/// node runs the cluster singleton. This type is thread-safe.
/// </summary>
internal sealed class ControlPlane
{
    // The following durations are in multiples of firecloud.advanced.control.interval.
    private const int BootstrapDelay = 10;
    private const int FirstCleanupDelay = 10;
    private const int JoinTimeout = 20;
    private const int RetryDelay = 5;
    private const int SingletonTimeout = 30; // Twice the time that Akka.Cluster needs to fail over the singleton.
    private const int SplitConfirmations = 3;

    private const int OtherContacts = 4;

    // Starting an actor system is expensive, so restarts back off exponentially while the control port is blocked or in use.
    private const int MaxBackoff = 16;

    private readonly ActorSystem _owner;
    private readonly NodeSettings _settings;
    private readonly NodeQueries _queries;
    private readonly Func<ClusterMap> _getMap;
    private readonly long? _freeBytes;
    private readonly Action<ActorSystem>? _onSystemCreated;
    private readonly ILoggingAdapter _log;
    private readonly TaskCompletionSource<bool> _stop = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Task _running;
    private volatile ControlPlaneStatus? _status;
    private volatile string? _decision;
    private volatile Task _singleton = Task.CompletedTask;
    private int _backoff = 1;

    /// <summary>Starts the control plane in the background.</summary>
    /// <param name="owner">The actor system of the member or spare, which provides the configuration and the log.</param>
    /// <param name="settings">The settings of the node.</param>
    /// <param name="queries">The helper that sends requests to data nodes.</param>
    /// <param name="getMap">A thread-safe function that returns the node's latest cluster map.</param>
    /// <param name="freeBytes">The free disk space that a spare advertises, or null.</param>
    /// <param name="onSystemCreated">
    /// A callback that receives each new control plane actor system before it joins the Akka cluster.
    /// </param>
    public ControlPlane(
        ActorSystem owner,
        NodeSettings settings,
        NodeQueries queries,
        Func<ClusterMap> getMap,
        long? freeBytes = null,
        Action<ActorSystem>? onSystemCreated = null
    )
    {
        _owner = owner;
        _settings = settings;
        _queries = queries;
        _getMap = getMap;
        _freeBytes = freeBytes;
        _onSystemCreated = onSystemCreated;
        _log = Logging.GetLogger(owner, "control");
        _running = Task.Run(RunAsync);
    }

    /// <summary>Gets the latest status, or null while the control system is not running. The getter never blocks.</summary>
    public ControlPlaneStatus? Status => _status is { } status ? status with { Decision = _decision } : null;

    private TimeSpan Interval => _settings.Control.Interval;

    /// <summary>Stops the control plane. The task never fails.</summary>
    /// <param name="notifiesPeers">False to stop like a crashed process.</param>
    public Task StopAsync(bool notifiesPeers = true)
    {
        _stop.TrySetResult(notifiesPeers);
        return _running;
    }

    private async Task RunAsync()
    {
        using var stopping = new CancellationTokenSource();
        var canceled = _stop.Task.ContinueWith(_ => stopping.Cancel(), TaskScheduler.Default);
        for (string? lastError = null; !_stop.Task.IsCompleted; )
        {
            try
            {
                await RunSystemAsync(stopping.Token).ConfigureAwait(false);
                lastError = null;
            }
            catch (Exception e)
            {
                var error = StartFailure.GetCause(e).Message;
                if (!_stop.Task.IsCompleted && error != lastError)
                    _log.Warning(
                        "F262 The control plane (firecloud.control.port = {Port}) has failed and will restart. "
                            + "Requests are not affected. Cause: {Error}",
                        _settings.Control.Port,
                        error
                    );
                lastError = error;
                await Task.Delay(RetryDelay * TakeBackoff() * Interval, stopping.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        await canceled.ConfigureAwait(false);
    }

    private int TakeBackoff()
    {
        var backoff = _backoff;
        _backoff = Math.Min(2 * backoff, MaxBackoff);
        return backoff;
    }

    private async Task RunSystemAsync(CancellationToken cancellationToken)
    {
        // Starting an actor system blocks, so it must not occupy a thread of the pool that serves requests.
        var system = await Task
            .Factory.StartNew(
                () => new ControlSystem(_owner, _settings, _freeBytes),
                cancellationToken,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            )
            .ConfigureAwait(false);
        try
        {
            _onSystemCreated?.Invoke(system.System);
            Publish(system);
            // Each actor system makes only one join attempt. If it then tried another Akka cluster, the first cluster might keep
            // it as a member that never responds.
            system.Join(await FindContactAsync(system, cancellationToken).ConfigureAwait(false));
            if (_settings.Join is null)
                system.OfferSingleton(Props.Create(() => new SingletonActor(RunSingletonAsync)));
            var reason = await WatchAsync(system, cancellationToken).ConfigureAwait(false);
            _log.Info("F261 This node rejoins the control plane, because {Reason}. Requests are not affected.", reason);
        }
        finally
        {
            _status = null;
            await system
                .StopAsync(notifiesPeers: !_stop.Task.IsCompleted || await _stop.Task.ConfigureAwait(false))
                .ConfigureAwait(false);
        }
    }

    private Task RunSingletonAsync(CancellationToken cancellationToken) =>
        _singleton = Task.WhenAll(RunBalancerAsync(cancellationToken), ScheduleCleanupAsync(cancellationToken));

    // Asks the cells to delete their idle transaction commit slots, one cell at a time so that the cleanups do not compete. No
    // response is awaited, so a failed cell does not delay the others.
    private async Task ScheduleCleanupAsync(CancellationToken cancellationToken)
    {
        await Task.Delay(FirstCleanupDelay * Interval, cancellationToken).ConfigureAwait(false);
        for (var turn = 0; ; turn++)
        {
            Cell[] cells = [.. _getMap().LiveCells];
            foreach (var member in cells[turn % cells.Length].Members)
                _queries.RequestCleanup(member);
            await Task.Delay(SlotCleaner.Interval / cells.Length, cancellationToken).ConfigureAwait(false);
        }
    }

    private Task RunBalancerAsync(CancellationToken cancellationToken) =>
        new BalancerRunner(_settings.Control, _queries, _log, decision => _decision = decision).RunAsync(
            _getMap,
            () => _status?.Nodes ?? [],
            cancellationToken
        );

    // Returns the address of a seed node whose Akka cluster runs the cluster singleton. Returns the local address if this node
    // must bootstrap a new Akka cluster.
    private async Task<string> FindContactAsync(ControlSystem system, CancellationToken cancellationToken)
    {
        for (var round = 0; ; round++)
        {
            var map = _getMap();
            var others = map.LiveCells.Skip(1).SelectMany(cell => cell.Members).Shuffle().Take(OtherContacts);
            var statuses = await _queries
                .GetStatusesAsync(map, map.Cells[0].Members.Concat(others), cancellationToken)
                .ConfigureAwait(false);
            var joined = statuses
                .Select(status => status.ScaleOut!.ControlPlane)
                .Where(other => other is { Joined: true })
                .ToList();
            if (joined.Find(other => other!.BalancerNode is not null) is { } contact)
                return contact.Address;
            // If an Akka cluster exists but has no singleton, keep waiting instead of joining it or bootstrapping another one.
            // That cluster will soon start a singleton or shut down, and joining it could prevent the shutdown.
            if (joined.Count > 0)
                round = -1;
            // Only a member of cell 0 that reaches a quorum may bootstrap the Akka cluster, so an isolated node never does.
            // Members with a higher index wait longer before they do so.
            var rank = Array.FindIndex(statuses, status =>
                status is { Serving: true, ScaleOut.Cell: 0 } && status.Address == $"{_settings.Address}"
            );
            if (rank >= 0 && round >= rank * BootstrapDelay)
                return system.Address;
            await Task.Delay(Interval, cancellationToken).ConfigureAwait(false);
        }
    }

    // Publishes the status until the system must restart, and returns the reason.
    private async Task<string> WatchAsync(ControlSystem system, CancellationToken cancellationToken)
    {
        for (var remaining = JoinTimeout * TakeBackoff(); !system.IsJoined; remaining--)
        {
            if (remaining == 0)
                return "the other nodes did not accept it in time. Check that they can reach each other's firecloud.control.port";
            await Task.Delay(Interval, cancellationToken).ConfigureAwait(false);
        }
        _backoff = 1;
        _log.Info("F260 This node has joined the control plane at {Address}.", system.Address);
        var singletonSeenMs = TimeProvider.System.MonotonicMs();
        for (var splitRounds = 0; system.IsJoined; await Task.Delay(Interval, cancellationToken).ConfigureAwait(false))
        {
            var status = Publish(system);
            var nowMs = TimeProvider.System.MonotonicMs();
            // Restart the actor system if the singleton is missing for too long. Akka.Cluster does not recover from every
            // failure; for example, it never replaces a singleton that has stopped.
            if (status.BalancerNode is not null)
                singletonSeenMs = nowMs;
            else if (nowMs - singletonSeenMs > SingletonTimeout * Interval.TotalMilliseconds)
                return "no reachable node runs the balancer";
            splitRounds = await IsSplitAsync(system, status, cancellationToken).ConfigureAwait(false) ? splitRounds + 1 : 0;
            if (splitRounds == SplitConfirmations)
                return "a member of cell 0 belongs to a separately bootstrapped control plane";
        }
        return "it lost contact with the majority of the members";
    }

    // Returns true if the control plane has split into separate Akka clusters and this node is in the losing one. The cluster
    // with the lowest-numbered member of cell 0 wins, so the check is skipped while member 0 is reachable in this cluster.
    private async Task<bool> IsSplitAsync(ControlSystem system, ControlPlaneStatus own, CancellationToken cancellationToken)
    {
        var map = _getMap();
        var preferred = map.Cells[0]
            .Members.TakeWhile(member => !own.Nodes.Any(node => node.Reachable && node.Address == $"{member}"));
        var statuses = await _queries.GetStatusesAsync(map, preferred, cancellationToken).ConfigureAwait(false);
        return statuses.Any(status =>
            status.ScaleOut!.ControlPlane is { Joined: true } other
            && !system.Contains(other.Address)
            && !other.Nodes.Any(node => node.Reachable && node.Address == $"{_settings.Address}")
        );
    }

    // Publishes the status, taking each node's Spare flag from the cluster map. A node that was just assigned to a cell still
    // advertises itself as a spare until it learns of the assignment.
    private ControlPlaneStatus Publish(ControlSystem system)
    {
        var status = system.GetStatus();
        var members = _getMap()
            .LiveCells.SelectMany(cell => cell.Members)
            .Select(member => $"{member}")
            .ToHashSet(StringComparer.Ordinal);
        var isSingletonMissing = status.BalancerNode == $"{_settings.Address}" && _singleton.IsCompleted;
        var published = status with
        {
            BalancerNode = isSingletonMissing ? null : status.BalancerNode,
            Nodes = [.. status.Nodes.Select(node => node with { Spare = node.Spare && !members.Contains(node.Address) })],
        };
        _status = published;
        return published;
    }
}
