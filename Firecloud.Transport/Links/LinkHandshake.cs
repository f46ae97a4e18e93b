// Establishes the session of a link, whichever endpoint initiates the handshake. Hello.cs describes the messages. The lock of the
// owning link protects this class.
//
// A Hello with a new nonce suggests that the peer has lost the session, but the Hello may be a replay. The current session
// therefore ends only when a packet of the new session is authenticated (see CandidateSessions). The nonces of recently ended
// sessions are remembered so that late duplicates can be ignored cheaply.
//
// A Reset is only a hint. All nodes authenticate Resets with the same key, so an attacker who can spoof addresses can obtain a
// valid Reset for any session from any node (the stateless reset oracle of RFC 9000, section 21.11). After a Reset, this node
// sends a Hello with a fresh nonce and the session token. The session ends only if the authenticated response states that the
// peer does not have the session.
//
// This check adds no round trip, because a handshake follows a Reset anyway. Unlike the stateless reset tokens of RFC 9000,
// section 10.3, the check needs no key that survives a restart.
using Akka.Actor;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Settings;

namespace Firecloud.Transport.Links;

/// <summary>Performs the handshake with a peer, and verifies whether the peer still has the current session.</summary>
/// <param name="node">The local node.</param>
/// <param name="link">The link that receives the datagrams of candidate sessions.</param>
/// <param name="sessions">The session manager of the link, which starts the negotiated session.</param>
/// <param name="peer">The remote peer.</param>
/// <param name="nowUs">The current time in microseconds.</param>
internal sealed class LinkHandshake(UdpNode node, PeerLink link, LinkSessions sessions, KnownPeer peer, long nowUs)
{
    private const int MaxRetiredNonces = 16;

    private readonly Queue<ulong> _retiredNonces = new();
    private HandshakeAttempt? _attempt; // The outgoing handshake that is waiting for a response, or null.
    private long _lastEarlyRetransmitUs;
    private long _nextVerifyAllowedUs;

    /// <summary>Gets the sessions that the peer has requested but not yet confirmed.</summary>
    public CandidateSessions Candidates { get; } = new(node, link);

    /// <summary>
    /// Gets the time at which the link became idle, in microseconds. A link is idle while it has no session and no outgoing
    /// handshake.
    /// </summary>
    public long IdleSinceUs { get; private set; } = nowUs;

    /// <summary>Gets whether an outgoing handshake is in progress.</summary>
    public bool IsInProgress => _attempt is not null;

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called, in microseconds, or long.MaxValue if no timer is needed.
    /// </summary>
    public long DeadlineUs => _attempt?.NextSendAtUs ?? long.MaxValue;

    /// <summary>Starts an outgoing handshake, or extends the deadline of the handshake in progress.</summary>
    public void Start(long nowUs)
    {
        if (_attempt is { } attempt)
            attempt.DeadlineUs = nowUs + UdpSettings.ConnectTimeoutUs;
        else
            StartAttempt(tokenToVerify: 0, nowUs);
    }

    /// <summary>Processes a Hello whose source address has been validated by its cookie.</summary>
    /// <param name="hello">The peer's handshake fields.</param>
    /// <param name="secret">The secret that authenticated the Hello. The response uses the same secret.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="via">The ID of the member that relayed the Hello, or -1 if the Hello arrived directly.</param>
    /// <returns>True if a HelloAck was sent.</returns>
    public bool OnHello(in Hello hello, SecretKey? secret, long nowUs, int via)
    {
        if (_retiredNonces.Contains(hello.Nonce) || !IsAuthorized(hello, secret))
            return false;
        if (CreateResponse(hello, secret, nowUs) is not { } response)
            return false;
        var ack = response with { Echo = hello.Nonce };
        node.Handshakes.Send(DatagramKind.HelloAck, ack, secret, peer.Target, peer.Key, replyVia: via);
        return true;
    }

