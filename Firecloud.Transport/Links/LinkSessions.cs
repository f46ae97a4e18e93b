// A link has at most one session at a time. The lock of the owning link protects this class.
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Common.Timing;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sessions;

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
    private readonly PortCheck _portCheck;
    private long _acceptedAssociations;

    /// <summary>Initializes the session manager without a session.</summary>
    /// <param name="node">The local node.</param>
    /// <param name="link">The link that receives the datagrams of the sessions.</param>
    /// <param name="peer">The remote peer.</param>
    /// <param name="handles">The Akka association handles of the link.</param>
    /// <param name="budget">The memory budget that is charged for the sessions.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public LinkSessions(UdpNode node, PeerLink link, KnownPeer peer, AssociationHandles handles, LinkBudget budget, long nowUs)
    {
        _node = node;
        _link = link;
        _peer = peer;
        _handles = handles;
        _budget = budget;
        _portCheck = new PortCheck(link.OnPortUnreachable);
        PendingAssociations = new PendingAssociations(node, peer, handles);
        Handshake = new LinkHandshake(node, link, this, peer, nowUs);
    }

    /// <summary>Gets the current session, or null if there is none.</summary>
    public Session? Current { get; private set; }

    /// <summary>Gets the pending requests to open an association.</summary>
    public PendingAssociations PendingAssociations { get; }

    /// <summary>Gets the handshake that establishes the next session.</summary>
    public LinkHandshake Handshake { get; }

    /// <summary>Starts a session with the parameters negotiated in the handshake.</summary>
    public void Start(CandidateSession candidate, long nowUs)
    {
        Handshake.OnSessionEstablished(candidate, nowUs);
        _peer.OnSessionEstablished(candidate);
        _peer.TryConfirmAddress(isReachable: true, nowUs);
        _budget.Open(_peer.IsClient);
        _acceptedAssociations = 0;
        var settings = _node.Settings.ForPeer(
            _peer.Remote.Address,
            _peer.IsPersistent,
            _node.CanDiscoverPathMtu,
            _budget.Account
        );
        var opensEven = candidate.LocalHello.Nonce < candidate.Hello.Nonce;
        Current = new Session(settings, candidate.Token, opensEven, candidate.Hello.WindowBytes, candidate.Seal, this, nowUs)
        {
            Ids = _node.Network.GetHeaderIds(_peer.Member),
        };
        _node.Links.Register(candidate.Token, _link);
        _history.OnSessionEstablished();
        _peer.PublishIdentity();
        OnReachability(true, TimeSpan.Zero);
        PendingAssociations.OnSessionEstablished(Current, nowUs);
    }

    /// <summary>Ends the current session locally without notifying the peer. Does nothing if there is no session.</summary>
    /// <param name="reconnect">True to start a new handshake if the link is still in use.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void End(bool reconnect, long nowUs)
    {
        if (Current is not { } session)
            return;
        var isInUse = _peer.IsPersistent || session.Associations.Count > 0;
        var wasReachable = session.Reachable;
        _node.Links.Unregister(session.Token);
        _history.OnSessionEnded(session);
        Current = null;
        PendingAssociations.EndSession(session);
        (session.Seal as IDisposable)?.Dispose();
        _budget.Close();
        Handshake.OnSessionEnded(nowUs);
        _peer.OnSessionEnded();
        if (wasReachable && _peer.AkkaAddress is { } address)
        {
            var silentFor = TimeSpan.FromMicroseconds(Math.Max(0, nowUs - session.LastRoundTripUs));
            _node.Events.OnUnreachable(new PeerUnreachable(address, silentFor), _peer.Key, session.IsClosedByPeer);
        }
        if (reconnect && (isInUse || PendingAssociations.HasPending))
            Handshake.Start(nowUs);
    }

    /// <summary>Sends a BYE frame and ends the session, so that the peer does not have to wait for a timeout.</summary>
    public void CloseGracefully(bool reconnect, long nowUs)
    {
        if (Current is not { } session)
            return;
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + Session.MinPayload + session.Seal.Overhead];
        _node.Network.Send(datagram[..session.BuildBye(datagram)], _peer.Target, _peer.Key);
        End(reconnect, nowUs);
    }

    /// <summary>Ends the session if the client has exceeded its memory budget.</summary>
    /// <returns>True if the session was ended.</returns>
    public bool CloseIfOverBudget(long nowUs)
    {
        if (!_budget.IsExceeded || Current is null)
            return false;
        _node.Rejections.CountMessage($"the session with {_peer.Name} was closed, because {_budget.CloseReason}");
        CloseGracefully(reconnect: false, nowUs);
        return true;
    }

    /// <summary>
    /// Authenticates and decrypts a datagram. If the datagram belongs to a candidate session (one that the peer has requested but
    /// not yet confirmed), that session replaces the current one.
    /// </summary>
    /// <param name="token">The session token from the datagram header.</param>
    /// <param name="datagram">The datagram, which is decrypted in place.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="payload">The decrypted payload, or an empty span if the datagram is dropped.</param>
    /// <returns>
    /// The reason why the datagram is dropped, or None on success. If the session has just ended, the method returns None and an
    /// empty payload.
    /// </returns>
    public DatagramError Open(ulong token, Span<byte> datagram, long nowUs, out ReadOnlySpan<byte> payload)
    {
        payload = default;
        var candidate = Current?.Token == token ? null : Handshake.Candidates.FindByToken(token);
        if ((candidate?.Seal ?? (Current?.Token == token ? Current.Seal : null)) is not { } seal)
            return DatagramError.None;
        if (datagram.Length < DatagramHeader.Size + seal.Overhead)
            return DatagramError.Malformed;
        if (candidate?.Secret is { IsRevoked: true })
            return DatagramError.WrongKey;
        var error = seal.Open(datagram);
        if (error == DatagramError.Replayed)
            Current?.CountDuplicate();
        if (error != DatagramError.None)
            return error;
        if (candidate is not null)
        {
            End(reconnect: false, nowUs);
            Start(candidate, nowUs);
        }
        payload = datagram[DatagramHeader.Size..^seal.Overhead];
        return DatagramError.None;
    }

    /// <summary>Returns the statistics of the peer, without the routing information.</summary>
    public PeerStatistics Snapshot() => _history.Snapshot(_peer, Current, _budget.ReservedBytes, _handles.Channel.Dropped);

    /// <inheritdoc/>
    public IAssociationSink? OnAccepted(Association association)
    {
        if (_node.Listener is not { } listener || _peer.Address is not { } address)
            return null;
        // Akka starts actors for each association, and one datagram can open and close thousands. A client that keeps replacing
        // its associations is therefore limited to its rate of handshakes.
        var nowUs = MonotonicClock.NowUs;
        _acceptedAssociations++;
        if (_acceptedAssociations > _node.Settings.MaxClientAssociations && _budget.Group?.TryAcquireHandshake(nowUs) == false)
            return null;
        var handle = _handles.Create(association, address, nowUs);
        listener.Notify(new InboundAssociation(handle));
        return handle;
    }

    /// <inheritdoc/>
    public void OnReachability(bool reachable, TimeSpan silentFor)
    {
        if (_peer.AkkaAddress is not { } address)
            return;
        if (reachable)
            _node.Events.OnReachable(new PeerReachable(address), _peer.Key);
        else
            _node.Events.OnUnreachable(new PeerUnreachable(address, silentFor), _peer.Key);
    }

    /// <inheritdoc/>
    public void OnSuspicion(bool suspected)
    {
        if (_peer.AkkaAddress is { } address)
            _node.Events.OnSuspicion(new PeerSuspected(address, suspected), _peer.Key);
    }

    /// <inheritdoc/>
    public void OnStall()
    {
        if (_peer.AkkaAddress is { } address)
            _node.Events.OnStall(new PeerStalled(address));
    }

    /// <inheritdoc/>
    public void OnProbeTimeout()
    {
        // Check whether the peer's UDP port is closed, which indicates that its process has terminated. The result is only
        // meaningful over a working direct link, so skip the check if that link is known to be down.
        if (_node.Routes is null || _node.Network.IsDirectLinkUp(_peer.Member))
            _portCheck.Start(_peer.Target);
    }

    /// <inheritdoc/>
    public void OnBlackHole() =>
        _node.Log.Info(
            "F101 Path MTU black hole detected for {Peer}: large datagrams are lost while small datagrams arrive. Reducing the datagram size to {DatagramBytes} bytes.",
            _peer.Name,
            PathMtu.BaseSize
        );

    // Do not suspect a member of having failed while datagrams still arrive from it. Members send small periodic link probes,
    // which get through even on a congested link. Clients send no link probes.
    /// <inheritdoc/>
    public bool CanSuspect(long sinceUs) => !_node.Network.HasReceivedSince(_peer.Member, sinceUs);

    /// <inheritdoc/>
    public bool CanDeclareUnreachable(long silentUs) =>
        !_node.HasPendingDatagrams
        || silentUs > 2 * _node.Settings.Session.UnreachableAfterUs * _node.GetTimeoutMultiplier(_peer.Member);
}
