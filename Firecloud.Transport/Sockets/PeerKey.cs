using System.Buffers.Binary;
using System.Net;

namespace Firecloud.Transport.Sockets;

/// <summary>
/// Encodes an IPv4 address and port as one integer, so that peers can be looked up without an allocation per datagram.
/// </summary>
internal static class PeerKey
{
    public static ulong From(SocketAddress address)
    {
        var bytes = address.Buffer.Span;
        return ((ulong)BinaryPrimitives.ReadUInt16BigEndian(bytes[2..]) << 32) | BinaryPrimitives.ReadUInt32BigEndian(bytes[4..]);
    }

    public static ulong From(IPEndPoint endPoint) => From(endPoint.Serialize());
}
