using System.Text.Json.Serialization;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>The status of one cell as seen by the reporting node.</summary>
/// <param name="Id">The number of the cell.</param>
/// <param name="State">The state of the cell: "active" or "draining".</param>
/// <param name="Members">The addresses of the members as <c>host:port</c>.</param>
/// <param name="Votes">The votes of each member.</param>
/// <param name="Responsive">The addresses of the members that respond to the reporting node.</param>
/// <param name="Shards">The number of shards that the cell serves, including those that it is importing.</param>
/// <param name="Importing">The number of shards whose records are still being copied to the cell.</param>
/// <param name="Exporting">The number of shards whose records are still being copied from the cell.</param>
internal sealed record CellStatus(
    int Id,
    string State,
    IReadOnlyList<string> Members,
    IReadOnlyList<int> Votes,
    IReadOnlyList<string> Responsive,
    int Shards,
    int Importing,
    int Exporting
)
{
    /// <summary>
    /// Gets a value indicating whether the members that respond to the reporting node hold a quorum of the votes.
    /// </summary>
    public bool QuorumReachable =>
        2 * Members.Zip(Votes).Where(m => Responsive.Contains(m.First)).Sum(m => m.Second) > Votes.Sum();

    /// <inheritdoc cref="Cell.Incarnation"/>
    public uint Incarnation { get; init; }

    /// <summary>Gets the reason why the cell is suspended or conflicts with the reporting node's cluster map, or null.</summary>
    public string? Fault { get; init; }

    /// <summary>Gets a value indicating whether the cell may receive shards.</summary>
    [JsonIgnore]
    public bool IsActive => State == "active";
}

/// <summary>A node that has joined the control plane.</summary>
/// <param name="Address">The address of the node's data port as <c>host:port</c>.</param>
/// <param name="Zone">The failure zone of the node, or null if none is configured.</param>
/// <param name="Spare">True if the node is not a member of any cell.</param>
/// <param name="Reachable">True if the control plane's failure detector considers the node reachable.</param>
/// <param name="FreeDiskBytes">The free space for the node's data directory, or null if it is unknown or irrelevant.</param>
internal sealed record InventoryNode(string Address, string? Zone, bool Spare, bool Reachable, long? FreeDiskBytes);

/// <summary>The status of the control plane as seen by the reporting node.</summary>
/// <param name="Address">The address of the reporting node's control port as <c>host:port</c>.</param>
/// <param name="Joined">True if the reporting node is a member of the control plane.</param>
/// <param name="Nodes">The nodes that have joined the control plane.</param>
/// <param name="BalancerNode">The data address of the node that runs the balancer, or null if there is none.</param>
/// <param name="Decision">
/// What the balancer is doing, would do or cannot do, and why. Null if it has nothing to do or runs on another node.
/// </param>
internal sealed record ControlPlaneStatus(
    string Address,
    bool Joined,
    IReadOnlyList<InventoryNode> Nodes,
    string? BalancerNode,
    string? Decision
);

/// <summary>The part of a node's status that describes the cells and the control plane.</summary>
/// <param name="Cell">The number of the reporting node's cell.</param>
/// <param name="Cells">The cells that have not been removed.</param>
/// <param name="Balancer">The mode of the balancer: "running", "dry-run" or "paused".</param>
/// <param name="ExportProgress">
/// The copied fraction of the shards that the cell is exporting, from 0 to 1, or null if the reporting node copies none.
/// </param>
/// <param name="ControlPlane">The status of the control plane, or null if the node does not run it.</param>
internal sealed record ScaleOutStatus(
    int Cell,
    IReadOnlyList<CellStatus> Cells,
    string Balancer,
    double? ExportProgress,
    ControlPlaneStatus? ControlPlane
)
{
    /// <summary>Gets the hexadecimal cluster ID in the map, or null if the map has none yet.</summary>
    public string? ClusterId { get; init; }

    /// <summary>Gets a value indicating whether the cluster has ever had a spare node or a second cell.</summary>
    [JsonIgnore]
    public bool HasGrown => ClusterId is not null;

    /// <summary>Returns the value of <see cref="ClusterId"/> for a map.</summary>
    public static string? FormatClusterId(ClusterMap map) => map.ClusterId == 0 ? null : $"{map.ClusterId:x}";

    /// <summary>Creates the status of a node.</summary>
    /// <param name="view">The node's view of the cells.</param>
    /// <param name="ownResponsive">The responsive members of the node's own cell.</param>
    /// <param name="ownFault">The reason why the node's own cell is suspended, or null.</param>
    /// <param name="exportProgress">See <see cref="ExportProgress"/>.</param>
    /// <param name="controlPlane">See <see cref="ControlPlane"/>.</param>
    public static ScaleOutStatus Create(
        CellView view,
        IReadOnlyList<Member> ownResponsive,
        string? ownFault,
        double? exportProgress,
        ControlPlaneStatus? controlPlane
    )
    {
        var (own, map) = view.Placement;
        var mode = map.Balancer.Mode switch
        {
            BalancerMode.Paused => "paused",
            BalancerMode.DryRun => "dry-run",
            _ => "running",
        };
        return new ScaleOutStatus(own, [.. map.LiveCells.Select(Describe)], mode, exportProgress, controlPlane)
        {
            ClusterId = FormatClusterId(map),
        };

        CellStatus Describe(Cell cell) =>
            new(
                cell.Id,
                cell.State == CellState.Draining ? "draining" : "active",
                [.. cell.Members.Select(member => member.ToString())],
                [.. cell.Configuration.Votes.AllMembers.Select(member => cell.Configuration.Votes[member])],
                [.. (cell.Id == own ? ownResponsive : view.Responsive.GetValueOrDefault(cell.Id, [])).Select(m => m.ToString())],
                map.GetShards(cell.Id).Count(),
                map.Shards.Count(shard => shard.Cell == cell.Id && shard.Source is not null),
                map.Shards.Count(shard => shard.Source?.Cell == cell.Id)
            )
            {
                Incarnation = cell.Incarnation,
                Fault = cell.Id == own ? ownFault : view.Faults.GetValueOrDefault(cell.Id),
            };
    }
}
