using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Host.Doctor;

/// <summary>A cell together with the statuses of its members.</summary>
/// <param name="Status">The cell's entry in the cluster map.</param>
/// <param name="Nodes">The status result of each member.</param>
internal sealed record SurveyedCell(CellStatus Status, IReadOnlyList<NodeProbeResult> Nodes)
{
    public int Id => Status.Id;

    /// <summary>Gets the statuses of the members that responded.</summary>
    public IEnumerable<NodeStatus> Statuses => Nodes.Select(n => n.Status).OfType<NodeStatus>();

    public bool IsServing => Statuses.Any(s => s.Serving);

    /// <summary>
    /// Gets the reason why the cell is suspended or disagrees with another cell about the cluster map, or null if it has neither
    /// problem.
    /// </summary>
    public string? Diagnosis { get; init; }

    public bool IsMoving => Status.Importing + Status.Exporting > 0;

    /// <summary>Gets a value indicating whether a member is down while the cell still has the quorum to replace it.</summary>
    public bool NeedsSpare => IsServing && Nodes.Any(n => n.Status is null);

    /// <summary>
    /// Gets the copy progress of the shards that are moving out of this cell, from 0 to 1, or null if none are being copied.
    /// </summary>
    public double? ExportProgress => Statuses.Max(s => s.ScaleOut?.ExportProgress);

    /// <summary>Gets a phrase that explains why the cell is not fully healthy, or null if the cell is healthy.</summary>
    public string? Fault =>
        (IsServing ? null : "none of its members is serving requests")
        ?? (Diagnosis is null ? null : "it is suspended or contradicts the cluster map")
        ?? Nodes.Select(DescribeFault).FirstOrDefault(fault => fault is not null)
        ?? (Statuses.Any(s => s.Change is not null) ? "a membership change is in progress" : null);

    public CellUsage Usage => new(Status, [.. Statuses.Where(s => s.Store is not null).Select(s => (s.Address, s.Store!))]);

    public bool Contains(string address) => Status.Members.Contains(address, StringComparer.OrdinalIgnoreCase);

    private static string? DescribeFault(NodeProbeResult node) =>
        node.Status switch
        {
            null => $"{node.Node} is not responding",
            { State: not "voting" } => $"{node.Node} is not voting",
            { Serving: false } => $"{node.Node} is not serving",
            { Store.Full: true } => $"the store of {node.Node} is full",
            _ => null,
        };
}

/// <summary>The cells and the control plane of a cluster, combined from the statuses of its nodes.</summary>
/// <param name="Reference">The node status that supplies the cluster map. It comes from cell 0 if that cell is serving.</param>
/// <param name="Cells">The cells that have not been removed, in ascending order of their numbers.</param>
internal sealed record CellOverview(NodeStatus Reference, IReadOnlyList<SurveyedCell> Cells)
{
    /// <summary>Gets the shard balancer's mode, or null if the cluster has never had a spare node or a second cell.</summary>
    public string? BalancerMode => Reference.ScaleOut is { HasGrown: true } cells ? cells.Balancer : null;

    /// <summary>
    /// Gets the control plane status, preferably from the node that runs the shard balancer, or null if no node has joined the
    /// control plane.
    /// </summary>
    public ControlPlaneStatus? ControlPlane =>
        Cells
            .SelectMany(cell => cell.Statuses)
            .Select(s => (s.Address, Control: s.ScaleOut?.ControlPlane))
            .Where(node => node.Control is { Joined: true })
            .OrderByDescending(node => (node.Control!.BalancerNode == node.Address, node.Control.BalancerNode is not null))
            .FirstOrDefault()
            .Control;

    /// <summary>
    /// Gets the shard balancer's latest decision, or null if there is none or all cells are balanced and healthy.
    /// </summary>
    public string? Decision => IsBalanced && Cells.All(cell => cell.Fault is null) ? null : ControlPlane?.Decision;

    public IReadOnlyList<InventoryNode> Inventory => ControlPlane?.Nodes ?? [];

    public IReadOnlyList<InventoryNode> Spares => CellPlanner.FindSpares(Cells.Select(cell => cell.Status), Inventory);

    public bool IsMoving => Cells.Any(cell => cell.IsMoving);

    /// <summary>Gets a value indicating whether the shards are evenly spread over the active cells and none is moving.</summary>
    public bool IsBalanced
    {
        get
        {
            var shares = Cells.Where(cell => cell.Status.IsActive).Select(cell => cell.Status.Shards).ToArray();
            return !IsMoving && shares.Sum() == Reference.Shards && shares.Max() - shares.Min() <= 1;
        }
    }

