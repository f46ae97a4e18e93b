using Firecloud.Protocol.Cluster;

namespace Firecloud.Protocol.Cells;

/// <summary>The disk usage of a cell.</summary>
/// <param name="Cell">The status of the cell.</param>
/// <param name="Stores">The address and the store of each member that has reported its status.</param>
internal sealed record CellUsage(CellStatus Cell, IReadOnlyList<(string Address, StoreStatus Store)> Stores);

/// <summary>The members of a new cell, or the reason why the cell cannot be formed.</summary>
/// <param name="Members">The addresses as <c>host:port</c>, starting with the master. The list is empty after a refusal.</param>
/// <param name="Refusal">The reason for the refusal and its remedy, or null if the cell can be formed.</param>
internal sealed record CellPlan(IReadOnlyList<string> Members, string? Refusal);

/// <summary>Checks the zones and the disk space before a cell is added or removed. The methods have no side effects.</summary>
internal static class CellPlanner
{
    /// <summary>The free disk space that a store needs per byte of incoming data, including the overhead of compaction.</summary>
    public const int DiskSpaceFactor = 2;

    private static readonly StringComparer AddressComparer = StringComparer.OrdinalIgnoreCase;

    private static IReadOnlyList<int> Votes => CellChange.NewCellVotes;

    /// <summary>Selects the members of a new cell.</summary>
    /// <param name="cells">The cells that have not been removed.</param>
    /// <param name="inventory">The nodes that have joined the control plane.</param>
    /// <param name="requested">The spares that the operator has named, starting with the master, or an empty list.</param>
    /// <param name="isForced">True to accept a cell that does not survive the loss of every zone.</param>
    public static CellPlan PlanAddition(
        IReadOnlyList<CellUsage> cells,
        IReadOnlyList<InventoryNode> inventory,
        IReadOnlyList<string> requested,
        bool isForced
    )
    {
        var spares = FindSpares(cells.Select(usage => usage.Cell), inventory);
        if (requested.Count > 0)
        {
            if (ValidateRequested(cells, spares, requested) is { } error)
                return Refuse(error);
            spares = [.. requested.Select(address => spares.First(spare => AddressComparer.Equals(spare.Address, address)))];
        }
        if (spares.Count < Votes.Count)
        {
            return Refuse(
                $"A cell needs {Votes.Count} reachable spares, but the cluster has {spares.Count}. "
                    + "Start more nodes with 'firecloud serve --address HOST:PORT --join MEMBER'."
            );
        }
        var needed = GetNeededBytes(cells, GetShare(cells, cells.Count(usage => usage.Cell.IsActive) + 1));
        var small = spares.Where(spare => spare.FreeDiskBytes < needed).ToArray();
        InventoryNode[] usable = [.. spares.Except(small)];
        if (usable.Length < Votes.Count)
            return Refuse(DescribeDiskShortage(needed, small.Select(spare => (spare.Address, spare.FreeDiskBytes!.Value))));
        var members = requested.Count > 0 ? usable : SelectMembers(cells, inventory, usable);
        return FindCriticalZone(members) is { } zone && !isForced
            ? Refuse(
                $"Zone '{zone}' would hold a quorum of the new cell, so the cell would stop if that zone failed. "
                    + "Provide spares in at least three zones, with the master alone in its zone, or run 'firecloud cell add --force'."
            )
            : new CellPlan([.. members.Select(member => member.Address)], null);
    }

    /// <summary>Returns the reason why the other cells cannot store the shards of a cell, or null if they can.</summary>
    /// <param name="cells">The cells that have not been removed.</param>
    /// <param name="removed">The number of the cell to remove.</param>
    public static string? CheckRemoval(IReadOnlyList<CellUsage> cells, int removed)
    {
        var remaining = cells.Where(usage => usage.Cell.IsActive && usage.Cell.Id != removed).ToArray();
        foreach (var (cell, stores) in remaining)
        {
            // Shards that the cell is still importing count as needing space, because their records have not all arrived.
            var needed = GetNeededBytes(cells, GetShare(cells, remaining.Length) - (cell.Shards - cell.Importing));
            var small = stores.Where(member => member.Store.FreeBytes >= 0 && member.Store.FreeBytes < needed).ToArray();
            if (small.Length == 0)
                continue;
            var shortage = DescribeDiskShortage(needed, small.Select(member => (member.Address, member.Store.FreeBytes)));
            return $"Cell {cell.Id} cannot store its share of cell {removed}. {shortage} Nothing was changed.";
        }
        return null;
    }

