// Decides what the control plane does next (see "The balancer" in docs/internals/cells.md). Every command is validated again by
// the cell that executes it, so a decision that is based on outdated cluster state can be useless but never unsafe.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>A command that the balancer sends to a cell.</summary>
/// <param name="Cell">The number of the cell that executes the command.</param>
/// <param name="Command">A <see cref="MemberRequest"/> or a <see cref="CellRequest"/>.</param>
internal sealed record BalancerAction(int Cell, object Command);

/// <summary>The result of one round of the balancer.</summary>
/// <param name="Actions">The commands to send, at most one for each cell.</param>
/// <param name="Decision">A description of the planned actions and the obstacles, or null if there are none.</param>
internal sealed record BalancerPlan(IReadOnlyList<BalancerAction> Actions, string? Decision);

/// <summary>A member that the balancer does not replace now, because it has not failed yet or there is an obstacle.</summary>
internal sealed record MissingMember(int Cell, Member Member, bool HasFailed, Obstacle? Obstacle);

/// <summary>The reason why a cell receives no command. Depending on the kind, the detail is a member, zone or message.</summary>
internal sealed record Obstacle(ObstacleKind Kind, int Cell, string? Detail = null, int ShardCount = 0);

internal enum ObstacleKind
{
    CommandFailed,
    ChangeInProgress,
    NoSpare,
    SparesTooSmall,
    CriticalZone,
    NotBootstrapped,
    Suspended,
    Starting,
    MemberUnhealthy,
    MemberErasing,
    MemberFull,
    Resting,
}

/// <summary>Plans the replacement of failed members and the moves of shards. The methods have no side effects.</summary>
internal sealed class Balancer(BalancerSurvey survey, BalancerHistory history)
{
    /// <summary>Plans the commands that can be sent now. There are none unless the balancer's mode is "running".</summary>
    public BalancerPlan Plan()
    {
        var actions = new List<BalancerAction>();
        var missing = PlanReplacements(actions);
        var obstacles = PlanMoves(actions);
        var decision = new BalancerReport(survey.Map).Describe(actions, missing, obstacles);
        return new BalancerPlan(survey.Map.Balancer.Mode == BalancerMode.Running ? actions : [], decision);
    }

    // Returns the missing members that are not replaced now, at most one per cell.
    private List<MissingMember> PlanReplacements(List<BalancerAction> actions)
    {
        var remaining = new List<MissingMember>();
        var spares = survey.GetFreeSpares().Where(spare => !history.IsPromised(spare.Address)).ToList();
        foreach (var cell in survey.Map.LiveCells)
        {
            var missing = survey.GetMissingMembers(cell).ToArray();
            if (missing.Length == 0)
                continue;
            var failed = Array.Find(missing, member => history.HasFailed(cell.Id, member));
            var (spare, obstacle) = ChooseSpare(cell, failed ?? missing[0], spares);
            if (failed is not null && history.GetRefusal(cell.Id) is { } refusal)
                obstacle = refusal;
            if (failed is null || obstacle is not null)
            {
                remaining.Add(new MissingMember(cell.Id, failed ?? missing[0], HasFailed: failed is not null, obstacle));
                continue;
            }
            spares.Remove(spare!);
            actions.Add(new BalancerAction(cell.Id, new MemberRequest(MembershipCommand.Replace, $"{failed}", spare!.Address)));
        }
        return remaining;
    }

    private (InventoryNode? Spare, Obstacle? Obstacle) ChooseSpare(Cell cell, Member failed, List<InventoryNode> spares)
    {
        if (survey.GetStatuses(cell.Id).Any(status => status.Goal is not null))
            return (null, new(ObstacleKind.ChangeInProgress, cell.Id));
        var neededBytes = CellPlanner.DiskSpaceFactor * survey.GetStoreBytes(cell.Id);
        var largeEnough = spares.FindAll(spare => (spare.FreeDiskBytes ?? long.MaxValue) >= neededBytes);
        if (largeEnough.Count == 0)
            return (null, new(spares.Count == 0 ? ObstacleKind.NoSpare : ObstacleKind.SparesTooSmall, cell.Id));
        var members = cell.Configuration.Members;
        var votes = cell.Configuration.Votes;
        var others = cell.Members.Where(member => member != failed).ToArray();
        // If a single zone failure would cost the cell its quorum wherever the spare is located, accept a spare from any zone.
        var isAlreadyCritical = FindCriticalZone(spareZone: null) is not null;
        var best = largeEnough
            .Where(spare => isAlreadyCritical || FindCriticalZone(spare.Zone) is null)
            .OrderBy(spare => others.Count(member => spare.Zone is not null && survey.GetZone(member) == spare.Zone))
            .ThenBy(spare => others.Count(member => spare.Address.StartsWith($"{member.Host}:", StringComparison.Ordinal)))
            .ThenBy(spare => spare.Address, StringComparer.Ordinal)
            .FirstOrDefault();
        return (best, best is null ? new(ObstacleKind.CriticalZone, cell.Id, FindCriticalZone(largeEnough[0].Zone)) : null);

        string? FindCriticalZone(string? spareZone) =>
            Zones.FindCriticalZone([
                .. votes.AllMembers.Select(i => (members[i] == failed ? spareZone : survey.GetZone(members[i]), votes[i])),
            ]);
    }

