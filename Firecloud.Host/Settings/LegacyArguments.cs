using System.Globalization;
using Akka.Configuration;
using Firecloud.Common.Addresses;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Settings;

/// <summary>
/// Parses the legacy command line <c>INDEX host:port host:port ...</c>, which specifies the index of this node and the addresses
/// of all members.
/// </summary>
internal static class LegacyArguments
{
    /// <summary>Converts the legacy arguments into the equivalent configuration.</summary>
    /// <param name="arguments">The zero-based index of this node, followed by the address of every member.</param>
    /// <exception cref="ConfigurationException">The index or an address is invalid.</exception>
    public static Config Read(IReadOnlyList<string> arguments)
    {
        var addresses = arguments.Skip(1).ToArray();
        if (!int.TryParse(arguments[0], NumberStyles.None, CultureInfo.InvariantCulture, out var index))
        {
            throw new ConfigurationException(
                $"'{arguments[0]}' is not a valid INDEX. Specify the position of this node among the addresses that follow, starting at 0, or use --config FILE."
            );
        }
        if (addresses.Length is < 1 or > Votes.MaxMembers)
        {
            throw new ConfigurationException(
                $"INDEX must be followed by 1 to {Votes.MaxMembers} member addresses (host:port), but {addresses.Length} were specified."
            );
        }
        if (index >= addresses.Length)
        {
            throw new ConfigurationException(
                $"INDEX {index} is out of range. It must be less than the number of addresses ({addresses.Length})."
            );
        }
        var members = addresses.Select(ParseMember).ToArray();
        var master = members.OrderBy(m => m.Host, StringComparer.Ordinal).ThenBy(m => m.Port).First();
        var votes = members.Select(m => m == master && members.Length > 1 ? 2 : 1);
        return ConfigurationFactory.ParseString(
            $$"""
            firecloud {
              node = {{index}}
              members = [{{string.Join(", ", members.Select(m => $"\"{m}\""))}}]
              votes = [{{string.Join(", ", votes)}}]
            }
            """
        );
    }

    private static Member ParseMember(string text) =>
        HostPort.ParseOrGetError(text, out var host, out var port) is { } error
            ? throw new ConfigurationException(error)
            : new Member(host, port);
}
