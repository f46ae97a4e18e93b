// Every node accepts every command, so the "master" that a node names is only a hint, and the nodes need no election. The
// responses follow https://redis.io/docs/latest/develop/reference/sentinel-clients/.
using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>The commands of the Sentinel listener, through which Redis clients find the primary.</summary>
internal static class SentinelCommands
{
    private const string Group = "sentinel";

    private static readonly string[] SharedNames =
    [
        "HELLO",
        "AUTH",
        "PING",
        "QUIT",
        "CLIENT",
        "SUBSCRIBE",
        "PSUBSCRIBE",
        "UNSUBSCRIBE",
        "PUNSUBSCRIBE",
    ];

    private static readonly CommandSpec[] All =
    [
        .. CommandTable.Supported.Where(spec => SharedNames.Contains(spec.Name)),
        new("SENTINEL", -2, CommandFlags.None)
        {
            Syntax = "GET-MASTER-ADDR-BY-NAME name | MASTER name | MASTERS | SENTINELS name | REPLICAS name | CKQUORUM name",
            Group = Group,
            Subcommands = ["GET-MASTER-ADDR-BY-NAME", "MASTER", "MASTERS", "SENTINELS", "REPLICAS", "SLAVES", "CKQUORUM"],
            Summary = "Returns the address of the primary, or the addresses of the other members.",
            Plan = Sentinel,
        },
        new("INFO", -1, CommandFlags.None)
        {
            Group = Group,
            Summary = "Identifies the listener as a Sentinel, and summarizes the state of the service.",
            Plan = Info,
        },
        new("ROLE", 1, CommandFlags.None)
        {
            Group = Group,
            Summary = "Returns the role `sentinel` and the service name.",
            Plan = call => writer => WriteRole(writer, call.Server.Settings.SentinelServiceName),
        },
    ];

    /// <inheritdoc cref="CommandTable.Find"/>
    public static CommandSpec? Find(byte[] name) => Array.Find(All, spec => CommandCall.Is(name, spec.Name));

    /// <summary>Gets the channels of <see cref="CreateSwitchMessages"/>.</summary>
    public static byte[][] Channels { get; } = ["+switch-master"u8.ToArray(), "+slave"u8.ToArray()];

    /// <summary>Creates the messages that announce a new primary. The addresses have the form host:port.</summary>
    /// <remarks>Redis sends the same two messages, and node-redis reacts only to the second.</remarks>
    public static ChannelMessage[] CreateSwitchMessages(string serviceName, string previous, string next) =>
        [
            CreateMessage(Channels[0], [serviceName, .. Split(previous), .. Split(next)]),
            CreateMessage(Channels[1], ["slave", previous, .. Split(previous), "@", serviceName, .. Split(next)]),
        ];

    private static ChannelMessage CreateMessage(byte[] channel, string[] words) =>
        new(channel, Encoding.UTF8.GetBytes(string.Join(' ', words)));

    private static ResponseWriter Info(CommandCall call)
    {
        var service = call.Server.Node.Service;
        var status = service.TargetAddress is null ? "odown" : "ok";
        var sections = new List<string>();
        if (Includes("SERVER"))
            sections.Add($"# Server\r\nredis_version:{ServerCommands.RedisVersion}\r\nredis_mode:sentinel\r\n");
        if (Includes("SENTINEL"))
        {
            sections.Add(
                "# Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\n"
                    + "sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\n"
                    + $"master0:name={call.Server.Settings.SentinelServiceName},status={status},address={service.TargetAddress},"
                    + $"slaves={service.ReplicaAddresses.Count},sentinels={service.OtherSentinels.Count + 1}\r\n"
            );
        }
        return writer => writer.Verbatim(string.Join("\r\n", sections));

        bool Includes(string section) =>
            call.Count == 1
            || Enumerable
                .Range(1, call.Count - 1)
                .Any(i => call.Is(i, section) || call.Is(i, "ALL") || call.Is(i, "DEFAULT") || call.Is(i, "EVERYTHING"));
    }

