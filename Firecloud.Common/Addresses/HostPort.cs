using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Common.Addresses;

/// <summary>Parses and validates addresses in the form host:port. An IPv6 host is enclosed in brackets.</summary>
internal static class HostPort
{
    /// <summary>Parses an address in the form host:port.</summary>
    /// <param name="text">The address to parse, for example 127.0.0.1:8808 or [::1]:8808.</param>
    /// <param name="host">The host in the form that <see cref="Normalize"/> returns.</param>
    /// <param name="port">The port, from <paramref name="minPort"/> to 65535.</param>
    /// <param name="minPort">The lowest valid port: 0 if the operating system may choose the port, and 1 otherwise.</param>
    /// <returns>An error message, or null if the address is valid.</returns>
    public static string? ParseOrGetError(string text, out string host, out int port, int minPort = 1)
    {
        var colon = text.LastIndexOf(':');
        host = colon > 0 ? text[..colon].ToLowerInvariant() : "";
        port = 0;
        if (text.Contains("://", StringComparison.Ordinal))
            return $"'{text}' is not a valid address. Use the form host:port, without a scheme.";
        if (colon <= 0)
            return $"'{text}' is not a valid address. Use the form host:port.";
        if (host.AsSpan().ContainsAny(":[]"))
        {
            if (host is not ['[', .., ']'] || ParseIpv6(host) is null)
                return $"'{text}' is not a valid address. Write an IPv6 address in brackets and without a zone, as in [::1]:8808.";
            host = Normalize(host);
        }
        var isValidPort =
            int.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out port)
            && port >= minPort
            && port <= 65535;
        return isValidPort ? null : $"'{text}' has an invalid port. Specify a port from {minPort} to 65535 after the colon.";
    }

    /// <summary>Returns a host in lowercase. An IPv6 address is returned in its shortest form and in brackets.</summary>
    public static string Normalize(string host) => ParseIpv6(host) is { } address ? $"[{address}]" : host.ToLowerInvariant();

    /// <summary>Returns true if the text is an ASCII host name or an IP address.</summary>
    public static bool IsHost(string text) =>
        ParseIpv6(text) is not null
        || (Ascii.IsValid(text) && Uri.CheckHostName(text) is UriHostNameType.Dns or UriHostNameType.IPv4);

    /// <summary>
    /// Returns true if the text is a valid host:port address in the canonical form that the member list uses. Case is ignored.
    /// </summary>
    public static bool IsCanonical(string text) =>
        ParseOrGetError(text, out var host, out var port) is null
        && IsHost(host)
        && text.Equals($"{host}:{port}", StringComparison.OrdinalIgnoreCase);

    // Rejects zones, which differ between machines, and IPv4-mapped addresses, which are a second spelling of an IPv4 address.
    private static IPAddress? ParseIpv6(string host) =>
        !host.Contains('%', StringComparison.Ordinal)
        && IPAddress.TryParse(host, out var address)
        && address is { AddressFamily: AddressFamily.InterNetworkV6, IsIPv4MappedToIPv6: false }
            ? address
            : null;
}
