using System.Net;
using System.Net.Sockets;

namespace Firecloud.Transport.Addresses;

/// <summary>Resolves host names and IP address literals.</summary>
internal static class HostNames
{
    /// <summary>Returns the addresses of a host, with the IPv4 addresses first. The result is never empty.</summary>
    /// <param name="host">A host name, an IPv4 address or an IPv6 address, with or without brackets.</param>
    /// <param name="family">The only address family to return, or Unspecified for both families.</param>
    /// <exception cref="SocketException">The host has no address in the family.</exception>
    public static async Task<IPAddress[]> ResolveAsync(string host, AddressFamily family = AddressFamily.Unspecified)
    {
        var found = IPAddress.TryParse(host, out var literal) ? [literal] : await LookUpAsync(host, family).ConfigureAwait(false);
        IPAddress[] usable =
        [
            .. found
                .Where(address => family == AddressFamily.Unspecified || address.AddressFamily == family)
                .OrderBy(address => address.AddressFamily != AddressFamily.InterNetwork),
        ];
        return usable.Length > 0 ? usable : throw new SocketException((int)SocketError.HostNotFound);
    }

    // Dns.GetHostAddressesAsync would make the same blocking call on the thread pool, which the application may have exhausted.
    private static Task<IPAddress[]> LookUpAsync(string host, AddressFamily family) =>
        Task.Factory.StartNew(
            () => Dns.GetHostAddresses(host, family),
            CancellationToken.None,
            TaskCreationOptions.LongRunning | TaskCreationOptions.HideScheduler,
            TaskScheduler.Default
        );
}
