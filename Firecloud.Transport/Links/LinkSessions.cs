// A link has at most one session at a time. The lock of the owning link protects this class.
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Links;

/// <summary>Starts and ends the sessions of a link, decrypts their datagrams and publishes their events.</summary>
internal sealed class LinkSessions : ISessionOwner
{
    private readonly UdpNode _node;
    private readonly PeerLink _link;
    private readonly KnownPeer _peer;
    private readonly AssociationHandles _handles;
    private readonly LinkBudget _budget;
    private readonly LinkHistory _history = new();
    private readonly PortCheck _port;

    /// <summary>Initializes the session manager without a session.</summary>
    /// <param name="node">The local node.</param>
    /// <param name="link">The link that receives the datagrams of the sessions.</param>
    /// <param name="peer">The remote peer.</param>
    /// <param name="handles">The Akka association handles of the link.</param>
    /// <param name="budget">The memory budget that is charged for the sessions.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public LinkSessions(UdpNode node, PeerLink link, KnownPeer peer, AssociationHandles handles, LinkBudget budget, long nowUs)
    {
        (_node, _link, _peer, _handles, _budget) = (node, link, peer, handles, budget);
        _port = new PortCheck(link.OnRefused);
        Openings = new Openings(node, peer, handles);
        Handshake = new LinkHandshake(node, link, this, peer, nowUs);
    }

    /// <summary>Gets the current session, or null if there is none.</summary>
    public Session? Current { get; private set; }

    /// <summary>Gets the pending requests to open an association.</summary>
    public Openings Openings { get; }

    /// <summary>Gets the handshake that establishes the next session.</summary>
    public LinkHandshake Handshake { get; }

    /// <summary>Starts a session with the parameters negotiated in the handshake.</summary>
    public void Begin(Candidate candidate, long nowUs)
    {
        Handshake.OnSession(candidate, nowUs);
        _peer.OnSession(candidate);
        _budget.Open(_peer.IsClient);
        var settings = _node.Settings.ForPeer(_peer.Remote.Address, _peer.IsKept, _node.MayProbeSizes, _budget.Account);
        var opensEven = candidate.Own.Number < candidate.Hello.Number;
        Current = new Session(settings, candidate.Token, opensEven, candidate.Hello.WindowBytes, candidate.Seal, this, nowUs)
        {
            Ids = _node.Network.IdsTo(_peer.Member),
        };
        _node.Links.Register(candidate.Token, _link);
        _history.OnSession();
        _peer.Introduce();
        OnReachability(true, TimeSpan.Zero);
        Openings.OnSession(Current, nowUs);
    }

    /// <summary>Ends the current session locally without notifying the peer. Does nothing if there is no session.</summary>
    /// <param name="reconnect">True to start a new handshake if the link is still in use.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void End(bool reconnect, long nowUs)
    {
        if (Current is not { } session)
            return;
        var (isInUse, wasReachable) = (_peer.IsKept || session.Associations.Count > 0, session.Reachable);
        _node.Links.Unregister(session.Token);
        _history.OnSessionEnded(session);
        Current = null;
        Openings.End(session);
        (session.Seal as IDisposable)?.Dispose();
        _budget.Close();
        Handshake.OnSessionEnded(nowUs);
        _peer.Leave();
        if (wasReachable)
            OnReachability(false, TimeSpan.FromMicroseconds(Math.Max(0, nowUs - session.LastRoundTripUs)));
        if (reconnect && (isInUse || Openings.Any))
            Handshake.Start(nowUs);
    }

