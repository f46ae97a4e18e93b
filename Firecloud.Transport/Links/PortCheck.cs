using System.Net;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Checks whether a peer's UDP port is closed, which detects a terminated process faster than a timeout does. Only one check runs
/// at a time.
/// </summary>
/// <param name="onRefused">
/// The callback that is invoked, on any thread, when the peer's host reports the port as unreachable.
/// </param>
internal sealed class PortCheck(Action onRefused)
{
    private int _isAsking;

    /// <summary>Starts a port check unless a check is already running.</summary>
    public void Ask(SocketAddress peer)
    {
        if (Interlocked.Exchange(ref _isAsking, 1) == 0)
            _ = AskAsync(peer);
    }

    private async Task AskAsync(SocketAddress peer)
    {
        var isRefused = await ClosedPort.IsRefusedAsync(peer).ConfigureAwait(false);
        Volatile.Write(ref _isAsking, 0);
        if (isRefused)
            onRefused();
    }
}