    /// <summary>
    /// Returns the reachable spares. Cell members are excluded, because the control plane may still list a new member as a spare.
    /// </summary>
    public static IReadOnlyList<InventoryNode> FindSpares(IEnumerable<CellStatus> cells, IReadOnlyList<InventoryNode> inventory)
    {
        var members = cells.SelectMany(cell => cell.Members).ToHashSet(AddressComparer);
        return
        [
            .. inventory
                .Where(node => node is { Spare: true, Reachable: true } && !members.Contains(node.Address))
                .DistinctBy(node => node.Address, AddressComparer)
                .OrderBy(node => node.Address, AddressComparer),
        ];
    }

    /// <summary>Returns the zone and the votes of each member of a cell.</summary>
    public static IReadOnlyList<(string? Zone, int Votes)> GetZones(CellStatus cell, IReadOnlyList<InventoryNode> inventory) =>
        [
            .. cell
                .Members.Select(member => inventory.FirstOrDefault(node => AddressComparer.Equals(node.Address, member))?.Zone)
                .Zip(cell.Votes),
        ];

    private static CellPlan Refuse(string reason) => new([], $"{reason} Nothing was changed.");

    private static string? ValidateRequested(
        IReadOnlyList<CellUsage> cells,
        IReadOnlyList<InventoryNode> spares,
        IReadOnlyList<string> requested
    )
    {
        if (requested.Count != Votes.Count || requested.Distinct(AddressComparer).Count() != Votes.Count)
            return $"A cell needs {Votes.Count} different spares, but the command lists: {string.Join(", ", requested)}.";
        if (requested.Except(spares.Select(spare => spare.Address), AddressComparer).FirstOrDefault() is not { } other)
            return null;
        return cells.FirstOrDefault(usage => usage.Cell.Members.Contains(other, AddressComparer)) is { } owner
            ? $"{other} is already a member of cell {owner.Cell.Id}. Use a spare node."
            : $"{other} is not a reachable spare. Run 'firecloud cell list' to see the spares.";
    }

    // Tries each spare as the master, beginning with the zones that have the fewest masters, because a master does most of the
    // work of its cell.
    private static InventoryNode[] SelectMembers(
        IReadOnlyList<CellUsage> cells,
        IReadOnlyList<InventoryNode> inventory,
        InventoryNode[] spares
    )
    {
        var masterZones = cells.Select(usage => GetZones(usage.Cell, inventory).MaxBy(member => member.Votes).Zone).ToArray();
        return spares
            .OrderBy(master => masterZones.Count(zone => zone is not null && zone == master.Zone))
            .Select(master => CompleteCell(master, spares))
            .MinBy(members => FindCriticalZone(members) is not null)!;
    }

    // Picks each member from the zone with the fewest votes so far, so that the cell survives a zone failure whenever possible.
    private static InventoryNode[] CompleteCell(InventoryNode master, InventoryNode[] spares)
    {
        List<InventoryNode> members = [master];
        while (members.Count < Votes.Count)
        {
            var unused = spares.Except(members).ToArray();
            members.Add(
                unused
                    .OrderBy(spare => members.Zip(Votes).Where(m => IsInSameZone(m.First, spare)).Sum(m => m.Second))
                    .ThenBy(spare => members.Count(member => GetHost(member) == GetHost(spare)))
                    .ThenByDescending(spare => unused.Count(other => IsInSameZone(other, spare)))
                    .First()
            );
        }
        return [.. members];
    }

    private static bool IsInSameZone(InventoryNode left, InventoryNode right) => left.Zone is not null && left.Zone == right.Zone;

    private static string GetHost(InventoryNode node) => node.Address[..node.Address.LastIndexOf(':')];

    private static string? FindCriticalZone(InventoryNode[] members) =>
        Zones.FindCriticalZone([.. members.Select(member => member.Zone).Zip(Votes)]);

    private static int GetShare(IReadOnlyList<CellUsage> cells, int activeCells) =>
        (cells.Sum(usage => usage.Cell.Shards) + activeCells - 1) / activeCells;

    // Estimates the disk space for a number of shards. All shards have about the same size, because keys are assigned by hash.
    // The estimate ignores cells that have not reported their size.
    private static long GetNeededBytes(IReadOnlyList<CellUsage> cells, int shards)
    {
        var known = cells.Where(usage => usage.Stores.Count > 0).ToArray();
        var bytes = known.Sum(usage => usage.Stores.Max(member => member.Store.SizeBytes));
        return (long)((double)DiskSpaceFactor * bytes * shards / Math.Max(1, known.Sum(usage => usage.Cell.Shards)));
    }

    private static string DescribeDiskShortage(long neededBytes, IEnumerable<(string Address, long FreeBytes)> nodes) =>
        $"Each member needs {(neededBytes + (1 << 20) - 1) >> 20} MiB of free disk space, which is twice the data that it receives, "
        + $"but {string.Join(", ", nodes.Select(node => $"{node.Address} has {node.FreeBytes >> 20} MiB"))}. "
        + "Free up disk space, or use nodes with larger disks. In-memory nodes need a higher memory limit.";
}
