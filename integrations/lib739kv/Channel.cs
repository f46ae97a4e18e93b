using System.Net;
using System.Net.Sockets;

namespace Firecloud.Native;

/// <summary>A UDP socket and its buffers, used by one call at a time.</summary>
/// <remarks>
/// Servers identify a request by the client address and the request ID, so all attempts of a call must come from the same
/// address. The socket is bound to one local address, because a multihomed machine could otherwise use a different source address
/// for each server.
/// </remarks>
internal sealed class Channel : IDisposable
{
    // Linux keeps the datagrams for an unreachable machine of the subnet in the send buffer for 3 s. A default buffer holds about
    // 50 of the largest requests, and one call sends up to 20.
    private const int MaxOutstandingRequests = 24;

    private readonly Socket _socket = new(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp) { Blocking = false };
    private readonly byte[] _received = new byte[TextCodec.MaxRequestLength];
    private int _outstandingRequests;
    private bool _hasFailed;

    /// <exception cref="SocketException">
    /// There is no route to any server, or the operating system cannot create another socket.
    /// </exception>
    public Channel(IEnumerable<ServerEndpoint> servers)
    {
        try
        {
            _socket.Bind(new IPEndPoint(GetLocalAddress(servers), 0));
        }
        catch
        {
            _socket.Dispose();
            throw;
        }
    }

    /// <summary>Gets the buffer in which the request is built.</summary>
    public byte[] Request { get; } = new byte[TextCodec.MaxRequestLength];

    /// <summary>Gets the source address of the last received datagram.</summary>
    public SocketAddress RemoteAddress { get; } = new(AddressFamily.InterNetwork);

    /// <summary>
    /// Gets a value indicating whether the next call needs a new channel. A failed send can mean that the local address has
    /// changed, and requests without a response can fill the send buffer.
    /// </summary>
    public bool IsBroken => _hasFailed || _outstandingRequests >= MaxOutstandingRequests;

    public void Send(int length, ServerEndpoint server)
    {
        // Pad requests to remote servers to the maximum response length. A server does not send a remote client a response that
        // is larger than the request. Servers ignore the trailing zeros.
        if (!IPAddress.IsLoopback(server.EndPoint.Address) && length < TextCodec.MaxResponseLength)
        {
            Request.AsSpan(length, TextCodec.MaxResponseLength - length).Clear();
            length = TextCodec.MaxResponseLength;
        }
        _outstandingRequests++;
        try
        {
            _socket.SendTo(Request.AsSpan(0, length), SocketFlags.None, server.Address);
        }
        catch (SocketException)
        {
            // Treat the error like a lost datagram, so that the caller tries the next server after the usual delay.
            _hasFailed = true;
        }
    }

    /// <summary>Waits for a datagram and receives it.</summary>
    /// <param name="timeout">
    /// The maximum time to wait. The value must be positive and is rounded up to whole milliseconds.
    /// </param>
    /// <param name="datagram">The received datagram, or an empty span if the socket reported an error.</param>
    /// <returns>False if the timeout expired before anything was received.</returns>
    public bool TryReceive(TimeSpan timeout, out ReadOnlySpan<byte> datagram)
    {
        datagram = default;
        if (!_socket.Poll(TimeSpan.FromMilliseconds(Math.Ceiling(timeout.TotalMilliseconds)), SelectMode.SelectRead))
            return false;
        try
        {
            datagram = _received.AsSpan(0, _socket.ReceiveFrom(_received, SocketFlags.None, RemoteAddress));
            _outstandingRequests = Math.Max(0, _outstandingRequests - 1);
        }
        catch (SocketException) { }
        return true;
    }

    public void Dispose() => _socket.Dispose();

    // Returns the local address that the operating system uses to reach the first routable server. Remote servers are tried
    // before loopback servers.
    private static IPAddress GetLocalAddress(IEnumerable<ServerEndpoint> servers)
    {
        var error = new SocketException((int)SocketError.NetworkUnreachable);
        foreach (var server in servers.OrderBy(s => IPAddress.IsLoopback(s.EndPoint.Address)))
        {
            try
            {
                using var probe = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
                probe.Connect(server.EndPoint); // Connecting a UDP socket only selects a route and sends no packets.
                return ((IPEndPoint)probe.LocalEndPoint!).Address;
            }
            catch (SocketException e)
            {
                error = e;
            }
        }
        throw error;
    }
}
