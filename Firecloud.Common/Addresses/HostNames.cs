using System.Net;
using System.Net.Sockets;

namespace Firecloud.Common.Addresses;

/// <summary>Resolves host names and IP address literals.</summary>
internal static class HostNames
{
    /// <summary>Returns the addresses of a host, with the IPv4 addresses first. The result is never empty.</summary>
    /// <param name="host">A host name, an IPv4 address or an IPv6 address, with or without brackets.</param>
    /// <param name="family">The only address family to return, or Unspecified for both families.</param>
    /// <exception cref="SocketException">The host has no address in the family.</exception>
    public static IPAddress[] Resolve(string host, AddressFamily family = AddressFamily.Unspecified)
    {
        var found = IPAddress.TryParse(host, out var literal) ? [literal] : Dns.GetHostAddresses(host, family);
        IPAddress[] usable =
        [
            .. found
                .Where(address => family == AddressFamily.Unspecified || address.AddressFamily == family)
                .OrderBy(address => address.AddressFamily != AddressFamily.InterNetwork),
        ];
        return usable.Length > 0 ? usable : throw new SocketException((int)SocketError.HostNotFound);
    }

    /// <inheritdoc cref="Resolve"/>
    /// <remarks>
    /// A name is resolved on a new thread, because <see cref="Dns"/> would use the thread pool, which may be exhausted.
    /// </remarks>
    public static Task<IPAddress[]> ResolveAsync(string host, AddressFamily family = AddressFamily.Unspecified)
    {
        var lookup = new Task<IPAddress[]>(() => Resolve(host, family), TaskCreationOptions.LongRunning);
        if (IPAddress.TryParse(host, out _))
            lookup.RunSynchronously(TaskScheduler.Default);
        else
            lookup.Start(TaskScheduler.Default);
        return lookup;
    }
}
