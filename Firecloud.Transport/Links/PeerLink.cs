// A link holds all state for one peer, which is identified by an IP address and port, and owns the lock that protects this
// state.
//
// LinkSessions manages the current session, LinkHandshake establishes the next session, and KnownPeer holds the peer's identity.
// PendingAssociations tracks the associations being opened, AssociationHandles connects open associations to Akka, and SendPump
// schedules sending.
//
// Lock order: acquire the link lock before the lock of an association handle. The node's tables are concurrent and need no lock.
using System.Net;
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Processes the datagrams received from one peer and sends the datagrams addressed to that peer.</summary>
internal sealed class PeerLink
{
    /// <summary>
    /// The interval, in microseconds, between checks for idle sessions and for associations that have no Akka listener.
    /// </summary>
    private const long HousekeepingIntervalUs = 500_000;

    private const string LinkRemovedReason =
        "the connection to the peer was just closed because it was idle or the advanced.max-peers limit was reached. "
        + "Retry the operation.";

    private readonly UdpNode _node;
    private readonly Lock _gate = new();
    private readonly SendPump _pump;
    private readonly KnownPeer _peer;
    private readonly AssociationHandles _handles;
    private readonly LinkSessions _sessions;
    private RelayReplyPath _relayReplyPath = new();
    private long _housekeepingAtUs;
    private Task<bool>? _resolvesElsewhere;
    private bool _isRemoved;
    private long _deadlineUs = long.MaxValue;

    /// <summary>Initializes a link without a session.</summary>
    /// <param name="node">The local node.</param>
    /// <param name="key">The peer's IP address and port.</param>
    /// <param name="remote">The peer's IP endpoint.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public PeerLink(UdpNode node, PeerKey key, IPEndPoint remote, long nowUs)
    {
        _node = node;
        _housekeepingAtUs = nowUs + HousekeepingIntervalUs;
        Budget = new LinkBudget(node.Clients);
        _pump = new SendPump(SendBatch, Fail, node.Workers);
        _peer = new KnownPeer(node, key, remote);
        _handles = new AssociationHandles(node, _peer, Budget, _pump);
        _sessions = new LinkSessions(node, this, _peer, _handles, Budget, nowUs);
    }

    public PeerKey Key => _peer.Key;

    /// <summary>Gets the memory budget that is charged if the peer is a client.</summary>
    public LinkBudget Budget { get; }

    /// <summary>
    /// Gets the secret of the current session, or null if there is no session, no secret is used, or the peer is a client. This
    /// property is thread-safe.
    /// </summary>
    public SecretKey? AgreedSecret => _peer.AgreedSecret;

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called next, in microseconds. This property is thread-safe.
    /// </summary>
    public long DeadlineUs => Volatile.Read(ref _deadlineUs);

    /// <summary>
    /// Gets the time at which the session was last used, in microseconds, or long.MinValue if there is no session.
    /// </summary>
    public long LastUsedUs
    {
        get
        {
            lock (_gate)
                return _sessions.Current?.LastUsedUs ?? long.MinValue;
        }
    }

    /// <summary>Gets the host:port name, boot ID and reachability of the peer, or null if there is no session.</summary>
    public (string Name, ulong BootId, bool IsReachable)? SessionPeer
    {
        get
        {
            lock (_gate)
            {
                return _sessions.Current is { } session && _peer.Address is { } address
                    ? ($"{address.Host}:{address.Port}", _peer.PeerHello.BootId, session.Reachable)
                    : null;
            }
        }
    }

    /// <summary>Gets whether shutdown can proceed, because all associations are closed or the peer is unreachable.</summary>
    public bool IsFlushed
    {
        get
        {
            lock (_gate)
                return _sessions.Current is not { Reachable: true } session || session.Associations.Count == 0;
        }
    }