    private List<Obstacle> PlanMoves(List<BalancerAction> actions)
    {
        var map = survey.Map;
        var obstacles = new List<Obstacle>();
        var ready = new HashSet<int>();
        foreach (var (cell, surplus) in ShardBalance.GetSurpluses(map).Where(cell => cell.Value != 0 && !map.IsMoving(cell.Key)))
        {
            if (FindMoveObstacle(map.FindCell(cell)!, isTarget: surplus < 0) is { } obstacle)
                obstacles.Add(obstacle);
            else
                ready.Add(cell);
        }
        // If a target cell lacks free disk space, exclude it and plan again, so that the shards can move to a different cell.
        var moves = ShardBalance.Plan(map, ready.Contains);
        while (
            moves.Select(move => (move, Member: FindFullMember(move))).FirstOrDefault(m => m.Member is not null)
                is ({ } move, { } member)
        )
        {
            obstacles.Add(new(ObstacleKind.MemberFull, move.Target, member, move.Shards.Count));
            ready.Remove(move.Target);
            moves = ShardBalance.Plan(map, ready.Contains);
        }
        foreach (var (source, target, shards) in moves)
            actions.Add(new BalancerAction(source, new CellRequest(CellCommand.Move) { Cell = target, Shards = shards }));
        return obstacles;
    }

    private Obstacle? FindMoveObstacle(Cell cell, bool isTarget)
    {
        var statuses = survey.GetStatuses(cell.Id);
        // A new cell has no statuses until it has bootstrapped, because its members have no cluster map that identifies them as
        // part of this cluster.
        if (!statuses.Any() && !survey.Map.HasData(cell.Id))
            return new(ObstacleKind.NotBootstrapped, cell.Id);
        if (statuses.Select(status => status.SuspensionReason).OfType<string>().FirstOrDefault() is { } reason)
            return new(ObstacleKind.Suspended, cell.Id, reason);
        if (cell.Incarnation == 0)
            return new(ObstacleKind.Starting, cell.Id);
        if (cell.Members.FirstOrDefault(member => !statuses.Any(s => s.Address == $"{member}" && IsHealthy(s))) is { } unhealthy)
            return new(ObstacleKind.MemberUnhealthy, cell.Id, $"{unhealthy}");
        // A replica stops voting while it erases its old copy of a shard that has returned. If a shard returned before the
        // members had erased it, the whole cell would be unavailable.
        if (isTarget && statuses.FirstOrDefault(status => Backlog.RecordsToErase.GetAmount(status) > 0) is { } erasing)
            return new(ObstacleKind.MemberErasing, cell.Id, erasing.Address);
        // Wait until the cell's members report the same shard count as the cluster map. A plan that is based on an outdated map
        // would move the wrong number of shards.
        var shards = survey.Map.GetShards(cell.Id).Count();
        var isSettled = statuses.All(status =>
            status.ScaleOut?.Cells.FirstOrDefault(own => own.Id == cell.Id) is { Importing: 0, Exporting: 0 } own
            && own.Shards == shards
        );
        var isReady = isSettled && !history.IsResting(cell.Id);
        return history.GetRefusal(cell.Id) ?? (isReady ? null : new(ObstacleKind.Resting, cell.Id));

        static bool IsHealthy(NodeStatus status) =>
            status is { Serving: true, Change: null }
            && status.Members.All(member => member is { Reachable: true, Voting: true });
    }

    private string? FindFullMember(ShardMove move)
    {
        var movedBytes = survey.GetStoreBytes(move.Source) / survey.Map.GetShards(move.Source).Count() * move.Shards.Count;
        return survey
            .GetStatuses(move.Target)
            .FirstOrDefault(status =>
                status.Store is { FreeBytes: >= 0 } store
                && (store.Full || store.FreeBytes < CellPlanner.DiskSpaceFactor * movedBytes)
            )
            ?.Address;
    }
}
