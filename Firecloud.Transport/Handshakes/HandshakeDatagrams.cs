// This class is immutable and thread-safe.
using System.Net;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Handshakes;

/// <summary>
/// Encrypts, sends and decrypts the datagrams that do not belong to a session: handshakes, resets and link probes.
/// </summary>
/// <param name="settings">The source of the secrets and the receive window.</param>
/// <param name="versions">The protocol versions to advertise.</param>
/// <param name="bootId">The random boot ID of this process.</param>
/// <param name="address">The Akka address of this node.</param>
/// <param name="network">The network that carries the datagrams.</param>
internal sealed class HandshakeDatagrams(
    UdpSettings settings,
    VersionRange versions,
    ulong bootId,
    string address,
    RoutedNetwork network
)
{
    private readonly HandshakeSeal? _seal = settings.Ring is null ? null : new HandshakeSeal(settings.Ring);

    /// <summary>Gets the size of the datagram trailer in bytes.</summary>
    public int Overhead => _seal?.Overhead ?? ChecksumSeal.Instance.Overhead;

    /// <summary>Creates this node's Hello for a handshake attempt.</summary>
    /// <param name="nonce">The nonce of the attempt.</param>
    /// <param name="pair">The ephemeral key pair, or null if no secret is configured.</param>
    public Hello CreateHello(ulong nonce, KeyPair? pair) =>
        new Hello(bootId, nonce, 0, 0, settings.Session.ReceiveWindowBytes, address)
        {
            Versions = versions,
            Key = pair?.Public ?? default,
        }.WithDigest();

    /// <summary>Creates the Retry response to an initial Hello.</summary>
    /// <param name="hello">The received Hello.</param>
    /// <param name="cookie">The cookie that the peer must echo in its next Hello.</param>
    /// <param name="source">The source address of the Hello, which a peer behind a NAT cannot know itself.</param>
    public Hello CreateRetry(in Hello hello, ulong cookie, PeerKey source)
    {
        Bytes32 field = default;
        source.Write(field);
        return new(bootId, 0, hello.Nonce, cookie, settings.Session.ReceiveWindowBytes, address)
        {
            Versions = versions,
            Key = new EphemeralKey(field, default),
        };
    }

    /// <summary>
    /// Returns this node's address as the peer observed it and reported it in a Retry datagram. The port is 0 if the Retry
    /// contains no address.
    /// </summary>
    public static PeerKey GetObservedSource(in Hello retry)
    {
        var field = retry.Key.X;
        return PeerKey.Read(field);
    }

    /// <summary>Sends a handshake datagram. A Hello is padded to its fixed size.</summary>
    /// <param name="kind">The datagram kind: Hello, Retry or HelloAck.</param>
    /// <param name="hello">The handshake fields to send.</param>
    /// <param name="secret">The secret that protects the datagram, or null if no secret is configured.</param>
    /// <param name="to">The destination address.</param>
    /// <param name="key">The destination address as a value type, which is used to look up the peer.</param>
    /// <param name="paths">The paths over which the datagram is sent.</param>
    /// <param name="replyVia">The ID of the member that relayed the request, or -1 if there is none.</param>
    public void Send(
        DatagramKind kind,
        Hello hello,
        SecretKey? secret,
        SocketAddress to,
        PeerKey key,
        PathSelection paths = PathSelection.Primary,
        int replyVia = -1
    )
    {
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + Hello.PaddedSize + Overhead];
        DatagramHeader.Between(network.GetHeaderIds(network.FindMember(key)), kind, 0, 0).Write(datagram);
        var payload = datagram[DatagramHeader.Size..];
        payload.Clear();
        var length = hello.Write(payload);
        if (kind == DatagramKind.Hello)
            length = Hello.PaddedSize;
        datagram = datagram[..(DatagramHeader.Size + length + Overhead)];
        Seal(datagram, secret);
        network.Send(datagram, to, key, paths, replyVia);
    }

    /// <summary>Sends a Reset to report that this node does not know the session of a received datagram.</summary>
    /// <param name="receivedHeader">The header of the received datagram.</param>
    /// <param name="secret">The secret that protects the Reset, or null if no secret is configured.</param>
    /// <param name="to">The destination address.</param>
    /// <param name="key">The destination address as a value type, which is used to look up the peer.</param>
    /// <param name="replyVia">The ID of the member that relayed the received datagram, or -1 if there is none.</param>
    public void SendReset(in DatagramHeader receivedHeader, SecretKey? secret, SocketAddress to, PeerKey key, int replyVia)
    {
        Span<byte> reset = stackalloc byte[DatagramHeader.Size + Overhead];
        DatagramHeader
            .Between(
                network.GetHeaderIds(network.FindMember(key)),
                DatagramKind.Reset,
                receivedHeader.Token,
                receivedHeader.Number
            )
            .Write(reset);
        Seal(reset, secret);
        network.Send(reset, to, key, replyVia: replyVia);
    }

    /// <summary>Encrypts and authenticates a datagram with a secret, or appends a checksum if no secret is configured.</summary>
    public void Seal(Span<byte> datagram, SecretKey? secret)
    {
        if (secret is null)
            (_seal ?? (ISeal)ChecksumSeal.Instance).Seal(datagram);
        else
            _seal!.Seal(datagram, secret);
    }

    /// <summary>Authenticates and decrypts a datagram.</summary>
    /// <param name="datagram">The datagram, which is decrypted in place.</param>
    /// <param name="secret">The secret that authenticated the datagram, or null if no secret is configured.</param>
    /// <param name="payload">The bytes between the header and the trailer.</param>
    public DatagramError Open(Span<byte> datagram, out SecretKey? secret, out ReadOnlySpan<byte> payload)
    {
        secret = null;
        payload = default;
        if (datagram.Length < DatagramHeader.Size + Overhead)
            return DatagramError.Malformed;
        payload = datagram[DatagramHeader.Size..^Overhead];
        return _seal is null ? ChecksumSeal.Instance.Open(datagram) : _seal.Open(datagram, out secret);
    }
}
