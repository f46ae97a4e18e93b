using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;

namespace Firecloud.Transport.Sockets;

/// <summary>An IP address and port as a value, so that peers can be looked up without an allocation per datagram.</summary>
/// <param name="High">The first 64 bits of the IPv6 address. An IPv4 address is stored in its IPv4-mapped form.</param>
/// <param name="Low">The last 64 bits of the IPv6 address.</param>
/// <param name="Port">The UDP port.</param>
internal readonly record struct PeerKey(ulong High, ulong Low, ushort Port)
{
    /// <summary>The size of the serialized form in bytes.</summary>
    public const int Size = 18;

    private const ulong MappedPrefix = 0xFFFF;

    /// <summary>
    /// Gets a number that identifies the peer's machine: the IPv4 address, or the /64 prefix of the IPv6 address, because one
    /// machine can use every address of its prefix.
    /// </summary>
    public ulong Machine => IsIPv4 ? Low : High;

    private bool IsIPv4 => High == 0 && Low >> 32 == MappedPrefix;

    /// <summary>Reads the address and port from a sockaddr_in or sockaddr_in6 structure.</summary>
    public static PeerKey From(SocketAddress address)
    {
        var bytes = address.Buffer.Span;
        var port = BinaryPrimitives.ReadUInt16BigEndian(bytes[2..]);
        return address.Family == AddressFamily.InterNetwork
            ? new(0, MappedPrefix << 32 | BinaryPrimitives.ReadUInt32BigEndian(bytes[4..]), port)
            : new(BinaryPrimitives.ReadUInt64BigEndian(bytes[8..]), BinaryPrimitives.ReadUInt64BigEndian(bytes[16..]), port);
    }

    public static PeerKey From(IPEndPoint endPoint) => From(endPoint.Serialize());

    /// <summary>Parses the form that <see cref="Write"/> produces.</summary>
    public static PeerKey Read(ReadOnlySpan<byte> source) =>
        new(
            BinaryPrimitives.ReadUInt64BigEndian(source),
            BinaryPrimitives.ReadUInt64BigEndian(source[8..]),
            BinaryPrimitives.ReadUInt16BigEndian(source[16..])
        );

    /// <summary>Writes the IPv6 address and the port in network byte order.</summary>
    public void Write(Span<byte> destination)
    {
        BinaryPrimitives.WriteUInt64BigEndian(destination, High);
        BinaryPrimitives.WriteUInt64BigEndian(destination[8..], Low);
        BinaryPrimitives.WriteUInt16BigEndian(destination[16..], Port);
    }

    public IPEndPoint ToEndPoint()
    {
        Span<byte> bytes = stackalloc byte[Size];
        Write(bytes);
        return new IPEndPoint(new IPAddress(IsIPv4 ? bytes[12..16] : bytes[..16]), Port);
    }

    // Hash the 32-bit halves separately. The default ulong hash XORs them, so a peer that controls an IPv6 prefix could choose
    // addresses that collide.
    public override int GetHashCode() => HashCode.Combine((uint)High, (uint)(High >> 32), (uint)Low, (uint)(Low >> 32), Port);

    public override string ToString() => ToEndPoint().ToString();
}
