using System.Buffers.Text;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Native;

/// <summary>A server from the list that was passed to kv739_init.</summary>
internal sealed class ServerEndpoint
{
    /// <summary>The maximum length of a server name in bytes: a host name of 255 bytes, a colon and a five-digit port.</summary>
    public const int MaxNameLength = 255 + 1 + 5;

    private readonly byte[] _name;
    private volatile bool _failed;

    private ServerEndpoint(byte[] name, IPEndPoint endPoint)
    {
        _name = name;
        Address = endPoint.Serialize();
        EndPoint = endPoint;
    }

    public IPEndPoint EndPoint { get; }

    /// <summary>Gets the server's endpoint in the serialized form that the socket API uses.</summary>
    public SocketAddress Address { get; }

    /// <summary>
    /// Gets or sets a value indicating whether the application has marked the server as unreachable with kv739_fail.
    /// </summary>
    public bool Failed
    {
        get => _failed;
        set => _failed = value;
    }

    /// <summary>Parses a server name of the form host:port and resolves the host.</summary>
    /// <param name="name">
    /// The server name. The host is an IPv4 address or a name that resolves to one, and the port is between 1 and 65535.
    /// </param>
    /// <returns>The server, or null if the name is malformed or the host cannot be resolved.</returns>
    public static ServerEndpoint? TryCreate(ReadOnlySpan<byte> name)
    {
        var colon = name.LastIndexOf((byte)':');
        if (colon <= 0 || name.Length > MaxNameLength)
            return null;
        var digits = name[(colon + 1)..];
        var isPort =
            Utf8Parser.TryParse(digits, out ushort port, out var bytesConsumed) && bytesConsumed == digits.Length && port > 0;
        if (!isPort || ResolveHost(Encoding.UTF8.GetString(name[..colon])) is not { } host)
            return null;
        return new ServerEndpoint(name.ToArray(), new IPEndPoint(host, port));
    }

    public bool IsNamed(ReadOnlySpan<byte> name) => name.SequenceEqual(_name);

    // Returns the first IPv4 address of the host, because nodes do not support IPv6.
    private static IPAddress? ResolveHost(string host)
    {
        try
        {
            if (!IPAddress.TryParse(host, out var address))
                address = Dns.GetHostAddresses(host, AddressFamily.InterNetwork).FirstOrDefault();
            return address is { AddressFamily: AddressFamily.InterNetwork } && IsUnicast(address.GetAddressBytes()[0])
                ? address
                : null;
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return null;
        }
    }

    // Rejects 0.0.0.0/8 ("this host", RFC 1122) and the multicast and reserved addresses from 224.0.0.0 upwards (RFC 1112).
    private static bool IsUnicast(byte firstOctet) => firstOctet is > 0 and < 224;
}
