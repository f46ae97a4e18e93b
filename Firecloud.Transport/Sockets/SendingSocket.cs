// Linux charges a datagram to the send buffer of its socket until the datagram leaves the machine. The datagrams for a neighbor
// that does not respond to ARP or neighbor discovery stay for 3 s, and two such neighbors fill a default buffer (see the sysctl
// unres_qlen_bytes). Waiting for space, or dropping datagrams, would then harm the peers that are alive.
//
// A full socket is therefore replaced by a new one with the same address and an empty buffer. The queued datagrams outlive their
// socket, and the kernel still limits them for each neighbor and each network interface.
using System.Net;
using System.Net.Sockets;

namespace Firecloud.Transport.Sockets;

/// <summary>Provides the socket from which a <see cref="UdpSocket"/> sends on Linux. This class is thread-safe.</summary>
/// <param name="receiver">The bound socket. It sends until it is full for the first time, and receives all datagrams.</param>
/// <param name="create">A function that creates an unbound socket with the receiver's options.</param>
internal sealed class SendingSocket(Socket receiver, Func<Socket> create) : IDisposable
{
    private readonly Lock _lock = new();
    private volatile Socket? _replacement;
    private bool _isDisposed;

    public Socket Current => _replacement ?? receiver;

    /// <summary>Replaces a socket whose send buffer is full, unless another thread has already done so.</summary>
    /// <returns>False if no socket could be opened, for example because the process has too many open files.</returns>
    public bool TryReplace(Socket full)
    {
        lock (_lock)
        {
            if (_isDisposed)
                return false;
            if (full != Current)
                return true;
            Socket? next = null;
            try
            {
                next = create();
                // The receiver was bound without this option, so another node that starts on the port still fails.
                LinuxSockets.AllowSharedPort(receiver);
                LinuxSockets.AllowSharedPort(next);
                next.Bind((IPEndPoint)receiver.LocalEndPoint!);
                LinuxSockets.DeliverToFirstSocket(next);
            }
            catch (SocketException)
            {
                next?.Dispose();
                return false;
            }
            var previous = _replacement;
            _replacement = next;
            previous?.Dispose();
            return true;
        }
    }

    /// <summary>Closes the replacement. The receiver must be closed afterwards.</summary>
    public void Dispose()
    {
        lock (_lock)
        {
            _isDisposed = true;
            _replacement?.Dispose();
        }
    }
}
