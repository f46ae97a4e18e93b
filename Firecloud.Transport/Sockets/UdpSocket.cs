// Wraps a UDP socket with large kernel buffers and no allocations per datagram. Network errors, such as ICMP errors or full
// buffers, are never thrown to the caller.
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;

namespace Firecloud.Transport.Sockets;

internal sealed class UdpSocket : IDisposable
{
    private const int SendBufferForce = 32; // SO_SNDBUFFORCE can exceed net.core.wmem_max and requires CAP_NET_ADMIN.
    private const int ReceiveBufferForce = 33; // SO_RCVBUFFORCE can exceed net.core.rmem_max and requires CAP_NET_ADMIN.
    private const int Timestamp = 29; // SO_TIMESTAMP reports the arrival time of each datagram.

    private const int LevelIp = 0; // IPPROTO_IP
    private const int MtuDiscover = 10; // IP_MTU_DISCOVER
    private const int LevelIpv6 = 41; // IPPROTO_IPV6
    private const int Ipv6MtuDiscover = 23; // IPV6_MTU_DISCOVER

    // IP_PMTUDISC_PROBE sets the Don't Fragment bit and ignores the kernel's path MTU estimate.
    private const int ProbeOnly = 3;

    private const int MinBufferBytes = 64 << 10;
    private const int ClosePollIntervalUs = 100_000;

    private readonly Socket _socket;
    private readonly SendingSocket _sending;
    private volatile bool _closed;
    private long _sendErrors;
    private long _sendCalls;
    private long _receiveCalls;

