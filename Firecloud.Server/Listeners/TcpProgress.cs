using System.Net.Sockets;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;

namespace Firecloud.Server.Listeners;

/// <summary>Reads TCP statistics and sets TCP options for client sockets.</summary>
internal static class TcpProgress
{
    // Constants for reading the Linux TCP_INFO socket option (see tcp(7) and linux/tcp.h). The offsets of the fields are
    // stable, because new fields are only appended to struct tcp_info.
    private const int TcpProtocolLevel = 6;
    private const int TcpCorkOption = 3;
    private const int TcpInfoOption = 11;
    private const int TcpUserTimeoutOption = 18;
    private const int StateOffset = 0;
    private const int EstablishedState = 1;
    private const int CloseWaitState = 8;
    private const int UnackedOffset = 24;
    private const int LastDataReceivedOffset = 52;
    private const int LastAckReceivedOffset = 56;
    private const int BytesAckedOffset = 120;
    private const int NotSentBytesOffset = 144;

    /// <summary>
    /// Returns the number of bytes that the peer has acknowledged on this connection, or 0 if the count is unavailable. Only
    /// Linux provides the count.
    /// </summary>
    public static long GetAcknowledgedBytes(Socket? socket) => ReadInfo<long>(socket, BytesAckedOffset);

    /// <summary>Returns true if the kernel holds output that the peer has not acknowledged. Only Linux reports this.</summary>
    public static bool HasUnacknowledgedOutput(Socket? socket) =>
        ReadInfo<uint>(socket, NotSentBytesOffset) > 0 || ReadInfo<uint>(socket, UnackedOffset) > 0;

    /// <summary>Returns true if the peer has closed its sending side or reset the connection. Only Linux reports this.</summary>
    public static bool HasPeerClosed(Socket? socket) => ReadInfo<byte>(socket, StateOffset) > EstablishedState;

    /// <summary>
    /// Returns the time since the kernel last received data from the peer, in milliseconds, or 0 if the time is unavailable.
    /// </summary>
    public static long GetInputAgeMs(Socket? socket) => ReadInfo<uint>(socket, LastDataReceivedOffset);

    /// <summary>
    /// Returns the minimum time since the peer closed its sending side, in milliseconds, or 0 if the time is unavailable.
    /// </summary>
    public static long GetCloseAgeMs(Socket? socket) => HasCloseAge(socket) ? ReadInfo<uint>(socket, LastAckReceivedOffset) : 0;

    /// <summary>Returns true if the time of the peer's close is available. Linux does not keep the time of a reset.</summary>
    public static bool HasCloseAge(Socket? socket) => ReadInfo<byte>(socket, StateOffset) == CloseWaitState;

    /// <summary>Makes Linux hold back partial segments, or send them. This method has no effect on other systems.</summary>
    public static void SetCork(Socket? socket, bool isCorked)
    {
        try
        {
            if (Platform.UsesLinuxApis)
                socket?.SetRawSocketOption(TcpProtocolLevel, TcpCorkOption, BitConverter.GetBytes(isCorked ? 1 : 0));
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The connection has closed.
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

    // Returns a field of struct tcp_info, or 0 if it is unavailable.
    private static T ReadInfo<T>(Socket? socket, int offset)
        where T : struct
    {
        if (socket is null || !Platform.UsesLinuxApis)
            return default;
        Span<byte> info = stackalloc byte[offset + Unsafe.SizeOf<T>()];
        try
        {
            return socket.GetRawSocketOption(TcpProtocolLevel, TcpInfoOption, info) == info.Length
                ? MemoryMarshal.Read<T>(info[offset..])
                : default;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return default; // The connection has closed.
        }
    }
}
