using System.Text.Json.Nodes;
using Firecloud.Host.Doctor;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Prints the cluster's cells (replica groups), its spare nodes and the shard balancer's state.</summary>
internal static class CellTable
{
    public static int Print(CellOverview cluster, bool json) =>
        Printer.PrintResult(
            json,
            ExitCodes.Success,
            string.Join('\n', [.. cluster.Cells.SelectMany(cell => FormatCell(cluster, cell)), .. FormatControlPlane(cluster)]),
            ("cells", new JsonArray([.. cluster.Cells.Select(ToJson)])),
            ("balanced", cluster.IsBalanced),
            ("balancer", cluster.BalancerMode),
            ("balancerNode", cluster.ControlPlane?.BalancerNode),
            ("decision", cluster.Decision),
            ("spares", new JsonArray([.. cluster.Spares.Select(spare => (JsonNode)spare.Address)]))
        );

    /// <summary>Returns a heading that shows a cell's number, state and shard count.</summary>
    public static string FormatHeading(SurveyedCell cell) =>
        $"cell {cell.Id}: {cell.Status.State}, {(cell is { IsServing: true, Diagnosis: null } ? "serving" : "not serving")}, "
        + Printer.FormatCount(cell.Status.Shards, "shard")
        + (cell.Status.Importing > 0 ? $", importing {cell.Status.Importing}" : "")
        + (cell.Status.Exporting > 0 ? $", exporting {cell.Status.Exporting}" : "");

    /// <summary>Returns the lines that describe the spare nodes, the shard balancer and the shard moves.</summary>
    public static IEnumerable<string> FormatControlPlane(CellOverview cluster)
    {
        yield return cluster.Spares.Count == 0 ? "spares: none" : "spares:";
        foreach (var spare in cluster.Spares)
            yield return $"  {spare.Address}{FormatZone(spare.Zone)}{(spare.FreeDiskBytes is { } free ? $", {free >> 20} MiB free" : "")}";
        if (cluster.BalancerMode is { } mode)
            yield return $"balancer: {mode}{(cluster.ControlPlane?.BalancerNode is { } node ? $", on {node}" : "")}";
        foreach (var line in cluster.DescribeActivity())
            yield return line;
    }

    private static IEnumerable<string> FormatCell(CellOverview cluster, SurveyedCell cell)
    {
        yield return FormatHeading(cell);
        if (cell.Diagnosis is { } diagnosis)
            yield return $"  {diagnosis}";
        var zones = CellPlanner.GetZones(cell.Status, cluster.Inventory);
        foreach (var (node, (zone, votes)) in cell.Nodes.Zip(zones))
        {
            var state =
                node.Status is null ? ", not responding"
                : node.Status.State == "voting" ? ""
                : $", {node.Status.State}";
            yield return $"  {node.Node}  {Printer.FormatCount(votes, "vote")}{FormatZone(zone)}{state}";
        }
    }

    private static string FormatZone(string? zone) => zone is null ? "" : $", zone {zone}";

    private static JsonNode ToJson(SurveyedCell cell) =>
        new JsonObject
        {
            ["id"] = cell.Id,
            ["state"] = cell.Status.State,
            ["serving"] = cell is { IsServing: true, Diagnosis: null },
            ["fault"] = cell.Fault,
            ["members"] = new JsonArray([.. cell.Status.Members.Select(member => (JsonNode)member)]),
            ["votes"] = new JsonArray([.. cell.Status.Votes.Select(votes => (JsonNode)votes)]),
            ["shards"] = cell.Status.Shards,
            ["importing"] = cell.Status.Importing,
            ["exporting"] = cell.Status.Exporting,
            ["exportProgress"] = cell.ExportProgress,
        };
}
