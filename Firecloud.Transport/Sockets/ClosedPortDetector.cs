// A closed UDP port indicates that the peer's process has terminated while its host is still running. The kernel reports the ICMP
// "port unreachable" error only to connected sockets (RFC 1122, section 4.1.3.3), so each check uses its own temporary socket.
// The error is hard to spoof because it must contain the random source port of that socket.
using System.Net;
using System.Net.Sockets;

namespace Firecloud.Transport.Sockets;

/// <summary>Detects whether a remote UDP port is closed.</summary>
internal static class ClosedPortDetector
{
    private static readonly TimeSpan ResponseTimeout = TimeSpan.FromMilliseconds(20);

    /// <summary>
    /// Sends an empty datagram, which a running transport ignores, and waits for an ICMP "port unreachable" error.
    /// </summary>
    /// <returns>
    /// True if the port is reported as unreachable. False is inconclusive, because firewalls often drop ICMP errors.
    /// </returns>
    public static async Task<bool> IsPortClosedAsync(SocketAddress peer)
    {
        // Unlike a task, this operation reports the error without an exception. The first stack trace of a process loads its
        // debug symbols, which would delay the failover.
        var received = new TaskCompletionSource<SocketError>(TaskCreationOptions.RunContinuationsAsynchronously);
        using var receive = new SocketAsyncEventArgs();
        receive.SetBuffer(new byte[1]);
        receive.Completed += (_, result) => received.SetResult(result.SocketError);
        try
        {
            using var socket = new Socket(peer.Family, SocketType.Dgram, ProtocolType.Udp);
            socket.Connect(PeerKey.From(peer).ToEndPoint());
            await socket.SendAsync(ReadOnlyMemory<byte>.Empty);
            if (!socket.ReceiveAsync(receive))
                return IsRefusal(receive.SocketError);
            return IsRefusal(await received.Task.WaitAsync(ResponseTimeout));
        }
        catch (TimeoutException)
        {
            return false;
        }
        catch (SocketException e)
        {
            return IsRefusal(e.SocketErrorCode);
        }
    }

    /// <summary>Makes the check of <see cref="IsPortClosedAsync"/> on a connected socket, and blocks meanwhile.</summary>
    public static bool IsPortClosed(Socket socket)
    {
        try
        {
            socket.ReceiveTimeout = (int)ResponseTimeout.TotalMilliseconds;
            socket.Send(ReadOnlySpan<byte>.Empty);
            socket.Receive(new byte[1]);
            return false;
        }
        catch (SocketException e)
        {
            return IsRefusal(e.SocketErrorCode);
        }
    }

    private static bool IsRefusal(SocketError error) => error is SocketError.ConnectionRefused or SocketError.ConnectionReset;
}
