// A candidate session is a session that a peer has requested but not yet confirmed. The lock of the owning link protects the
// candidates.
//
// Any Hello may be a replay, even with a valid cookie, so a Hello never replaces the current session. Instead, this node creates
// a candidate and responds with a fresh nonce. The peer confirms the candidate by sending a packet that is authenticated with
// keys derived from both nonces. An attacker who only replays datagrams cannot create such a packet. Without a secret, the
// procedure is the same but gives weaker guarantees.
using System.Net;
using Akka.Actor;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;

namespace Firecloud.Transport.Links;

/// <summary>A candidate session, which is derived from a handshake but is not established yet.</summary>
/// <param name="Hello">The peer's handshake fields.</param>
/// <param name="LocalHello">The local handshake fields.</param>
/// <param name="Token">The session token.</param>
/// <param name="Seal">Encrypts and authenticates the packets of the session.</param>
/// <param name="Secret">The secret that authenticated the handshake, or null if no secret is configured.</param>
/// <param name="CreatedAtUs">The creation time in microseconds.</param>
internal sealed record CandidateSession(
    Hello Hello,
    Hello LocalHello,
    ulong Token,
    ISeal Seal,
    SecretKey? Secret,
    long CreatedAtUs
);

/// <summary>Holds the sessions of unfinished handshakes (candidates) until the peer confirms one of them.</summary>
/// <param name="node">The local node, which routes datagrams to the link by session token.</param>
/// <param name="link">The link that owns the candidates.</param>
internal sealed class CandidateSessions(UdpNode node, PeerLink link)
{
    /// <summary>
    /// The maximum number of half-open sessions per peer. The limit is greater than one so that a delayed Hello from an earlier
    /// handshake does not evict the handshake in progress.
    /// </summary>
    private const int MaxCandidates = 4;

    private readonly List<CandidateSession> _candidates = [];

    public bool IsEmpty => _candidates.Count == 0;

    public CandidateSession? FindByToken(ulong token)
    {
        foreach (var candidate in _candidates)
        {
            if (candidate.Token == token)
                return candidate;
        }
        return null;
    }

    /// <summary>
    /// Returns the candidate that was created for the peer's Hello with the given nonce, or null if there is none.
    /// </summary>
    public CandidateSession? FindByNonce(ulong nonce)
    {
        foreach (var candidate in _candidates)
        {
            if (candidate.Hello.Nonce == nonce)
                return candidate;
        }
        return null;
    }

    /// <summary>Creates a candidate session, which is not established yet, from the handshake fields of both sides.</summary>
    /// <param name="hello">The peer's handshake fields.</param>
    /// <param name="localHello">The local handshake fields.</param>
    /// <param name="pair">The local ephemeral key pair, or null if no secret is configured.</param>
    /// <param name="secret">The secret that authenticated the handshake, or null if no secret is configured.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The candidate, or null if the peer's key is invalid.</returns>
    public CandidateSession? Create(in Hello hello, in Hello localHello, KeyPair? pair, SecretKey? secret, long nowUs)
    {
        var token = Hello.DeriveToken(node.BootId, localHello.Nonce, hello.BootId, hello.Nonce);
        if (secret is null)
            return new CandidateSession(hello, localHello, token, ChecksumSeal.Instance, secret, nowUs);
        if (pair?.DeriveSharedSecret(hello.Key) is not { } shared)
            return null;
        var seal = new SessionSeal(secret, new KeyAgreement(shared, localHello.Digest, hello.Digest));
        return new CandidateSession(hello, localHello, token, seal, secret, nowUs);
    }

    /// <summary>Adds a candidate, and evicts the oldest candidate if the limit is reached.</summary>
    public void Add(CandidateSession candidate)
    {
        if (_candidates.Count == MaxCandidates)
            Discard(_candidates[0]);
        _candidates.Add(candidate);
        node.Links.Register(candidate.Token, link);
    }

    /// <summary>
    /// Removes the candidate that has become the established session from the list, without disposing it. All other candidates
    /// are discarded.
    /// </summary>
    public void Promote(CandidateSession candidate)
    {
        _candidates.Remove(candidate);
        DiscardAll();
    }

    /// <summary>Discards all sessions that were derived from a handshake but are not established yet.</summary>
    public void DiscardAll()
    {
        while (_candidates.Count > 0)
            Discard(_candidates[^1]);
    }

    /// <summary>Discards the candidates that the peer has not confirmed within twice the connect timeout.</summary>
    public void DiscardExpired(long nowUs)
    {
        for (var i = _candidates.Count - 1; i >= 0; i--)
        {
            if (nowUs - _candidates[i].CreatedAtUs > 2 * UdpSettings.ConnectTimeoutUs)
                Discard(_candidates[i]);
        }
    }

    /// <summary>Discards the unconfirmed sessions of clients whose address is now reserved for a cluster member.</summary>
    /// <param name="remote">The peer's IP endpoint.</param>
    public void DiscardClientsAtMemberAddress(IPEndPoint remote)
    {
        foreach (var candidate in _candidates.FindAll(c => c.Secret is { IsClientSecret: true }))
        {
            if (!ActorPath.TryParseAddress(candidate.Hello.Address, out var address) || node.Settings.IsReserved(address, remote))
                Discard(candidate);
        }
    }

    private void Discard(CandidateSession candidate)
    {
        _candidates.Remove(candidate);
        node.Links.Unregister(candidate.Token);
        (candidate.Seal as IDisposable)?.Dispose();
    }
}
