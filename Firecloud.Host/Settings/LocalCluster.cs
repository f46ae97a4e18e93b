using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Common.Settings;

namespace Firecloud.Host.Settings;

/// <summary>The development cluster on the loopback interface, as defined by the embedded HOCON files.</summary>
/// <param name="portOffset">The number that is added to every port.</param>
/// <param name="nodeCount">The number of nodes, 1 or 4.</param>
internal sealed class LocalCluster(int portOffset = 0, int nodeCount = 4)
{
    public const int MaxPortOffset = 50_000;

    private const int SearchStep = 10;
    private const int SearchRange = 2000;

    public int PortOffset => portOffset;

    /// <summary>Gets the UDP address of each node.</summary>
    public string[] Members =>
        field ??= [.. new Config(Parse("local.conf")).GetStringList("firecloud.members").Take(nodeCount).Select(Shift)];

    /// <summary>Gets the address of each node's Redis listener.</summary>
    public string[] RespAddresses => field ??= GetListeners("firecloud.resp.listen");

    /// <summary>Gets the address of each node's Sentinel listener.</summary>
    public string[] SentinelAddresses => field ??= GetListeners("firecloud.resp.sentinel.listen");

    /// <summary>Gets the address of each node's Redis Cluster listener.</summary>
    public string[] RedisClusterAddresses => field ??= GetListeners("firecloud.resp.cluster.listen");

    /// <summary>Gets the address of each node's HTTP listener.</summary>
    public string[] HttpAddresses => field ??= GetListeners("firecloud.http.listen");

    /// <summary>Returns the settings of a node.</summary>
    public SettingsLayer GetSettings(int node)
    {
        var defaults = ReadNode(node);
        var addresses = ConfigurationFactory.ParseString(
            $"""
            firecloud.members = {Hocon.List(Members)}
            firecloud.votes = {Hocon.List(defaults.GetStringList("firecloud.votes").Take(nodeCount))}
            firecloud.resp.listen = "{RespAddresses[node]}"
            firecloud.resp.sentinel.listen = "{SentinelAddresses[node]}"
            firecloud.resp.cluster.listen = "{RedisClusterAddresses[node]}"
            firecloud.http.listen = "{HttpAddresses[node]}"
            """
        );
        return new SettingsLayer("the local cluster", addresses.WithFallback(defaults));
    }

    /// <summary>Returns the protocol and the address of each port that cannot be bound.</summary>
    public IEnumerable<string> FindBusyPorts() =>
        Members
            .Where(address => !CanBind(address, SocketType.Dgram))
            .Select(address => $"UDP {address}")
            .Concat(
                RespAddresses
                    .Concat(SentinelAddresses)
                    .Concat(RedisClusterAddresses)
                    .Concat(HttpAddresses)
                    .Where(a => !CanBind(a, SocketType.Stream))
                    .Select(a => $"TCP {a}")
            );

    /// <summary>Returns a cluster with a higher port offset whose ports are all free, or null if none is found.</summary>
    public LocalCluster? FindAlternative()
    {
        for (
            var offset = portOffset + SearchStep;
            offset <= Math.Min(MaxPortOffset, portOffset + SearchRange);
            offset += SearchStep
        )
        {
            var cluster = new LocalCluster(offset, nodeCount);
            if (!cluster.FindBusyPorts().Any())
                return cluster;
        }
        return null;
    }

    internal static bool CanBind(string address, SocketType type)
    {
        try
        {
            // .NET lets a TCP socket bind a port that has connections in TIME_WAIT only if the protocol is specified.
            var protocol = type == SocketType.Stream ? ProtocolType.Tcp : ProtocolType.Udp;
            using var socket = new Socket(AddressFamily.InterNetwork, type, protocol);
            socket.Bind(IPEndPoint.Parse(address));
            return true;
        }
        catch (SocketException e)
        {
            // AccessDenied also counts as a busy port, because Windows returns it for the ports that Hyper-V reserves. Other
            // errors are left for the node to report at startup.
            return e.SocketErrorCode is not (SocketError.AddressAlreadyInUse or SocketError.AccessDenied);
        }
    }

    private static Config ReadNode(int node) => new(Parse($"node-{node}.conf"));

    private static HoconRoot Parse(string name)
    {
        using var reader = new StreamReader(typeof(LocalCluster).Assembly.GetManifestResourceStream($"hocon/{name}")!);
        return Parser.Parse(reader.ReadToEnd(), Parse);
    }

    private string[] GetListeners(string path) => [.. Members.Select((_, node) => Shift(ReadNode(node).GetString(path)))];

    private string Shift(string address)
    {
        var endPoint = IPEndPoint.Parse(address);
        return $"{endPoint.Address}:{endPoint.Port + portOffset}";
    }
}
