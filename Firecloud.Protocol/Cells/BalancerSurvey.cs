using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>An immutable snapshot of what the balancer knows about the cluster in one round.</summary>
/// <param name="map">The newest known cluster map.</param>
/// <param name="inventory">The nodes of the control plane, each with a different address.</param>
/// <param name="statuses">The statuses received from the members of the cells that <see cref="GetCellsToAsk"/> returns.</param>
internal sealed class BalancerSurvey(ClusterMap map, IReadOnlyList<InventoryNode> inventory, IEnumerable<NodeStatus> statuses)
{
    private readonly Dictionary<string, InventoryNode> _nodes = inventory.ToDictionary(
        node => node.Address,
        StringComparer.Ordinal
    );
    private readonly ILookup<int?, NodeStatus> _statuses = statuses.ToLookup(status => status.ScaleOut?.Cell);
    private readonly ILookup<string, Member> _members = map
        .LiveCells.SelectMany(cell => cell.Members)
        .ToLookup(member => $"{member}", StringComparer.Ordinal);

    public ClusterMap Map => map;

    /// <summary>
    /// Returns the cells whose status must be polled: those with too many or too few shards, or a missing member.
    /// </summary>
    public IEnumerable<Cell> GetCellsToAsk()
    {
        var surpluses = ShardBalance.GetSurpluses(map);
        return map.LiveCells.Where(cell => surpluses[cell.Id] != 0 || !cell.Members.All(IsInControlPlane));
    }

    /// <summary>Returns the statuses received from a cell's members.</summary>
    public IEnumerable<NodeStatus> GetStatuses(int cell) => _statuses[cell];

    /// <summary>Returns the size of the largest store in a cell, in bytes.</summary>
    public long GetStoreBytes(int cell) => GetStatuses(cell).Max(status => status.Store?.SizeBytes) ?? 0;

    /// <summary>Returns the zone of a member, or null if it has none or is not in the control plane.</summary>
    public string? GetZone(Member member) => _nodes.GetValueOrDefault($"{member}")?.Zone;

    /// <summary>
    /// Returns the members that neither the control plane nor their own cell can reach. The result is empty for a cell without a
    /// quorum, because such a cell can neither confirm a failure nor replace a member.
    /// </summary>
    public IEnumerable<Member> GetMissingMembers(Cell cell) =>
        GetStatuses(cell.Id).Any(status => status.Serving)
            ? cell.Members.Where(member =>
                !IsInControlPlane(member)
                && GetStatuses(cell.Id).All(status => status.Members.Any(m => m.Address == $"{member}" && !m.Reachable))
            )
            : [];

    /// <summary>Returns the reachable spares that are neither members of a cell nor in the process of joining one.</summary>
    public IEnumerable<InventoryNode> GetFreeSpares()
    {
        var joining = _statuses
            .SelectMany(cell => cell)
            .SelectMany(status => status.Goal?.Split(", ") ?? [])
            .Select(memberAndVotes => memberAndVotes.Split('=')[0])
            .ToHashSet(StringComparer.Ordinal);
        return inventory.Where(node =>
            node is { Spare: true, Reachable: true } && !_members.Contains(node.Address) && !joining.Contains(node.Address)
        );
    }

    // Also returns false for a node that two cells list as a member. Concurrent commands can assign one spare to two cells, and
    // the cell that it did not join must be able to replace it.
    private bool IsInControlPlane(Member member) =>
        _nodes.GetValueOrDefault($"{member}") is { Reachable: true } && _members[$"{member}"].Count() == 1;
}
