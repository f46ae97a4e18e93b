// LinkHandshake.cs - how a link comes to a session: by its own question, or by the peer's. See Hello.cs for the messages.
// Under the link's lock.
//
// WATCH    a Hello with another number than the session's says that the peer lost the session, but it may be an old one that
//          somebody sends again. Ours ends only when a packet of the new session has proved it: Candidates.cs.
//          Numbers of ended sessions are remembered for a while, so that late duplicates cost nothing.
// RESET    is a hint, never a proof. All nodes seal it with one key, so whoever can forge addresses gets an authentic one about
//          any session from any node (the oracle of RFC 9000, section 21.11). The peer itself is asked, by a Hello with a fresh
//          number that names the session; ours ends only if its answer, which the secret seals, says that it has no such session.
//          That costs no round trip more than the handshake that follows a reset anyway, and a peer needs no key that survives
//          its restart (unlike RFC 9000's tokens, section 10.3).
using Akka.Actor;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Handshakes;

/// <summary>Agrees with the peer on a session, and finds out whether it still has it.</summary>
/// <param name="node">Who speaks.</param>
/// <param name="link">Gets the datagrams of candidates.</param>
/// <param name="sessions">Gets what was agreed on.</param>
/// <param name="peer">Who is spoken to.</param>
/// <param name="nowUs">The time, microseconds.</param>
internal sealed class LinkHandshake(UdpNode node, PeerLink link, LinkSessions sessions, KnownPeer peer, long nowUs)
{
    private const int RememberedNumbers = 16;

    private readonly Queue<ulong> _oldNumbers = new();
    private Attempt? _attempt; // our own question that has no answer yet
    private long _hurriedAtUs;
    private long _mayAskAtUs;

    /// <summary>What the peer asked for and has not proved yet.</summary>
    public Candidates Candidates { get; } = new(node, link);

    /// <summary>Since when there is neither a session nor a question, microseconds.</summary>
    public long IdleSinceUs { get; private set; } = nowUs;

    /// <summary>Whether a question of ours is under way.</summary>
    public bool IsAsking => _attempt is not null;

    /// <summary>When <see cref="OnTimer"/> must run, microseconds; long.MaxValue for never.</summary>
    public long DeadlineUs => _attempt?.NextAtUs ?? long.MaxValue;

    /// <summary>Asks for a session, or goes on asking.</summary>
    public void Start(long nowUs)
    {
        if (_attempt is { } attempt)
            attempt.UntilUs = nowUs + node.Settings.ConnectTimeoutUs;
        else
            Ask(about: 0, nowUs);
    }

    /// <summary>A Hello whose cookie proves its source.</summary>
    /// <param name="hello">What it says.</param>
    /// <param name="secret">The one that sealed it; its answer is sealed with the same.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <param name="via">Member that relayed it; -1 if it came directly.</param>
    /// <returns>Whether it was answered.</returns>
    public bool OnHello(in Hello hello, SecretKey? secret, long nowUs, int via)
    {
        if (_oldNumbers.Contains(hello.Number) || !MayAgree(hello, secret))
            return false;
        if (Answer(hello, secret, nowUs) is not { } answer)
            return false;
        var ack = answer with { Echo = hello.Number };
        node.Handshakes.Send(DatagramKind.HelloAck, ack, secret, peer.Target, peer.Key, echo: via);
        return true;
    }