    private static ResponseWriter Sentinel(CommandCall call)
    {
        var subcommand = call.Text(1).ToUpperInvariant();
        if (!call.Spec.Subcommands.Contains(subcommand) || call.Count != (subcommand == "MASTERS" ? 2 : 3))
            return Subcommands.HandleUnmatched(call);
        var name = call.Server.Settings.SentinelServiceName;
        if (call.Count == 3 && call.Text(2) != name)
        {
            return subcommand == "GET-MASTER-ADDR-BY-NAME"
                ? writer => writer.NullArray()
                : Fail($"ERR No such master with that name. The name is '{name}' (firecloud.resp.sentinel.service-name).");
        }
        var service = call.Server.Node.Service;
        if (subcommand == "CKQUORUM")
            return CheckQuorum(service);
        // Both responses make the client ask the next node.
        if (service.TargetAddress is not { } primary)
        {
            call.Client.Close();
            return subcommand == "GET-MASTER-ADDR-BY-NAME"
                ? writer => writer.NullArray()
                : Fail(RespErrors.Unavailable(service.Outage ?? "The node is starting."));
        }
        string[] master =
        [
            .. Describe(name, primary, "master"),
            "role-reported",
            "master",
            "num-slaves",
            service.ReplicaAddresses.Count.ToString(CultureInfo.InvariantCulture),
            "num-other-sentinels",
            service.OtherSentinels.Count.ToString(CultureInfo.InvariantCulture),
            "quorum",
            "1",
        ];
        var sentinels = service.OtherSentinels.Select(address => Describe(GetRunId(address), address, "sentinel"));
        return subcommand switch
        {
            "GET-MASTER-ADDR-BY-NAME" => writer => WriteAddress(writer, primary),
            "MASTER" => writer => WriteMap(writer, master),
            "MASTERS" => writer => WriteMaps(writer, [master]),
            "SENTINELS" => writer => WriteMaps(writer, [.. sentinels]),
            _ => writer => WriteMaps(writer, [.. service.ReplicaAddresses.Select(address => DescribeReplica(address, primary))]),
        };
    }

    private static ResponseWriter CheckQuorum(ServiceView service)
    {
        if (service.Outage is { } outage)
            return Fail($"NOQUORUM {outage}");
        var usable = service.ReplicaAddresses.Count + 1;
        return writer => writer.Simple($"OK {usable} usable Sentinels. Quorum and failover authorization can be reached");
    }

    private static string[] DescribeReplica(string address, string primary)
    {
        var parts = Split(primary);
        return
        [
            .. Describe(address, address, "slave"),
            "master-link-status",
            "ok",
            "master-host",
            parts[0],
            "master-port",
            parts[1],
        ];
    }

    // Returns alternating field names and values.
    private static string[] Describe(string name, string address, string flags)
    {
        var parts = Split(address);
        return ["name", name, "ip", parts[0], "port", parts[1], "runid", GetRunId(address), "flags", flags];
    }

    private static string GetRunId(string address) => Convert.ToHexStringLower(XxHash128.Hash(Encoding.UTF8.GetBytes(address)));

    // Returns the host and the port. Sentinel reports an IPv6 host without brackets.
    private static string[] Split(string address)
    {
        var colon = address.LastIndexOf(':');
        return [address[..colon].Trim('[', ']'), address[(colon + 1)..]];
    }

    private static void WriteAddress(RespWriter writer, string address)
    {
        writer.Array(2);
        foreach (var part in Split(address))
            writer.Bulk(part);
    }

    private static void WriteMaps(RespWriter writer, string[][] maps)
    {
        writer.Array(maps.Length);
        foreach (var map in maps)
            WriteMap(writer, map);
    }

    private static void WriteMap(RespWriter writer, string[] namesAndValues)
    {
        writer.Map(namesAndValues.Length / 2);
        foreach (var text in namesAndValues)
            writer.Bulk(text);
    }

    private static void WriteRole(RespWriter writer, string serviceName)
    {
        writer.Array(2);
        writer.Bulk("sentinel");
        writer.Array(1);
        writer.Bulk(serviceName);
    }
}