    /// <summary>Opens an association, and first performs a handshake if there is no session.</summary>
    /// <returns>
    /// A task that completes with the association handle. The task faults if the association is not open in time.
    /// </returns>
    public Task<AssociationHandle> Associate(Address remote, long nowUs)
    {
        Task<AssociationHandle> handle;
        lock (_gate)
        {
            handle = _sessions.PendingAssociations.Add(remote, _sessions.Current, nowUs);
            if (_isRemoved)
                _sessions.PendingAssociations.FailAll(LinkRemovedReason);
            else if (_sessions.Current is null)
                _sessions.Handshake.Start(nowUs);
            RearmTimer();
        }
        _pump.Request(inline: false);
        return handle;
    }

    /// <summary>Processes a Data datagram whose session token belongs to this link.</summary>
    /// <param name="header">The parsed header of the datagram.</param>
    /// <param name="datagram">The encrypted datagram, which is decrypted in place.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="waitUs">The time for which the datagram has waited in the socket, in microseconds.</param>
    /// <param name="from">The address of the original sender (not of a relay).</param>
    /// <param name="via">The ID of the member that relayed the datagram, or -1 if the datagram arrived directly.</param>
    /// <param name="hasDataToSend">
    /// True if the caller must call <see cref="SendPending"/> at the end of the receive loop iteration.
    /// </param>
    /// <returns>The reason why the datagram was dropped, or None.</returns>
    public DatagramError OnData(
        in DatagramHeader header,
        Span<byte> datagram,
        long nowUs,
        long waitUs,
        PeerKey from,
        int via,
        out bool hasDataToSend
    )
    {
        hasDataToSend = false;
        lock (_gate)
        {
            var error = _sessions.Open(header.Token, datagram, nowUs, out var payload);
            if (payload.IsEmpty || _sessions.Current is not { } session)
                return error;
            var duplicatesBefore = session.Counters.Duplicates;
            var isValid = session.Receive(header.Number, payload, nowUs, waitUs);
            if (session.Counters.Duplicates == duplicatesBefore)
                RecordArrivalPath(nowUs, from, via);
            if (_node.Peers.IsIdle || session.KeepaliveGroupSize > 0)
                session.OnReceivedWhileIdle(nowUs);
            if (_sessions.CloseIfOverBudget(nowUs))
                return DatagramError.None;
            if (!isValid)
            {
                _node.Log.Warning(
                    "F102 Peer {Peer} violated the transport's protocol limits. Closing the session and reconnecting.",
                    _peer.Name
                );
            }
            if (!isValid || session.IsClosedByPeer)
                _sessions.End(reconnect: true, nowUs);
            hasDataToSend = _sessions.Current is { } currentSession && currentSession.WantsToSend(nowUs);
            RearmTimer();
        }
        return DatagramError.None;
    }

    /// <summary>Sends the pending data and acknowledgements.</summary>
    public void SendPending() => _pump.Request(inline: true);

    /// <summary>Processes a Hello whose source address has been validated by its cookie.</summary>
    /// <param name="hello">The peer's handshake fields.</param>
    /// <param name="secret">The secret that authenticated the Hello.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="via">The ID of the member that relayed the Hello, or -1 if the Hello arrived directly.</param>
    public void OnHello(in Hello hello, SecretKey? secret, long nowUs, int via)
    {
        lock (_gate)
        {
            // A removed link ignores the Hello. The peer's retransmission will create a new link.
            if (_isRemoved || !_sessions.Handshake.OnHello(hello, secret, nowUs, via))
                return;
            RearmTimer();
        }
        _pump.Request(inline: true);
    }

    /// <summary>Processes a HelloAck, which either confirms the current session or establishes a new session.</summary>
    public void OnHelloAck(in Hello hello, SecretKey? secret, long nowUs)
    {
        lock (_gate)
        {
            if (secret is { IsRevoked: true } || !_sessions.Handshake.OnHelloAck(hello, secret, nowUs))
                return;
            RearmTimer();
        }
        _pump.Request(inline: true);
    }

    /// <summary>
    /// Processes a Retry (the peer's address validation challenge) by resending the Hello with the peer's cookie.
    /// </summary>
    public void OnRetry(in Hello hello, SecretKey? secret)
    {
        lock (_gate)
            _sessions.Handshake.OnRetry(hello, secret);
    }

