// This class is thread-safe.
using Akka.Actor;
using Akka.Event;
using Firecloud.Common.Timing;
using Firecloud.Transport.Management;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Publishes peer state changes to the log and to the Akka event stream until the transport stops.</summary>
/// <param name="system">The actor system whose event stream receives the events.</param>
/// <param name="log">The log that receives the state changes.</param>
/// <param name="settings">The transport settings, which list the cluster members.</param>
internal sealed class PeerEventPublisher(ActorSystem system, ILoggingAdapter log, UdpSettings settings)
{
    public const string NoResponseRemedy =
        "Check that the peer is running, that its UDP port is reachable, and that it uses the same secret. "
        + "If the nodes have host names, check that DNS has the current addresses of both.";

    /// <summary>The failure detection timeout multiplier at which a CPU starvation warning is logged.</summary>
    private const int StarvedMultiplier = 8;

    private const long RelayWarningMarginUs = 1_000_000;
    private const int MaxReportedPeers = 1000;

    // The peers that were logged as unreachable. A peer that returns stays in the set, because OnUnreachable always logs.
    private readonly HashSet<(string? Host, int? Port)> _reportedPeers = [];

    // The IP address of each reachable peer. After a peer has moved, the failure of its previous session is not published.
    private readonly Dictionary<Address, PeerKey> _sources = [];
    private readonly RelayWarnings _relayWarnings = new(settings.Routes.HoldDownUs + RelayWarningMarginUs);
    private bool _isStarvationLogged;
    private long _internalErrors;
    private long _suspicions;
    private volatile bool _isStopped;

    /// <summary>Gets whether publishing has stopped because the transport is shutting down.</summary>
    public bool IsStopped => _isStopped;

    /// <summary>Gets the number of unexpected exceptions caught in the transport.</summary>
    public long InternalErrors => Interlocked.Read(ref _internalErrors);

    /// <summary>Gets the number of times that a peer was suspected of having failed.</summary>
    public long Suspicions => Interlocked.Read(ref _suspicions);

    public void Stop() => _isStopped = true;

    public void OnReachable(PeerReachable change, PeerKey source)
    {
        lock (_sources)
        {
            if (_isStopped)
                return;
            if (_sources.TryGetValue(change.Peer, out var previous) && previous != source)
                PublishUnreachable(new PeerUnreachable(change.Peer, TimeSpan.Zero), isClosedByPeer: false);
            _sources[change.Peer] = source;
            PeerDirectory.For(system).SetReachable(change.Peer, true);
            log.Info("F104 Peer {Peer} is reachable over UDP.", change.Peer);
            system.EventStream.Publish(change);
        }
    }

    public void OnUnreachable(PeerUnreachable change, PeerKey source, bool isClosedByPeer = false)
    {
        lock (_sources)
        {
            if (_isStopped || !IsCurrent(change.Peer, source))
                return;
            _sources.Remove(change.Peer);
            PublishUnreachable(change, isClosedByPeer);
        }
    }

    /// <summary>Logs that a peer does not respond to a connection attempt, unless the peer was already reported.</summary>
    public void OnConnectTimeout(Address peer)
    {
        if (_isStopped || !TryMarkReported(peer))
            return;
        GetOutageLogger(peer)("F106 Peer {Peer} is unreachable over UDP. {Remedy}", peer, NoResponseRemedy);
    }

    public void OnSuspicion(PeerSuspected change, PeerKey source)
    {
        if (_isStopped || !IsCurrent(change.Peer, source))
            return;
        if (change.Suspected)
            Interlocked.Increment(ref _suspicions);
        system.EventStream.Publish(change);
    }

    public void OnStall(PeerStalled stall) => system.EventStream.Publish(stall);

    public void OnRouteChanged(RouteChanged change)
    {
        log.Info("F105 {RouteChange}", change.ToString());
        _relayWarnings.OnRouteChanged(change, MonotonicClock.NowUs);
        system.EventStream.Publish(change);
    }

    public void WarnIfStillRelayed(long nowUs)
    {
        while (!_isStopped && _relayWarnings.TakeDue(nowUs) is { } route)
            log.Warning("F105 {RouteChange}", route.ToString());
    }

    /// <summary>
    /// Logs a warning if this process is starved of CPU time, once per episode. Only the timer thread calls this method.
    /// </summary>
    /// <param name="multiplier">The current value of <see cref="LocalHealth.PauseMultiplier"/>.</param>
    public void OnLocalHealth(int multiplier)
    {
        if (multiplier == 1)
            _isStarvationLogged = false;
        if (multiplier < StarvedMultiplier || _isStarvationLogged || _isStopped)
            return;
        _isStarvationLogged = true;
        log.Warning(
            "F127 This process is repeatedly paused, so failure detection is {Multiplier} times slower. Check the CPU limit and the load of the machine.",
            multiplier
        );
    }

    public void OnInternalError(Exception cause, string context)
    {
        Interlocked.Increment(ref _internalErrors);
        log.Error(
            cause,
            "F108 Internal error in the UDP transport ({Context}). The affected session is restarted. Please report this bug.",
            context
        );
    }

    private void PublishUnreachable(PeerUnreachable change, bool isClosedByPeer)
    {
        PeerDirectory.For(system).SetReachable(change.Peer, false);
        TryMarkReported(change.Peer);
        if (isClosedByPeer && IsOutageRoutine(change.Peer))
            log.Info("F128 Peer {Peer} has disconnected.", change.Peer);
        else
        {
            GetOutageLogger(change.Peer)(
                "F106 Peer {Peer} is unreachable over UDP: it has disconnected or stopped responding. "
                    + "The last round trip was {SilentMs:0} ms ago.",
                change.Peer,
                change.SilentFor.TotalMilliseconds
            );
        }
        system.EventStream.Publish(change);
    }

    private Action<string, object, object> GetOutageLogger(Address peer) => IsOutageRoutine(peer) ? log.Info : log.Warning;

    private bool IsCurrent(Address peer, PeerKey source)
    {
        lock (_sources)
            return _sources.GetValueOrDefault(peer, source) == source;
    }

    private bool TryMarkReported(Address peer)
    {
        lock (_reportedPeers)
        {
            if (_reportedPeers.Count >= MaxReportedPeers)
                _reportedPeers.Clear();
            return _reportedPeers.Add((peer.Host, peer.Port));
        }
    }

    // Client disconnects are routine, because every CLI command connects as a short-lived client.
    private bool IsOutageRoutine(Address peer) =>
        PeerDirectory.For(system).AreOutagesRoutine
        || (settings.Members.Count > 0 && !settings.Members.Contains($"{peer.Host}:{peer.Port}"));
}
