// Handles datagrams from peers that have no session with this node. No state is allocated for a peer until its address is
// validated. A response is never larger than its request, which prevents amplification attacks. Only the receive thread uses this
// class.
using System.Net;
using Firecloud.Common.Timing;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Handles handshake datagrams before they reach a link, and responds to packets of unknown sessions with a Reset.
/// </summary>
/// <param name="node">The local node.</param>
internal sealed class HandshakeListener(UdpNode node)
{
    private const int MaxResetsPerSecond = 1_000;

    private readonly Cookies _cookies = new();
    private long _unknownSessions;
    private long _resetSecond;
    private int _resets;

    /// <summary>Gets the number of received datagrams that belong to an unknown session.</summary>
    public long UnknownSessions => Interlocked.Read(ref _unknownSessions);

    /// <summary>Processes a datagram that does not belong to a session.</summary>
    /// <param name="header">The parsed header, whose kind must not be Data.</param>
    /// <param name="datagram">The complete datagram, not yet authenticated or decrypted.</param>
    /// <param name="from">The address of the original sender.</param>
    /// <param name="via">The ID of the member that relayed the datagram, or -1 if the datagram arrived directly.</param>
    public void OnDatagram(in DatagramHeader header, Span<byte> datagram, SocketAddress from, int via)
    {
        var error = node.Handshakes.Open(datagram, out var secret, out var payload);
        if (error != DatagramError.None)
            node.Rejections.Count(error, from, MonotonicClock.NowUs);
        else if (header.Kind == DatagramKind.Reset)
            OnReset(header, secret, PeerKey.From(from));
        else if (header.Kind != DatagramKind.Probe)
            OnHandshake(header, secret, payload, from, via);
        else if (node.Routes is { } routes)
            routes.OnProbe(header, secret, payload, from);
        else
            node.Network.Reject();
    }

    /// <summary>Responds to a packet of an unknown session with a Reset that is no larger than the packet.</summary>
    /// <param name="header">The header of the received packet.</param>
    /// <param name="length">The size of the received packet in bytes.</param>
    /// <param name="from">The address of the original sender.</param>
    /// <param name="via">The ID of the member that relayed the packet, or -1 if the packet arrived directly.</param>
    public void RejectUnknownSession(in DatagramHeader header, int length, SocketAddress from, int via)
    {
        if (!TryGetResetSecret(header.KeyId, out var secret))
        {
            node.Rejections.Count(
                header.KeyId == 0 ? DatagramError.Unsealed : DatagramError.WrongKey,
                from,
                MonotonicClock.NowUs
            );
            return;
        }
        _unknownSessions++;
        var key = PeerKey.From(from);
        var nowUs = MonotonicClock.NowUs;
        if (node.Links.FindByKey(key)?.RetransmitHelloEarly(nowUs) == true)
            return;
        var second = nowUs / 1_000_000;
        if (second != _resetSecond)
        {
            _resetSecond = second;
            _resets = 0;
        }
        if (length < DatagramHeader.Size + node.Handshakes.Overhead || _resets++ >= MaxResetsPerSecond)
            return;
        node.Handshakes.SendReset(header, secret, from, key, replyVia: via);
    }

    // Selects the secret for encrypting a Reset datagram. Several secrets can share a key ID, so successive Resets use each in
    // turn. The peer keeps retransmitting until it receives a Reset that it can authenticate.
    private bool TryGetResetSecret(byte keyId, out SecretKey? secret)
    {
        secret = null;
        if (node.Settings.Ring is not { } ring)
            return keyId == 0;
        var keys = ring.FindById(keyId);
        if (keyId == 0 || keys.IsEmpty)
            return false;
        secret = keys[_resets % keys.Length];
        return true;
    }

    private void OnReset(in DatagramHeader header, SecretKey? secret, PeerKey from)
    {
        if (node.Links.FindByToken(header.Token)?.OnReset(header, secret, from, MonotonicClock.NowUs) != true)
            _unknownSessions++;
    }

    private void OnHandshake(in DatagramHeader header, SecretKey? secret, ReadOnlySpan<byte> payload, SocketAddress from, int via)
    {
        if (!Hello.TryRead(payload, out var hello) || hello.BootId == node.BootId)
        {
            node.Rejections.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
            return;
        }
        var versionError = node.Versions.GetRejectionReason(hello.Versions);
        if (versionError is not null)
        {
            node.Rejections.CountVersionMismatch(versionError, from, MonotonicClock.NowUs);
            node.Peers.VersionError = versionError;
        }
        var key = PeerKey.From(from);
        if (header.Kind == DatagramKind.Hello)
            OnHello(hello, secret, payload.Length, from, key, via);
        else if (header.Kind == DatagramKind.Retry && node.Discovery.OnRetry(hello, secret, key))
            return;
        else if (node.Links.FindByKey(key) is { } link)
        {
            if (versionError is not null)
                link.OnVersionMismatch(hello, versionError, MonotonicClock.NowUs);
            else if (header.Kind == DatagramKind.HelloAck)
                link.OnHelloAck(hello, secret, MonotonicClock.NowUs);
            else
                link.OnRetry(hello, secret);
        }
    }

    private void OnHello(in Hello hello, SecretKey? secret, int length, SocketAddress from, PeerKey key, int via)
    {
        var nowUs = MonotonicClock.NowUs;
        var hasCommonVersion = node.Versions.Negotiate(hello.Versions) is not null;
        if (hasCommonVersion && length < Hello.PaddedSize)
        {
            node.Rejections.Count(DatagramError.Malformed, from, nowUs);
            return;
        }
        if (node.Listener is null || node.IsStopped)
            return; // The peer will retransmit its Hello.
        // Also send a Retry if the peer has no protocol version in common with this node. The Retry carries the local version
        // range, so that the peer can log the mismatch.
        if (!hasCommonVersion || !_cookies.IsValid(hello, key, nowUs))
        {
            var retry = node.Handshakes.CreateRetry(hello, _cookies.Compute(hello, key, nowUs), key);
            if (retry.Size <= length) // Another version may use less padding.
                node.Handshakes.Send(DatagramKind.Retry, retry, secret, from, key, replyVia: via);
            return;
        }
        ClientGroup? group = null;
        if (secret is { IsClientSecret: true })
        {
            group = node.Clients!.GetOrAddGroup(secret.Owner, key.Machine);
            if (!group.TryAcquireHandshake(nowUs) || !node.Clients.CanReserve(group, PeerMemoryLimit.SessionBytes))
                return;
        }
        node.Links.GetOrCreate(key.ToEndPoint(), group)?.OnHello(hello, secret, nowUs, via);
    }
}