    /// <inheritdoc cref="LinkHandshake.OnVersionMismatch"/>
    public void OnVersionMismatch(in Hello hello, string error, long nowUs)
    {
        lock (_gate)
            _sessions.Handshake.OnVersionMismatch(hello, error, nowUs);
    }

    /// <summary>
    /// Processes a Reset, which reports that the peer does not know the current session. The session is verified before it is
    /// ended, because a Reset can be spoofed.
    /// </summary>
    /// <param name="header">The header of the Reset datagram.</param>
    /// <param name="secret">The secret that authenticated the Reset.</param>
    /// <param name="from">The source address of the Reset.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>True if the Reset refers to an unacknowledged packet of the current session.</returns>
    public bool OnReset(in DatagramHeader header, SecretKey? secret, PeerKey from, long nowUs)
    {
        lock (_gate)
        {
            if (_sessions.Current is not { } session || session.Token != header.Token || from != Key)
                return false;
            if (!session.IsUnacknowledged(header.Number) || !_peer.HasSameOwner(secret))
                return false;
            _sessions.Handshake.OnReset(session, nowUs);
            RearmTimer();
            return true;
        }
    }

    /// <summary>
    /// Retransmits the pending Hello before its timer expires. Call this method when a Data packet with an unknown session token
    /// arrives.
    /// </summary>
    /// <returns>True if a handshake is in progress, in which case the caller must not send a Reset.</returns>
    public bool RetransmitHelloEarly(long nowUs)
    {
        lock (_gate)
            return _sessions.Handshake.RetransmitEarly(nowUs);
    }

    /// <summary>Records that the peer has confirmed receipt of a link probe from this node.</summary>
    public void OnLinkProbeConfirmed(long nowUs)
    {
        lock (_gate)
        {
            _sessions.Current?.OnLinkProbeConfirmed(nowUs);
            RearmTimer(); // The timer thread would otherwise wake for the keep-alive that has just been postponed.
        }
    }

    /// <summary>Records that the peer's host reported the UDP port as unreachable.</summary>
    public void OnPortUnreachable()
    {
        lock (_gate)
            _sessions.Current?.OnPortUnreachable();
    }

    /// <summary>Notifies the session that the route to the peer has changed.</summary>
    public void OnPathChanged()
    {
        lock (_gate)
            _sessions.Current?.OnPathChanged();
    }

    /// <summary>Runs the expired timers of the session, the handshake and the pending associations.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="pauseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    public void OnTimer(long nowUs, long pauseUs)
    {
        lock (_gate)
        {
            _sessions.Current?.AllowForLateness(pauseUs, _node.GetTimeoutMultiplier(_peer.Member), nowUs);
            _sessions.Current?.OnTimer(nowUs);
            _sessions.PendingAssociations.OnTimer(nowUs);
            var isUnused =
                _sessions.Handshake.OnTimer(nowUs) && _sessions.Current is null && !_sessions.PendingAssociations.HasPending;
            if (isUnused && _peer.Address is null)
                Remove(nowUs);
            if (nowUs >= _housekeepingAtUs)
                RunHousekeeping(nowUs);
            RearmTimer();
        }
        _pump.Request(inline: true);
    }

    /// <summary>Starts a graceful shutdown by closing all associations. Their queued data is still sent.</summary>
    /// <param name="lastMessage">A message to send on each open association before it closes, or null to send none.</param>
    public void BeginShutdown(byte[]? lastMessage)
    {
        lock (_gate)
        {
            if (_sessions.Current is not { } session)
                return;
            foreach (var association in session.Associations.ToArray())
            {
                if (lastMessage is not null && association.State == AssociationState.Open)
                    association.Sender.TryWrite(lastMessage, isPooled: false);
                session.Close(association, MonotonicClock.NowUs);
            }
        }
        _pump.Request(inline: false);
    }

