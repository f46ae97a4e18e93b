using System.Net;
using System.Net.Sockets;

namespace Firecloud.Transport.Sockets;

/// <summary>
/// Determines from the source address whether a datagram originated on this machine. Operating systems normally drop datagrams
/// from 127.0.0.0/8 that arrive over a network. Some container networks enable route_localnet on Linux, which lets neighboring
/// hosts spoof a loopback address.
/// </summary>
/// <param name="interfacesDirectory">
/// The directory that contains one subdirectory of settings per network interface. Tests pass a different directory.
/// </param>
internal sealed class LoopbackSourceCheck(string interfacesDirectory = "/proc/sys/net/ipv4/conf")
{
    private const long RecheckIntervalUs = 10_000_000;

    private long _nextCheckAtUs = long.MinValue;
    private bool _isRouteLocalnetOff;

    /// <summary>
    /// Returns true if a datagram is certain to have come from this machine. Only the receive thread calls this method.
    /// </summary>
    /// <param name="from">The source address of the datagram.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public bool IsLocal(SocketAddress from, long nowUs)
    {
        // IPv6 has no equivalent of route_localnet, so a datagram from ::1 never comes from a network.
        if (from.Family == AddressFamily.InterNetworkV6)
            return PeerKey.From(from) is { High: 0, Low: 1 };
        if (from[4] != 127)
            return false;
        if (nowUs < _nextCheckAtUs)
            return _isRouteLocalnetOff;
        _nextCheckAtUs = nowUs + RecheckIntervalUs;
        _isRouteLocalnetOff = IsRouteLocalnetOff();
        return _isRouteLocalnetOff;
    }

    private bool IsRouteLocalnetOff()
    {
        try
        {
            return !Directory.Exists(interfacesDirectory)
                || Directory
                    .GetDirectories(interfacesDirectory)
                    .All(i => File.ReadAllText(Path.Combine(i, "route_localnet")).AsSpan().Trim() is "0");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }
}
