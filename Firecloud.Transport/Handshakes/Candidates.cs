// Candidates.cs - sessions that a peer asked for and has not proved yet. Under the link's lock.
//
// A Hello, also one with a good cookie, may be a recorded one. So it gets an answer with a new number of ours and nothing else:
// the session begins, and the one before it ends, with the first packet that is sealed under both numbers. Whoever only
// sends old datagrams again can't make one. Without a secret the same is done, though it proves less.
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

/// <summary>Keeps a few sessions ready that may begin.</summary>
/// <param name="node">Hands their datagrams to the link.</param>
/// <param name="link">Whose they are.</param>
internal sealed class Candidates(UdpNode node, PeerLink link)
{
    /// <summary>More than one, so that a stale Hello does not push out the one under way.</summary>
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

    /// <summary>The one that a Hello's number asked for.</summary>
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

    /// <summary>Keeps one ready; the oldest goes when there are too many.</summary>
    public void Add(Candidate candidate)
    {
        if (_all.Count == Most)
            Drop(_all[0]);
        _all.Add(candidate);
        node.Links.Register(candidate.Token, link);
    }

    /// <summary>One becomes the session: the others are forgotten.</summary>
    public void Choose(Candidate candidate)
    {
        _all.Remove(candidate);
        DropAll();
    }

    /// <summary>None becomes the session.</summary>
    public void DropAll()
    {
        while (_all.Count > 0)
            Drop(_all[^1]);
    }

    /// <summary>Forgets those that nobody proved in time.</summary>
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