    /// <summary>Creates the overview of the cluster to which a node belongs.</summary>
    /// <param name="home">The status of a member.</param>
    /// <param name="results">The results for all contacted addresses, which may include nodes of other clusters.</param>
    public static CellOverview Create(NodeStatus home, IReadOnlyList<NodeProbeResult> results)
    {
        var known = GetListedMembers(home).ToHashSet(StringComparer.OrdinalIgnoreCase);
        var statuses = results
            .Select(result => result.Status)
            .OfType<NodeStatus>()
            .Where(s => known.Overlaps(GetListedMembers(s)))
            .DefaultIfEmpty(home)
            .ToArray();
        // If nodes report different cluster maps, prefer the one with the most cells. A cell 0 that was recreated after losing
        // its state reports a map that lists only itself.
        var cluster = statuses
            .GroupBy(s => s.ScaleOut?.ClusterId)
            .MaxBy(g => (g.Max(s => s.ScaleOut?.Cells.Count), g.Key is not null))!;
        var faults = cluster
            .SelectMany(s => s.ScaleOut?.Cells.Where(cell => cell.Fault is not null) ?? [])
            .ToLookup(cell => cell.Id, cell => cell.Fault);
        var reference = cluster.MaxBy(s => (s.SuspensionReason is null, s.Serving, s.ScaleOut?.Cell == 0, s.Epoch, s.Revision))!;
        return new CellOverview(
            reference,
            [
                .. reference.ScaleOut!.Cells.Select(cell => new SurveyedCell(
                    cell,
                    [.. cell.Members.Select(address => NodeProbeResult.Find(results, address))]
                )
                {
                    Diagnosis = faults[cell.Id].FirstOrDefault(),
                }),
            ]
        );
    }

    /// <summary>Returns the address of every member that a node's cluster map lists.</summary>
    public static IEnumerable<string> GetListedMembers(NodeStatus status) =>
        status.ScaleOut?.Cells.SelectMany(cell => cell.Members) ?? [];

    public SurveyedCell? FindCell(int id) => Cells.FirstOrDefault(cell => cell.Id == id);

    /// <summary>Returns the reason why a cell cannot be removed, or null if this check finds no obstacle.</summary>
    public string? CheckRemoval(int id) =>
        // Skip the checks for cell 0 and for unknown or inactive cells. The cluster validates those requests itself.
        id == 0
        || FindCell(id) is not { Status.IsActive: true } cell
            ? null
        : cell is { IsServing: false, Status.Shards: > 0 }
            ? $"No member of cell {id} is serving requests, so its {cell.Status.Shards} shards cannot be moved to other cells. "
                + "Restore the cell first. Nothing was changed."
        : CellPlanner.CheckRemoval([.. Cells.Select(c => c.Usage)], id);

    /// <summary>
    /// Groups nodes by cell. A node that is not in the map is grouped with the cell whose cluster ID it reports, or else with
    /// cell 0.
    /// </summary>
    public ILookup<int, NodeProbeResult> GroupByCell(IEnumerable<NodeProbeResult> nodes) =>
        nodes.ToLookup(node =>
            (
                Cells.FirstOrDefault(cell => cell.Contains(node.Node))
                ?? Cells.FirstOrDefault(cell => node.Status?.Cluster is { } id && cell.Statuses.Any(s => s.Cluster == id))
                ?? Cells[0]
            ).Id
        );

    /// <summary>Returns sentences that describe the shard moves in progress and anything that delays them.</summary>
    public IEnumerable<string> DescribeActivity()
    {
        foreach (var cell in Cells.Where(cell => cell.Status.Exporting > 0))
            yield return $"Cell {cell.Id} has copied {100 * (cell.ExportProgress ?? 0):0} % of the shards that it exports.";
        foreach (var transfer in Cells.SelectMany(cell => cell.Statuses).SelectMany(status => status.DescribeTransfers()))
            yield return transfer;
        foreach (var cell in Cells.Where(cell => cell.Fault is not null))
            yield return $"Cell {cell.Id} is not healthy, because {cell.Fault}.";
        if (BalancerMode is not (null or "running"))
            yield return $"The balancer starts no moves in the mode '{BalancerMode}'. Run 'firecloud cell balancer run'.";
        else if (BalancerMode is not null && ControlPlane?.BalancerNode is null)
            yield return "No node runs the balancer.";
        if (Decision is { } decision)
            yield return decision;
    }
}