    /// <summary>Sends a BYE frame and ends the session, so that the peer does not have to wait for a timeout.</summary>
    public void EndWithBye(bool reconnect, long nowUs)
    {
        if (Current is not { } session)
            return;
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + Session.MinPayload + session.Seal.Overhead];
        _node.Network.Send(datagram[..session.BuildBye(datagram)], _peer.Target, _peer.Key);
        End(reconnect, nowUs);
    }

    /// <summary>Ends the session if the client has exceeded its memory budget.</summary>
    /// <returns>True if the session was ended.</returns>
    public bool CutOffIfGreedy(long nowUs)
    {
        if (!_budget.IsExceeded || Current is null)
            return false;
        _node.Refusals.CountMessage(
            $"the session with {_peer.Name} was closed, because client-buffers is exhausted "
                + $"and the client uses {_budget.HeldBytes} bytes, which exceeds its fair share"
        );
        EndWithBye(reconnect: false, nowUs);
        return true;
    }

    /// <summary>
    /// Authenticates and decrypts a datagram. If the datagram belongs to a candidate session, that candidate replaces the current
    /// session.
    /// </summary>
    /// <param name="token">The session token from the datagram header.</param>
    /// <param name="datagram">The datagram, which is decrypted in place.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="payload">The decrypted payload, or an empty span if the datagram is dropped.</param>
    /// <returns>
    /// The reason why the datagram is dropped. The result is None on success and also if the session has just ended.
    /// </returns>
    public DatagramError Open(ulong token, Span<byte> datagram, long nowUs, out ReadOnlySpan<byte> payload)
    {
        payload = default;
        var candidate = Current?.Token == token ? null : Handshake.Candidates.ByToken(token);
        if ((candidate?.Seal ?? (Current?.Token == token ? Current.Seal : null)) is not { } seal)
            return DatagramError.None;
        if (datagram.Length < DatagramHeader.Size + seal.Overhead)
            return DatagramError.Malformed;
        var error = seal.Open(datagram);
        if (error == DatagramError.Replayed)
            Current?.CountDuplicate();
        if (error != DatagramError.None)
            return error;
        if (candidate is not null)
        {
            End(reconnect: false, nowUs);
            Begin(candidate, nowUs);
        }
        payload = datagram[DatagramHeader.Size..^seal.Overhead];
        return DatagramError.None;
    }

    /// <summary>Returns the statistics of the peer, excluding its route.</summary>
    public PeerStatistics Snapshot() => _history.Snapshot(_peer, Current, _budget.HeldBytes, _handles.Dropped);

    /// <inheritdoc/>
    public IAssociationSink? OnAccepted(Association association)
    {
        if (_node.Listener is not { } listener || _peer.Address is not { } address)
            return null;
        var handle = _handles.New(association, address, MonotonicClock.NowUs);
        listener.Notify(new InboundAssociation(handle));
        return handle;
    }

    /// <inheritdoc/>
    public void OnReachability(bool reachable, TimeSpan silentFor)
    {
        if (_peer.AkkaAddress is not { } address)
            return;
        if (reachable)
            _node.News.OnReachable(new PeerReachable(address));
        else
            _node.News.OnUnreachable(new PeerUnreachable(address, silentFor));
    }

    /// <inheritdoc/>
    public void OnSuspicion(bool suspected)
    {
        if (_peer.AkkaAddress is { } address)
            _node.News.OnSuspicion(new PeerSuspected(address, suspected));
    }

    /// <inheritdoc/>
    public void OnNoAnswer()
    {
        // Check the peer's port only if this node does not use routing or the direct link is up. If the direct link is down, a
        // port-unreachable error says nothing about the peer's process.
        if (_node.Routes is null || _node.Network.Hears(_peer.Member))
            _port.Ask(_peer.Target);
    }

    /// <inheritdoc/>
    public void OnBlackHole() =>
        _node.Log.Info(
            "F101 Path MTU black hole detected for {Peer}: large datagrams are lost while small datagrams arrive. Reducing the datagram size to {DatagramBytes} bytes.",
            _peer.Name,
            PathMtu.Base
        );

    // Members also exchange link probes, which are small enough to pass a congested link. Clients exchange no link probes.
    /// <inheritdoc/>
    public bool MaySuspect(long sinceUs) => !_node.Network.HasHeardSince(_peer.Member, sinceUs);

    /// <inheritdoc/>
    public bool MayDeclareUnreachable(long silentUs) =>
        !_node.HasDatagramsWaiting || silentUs > 2 * _node.Settings.UnreachableAfterUs;
}