    /// <summary>Completes the shutdown by sending a BYE frame, so that the peer does not have to wait for a timeout.</summary>
    public void EndShutdown()
    {
        lock (_gate)
            _sessions.CloseGracefully(reconnect: false, MonotonicClock.NowUs);
    }

    /// <summary>
    /// Closes the session on both endpoints and establishes a new session. All associations with the peer are closed.
    /// </summary>
    public void Reconnect()
    {
        lock (_gate)
        {
            if (_sessions.Current is null)
                return;
            _sessions.CloseGracefully(reconnect: true, MonotonicClock.NowUs);
            RearmTimer();
        }
        _pump.Request(inline: false);
    }

    /// <summary>Closes the session and removes this link, for example to free capacity for another peer.</summary>
    public void Evict(long nowUs)
    {
        lock (_gate)
        {
            _sessions.CloseGracefully(reconnect: false, nowUs);
            Remove(nowUs);
        }
    }

    /// <summary>Evicts a client whose secret is revoked or whose address now belongs to a member.</summary>
    public void EvictUnauthorizedClient(long nowUs)
    {
        lock (_gate)
        {
            _sessions.Handshake.Candidates.DiscardClientsAtMemberAddress(_peer.Remote);
            if (_peer.IsClient && (_peer.IsReserved || _peer.Secret!.IsRevoked))
                Evict(nowUs);
        }
    }

    /// <summary>
    /// Reports a connected member as reachable again. Reachability is tracked per address, so evicting a client that used the
    /// member's address also marks the member as unreachable.
    /// </summary>
    public void RestoreMemberReachability()
    {
        lock (_gate)
        {
            if (_sessions.Current is { Reachable: true } && _peer.IsReserved && !_node.Peers.IsReachable(_peer.AkkaAddress!))
                _sessions.OnReachability(true, TimeSpan.Zero);
        }
    }

    /// <summary>Handles an unexpected exception by restarting the session of this link. Other links are not affected.</summary>
    public void Fail(Exception cause)
    {
        _node.Events.OnInternalError(cause, _peer.Name);
        lock (_gate)
            _sessions.End(reconnect: true, MonotonicClock.NowUs);
    }

    /// <summary>Returns a snapshot of the peer's statistics.</summary>
    public PeerStatistics Snapshot()
    {
        lock (_gate)
            return _sessions.Snapshot();
    }

    // Removes this link from the node. The link must not start new work afterwards, because its timers no longer run and it no
    // longer counts against any memory budget or peer limit.
    private void Remove(long nowUs)
    {
        _isRemoved = true;
        _sessions.Handshake.Abandon(nowUs);
        _sessions.PendingAssociations.FailAll(LinkRemovedReason);
        _node.Links.Remove(this);
    }

    private void RecordArrivalPath(long nowUs, PeerKey from, int via)
    {
        var member = _peer.Member;
        if (member < 0)
            return;
        if (via >= 0)
            _relayReplyPath.OnRelayed(via, _node.Network.MayRouteBeStale(member, nowUs), nowUs);
        else if (from == Key)
            _node.Network.OnReceivedFrom(member);
    }

    /// <summary>
    /// Sends up to the given number of datagrams. Returns true if nothing is left to send, and false if the limit was reached.
    /// </summary>
    private bool SendBatch(int limit)
    {
        var batch = _node.Network.Sender.BeginBatch();
        try
        {
            return SendBatch(DatagramSender.ThreadBuffer, limit);
        }
        finally
        {
            // Flush now, even if the caller is still batching. Otherwise, another thread could send newer datagrams before the
            // batched ones.
            _node.Network.Sender.EndBatch(batch);
        }
    }

