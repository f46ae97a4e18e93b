// HandshakeDatagrams.cs - what this node says outside of sessions: handshakes, resets, probes. Any thread; nothing changes in
// here.
using System.Net;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Handshakes;

/// <summary>Seals, sends and opens the datagrams that belong to no session.</summary>
/// <param name="settings">The source of the secrets and the receive window.</param>
/// <param name="versions">The protocol versions to advertise.</param>
/// <param name="boot">This process's incarnation.</param>
/// <param name="address">Akka's address of this node.</param>
/// <param name="network">The network that carries the datagrams.</param>
internal sealed class HandshakeDatagrams(
    UdpSettings settings,
    VersionRange versions,
    ulong boot,
    string address,
    RoutedNetwork network
)
{
    private readonly HandshakeSeal? _seal = settings.Ring is null ? null : new HandshakeSeal(settings.Ring);

    /// <summary>Bytes of the trailer.</summary>
    public int Overhead => _seal?.Overhead ?? ChecksumSeal.Instance.Overhead;

    /// <summary>Returns the local handshake fields.</summary>
    /// <param name="number">The nonce of the attempt.</param>
    /// <param name="pair">The ephemeral key pair, or null if no secret is configured.</param>
    public Hello Introduce(ulong number, KeyPair? pair) =>
        new Hello(boot, number, 0, 0, settings.ReceiveWindowBytes, address)
        {
            Versions = versions,
            Key = pair?.Public ?? default,
        }.WithDigest();

    /// <summary>The answer to a first Hello.</summary>
    /// <param name="hello">What came.</param>
    /// <param name="cookie">To be brought back.</param>
    public Hello Retry(in Hello hello, ulong cookie) =>
        new(boot, 0, hello.Number, cookie, settings.ReceiveWindowBytes, address) { Versions = versions };

    /// <summary>Sends a handshake datagram; a Hello is padded.</summary>
    /// <param name="kind">Hello, Retry or HelloAck.</param>
    /// <param name="hello">What it says.</param>
    /// <param name="secret">Which one seals it; null without any.</param>
    /// <param name="to">Where it goes.</param>
    /// <param name="key">The same as a number.</param>
    /// <param name="way">How it is to go.</param>
    /// <param name="echo">Member that relayed what this answers; -1 for none.</param>
    public void Send(
        DatagramKind kind,
        Hello hello,
        SecretKey? secret,
        SocketAddress to,
        ulong key,
        SentWay way = SentWay.Route,
        int echo = -1
    )
    {
        Span<byte> datagram = stackalloc byte[DatagramHeader.Size + Hello.PaddedSize + Overhead];
        DatagramHeader.Between(network.IdsTo(network.MemberOf(key)), kind, 0, 0).Write(datagram);
        var payload = datagram[DatagramHeader.Size..];
        payload.Clear();
        var length = hello.Write(payload);
        if (kind == DatagramKind.Hello)
            length = Hello.PaddedSize;
        datagram = datagram[..(DatagramHeader.Size + length + Overhead)];
        Close(datagram, secret);
        network.Send(datagram, to, key, way, echo);
    }

    /// <summary>Says that this node knows no session of a datagram that came.</summary>
    /// <param name="about">The datagram's header.</param>
    /// <param name="secret">Which one seals it; null without any.</param>
    /// <param name="to">Where it goes.</param>
    /// <param name="key">The same as a number.</param>
    /// <param name="echo">Member that relayed what this answers; -1 for none.</param>
    public void SendReset(in DatagramHeader about, SecretKey? secret, SocketAddress to, ulong key, int echo)
    {
        Span<byte> reset = stackalloc byte[DatagramHeader.Size + Overhead];
        DatagramHeader.Between(network.IdsTo(network.MemberOf(key)), DatagramKind.Reset, about.Token, about.Number).Write(reset);
        Close(reset, secret);
        network.Send(reset, to, key, echo: echo);
    }

    /// <summary>Seals a datagram with one of the secrets, or with a checksum where there are none.</summary>
    public void Close(Span<byte> datagram, SecretKey? secret)
    {
        if (secret is null)
            (_seal ?? (ISeal)ChecksumSeal.Instance).Close(datagram);
        else
            _seal!.Close(datagram, secret);
    }

    /// <summary>Checks and opens a datagram.</summary>
    /// <param name="datagram">Opened in place.</param>
    /// <param name="secret">The one that sealed it; null without any.</param>
    /// <param name="payload">What is between header and trailer.</param>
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
