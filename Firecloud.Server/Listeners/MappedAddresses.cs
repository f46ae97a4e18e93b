using System.Net;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Listeners;

/// <summary>Converts the IPv4-mapped addresses that a dual-mode socket reports, such as ::ffff:10.0.0.1, to IPv4.</summary>
internal static class MappedAddresses
{
    /// <summary>
    /// Converts the local and remote endpoints of a new connection to IPv4 if they are IPv4-mapped. Call this method before the
    /// endpoints are used for access checks or logging.
    /// </summary>
    public static void Unmap(ConnectionContext context)
    {
        context.RemoteEndPoint = Unmap(context.RemoteEndPoint);
        context.LocalEndPoint = Unmap(context.LocalEndPoint);
    }

    private static EndPoint? Unmap(EndPoint? point) =>
        point is IPEndPoint { Address.IsIPv4MappedToIPv6: true } ip ? new IPEndPoint(ip.Address.MapToIPv4(), ip.Port) : point;
}
