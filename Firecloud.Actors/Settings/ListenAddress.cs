using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Common.Addresses;
using Firecloud.Common.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>
/// Represents the TCP address on which a server listens. The format is <c>host:port</c>, or <c>*:port</c> for all local
/// IPv4 and IPv6 addresses. An IPv6 host is enclosed in brackets.
/// </summary>
internal sealed class ListenAddress
{
    private readonly string _key;
    private readonly string _host;

    private ListenAddress(string key, string text, string host, int port)
    {
        _key = key;
        Text = text;
        _host = host;
        Port = port;
    }

    /// <summary>Gets the address as it was written in the configuration.</summary>
    public string Text { get; }

    /// <summary>Gets the TCP port. The value 0 selects any free port.</summary>
    public int Port { get; }

    /// <summary>Reads a listen address, or returns null if the setting is an empty string.</summary>
    public static ListenAddress? Read(ConfigReader reader, string key)
    {
        var text = reader.ReadString(key);
        if (text.Length == 0)
            return null;
        return HostPort.ParseOrGetError(text, out var host, out var port, minPort: 0) is null
            ? new ListenAddress(reader.GetFullName(key), text, host, port)
            : throw reader.InvalidSetting(
                key,
                text,
                "not a valid address. Use host:port with a port from 0 to 65535 (0 selects any free port), "
                    + "for example 127.0.0.1:7379."
            );
    }

    /// <summary>Returns the address under which other machines reach the listener.</summary>
    /// <param name="memberHost">The host of the node's UDP address, which replaces a wildcard.</param>
    /// <param name="boundPort">The port to which the listener is bound.</param>
    public string GetReachableAddress(string memberHost, int boundPort) =>
        $"{(_host is "*" or "0.0.0.0" or "[::]" ? memberHost : _host)}:{boundPort}";

    /// <summary>Resolves the host name and returns the endpoint to bind to.</summary>
    /// <exception cref="ConfigurationException">The host name cannot be resolved.</exception>
    public async Task<IPEndPoint> ResolveAsync()
    {
        // Prefer IPv6Any for the wildcard, because Kestrel binds it in dual-stack mode, which also accepts IPv4 connections.
        if (_host == "*")
            return new IPEndPoint(Socket.OSSupportsIPv6 ? IPAddress.IPv6Any : IPAddress.Any, Port);
        try
        {
            var addresses = await HostNames.ResolveAsync(_host).ConfigureAwait(false);
            return new IPEndPoint(addresses[0], Port);
        }
        catch (SocketException e)
        {
            throw new ConfigurationException(
                $"{_key} = {Text}: the host name {_host} cannot be resolved ({e.Message}). Use an IP address, or * for all local addresses.",
                e
            );
        }
    }

    /// <inheritdoc/>
    public override string ToString() => Text;
}
