using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Common.Addresses;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Node;

/// <summary>Validates the addresses of a new cluster. Names are not resolved, because the machines may not exist yet.</summary>
internal static class MachineAddresses
{
    public const int DefaultPort = 8808;

    /// <summary>Parses addresses in the form host or host:port.</summary>
    /// <exception cref="ConfigurationException">Nodes with these addresses could not start or reach each other.</exception>
    public static List<Member> Parse(string[] machines)
    {
        if (machines.Length > Votes.MaxMembers)
            throw new ConfigurationException(
                $"Too many machines ({machines.Length}). A cluster can have 1 to {Votes.MaxMembers} members."
            );
        var members = new List<Member>();
        foreach (var member in machines.Select(ParseMember))
        {
            if (members.Select(other => GetConflict(other, member)).FirstOrDefault(e => e is not null) is { } error)
                throw new ConfigurationException(error);
            members.Add(member);
        }
        return members;
    }

    /// <summary>Returns each machine's directory name, which is the host as typed, so that scripts can predict it.</summary>
    /// <inheritdoc cref="Parse"/>
    public static List<string> GetDirectoryNames(string[] machines)
    {
        var members = Parse(machines);
        var areHostsUnique = members.DistinctBy(member => member.Host).Count() == members.Count;
        return
        [
            .. machines.Zip(members, (typed, member) =>
                areHostsUnique && !typed.StartsWith('[') ? typed.Split(':')[0] : member.ToFileName()
            ),
        ];
    }

    public static bool IsLoopback(Member member) => GetIp(member) is { } ip && IPAddress.IsLoopback(ip);

    public static bool AreOnSameMachine(Member a, Member b) => GetHost(a) == GetHost(b) || (IsLoopback(a) && IsLoopback(b));

    private static Member ParseMember(string machine)
    {
        var address = machine.LastIndexOf(':') > machine.LastIndexOf(']') ? machine : $"{machine}:{DefaultPort}";
        if (HostPort.ParseOrGetError(address, out var host, out var port) is { } error)
            throw new ConfigurationException(error);
        // A numeric host such as 10.1, 010.0.0.1 or 10.0.0.256 is either ambiguous or a typing error.
        var isNumeric = IPAddress.TryParse(host, out var ip) || host.All(c => char.IsAsciiDigit(c) || c == '.');
        if (!HostPort.IsHost(host) || (isNumeric && $"{ip}" != host.Trim('[', ']')))
            throw new ConfigurationException($"'{host}' is not a valid host name or IP address.");
        if (ip is not null && !IsUnicast(ip))
            throw new ConfigurationException(
                $"'{host}' is a wildcard, multicast, broadcast or link-local address. Specify the address at which the other machines reach the machine."
            );
        return new Member(host, port);
    }

    private static bool IsUnicast(IPAddress ip) =>
        ip.AddressFamily == AddressFamily.InterNetwork
            ? ip.GetAddressBytes()[0] is not (0 or (>= 224 and < 240)) && !ip.Equals(IPAddress.Broadcast)
            : !(ip.Equals(IPAddress.IPv6Any) || ip.IsIPv6Multicast || ip.IsIPv6LinkLocal);

    private static string? GetConflict(Member a, Member b)
    {
        if (GetHost(a) == GetHost(b) && a.Port == b.Port)
            return $"The address {b} is specified more than once. Each node must have a unique address.";
        if (IsLoopback(a) != IsLoopback(b))
            return $"{a} and {b} cannot reach each other. Use loopback addresses for all nodes or for none.";
        return GetIp(a) is { } first && GetIp(b) is { } second && first.AddressFamily != second.AddressFamily
            ? $"{a} and {b} cannot reach each other. Use either IPv4 or IPv6 for all nodes."
            : null;
    }

    private static IPAddress? GetIp(Member member) => IPAddress.TryParse(GetHost(member), out var ip) ? ip : null;

    private static string GetHost(Member member) =>
        member.Host is "localhost" or "localhost." ? "127.0.0.1" : member.Host.TrimEnd('.');
}