    /// <summary>The peer agreed to our Hello, or answers what it was asked about the session.</summary>
    /// <param name="hello">Its answer.</param>
    /// <param name="secret">The one that sealed it.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <returns>Whether it was an answer to us.</returns>
    public bool OnHelloAck(in Hello hello, SecretKey? secret, long nowUs)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.Own.Number || _oldNumbers.Contains(hello.Number))
            return false;
        if (!peer.IsUnder(secret) || !IsWhoWeAsked(hello, nowUs) || !MayAgree(hello, secret))
            return false;
        if (sessions.Current?.Token == hello.Session)
        {
            EndAttempt(nowUs);
            _mayAskAtUs = nowUs + node.Settings.MaxProbeUs;
        }
        else if (Candidates.Make(hello, attempt.Own, attempt.Pair, secret, nowUs) is { } next)
        {
            // The session that the peer has not any more ends, and the next one begins.
            _attempt = null;
            sessions.End(reconnect: false, nowUs);
            attempt.Dispose();
            sessions.Begin(next, nowUs);
            sessions.Current!.Confirm();
        }
        return true;
    }

    /// <summary>The peer wants our Hello again, with its cookie.</summary>
    public void OnRetry(in Hello hello, SecretKey? secret)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.Own.Number)
            return;
        if (attempt.Cookie == hello.Cookie || !peer.IsUnder(secret))
            return;
        (attempt.Cookie, attempt.Secret) = (hello.Cookie, secret);
        Send(attempt);
    }

    /// <summary>Fails the pending associations, because the peer responded with a version range that does not overlap.</summary>
    public void OnVersionMismatch(in Hello hello, string error, long nowUs)
    {
        if (_attempt is not { } attempt || hello.Echo != attempt.Own.Number)
            return;
        sessions.Openings.FaultAll(error);
        if (!peer.IsKept)
            EndAttempt(nowUs);
    }

    /// <summary>The peer, or somebody in its name, knows nothing of our session: it is asked itself.</summary>
    public void OnReset(Session session, long nowUs)
    {
        if (!IsAsking && nowUs >= _mayAskAtUs)
            Ask(session.Token, nowUs);
    }

    /// <summary>Data came whose token we don't know yet. If our handshake is under way, it is asked again at once instead of
    /// denying the session; not too often, as whoever sent the data proved nothing.</summary>
    /// <returns>Whether a handshake is under way.</returns>
    public bool Hurry(long nowUs)
    {
        if (_attempt is not { } attempt)
            return false;
        if (nowUs < _hurriedAtUs + node.Settings.MinProbeUs)
            return true;
        _hurriedAtUs = nowUs;
        Send(attempt);
        return true;
    }

    /// <summary>Asks again, or gives up.</summary>
    /// <returns>Whether it has given up just now.</returns>
    public bool OnTimer(long nowUs)
    {
        if (_attempt is not { } attempt || nowUs < attempt.NextAtUs)
            return false;
        if (nowUs < attempt.UntilUs || (peer.IsKept && sessions.Current is null))
        {
            attempt.NextAtUs = nowUs + (nowUs < attempt.UntilUs ? node.Settings.InitialProbeUs : node.Settings.MaxProbeUs);
            TryNextSecret(attempt);
            Send(attempt, SentWay.All); // it was asked before, without an answer
            return false;
        }
        EndAttempt(nowUs);
        return true;
    }

    /// <summary>Neither its question nor the peer's leads to a session any more.</summary>
    public void Abandon(long nowUs)
    {
        Candidates.DropAll();
        EndAttempt(nowUs);
    }

    /// <summary>A session begins: there is nothing left to ask.</summary>
    public void OnSession(Candidate candidate, long nowUs)
    {
        Candidates.Choose(candidate);
        EndAttempt(nowUs);
    }

    /// <summary>The session has ended: there is nothing left to ask about it.</summary>
    public void OnSessionEnded(long nowUs)
    {
        IdleSinceUs = nowUs;
        _oldNumbers.Enqueue(peer.Said.Number);
        if (_oldNumbers.Count > RememberedNumbers)
            _oldNumbers.Dequeue();
        if (_attempt is { About: not 0 })
            EndAttempt(nowUs);
    }

    private void Ask(ulong about, long nowUs)
    {
        var secret = peer.OwnSecrets is { } secrets
            ? secrets.Contains(peer.Secret)
                ? peer.Secret
                : secrets[0]
            : null;
        if (peer.Secret is null || !peer.IsUnder(secret))
            peer.Secret = secret;
        _attempt = new Attempt(node.Handshakes, about, secret, nowUs + node.Settings.ConnectTimeoutUs)
        {
            NextAtUs = nowUs + node.Settings.InitialProbeUs,
        };
        Send(_attempt);
    }

    private void Send(Attempt attempt, SentWay way = SentWay.Route)
    {
        var hello = attempt.Own with { Cookie = attempt.Cookie, Session = attempt.About };
        node.Handshakes.Send(DatagramKind.Hello, hello, attempt.Secret, peer.Target, peer.Key, way);
    }

    private void EndAttempt(long nowUs)
    {
        _attempt?.Dispose();
        (_attempt, IdleSinceUs) = (null, nowUs);
    }

    // The peer may have another one of our secrets only, while they are being changed.
    private void TryNextSecret(Attempt attempt)
    {
        if (peer.OwnSecrets is not { Count: > 1 } secrets)
            return;
        var at = 0;
        while (at < secrets.Count && secrets[at] != attempt.Secret)
            at++;
        attempt.Secret = secrets[(at + 1) % secrets.Count];
    }

    private Hello? Answer(in Hello hello, SecretKey? secret, long nowUs)
    {
        if (hello.Session != 0 && peer.IsUnder(secret))
        {
            if (sessions.Current?.Token == hello.Session)
                return peer.Own with { Session = hello.Session };
            if (Candidates.ByToken(hello.Session) is { } asked)
                return asked.Own with { Session = hello.Session };
        }
        if (sessions.Current is not null && peer.Said.Number == hello.Number)
            return peer.Own;
        if (Candidates.ByNumber(hello.Number) is { } known)
            return known.Own;
        if (NewCandidate(hello, secret, nowUs) is not { } candidate)
            return null;
        Candidates.Add(candidate);
        return candidate.Own;
    }

    private Candidate? NewCandidate(in Hello hello, SecretKey? secret, long nowUs)
    {
        // While we ask ourselves, both sides shall come to the same session, whichever question is answered first.
        if (_attempt is { } attempt)
            return Candidates.Make(hello, attempt.Own, attempt.Pair, secret, nowUs);
        using var pair = secret is null ? null : new KeyPair();
        return Candidates.Make(hello, node.Handshakes.Introduce(RandomId.Draw(), pair), pair, secret, nowUs);
    }

    // Whether a peer may agree on a session under a secret: clients may not pose as members, and nobody as another.
    private bool MayAgree(in Hello hello, SecretKey? secret)
    {
        var address = ActorPath.TryParseAddress(hello.Address, out var parsed) ? parsed : null;
        var isItself = node.Claim.Fits(address, peer.Remote, MonotonicClock.NowUs);
        if (isItself && secret is not { IsClients: true })
            return true;
        var isFree = peer.IsUnder(secret) || sessions.Current is not { Reachable: true };
        if (isItself && isFree && !node.Settings.IsMember(address, peer.Remote))
            return true;
        node.Refusals.CountMessage(
            $"{peer.Remote} calls itself {address} and proved only {secret?.Owner.Name ?? "nothing"}'s secret"
        );
        return false;
    }

    // Whether an answer is of the peer that was asked, and not of another node to which somebody sent the question on.
    private bool IsWhoWeAsked(in Hello hello, long nowUs)
    {
        if (sessions.Current is not null)
            return hello.Address == peer.Said.Address;
        var address = ActorPath.TryParseAddress(hello.Address, out var parsed) ? parsed : null;
        if (sessions.Openings.Any)
        {
            if (sessions.Openings.AskFor(address))
                return true;
            sessions.Openings.FaultAll($"it calls itself {address?.ToString() ?? "nothing"}; use that very address");
            // Nobody asks any more: its next answer would be taken for that of a peer whose name does not matter.
            if (!peer.IsKept)
                EndAttempt(nowUs);
            return false;
        }
        var (member, members) = (peer.Member, node.Settings.Members);
        return member < 0 || member >= members.Count || $"{address?.Host}:{address?.Port}" == members[member];
    }
}
