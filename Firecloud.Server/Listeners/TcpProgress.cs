using System.Buffers.Binary;
using System.Net.Sockets;
using Firecloud.Transport.Runtime;

namespace Firecloud.Server.Listeners;

/// <summary>Reads TCP statistics and configures TCP keep-alive for client sockets.</summary>
internal static class TcpProgress
{
    // Constants for reading the Linux TCP_INFO socket option (see tcp(7) and linux/tcp.h). The offset of tcpi_bytes_acked is
    // stable, because new fields are only appended to struct tcp_info.
    private const int TcpProtocolLevel = 6;
    private const int TcpInfoOption = 11;
    private const int TcpUserTimeoutOption = 18;
    private const int BytesAckedOffset = 120;

    /// <summary>
    /// Returns the number of bytes that the peer has acknowledged on this connection, or 0 if the count is unavailable. Only
    /// Linux provides the count.
    /// </summary>
    public static long GetAcknowledgedBytes(Socket? socket)
    {
        if (socket is null || !Platform.UsesLinuxApis)
            return 0;
        Span<byte> info = stackalloc byte[BytesAckedOffset + sizeof(long)];
        try
        {
            return socket.GetRawSocketOption(TcpProtocolLevel, TcpInfoOption, info) == info.Length
                ? BinaryPrimitives.ReadInt64LittleEndian(info[BytesAckedOffset..])
                : 0;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return 0; // The connection has closed.
        }
    }

    /// <summary>Enables TCP keep-alive on a socket. The operating system closes the connection after three probes fail.</summary>
    /// <param name="socket">The client's socket, or null if the transport does not expose one.</param>
    /// <param name="idleMs">The idle time before the first probe, in milliseconds. 0 disables keep-alive.</param>
    public static void EnableKeepAlive(Socket? socket, int idleMs)
    {
        if (socket is null || idleMs == 0)
            return;
        try
        {
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, Math.Max(1, idleMs / 1000));
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, Math.Max(1, idleMs / 3000));
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, 3);
            // No probes are sent while data is unacknowledged, which is the normal state of a subscriber that has vanished. This
            // option applies the same time limit to such a connection.
            var timeoutMs = 2 * Math.Max(1000, idleMs);
            if (Platform.UsesLinuxApis)
                socket.SetRawSocketOption(TcpProtocolLevel, TcpUserTimeoutOption, BitConverter.GetBytes(timeoutMs));
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The connection has closed, or the platform does not support the option. The idle-timeout setting still applies.
        }
    }
}