    /// <summary>Creates the socket and binds it to a local endpoint.</summary>
    /// <param name="local">The local endpoint. Port 0 lets the operating system choose a port.</param>
    /// <param name="receiveBufferBytes">The requested size of the kernel receive buffer in bytes.</param>
    /// <param name="sendBufferBytes">The requested size of the kernel send buffer in bytes.</param>
    /// <exception cref="SocketException">The port is in use, or the address does not belong to this machine.</exception>
    public UdpSocket(IPEndPoint local, int receiveBufferBytes, int sendBufferBytes)
    {
        _socket = new Socket(local.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
        _sending = new SendingSocket(_socket, () => CreateSender(local.AddressFamily, sendBufferBytes));
        try
        {
            SetBufferSize(_socket, ReceiveBufferForce, SocketOptionName.ReceiveBuffer, receiveBufferBytes);
            SetBufferSize(_socket, SendBufferForce, SocketOptionName.SendBuffer, sendBufferBytes);
            IsFragmentationDisabled = TryDisableFragmentation(_socket);
            if (OperatingSystem.IsWindows())
                IgnoreResets();
            _socket.Bind(local);
            SupportsBatching = LinuxSockets.IsSupported(_socket.SafeHandle);
            if (SupportsBatching)
                TryEnableTimestamps();
        }
        catch
        {
            _socket.Dispose();
            throw;
        }
    }

    public IPEndPoint Local => (IPEndPoint)_socket.LocalEndPoint!;

    /// <summary>Gets the size of the receive buffer that the kernel granted, in bytes.</summary>
    public int ReceiveBufferBytes => _socket.ReceiveBufferSize / ReportedSizeFactor;

    /// <summary>Gets the size of the send buffer that the kernel granted, in bytes.</summary>
    public int SendBufferBytes => _socket.SendBufferSize / ReportedSizeFactor;

    // Linux doubles the requested size to allow for bookkeeping overhead, and reports the doubled value (see SO_RCVBUF in
    // socket(7)).
    private static int ReportedSizeFactor => OperatingSystem.IsLinux() ? 2 : 1;

    /// <summary>Gets whether IP fragmentation is disabled for this socket.</summary>
    public bool IsFragmentationDisabled { get; }

    /// <summary>Gets whether the socket can transfer several datagrams with one system call.</summary>
    public bool SupportsBatching { get; }

    public long SendErrors => Interlocked.Read(ref _sendErrors);

    /// <summary>Gets the number of send system calls, including failed calls.</summary>
    public long SendCalls => Interlocked.Read(ref _sendCalls);

    /// <summary>Gets the number of receive system calls that returned at least one datagram.</summary>
    public long ReceiveCalls => Interlocked.Read(ref _receiveCalls);

    public bool IsClosed => _closed;

    /// <summary>Gets whether the socket has an unread datagram.</summary>
    public bool HasPending
    {
        get
        {
            try
            {
                // Use Poll because Socket.Available returns 0 for an empty datagram.
                return !_closed && _socket.Poll(0, SelectMode.SelectRead);
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                return false;
            }
        }
    }

    /// <summary>
    /// Formats the sysctl setting that permits a receive buffer of the given size. On macOS the value is doubled, because the
    /// limit there includes kernel overhead.
    /// </summary>
    public static string FormatBufferLimit(int bytes) =>
        OperatingSystem.IsMacOS() ? $"kern.ipc.maxsockbuf={2L * bytes}" : $"net.core.rmem_max={bytes}";

    /// <summary>Formats the warning for a receive buffer that is smaller than requested.</summary>
    /// <param name="grantedBytes">The buffer size that the kernel granted, in bytes.</param>
    /// <param name="requestedBytes">The requested buffer size in bytes.</param>
    public static string FormatSmallBufferWarning(int grantedBytes, int requestedBytes) =>
        $"The kernel granted a receive buffer of {grantedBytes / 1024} KiB instead of the requested {requestedBytes / 1024} KiB, "
        + $"so datagrams will be dropped and retransmitted under load. Run sysctl -w {FormatBufferLimit(requestedBytes)} "
        + "(on Linux, persist the setting in /etc/sysctl.d), or decrease advanced.receive-buffer.";

    /// <summary>
    /// Sets a socket buffer size, halving it until the kernel accepts it. Linux silently caps a size that is too large, but macOS
    /// can reject it.
    /// </summary>
    public static void SetLargestAccepted(int bytes, Action<int> setSize)
    {
        try
        {
            setSize(bytes);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.NoBufferSpaceAvailable && bytes > MinBufferBytes)
        {
            SetLargestAccepted(bytes / 2, setSize);
        }
    }

    /// <summary>Blocks until a datagram arrives.</summary>
    /// <param name="buffer">The destination buffer, which must fit any UDP datagram.</param>
    /// <param name="from">A reusable buffer that receives the source address.</param>
    /// <returns>The length of the datagram, or -1 if the socket is closed or reports an error for an earlier datagram.</returns>
    public int Receive(Span<byte> buffer, SocketAddress from)
    {
        try
        {
            // Poll with a timeout, because on some systems Dispose cannot interrupt a blocked receive and would hang.
            while (!Platform.UsesLinuxApis && !_socket.Poll(ClosePollIntervalUs, SelectMode.SelectRead))
            {
                if (_closed)
                    return -1;
            }
            var length = _socket.ReceiveFrom(buffer, SocketFlags.None, from);
            _receiveCalls++; // No atomic increment is needed because only the receive thread writes this counter.
            return length;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return -1;
        }
    }

    /// <summary>Blocks until a datagram arrives, and also reads any other datagrams that are available.</summary>
    /// <returns>
    /// The number of datagrams received, or -1 if the socket is closed or reports an error for an earlier datagram.
    /// </returns>
    public int Receive(ReceiveBatch batch)
    {
        try
        {
            var count = LinuxSockets.Receive(_socket.SafeHandle, batch.Table, batch.MaxDatagrams);
            if (count > 0)
                _receiveCalls++;
            return count < 0 && Marshal.GetLastPInvokeError() == LinuxSockets.Interrupted ? 0 : count;
        }
        catch (ObjectDisposedException)
        {
            return -1;
        }
    }

    /// <summary>Sends a datagram. Errors are only counted, because the higher layers handle them like packet loss.</summary>
    public void Send(ReadOnlySpan<byte> datagram, SocketAddress to)
    {
        if (!SupportsBatching)
        {
            SendPortably(datagram, to);
            return;
        }
        for (var done = 0; done == 0 && !_closed; )
        {
            var socket = _sending.Current;
            try
            {
                done = CountFinished(socket, LinuxSockets.Send(socket.SafeHandle, datagram, to));
            }
            catch (ObjectDisposedException)
            {
                // Another thread has closed or replaced the socket.
            }
        }
    }

    /// <summary>Sends the datagrams of a batch and clears the batch. Datagrams that fail are counted and skipped.</summary>
    public void Send(SendBatch batch)
    {
        for (var done = 0; done < batch.Count && !_closed; )
        {
            var socket = _sending.Current;
            try
            {
                done += CountFinished(socket, LinuxSockets.Send(socket.SafeHandle, batch.Table, done, batch.Count - done));
            }
            catch (ObjectDisposedException)
            {
                // Another thread has closed or replaced the socket.
            }
        }
        batch.Clear();
    }

    public void Dispose()
    {
        _closed = true;
        _sending.Dispose();
        _socket.Dispose();
    }

    // Returns the number of datagrams that need no further attempt after a send call has returned the given result.
    private int CountFinished(Socket socket, int result)
    {
        var error = Marshal.GetLastPInvokeError();
        Interlocked.Increment(ref _sendCalls);
        if (result > 0)
            return result;
        if (error == LinuxSockets.Interrupted || (error == LinuxSockets.WouldBlock && _sending.TryReplace(socket)))
            return 0;
        // Skip only the datagram that failed, because the remaining datagrams may still succeed.
        Interlocked.Increment(ref _sendErrors);
        return 1;
    }

    private void SendPortably(ReadOnlySpan<byte> datagram, SocketAddress to)
    {
        if (_closed)
            return;
        Interlocked.Increment(ref _sendCalls);
        try
        {
            _socket.SendTo(datagram, SocketFlags.None, to);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            Interlocked.Increment(ref _sendErrors);
        }
    }

    private static Socket CreateSender(AddressFamily family, int bufferBytes)
    {
        var socket = new Socket(family, SocketType.Dgram, ProtocolType.Udp);
        SetBufferSize(socket, SendBufferForce, SocketOptionName.SendBuffer, bufferBytes);
        TryDisableFragmentation(socket);
        return socket;
    }

    private static void SetBufferSize(Socket socket, int forceOption, SocketOptionName option, int requestedBytes)
    {
        try
        {
            if (Platform.UsesLinuxApis)
            {
                socket.SetRawSocketOption(LinuxSockets.LevelSocket, forceOption, BitConverter.GetBytes(requestedBytes));
                return;
            }
        }
        catch (SocketException)
        {
            // The process lacks CAP_NET_ADMIN, so fall back to the unprivileged socket option.
        }
        SetLargestAccepted(requestedBytes, bytes => socket.SetSocketOption(SocketOptionLevel.Socket, option, bytes));
    }

    private void TryEnableTimestamps()
    {
        try
        {
            _socket.SetRawSocketOption(LinuxSockets.LevelSocket, Timestamp, BitConverter.GetBytes(1));
        }
        catch (SocketException)
        {
            // A sandbox forbids the option. The time in the socket then counts as queueing delay, as on other platforms.
        }
    }

    private static bool TryDisableFragmentation(Socket socket)
    {
        try
        {
            var isIpv6 = socket.AddressFamily == AddressFamily.InterNetworkV6;
            var (level, option) = isIpv6 ? (LevelIpv6, Ipv6MtuDiscover) : (LevelIp, MtuDiscover);
            if (Platform.UsesLinuxApis)
                socket.SetRawSocketOption(level, option, BitConverter.GetBytes(ProbeOnly));
            else
                socket.DontFragment = true;
            return true;
        }
        catch (Exception e) when (e is SocketException or NotSupportedException)
        {
            return false;
        }
    }

    // Windows reports an ICMP "port unreachable" error on the next receive call. SIO_UDP_CONNRESET disables this behavior.
    private void IgnoreResets() => _socket.IOControl(-1744830452, [0, 0, 0, 0], null);
}
