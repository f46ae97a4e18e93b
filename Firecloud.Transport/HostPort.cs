using System.Globalization;
using System.Text;

namespace Firecloud.Transport;

/// <summary>Addresses as people write them: host:port.</summary>
internal static class HostPort
{
    /// <summary>Reads one.</summary>
    /// <param name="text">For example 127.0.0.1:8808.</param>
    /// <param name="host">A name or an address, in small letters.</param>
    /// <param name="port"><paramref name="leastPort"/> to 65535.</param>
    /// <param name="leastPort">0 where the system may choose one, else 1.</param>
    /// <returns>Null, or what is wrong with the text.</returns>
    public static string? WhyNone(string text, out string host, out int port, int leastPort = 1)
    {
        var colon = text.LastIndexOf(':');
        (host, port) = (colon > 0 ? text[..colon].ToLowerInvariant() : "", 0);
        if (colon <= 0)
            return $"'{text}' is not an address; write host:port.";
        var isPort =
            int.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out port)
            && port >= leastPort
            && port <= 65535;
        return isPort ? null : $"'{text}' has no port from {leastPort} to 65535 after the colon.";
    }

    /// <summary>Checks that a text is an ASCII host name or an IPv4 address.</summary>
    public static bool IsHost(string text) =>
        Ascii.IsValid(text) && Uri.CheckHostName(text) is UriHostNameType.Dns or UriHostNameType.IPv4;

    /// <summary>Checks that a text is a valid address in the form in which members are listed, ignoring case.</summary>
    public static bool IsCanonical(string text) =>
        WhyNone(text, out var host, out var port) is null
        && IsHost(host)
        && text.Equals($"{host}:{port}", StringComparison.OrdinalIgnoreCase);
}
