// PeerNews.cs - what becomes known of peers, for people (the log) and for actors (the system's event stream). Any thread.
using Akka.Actor;
using Akka.Event;

namespace Firecloud.Transport;

/// <summary>Tells what changed, until the transport stops.</summary>
/// <param name="system">Whose event stream.</param>
/// <param name="log">For people.</param>
/// <param name="settings">Who the members are.</param>
internal sealed class PeerNews(ActorSystem system, ILoggingAdapter log, UdpSettings settings)
{
    private long _internalErrors;
    private long _suspicions;
    private volatile bool _isOver;

    /// <summary>Nothing is told any more.</summary>
    public bool IsOver => _isOver;

    /// <summary>Bugs that were caught.</summary>
    public long InternalErrors => Interlocked.Read(ref _internalErrors);

    /// <summary>How often a peer was suspected.</summary>
    public long Suspicions => Interlocked.Read(ref _suspicions);

    public void End() => _isOver = true;

    public void OnReachable(PeerReachable change)
    {
        if (_isOver)
            return;
        PeerDirectory.Of(system).SetReachable(change.Peer, true);
        log.Info("F104 UDP to {0} works", change.Peer);
        system.EventStream.Publish(change);
    }

    public void OnUnreachable(PeerUnreachable change)
    {
        if (_isOver)
            return;
        PeerDirectory.Of(system).SetReachable(change.Peer, false);
        const string Words = "F106 UDP to {0} is dead: no round trip for {1:0} ms";
        var (peer, silentMs) = (change.Peer, change.SilentFor.TotalMilliseconds);
        // Clients come and go: each command of the command line is one.
        if (settings.Members.Count > 0 && !settings.Members.Contains($"{peer.Host}:{peer.Port}"))
            log.Info(Words, peer, silentMs);
        else
            log.Warning(Words, peer, silentMs);
        system.EventStream.Publish(change);
    }

    public void OnSuspicion(PeerSuspected change)
    {
        if (_isOver)
            return;
        if (change.Suspected)
            Interlocked.Increment(ref _suspicions);
        system.EventStream.Publish(change);
    }

    public void OnRouteChanged(RouteChanged change)
    {
        if (change.Relays.Count > 0)
            log.Warning("F105 {0}", change.ToString());
        else
            log.Info("F105 {0}", change.ToString());
        system.EventStream.Publish(change);
    }

    public void OnInternalError(Exception cause, string where)
    {
        Interlocked.Increment(ref _internalErrors);
        log.Error(cause, "F108 A bug in the UDP transport, at {0}; the session with it starts anew. Please report it", where);
    }
}