    /// <summary>Processes a HelloAck, which either confirms the current session or establishes a new session.</summary>
    /// <param name="hello">The peer's handshake fields.</param>
    /// <param name="secret">The secret that authenticated the HelloAck.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>True if the HelloAck is a valid response to the outgoing handshake.</returns>
    public bool OnHelloAck(in Hello hello, SecretKey? secret, long nowUs)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.LocalHello.Nonce || _retiredNonces.Contains(hello.Nonce))
            return false;
        if (!peer.HasSameOwner(secret) || !IsExpectedPeer(hello, nowUs) || !IsAuthorized(hello, secret))
            return false;
        if (sessions.Current?.Token == hello.Session)
        {
            EndAttempt(nowUs);
            _nextVerifyAllowedUs = nowUs + node.Settings.Session.MaxProbeUs;
        }
        else if (Candidates.Create(hello, attempt.LocalHello, attempt.KeyPair, secret, nowUs) is { } next)
        {
            // The peer does not know this link's current session, so replace it with the session from this handshake.
            _attempt = null;
            sessions.End(reconnect: false, nowUs);
            attempt.Dispose();
            sessions.Start(next, nowUs);
            sessions.Current!.ConfirmHandshake();
        }
        return true;
    }

    /// <summary>
    /// Processes a Retry (the peer's address validation challenge) by resending the Hello with the peer's cookie.
    /// </summary>
    public void OnRetry(in Hello hello, SecretKey? secret)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.LocalHello.Nonce)
            return;
        if (attempt.Cookie == hello.Cookie || !peer.HasSameOwner(secret))
            return;
        attempt.Cookie = hello.Cookie;
        attempt.Secret = secret;
        peer.OnSourceObserved(HandshakeDatagrams.GetObservedSource(hello));
        attempt.LocalHello = peer.WithClaimedAddress(attempt.LocalHello);
        Send(attempt);
    }

    /// <summary>
    /// Fails the pending association requests because the peer has no protocol version in common with this node.
    /// </summary>
    public void OnVersionMismatch(in Hello hello, string error, long nowUs)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.LocalHello.Nonce)
            return;
        sessions.PendingAssociations.FailAll(error);
        if (!peer.IsPersistent)
            EndAttempt(nowUs);
    }

    /// <summary>
    /// Processes a Reset datagram, which claims that the peer does not know the session. Because a Reset can be spoofed, this
    /// method starts a handshake to verify the session instead of ending it.
    /// </summary>
    public void OnReset(Session session, long nowUs)
    {
        if (!IsInProgress && nowUs >= _nextVerifyAllowedUs)
            StartAttempt(session.Token, nowUs);
    }

    /// <summary>
    /// Retransmits the pending Hello before its timer expires. Call this method when a Data packet has an unknown session token,
    /// which suggests that the HelloAck was lost. The retransmissions are rate-limited because such a packet is unauthenticated.
    /// </summary>
    /// <returns>True if an outgoing handshake is in progress.</returns>
    public bool RetransmitEarly(long nowUs)
    {
        if (_attempt is not { } attempt)
            return false;
        if (nowUs < _lastEarlyRetransmitUs + SessionSettings.MinProbeUs)
            return true;
        _lastEarlyRetransmitUs = nowUs;
        Send(attempt);
        return true;
    }

    /// <summary>Retransmits the Hello if it is due, or abandons the handshake after its deadline.</summary>
    /// <returns>True if this call abandoned the handshake.</returns>
    public bool OnTimer(long nowUs)
    {
        if (_attempt is not { } attempt || nowUs < attempt.NextSendAtUs)
            return false;
        if (nowUs < attempt.DeadlineUs || (peer.IsPersistent && sessions.Current is null))
        {
            attempt.NextSendAtUs =
                nowUs + (nowUs < attempt.DeadlineUs ? SessionSettings.InitialProbeUs : node.Settings.Session.MaxProbeUs);
            TryNextSecret(attempt);
            Send(attempt, PathSelection.All); // Try every path, because the previous Hello received no response.
            return false;
        }
        EndAttempt(nowUs);
        return true;
    }

    /// <summary>Abandons the outgoing handshake and discards all candidate sessions.</summary>
    public void Abandon(long nowUs)
    {
        Candidates.DiscardAll();
        EndAttempt(nowUs);
    }

    /// <summary>Completes the handshake by promoting a tentative (candidate) session to the established session.</summary>
    public void OnSessionEstablished(CandidateSession candidate, long nowUs)
    {
        Candidates.Promote(candidate);
        EndAttempt(nowUs);
    }

    /// <summary>
    /// Remembers the peer's nonce so that late handshake datagrams of the ended session are ignored. Also cancels any handshake
    /// that was verifying that session.
    /// </summary>
    public void OnSessionEnded(long nowUs)
    {
        IdleSinceUs = nowUs;
        _retiredNonces.Enqueue(peer.PeerHello.Nonce);
        if (_retiredNonces.Count > MaxRetiredNonces)
            _retiredNonces.Dequeue();
        if (_attempt is { TokenToVerify: not 0 })
            EndAttempt(nowUs);
    }

    private void StartAttempt(ulong tokenToVerify, long nowUs)
    {
        var secret = peer.HandshakeSecrets is { } secrets
            ? secrets.Contains(peer.Secret)
                ? peer.Secret
                : secrets[0]
            : null;
        if (peer.Secret is null || !peer.HasSameOwner(secret))
            peer.Secret = secret;
        _attempt = new HandshakeAttempt(node.Handshakes, tokenToVerify, secret, nowUs + UdpSettings.ConnectTimeoutUs)
        {
            NextSendAtUs = nowUs + SessionSettings.InitialProbeUs,
        };
        _attempt.LocalHello = peer.WithClaimedAddress(_attempt.LocalHello);
        Send(_attempt);
    }

    private void Send(HandshakeAttempt attempt, PathSelection paths = PathSelection.Primary)
    {
        var hello = attempt.LocalHello with { Cookie = attempt.Cookie, Session = attempt.TokenToVerify };
        node.Handshakes.Send(DatagramKind.Hello, hello, attempt.Secret, peer.Target, peer.Key, paths);
    }

    private void EndAttempt(long nowUs)
    {
        _attempt?.Dispose();
        _attempt = null;
        IdleSinceUs = nowUs;
    }

    // During a secret rotation the peer may have only one of the local secrets, so each retransmission tries the next secret.
    private void TryNextSecret(HandshakeAttempt attempt)
    {
        if (peer.HandshakeSecrets is not { Count: > 1 } secrets)
            return;
        var index = 0;
        while (index < secrets.Count && secrets[index] != attempt.Secret)
            index++;
        attempt.Secret = secrets[(index + 1) % secrets.Count];
    }

    private Hello? CreateResponse(in Hello hello, SecretKey? secret, long nowUs)
    {
        if (hello.Session != 0 && peer.HasSameOwner(secret))
        {
            if (sessions.Current?.Token == hello.Session)
                return peer.LocalHello with { Session = hello.Session };
            if (Candidates.FindByToken(hello.Session) is { } candidateToVerify)
                return candidateToVerify.LocalHello with { Session = hello.Session };
        }
        if (sessions.Current is not null && peer.PeerHello.Nonce == hello.Nonce)
            return peer.LocalHello;
        if (Candidates.FindByNonce(hello.Nonce) is { } existing)
            return existing.LocalHello;
        if (CreateCandidate(hello, secret, nowUs) is not { } candidate)
            return null;
        Candidates.Add(candidate);
        return candidate.LocalHello;
    }

    private CandidateSession? CreateCandidate(in Hello hello, SecretKey? secret, long nowUs)
    {
        // If both endpoints start a handshake concurrently, reuse the local nonce and key pair so that both handshakes derive the
        // same session.
        if (_attempt is { } attempt)
            return Candidates.Create(hello, attempt.LocalHello, attempt.KeyPair, secret, nowUs);
        using var pair = secret is null ? null : new KeyPair();
        var localHello = peer.WithClaimedAddress(node.Handshakes.CreateHello(RandomId.Next(), pair));
        return Candidates.Create(hello, localHello, pair, secret, nowUs);
    }

    // Returns true if the peer may establish a session with this secret. A client must not impersonate a member, and no peer may
    // impersonate another peer.
    private bool IsAuthorized(in Hello hello, SecretKey? secret)
    {
        var address = ActorPath.TryParseAddress(hello.Address, out var parsed) ? parsed : null;
        var isClaimValid =
            node.AddressValidator.IsValid(address, peer.Remote, MonotonicClock.NowUs)
            || peer.Remote.Equals(node.Discovery.FindEndPoint($"{address?.Host}:{address?.Port}"));
        if (isClaimValid && secret is not { IsClientSecret: true })
            return true;
        var canReplaceSession = peer.HasSameOwner(secret) || sessions.Current is not { Reachable: true };
        if (isClaimValid && canReplaceSession && !node.Settings.IsReserved(address, peer.Remote))
            return true;
        node.Rejections.CountMessage(
            $"{peer.Remote} is not authorized to use the address {address} (authenticated as: {secret?.Owner.Name ?? "none"})"
        );
        return false;
    }

    // Returns true if a HelloAck comes from the intended peer. An attacker could have forwarded the Hello to a different node.
    private bool IsExpectedPeer(in Hello hello, long nowUs)
    {
        if (sessions.Current is not null)
            return hello.Address == peer.PeerHello.Address;
        var address = ActorPath.TryParseAddress(hello.Address, out var parsed) ? parsed : null;
        if (sessions.PendingAssociations.HasPending)
        {
            if (sessions.PendingAssociations.IsPendingFor(address))
                return true;
            sessions.PendingAssociations.FailAll(
                $"the peer advertises the address {address?.ToString() ?? "(invalid)"}, which differs from the requested address. "
                    + "Connect to the advertised address instead."
            );
            // The association requests that were just failed held the only record of the expected peer address. A later response
            // could not be validated without that address, so end the handshake now.
            if (!peer.IsPersistent)
                EndAttempt(nowUs);
            return false;
        }
        var member = peer.Member;
        var members = node.Settings.Members;
        return member < 0 || member >= members.Count || $"{address?.Host}:{address?.Port}" == members[member];
    }
}
