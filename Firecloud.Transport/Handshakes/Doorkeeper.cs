// Doorkeeper.cs - datagrams of those who have no session with this node: they get short answers, and cost no memory until they
// have proved where they are. Nothing is answered with more bytes than it had.
//
// THREAD   the receive thread.
using System.Net;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Handshakes;

/// <summary>Answers handshakes until there is a link that can, and denies sessions that this node doesn't know.</summary>
/// <param name="node">Whose door it is.</param>
internal sealed class Doorkeeper(UdpNode node)
{
    private const int MaxResetsPerSecond = 1_000;

    private readonly Cookies _cookies = new();
    private long _unknownSessions;
    private long _resetSecond;
    private int _resets;

    /// <summary>Datagrams of sessions that this node doesn't know.</summary>
    public long UnknownSessions => Interlocked.Read(ref _unknownSessions);

    /// <summary>A datagram that belongs to no session.</summary>
    /// <param name="header">Its header; no Data.</param>
    /// <param name="datagram">All of it, still sealed.</param>
    /// <param name="from">Who made it.</param>
    /// <param name="via">Member that relayed it; -1 if it came directly.</param>
    public void Take(in DatagramHeader header, Span<byte> datagram, SocketAddress from, int via)
    {
        var error = node.Handshakes.Open(datagram, out var secret, out var payload);
        if (error != DatagramError.None)
            node.Refusals.Count(error, from, MonotonicClock.NowUs);
        else if (header.Kind == DatagramKind.Reset)
            OnReset(header, secret, PeerKey.Of(from));
        else if (header.Kind != DatagramKind.Probe)
            OnHandshake(header, secret, payload, from, via);
        else if (node.Routes is { } routes)
            routes.OnProbe(header, secret, payload, from);
        else
            node.Network.Refuse();
    }

    /// <summary>Says that this node knows no such session, with as many bytes as came at most.</summary>
    /// <param name="header">Of what came.</param>
    /// <param name="length">Its bytes.</param>
    /// <param name="from">Who made it.</param>
    /// <param name="via">Member that relayed it; -1 if it came directly.</param>
    public void Deny(in DatagramHeader header, int length, SocketAddress from, int via)
    {
        if (!MayAnswer(header.KeyId, out var secret))
        {
            node.Refusals.Count(header.KeyId == 0 ? DatagramError.Unsealed : DatagramError.WrongKey, from, MonotonicClock.NowUs);
            return;
        }
        _unknownSessions++;
        var key = PeerKey.Of(from);
        var nowUs = MonotonicClock.NowUs;
        if (node.Links.ByKey(key)?.HurryHandshake(nowUs) == true)
            return;
        var second = nowUs / 1_000_000;
        if (second != _resetSecond)
            (_resetSecond, _resets) = (second, 0);
        if (length < DatagramHeader.Size + node.Handshakes.Overhead || _resets++ >= MaxResetsPerSecond)
            return;
        node.Handshakes.SendReset(header, secret, from, key, echo: via);
    }

    // Of several secrets with one id nobody knows which the sender has: they take turns, and it goes on asking.
    private bool MayAnswer(byte keyId, out SecretKey? secret)
    {
        secret = null;
        if (node.Settings.Ring is not { } ring)
            return keyId == 0;
        var keys = ring.WithId(keyId);
        if (keyId == 0 || keys.IsEmpty)
            return false;
        secret = keys[_resets % keys.Length];
        return true;
    }

    private void OnReset(in DatagramHeader header, SecretKey? secret, ulong from)
    {
        if (node.Links.ByToken(header.Token)?.OnReset(header, secret, from, MonotonicClock.NowUs) != true)
            _unknownSessions++;
    }

    private void OnHandshake(in DatagramHeader header, SecretKey? secret, ReadOnlySpan<byte> payload, SocketAddress from, int via)
    {
        if (!Hello.TryRead(payload, out var hello) || hello.Boot == node.Boot)
        {
            node.Refusals.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
            return;
        }
        var versionError = node.Versions.GetRejectionReason(hello.Versions);
        if (versionError is not null)
            node.Refusals.CountVersion(versionError, from, MonotonicClock.NowUs);
        var key = PeerKey.Of(from);
        if (header.Kind == DatagramKind.Hello)
            OnHello(hello, secret, payload.Length, from, key, via);
        else if (node.Links.ByKey(key) is { } link)
        {
            if (versionError is not null)
                link.OnVersionMismatch(hello, versionError, MonotonicClock.NowUs);
            else if (header.Kind == DatagramKind.HelloAck)
                link.OnHelloAck(hello, secret, MonotonicClock.NowUs);
            else
                link.OnRetry(hello, secret);
        }
    }

    private void OnHello(in Hello hello, SecretKey? secret, int length, SocketAddress from, ulong key, int via)
    {
        var nowUs = MonotonicClock.NowUs;
        if (length < Hello.PaddedSize)
        {
            node.Refusals.Count(DatagramError.Malformed, from, nowUs);
            return;
        }
        if (node.Listener is null || node.IsStopped)
            return; // the peer asks again
        // A peer without a common version also gets a Retry with the local range, so that it can log the mismatch too.
        if (node.Versions.Negotiate(hello.Versions) is null || !_cookies.IsIn(hello, key, nowUs))
        {
            var retry = node.Handshakes.Retry(hello, _cookies.For(hello, key, nowUs));
            node.Handshakes.Send(DatagramKind.Retry, retry, secret, from, key, echo: via);
            return;
        }
        ClientGroup? group = null;
        if (secret is { IsClients: true })
        {
            group = node.Clients!.GroupOf(secret.Owner, (uint)key);
            if (!group.MayHandshake(nowUs) || !node.Clients.HasRoomFor(group, ClientBudgets.SessionBytes))
                return;
        }
        node.Links.To((IPEndPoint)new IPEndPoint(IPAddress.Any, 0).Create(from), group)?.OnHello(hello, secret, nowUs, via);
    }
}
