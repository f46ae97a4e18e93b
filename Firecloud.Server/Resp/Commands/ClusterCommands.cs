// The responses follow https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/. What Redis calls a shard is
// a cell here, and its master is the cell's primary.
using System.Globalization;
using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>The commands that only the Redis Cluster listener has.</summary>
internal static class ClusterCommands
{
    private const string Group = "cluster";

    private static readonly CommandSpec[] All =
    [
        new("CLUSTER", -2, CommandFlags.None)
        {
            Syntax = "SLOTS | SHARDS | NODES | INFO | MYID | KEYSLOT key",
            Group = Group,
            Subcommands = ["SLOTS", "SHARDS", "NODES", "INFO", "MYID", "KEYSLOT"],
            Summary = "Returns the nodes and their hash slots. To change them, run 'firecloud cell'.",
            Plan = Cluster,
        },
        new("ASKING", 1, CommandFlags.Fast)
        {
            Group = Group,
            Summary = "Has no effect, because the node never sends ASK.",
            Plan = _ => writer => writer.Ok(),
        },
    ];

    /// <inheritdoc cref="CommandTable.Find"/>
    public static CommandSpec? Find(byte[] name)
    {
        foreach (var spec in All)
        {
            if (CommandCall.Is(name, spec.Name))
                return spec;
        }
        return CommandTable.Find(name);
    }

    private static ResponseWriter Cluster(CommandCall call)
    {
        var topology = call.Topology!;
        var usesTls = call.Server.Node.Settings.Security.Certificate.Length > 0;
        return (call.Text(1).ToUpperInvariant(), call.Count) switch
        {
            ("SLOTS", 2) => writer => WriteSlots(writer, topology),
            ("SHARDS", 2) => writer => WriteShards(writer, topology, usesTls),
            ("NODES", 2) => writer => writer.Verbatim(FormatNodes(topology)),
            ("INFO", 2) => writer => writer.Verbatim(FormatInfo(topology)),
            ("MYID", 2) => writer => writer.Bulk(topology.Self.Id),
            ("KEYSLOT", 3) => writer => writer.Integer(HashSlots.Compute(call[2])),
            _ => Subcommands.HandleUnmatched(call),
        };
    }

    // As in Redis, stopped replicas are omitted, because clients connect to every node that this response lists.
    private static void WriteSlots(RespWriter writer, ClusterTopology topology)
    {
        var ranges = topology.GetRanges().ToList();
        writer.Array(ranges.Count);
        foreach (var (first, last, cell) in ranges)
        {
            writer.Array(2 + cell.Nodes.Count);
            writer.Integer(first);
            writer.Integer(last);
            foreach (var node in cell.Nodes)
            {
                writer.Array(4);
                writer.Bulk(node.Host);
                writer.Integer(node.Port);
                writer.Bulk(node.Id);
                writer.Map(0);
            }
        }
    }

    private static void WriteShards(RespWriter writer, ClusterTopology topology, bool usesTls)
    {
        var ranges = topology.GetRanges().ToLookup(range => range.Cell);
        writer.Array(topology.Cells.Count);
        foreach (var cell in topology.Cells)
        {
            writer.Map(2);
            writer.Bulk("slots");
            writer.Array(2 * ranges[cell].Count());
            foreach (var range in ranges[cell])
            {
                writer.Integer(range.First);
                writer.Integer(range.Last);
            }
            writer.Bulk("nodes");
            writer.Array(cell.AllNodes.Count);
            foreach (var node in cell.AllNodes)
                WriteNode(writer, cell, node, usesTls);
        }
    }

    private static void WriteNode(RespWriter writer, ClusterCell cell, ClusterNode node, bool usesTls)
    {
        writer.Map(7);
        writer.Bulk("id");
        writer.Bulk(node.Id);
        writer.Bulk(usesTls ? "tls-port" : "port");
        writer.Integer(node.Port);
        writer.Bulk("ip");
        writer.Bulk(node.Host);
        writer.Bulk("endpoint");
        writer.Bulk(node.Host);
        writer.Bulk("role");
        writer.Bulk(node == cell.Primary ? "master" : "replica");
        writer.Bulk("replication-offset");
        writer.Integer(0);
        writer.Bulk("health");
        writer.Bulk(cell.HasFailed(node) ? "fail" : "online");
    }

    private static string FormatNodes(ClusterTopology topology)
    {
        var ranges = topology.GetRanges().ToLookup(range => range.Cell, range => $" {range.First}-{range.Last}");
        var text = new StringBuilder();
        foreach (var cell in topology.Cells)
        {
            foreach (var node in cell.AllNodes)
            {
                var myself = node == topology.Self ? "myself," : "";
                var failure = cell.HasFailed(node) ? ",fail" : "";
                var role = node == cell.Primary ? $"master{failure} -" : $"slave{failure} {cell.Primary.Id}";
                var link = cell.HasFailed(node) ? "disconnected" : "connected";
                var slots = node == cell.Primary ? string.Concat(ranges[cell]) : "";
                text.Append(CultureInfo.InvariantCulture, $"{node.Id} {node}@0 {myself}{role} 0 0 0 {link}{slots}\n");
            }
        }
        return text.ToString();
    }

    // The state is ok even if a cell has failed, because some clients would otherwise refuse to use the other cells.
    private static string FormatInfo(ClusterTopology topology) =>
        $"cluster_state:ok\r\ncluster_slots_assigned:{HashSlots.Count}\r\ncluster_slots_ok:{HashSlots.Count}\r\n"
        + "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"
        + $"cluster_known_nodes:{topology.Cells.Sum(cell => cell.AllNodes.Count)}\r\n"
        + $"cluster_size:{topology.GetRanges().DistinctBy(range => range.Cell).Count()}\r\n"
        + "cluster_current_epoch:0\r\ncluster_my_epoch:0\r\n";
}
