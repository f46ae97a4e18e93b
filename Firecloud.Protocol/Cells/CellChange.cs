using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cells;

/// <summary>
/// Validates a <see cref="CellRequest"/> and computes the resulting configuration record. The methods have no side effects.
/// </summary>
internal static class CellChange
{
    /// <summary>Gets the votes of the members of a new cell. The first member is the master.</summary>
    public static IReadOnlyList<int> NewCellVotes { get; } = [2, 1, 1, 1];

    /// <summary>Returns the configuration record that results from a command, or the reason why the command is refused.</summary>
    /// <param name="record">The latest committed configuration record of the local cell.</param>
    /// <param name="request">The command.</param>
    /// <param name="clusterId">The cluster ID of the local cell.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    /// <param name="wallMs">The current time, in Unix milliseconds.</param>
    public static PlannedChange Plan(
        ConfigurationRecord record,
        CellRequest request,
        ulong clusterId,
        Rules? rules = null,
        long wallMs = 0
    )
    {
        var configuration = record.Configuration;
        var (own, map) = configuration.Placement;
        if (own == 0 && map.ClusterId == 0)
            map = map with { ClusterId = clusterId };
        if (own == 0 && clusterId == 0)
            return Refuse("This node has not joined a cluster yet. Try again when 'firecloud status' shows it as voting.");
        if (request.Command is CellCommand.AcceptLoss or CellCommand.StartRestore or CellCommand.ResumeAlone)
            return Resume(record, request, rules ?? Rules.Protocol, wallMs);
        if (configuration.Placement.SuspensionReason is { } reason)
            return Refuse(reason);
        var (next, message) = request.Command switch
        {
            CellCommand.Enable => (map, "The cluster accepts spare nodes."),
            CellCommand.Move => Move(own, map, request, configuration.Epoch + 1),
            _ when own != 0 => (null, $"This node is a member of cell {own}. Send the command to a member of cell 0."),
            CellCommand.Add => Add(map, request.Members),
            CellCommand.Drain => Drain(map, request.Cell),
            _ => (map with { Balancer = (map.Balancer.Revision + 1, request.Mode) }, Describe(request.Mode)),
        };
        return next is null ? Refuse(message) : new PlannedChange(MapChange.Apply(record, next, rules), message);
    }

    private static PlannedChange Resume(ConfigurationRecord record, CellRequest request, Rules rules, long wallMs)
    {
        var own = record.Configuration.Placement;
        var restores = request.Command == CellCommand.StartRestore;
        if (request.Cell != own.Cell)
            return Refuse($"This node is a member of cell {own.Cell}. Send the command to a member of cell {request.Cell}.");
        if (!own.IsSuspended)
            return Refuse($"Cell {own.Cell} has not lost its data.");
        if (request.Command == CellCommand.ResumeAlone)
            return own.Cell != 0 || own.OtherCells.Any()
                ? Refuse($"Cell {own.Cell} is not the only cell. {own.SuspensionReason}")
                : new(CellResumption.ResumeAlone(record, rules, wallMs), "Cell 0 resumes as the only cell.");
        if ((!own.HasLostState && !own.AwaitsRestore) || (restores && own.Status == PlacementStatus.Outdated))
            return Refuse(own.SuspensionReason!);
        var next = own with { Status = own.HasLostState ? PlacementStatus.Merging : own.Status, AwaitsRestore = restores };
        return new(
            MapChange.Apply(record, next, rules),
            $"Cell {own.Cell} {(restores ? "accepts a restore" : "resumes")} as soon as it has the maps of all other cells."
        );
    }

    private static PlannedChange Refuse(string reason) => new(null, $"{reason} Nothing was changed.");

    private static (ClusterMap?, string) Add(ClusterMap map, IReadOnlyList<Member> members)
    {
        if (members.Count != NewCellVotes.Count || members.DistinctBy(member => member.ToString()).Count() != members.Count)
            return (
                null,
                $"A cell needs {NewCellVotes.Count} different nodes, but the command lists: {string.Join(", ", members)}."
            );
        if (members.FirstOrDefault(member => map.FindCell(member) is not null) is { } used)
            return (null, $"{used} is already a member of cell {map.FindCell(used)!.Id}. Use a spare node.");
        if (map.Cells.Count(cell => cell.State == CellState.Active) >= map.Shards.Count)
            return (null, $"The cluster has {map.Shards.Count} shards (firecloud.shards), so another cell would receive none.");
        var configuration = new Configuration(members, new Votes(NewCellVotes), map.Shards.Count);
        var cell = new Cell(map.Cells[^1].Id + 1, CellState.Active, configuration) { Incarnation = 0 };
        return (
            map.With(cell),
            $"The new cell {cell.Id} has these members and votes: {MemberChange.FormatMembers(configuration)}."
        );
    }

    private static (ClusterMap?, string) Drain(ClusterMap map, int id) =>
        map.FindCell(id) is not { State: not CellState.Removed } cell ? (null, DescribeUnknown(map, id))
        : map.LiveCells.Count() == 1 ? (null, "Cell 0 is the last cell, and a cluster needs at least one.")
        : id == 0 ? (null, "Cell 0 cannot be removed. To retire its machines, run 'firecloud member replace' for each of them.")
        : (
            map.With(cell with { State = CellState.Draining }),
            $"Cell {id} will be removed when its shards have moved to the other cells."
        );

    private static (ClusterMap?, string) Move(int own, ClusterMap map, CellRequest request, uint epoch)
    {
        var target = request.Cell;
        var shards = request.Shards;
        if (map.FindCell(target) is not { State: not CellState.Removed } cell)
            return (null, DescribeUnknown(map, target));
        if (target == own || cell.State != CellState.Active)
            return (
                null,
                $"Cell {target} cannot receive the shards, because it is the source or is draining. Choose another cell."
            );
        if (cell.Incarnation == 0)
            return (null, $"Cell {target} has not started yet. It starts when its members and all other cells are running.");
        if (map.IsMoving(own))
            return (null, $"Cell {own} takes part in an unfinished move. Wait until that move has finished.");
        if (shards.Count == 0)
            return (null, "The command lists no shards.");
        foreach (var shard in shards)
        {
            if (shard < 0 || shard >= map.Shards.Count || map.Shards[shard].Cell != own)
                return (null, $"Cell {own} does not serve shard {shard}. Send the command to the cell that does.");
            if (shard == ClusterMap.PinnedShard)
                return (null, $"Shard {shard} stores the configuration of each cell and cannot move. Choose another shard.");
        }
        return (map.Seal(shards, target, epoch), $"{shards.Distinct().Count()} shards move from cell {own} to cell {target}.");
    }

    private static string DescribeUnknown(ClusterMap map, int id) =>
        $"Cell {id} does not exist. The cells are {string.Join(", ", map.LiveCells.Select(cell => cell.Id))}.";

    private static string Describe(BalancerMode mode) =>
        mode switch
        {
            BalancerMode.Paused => "The balancer is paused. Moves and membership changes that have started still finish.",
            BalancerMode.DryRun => "The balancer only reports what it would do.",
            _ => "The balancer is running.",
        };
}