    private bool SendBatch(byte[] buffer, int limit)
    {
        for (var sent = 0; sent < limit; sent++)
        {
            int length;
            PathSelection paths;
            int replyVia;
            lock (_gate)
            {
                var nowUs = MonotonicClock.NowUs;
                _sessions.CloseIfOverBudget(nowUs);
                _handles.Channel.CloseScheduled(nowUs);
                var session = _sessions.Current;
                length = session?.Build(buffer, nowUs) ?? 0;
                paths = session?.Paths ?? PathSelection.Primary;
                replyVia = _relayReplyPath.GetRelay(length, nowUs);
                if (length == 0)
                    RearmTimer();
            }
            if (length == 0)
                return true;
            _node.Network.Send(buffer.AsSpan(0, length), _peer.Target, Key, paths, replyVia);
        }
        lock (_gate)
            RearmTimer();
        return false;
    }

    private void RearmTimer()
    {
        var nextUs = Math.Min(_housekeepingAtUs, _sessions.Current?.NextDeadlineUs() ?? long.MaxValue);
        nextUs = Math.Min(nextUs, Math.Min(_sessions.Handshake.DeadlineUs, _sessions.PendingAssociations.DeadlineUs));
        Volatile.Write(ref _deadlineUs, nextUs);
        _node.Alarm.Set(nextUs);
    }

    private void FollowMemberAddress(long nowUs)
    {
        if (_peer.TryConfirmAddress(_sessions.Current is { Reachable: true }, nowUs))
            return;
        // Akka would keep sending over this session. The link remains if another peer is connecting from this address.
        _sessions.End(reconnect: false, nowUs);
        if (!_sessions.PendingAssociations.HasPending && _sessions.Handshake.Candidates.IsEmpty)
            Remove(nowUs);
    }

    // Akka resolves a name only for a new association, so it would not find a peer that has crashed and returned elsewhere.
    private void FollowHostName(long nowUs)
    {
        if (_sessions.Current is not { Reachable: false })
            _resolvesElsewhere = null;
        else if (_resolvesElsewhere is { IsCompletedSuccessfully: true } lookup && lookup.GetAwaiter().GetResult())
            _sessions.End(reconnect: false, nowUs);
        else if (_resolvesElsewhere is null or { IsCompleted: true })
            _resolvesElsewhere = _peer.ResolvesElsewhereAsync();
    }

    private void RunHousekeeping(long nowUs)
    {
        // Align the deadline to a multiple of the interval, so that one wake-up of the timer thread serves all links.
        _housekeepingAtUs = (nowUs / HousekeepingIntervalUs + 1) * HousekeepingIntervalUs;
        _sessions.Handshake.Candidates.DiscardExpired(nowUs);
        _handles.CloseUnclaimed(nowUs);
        FollowMemberAddress(nowUs);
        if (_sessions.Current is { } current)
            current.Ids = _node.Network.GetHeaderIds(_peer.Member);
        // A member sends fewer keep-alives to peers outside its cell (replica group), including clients, because those sessions
        // are numerous and mostly idle. An idle client does the same.
        _sessions.Current?.SetOnDemand(!_peer.IsPersistent && (_node.Routes is not null || _node.Peers.IsIdle), nowUs);
        if (_peer.IsPersistent)
            return;
        var group = _node.Peers.OtherCellMembers;
        var isInGroup = _peer.Address is { Host: { } host, Port: { } port } && group.Contains((host, port));
        _sessions.Current?.KeepaliveGroupSize = isInGroup ? group.Count : 0;
        FollowHostName(nowUs);
        var reapUs = _node.Settings.IdleReapUs;
        if (_sessions.Current is { } session)
        {
            var unusedUs = session.Associations.Count == 0 ? nowUs - session.LastUsedUs : 0;
            if (Math.Max(unusedUs, session.Reachable ? 0 : nowUs - session.LastRoundTripUs) < reapUs)
                return;
            _sessions.CloseGracefully(reconnect: false, nowUs);
            _node.Log.Info(
                "F103 Closed the session with {Peer} after {IdleSeconds} s of inactivity.",
                _peer.Name,
                reapUs / 1_000_000
            );
        }
        else if (!_sessions.Handshake.IsInProgress && nowUs - _sessions.Handshake.IdleSinceUs >= reapUs)
            Remove(nowUs);
    }
}
