using System.Net;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Checks whether a peer's UDP port is closed, which detects a terminated process faster than a timeout does. Only one check runs
/// at a time.
/// </summary>
/// <param name="onPortUnreachable">
/// The callback that is invoked, on any thread, when the peer's host reports the port as unreachable.
/// </param>
internal sealed class PortCheck(Action onPortUnreachable)
{
    private int _isRunning;

    /// <summary>Starts checking whether the peer's UDP port is closed, unless a check is already running.</summary>
    public void Start(SocketAddress peer)
    {
        if (Interlocked.Exchange(ref _isRunning, 1) == 0)
            _ = CheckAsync(peer);
    }

    private async Task CheckAsync(SocketAddress peer)
    {
        var isRefused = await ClosedPortDetector.IsPortClosedAsync(peer).ConfigureAwait(false);
        Volatile.Write(ref _isRunning, 0);
        if (isRefused)
            onPortUnreachable();
    }
}
