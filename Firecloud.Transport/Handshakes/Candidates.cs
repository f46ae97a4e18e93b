// Candidate sessions, which a peer has requested but not yet confirmed. The lock of the owning link protects them.
//
// Any Hello may be a replay, even with a valid cookie. A Hello therefore only triggers a response with a fresh local nonce. The
// new session replaces the current session when the first packet arrives that is authenticated with keys derived from both
// nonces. An attacker who only replays datagrams cannot create such a packet. The same procedure is used without a secret, but
// gives weaker guarantees.
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Handshakes;

/// <summary>A candidate session, which is derived from a handshake but is not established yet.</summary>
/// <param name="Hello">The peer's handshake fields.</param>
/// <param name="Own">The local handshake fields.</param>
/// <param name="Token">The session token.</param>
/// <param name="Seal">Encrypts and authenticates the packets of the session.</param>
/// <param name="Secret">The secret of the key agreement, or null for none.</param>
/// <param name="SinceUs">The creation time in microseconds.</param>
internal sealed record Candidate(Hello Hello, Hello Own, ulong Token, ISeal Seal, SecretKey? Secret, long SinceUs);

/// <summary>Holds a small number of candidate sessions until the peer confirms one of them.</summary>
/// <param name="node">The local node, which dispatches the datagrams of the candidates to the link.</param>
/// <param name="link">The link that owns the candidates.</param>
internal sealed class Candidates(UdpNode node, PeerLink link)
{
    /// <summary>
    /// The maximum number of candidates. The limit is greater than one so that a stale Hello does not evict the handshake in
    /// progress.
    /// </summary>
    private const int Most = 4;

    private readonly List<Candidate> _all = [];

    public Candidate? ByToken(ulong token)
    {
        foreach (var candidate in _all)
        {
            if (candidate.Token == token)
                return candidate;
        }
        return null;
    }

    /// <summary>
    /// Returns the candidate that was created for the peer's Hello with the given nonce, or null if there is none.
    /// </summary>
    public Candidate? ByNumber(ulong number)
    {
        foreach (var candidate in _all)
        {
            if (candidate.Hello.Number == number)
                return candidate;
        }
        return null;
    }

    /// <summary>Derives a candidate session with a peer.</summary>
    /// <param name="hello">The peer's handshake fields.</param>
    /// <param name="own">The local handshake fields.</param>
    /// <param name="pair">The local ephemeral key pair, or null if no secret is configured.</param>
    /// <param name="secret">The secret of the key agreement, or null for none.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The candidate, or null if the peer's key is invalid.</returns>
    public Candidate? Make(in Hello hello, in Hello own, KeyPair? pair, SecretKey? secret, long nowUs)
    {
        var token = Hello.Token(node.Boot, own.Number, hello.Boot, hello.Number);
        if (secret is null)
            return new Candidate(hello, own, token, ChecksumSeal.Instance, secret, nowUs);
        if (pair?.Agree(hello.Key) is not { } shared)
            return null;
        var seal = new SessionSeal(secret, new Agreement(shared, own.Digest, hello.Digest));
        return new Candidate(hello, own, token, seal, secret, nowUs);
    }

    /// <summary>Adds a candidate, and evicts the oldest candidate if the limit is reached.</summary>
    public void Add(Candidate candidate)
    {
        if (_all.Count == Most)
            Drop(_all[0]);
        _all.Add(candidate);
        node.Links.Register(candidate.Token, link);
    }

    /// <summary>Releases a candidate to become the session, and discards all other candidates.</summary>
    public void Choose(Candidate candidate)
    {
        _all.Remove(candidate);
        DropAll();
    }

    /// <summary>Discards all candidates.</summary>
    public void DropAll()
    {
        while (_all.Count > 0)
            Drop(_all[^1]);
    }

    /// <summary>Discards the candidates that the peer has not confirmed within twice the connect timeout.</summary>
    public void DropOld(long nowUs)
    {
        for (var i = _all.Count - 1; i >= 0; i--)
        {
            if (nowUs - _all[i].SinceUs > 2 * node.Settings.ConnectTimeoutUs)
                Drop(_all[i]);
        }
    }

    private void Drop(Candidate candidate)
    {
        _all.Remove(candidate);
        node.Links.Unregister(candidate.Token);
        (candidate.Seal as IDisposable)?.Dispose();
    }
}
