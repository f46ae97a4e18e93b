// Decides what the control plane does next (see "The balancer" in docs/internals/cells.md). Every command is validated again by
// the cell that executes it, so a decision that is based on outdated cluster state can be useless but never unsafe.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>A command that the balancer sends to a cell.</summary>
/// <param name="Cell">The number of the cell that executes the command.</param>
/// <param name="Command">A <see cref="MemberRequest"/> or a <see cref="CellRequest"/>.</param>
/// <param name="Description">What the command does, as a phrase that starts with a verb.</param>
internal sealed record BalancerAction(int Cell, object Command, string Description);

/// <summary>The result of one round of the balancer.</summary>
/// <param name="Actions">The commands to send, at most one for each cell.</param>
/// <param name="Decision">
/// A message that describes the planned action or the reason why it is blocked, or null if there is nothing to do.
/// </param>
internal sealed record BalancerPlan(IReadOnlyList<BalancerAction> Actions, string? Decision);

/// <summary>Plans the replacement of failed members and the moves of shards. The methods have no side effects.</summary>
internal static class Balancer
{
    private const int MaxSentences = 8;

    /// <summary>
    /// Plans the commands that can be sent now. The plan contains commands only if the balancer's mode is "running".
    /// </summary>
    public static BalancerPlan Plan(BalancerSurvey survey, BalancerHistory history)
    {
        var actions = new List<BalancerAction>();
        var notes = new List<string>();
        PlanReplacements(survey, history, actions, notes);
        PlanMoves(survey, history, actions, notes);
        var mode = survey.Map.Balancer.Mode;
        var subject = mode switch
        {
            BalancerMode.Paused => "The balancer is paused, and would otherwise",
            BalancerMode.DryRun => "In this dry run, the balancer would",
            _ => "The balancer has decided to",
        };
        List<string> sentences = [.. actions.Select(action => $"{subject} {action.Description}."), .. notes];
        if (sentences.Count > MaxSentences)
            sentences = [.. sentences.Take(MaxSentences), $"{sentences.Count - MaxSentences} more messages are omitted."];
        return new BalancerPlan(
            mode == BalancerMode.Running ? actions : [],
            sentences.Count == 0 ? null : string.Join(' ', sentences)
        );
    }

    private static void PlanReplacements(
        BalancerSurvey survey,
        BalancerHistory history,
        List<BalancerAction> actions,
        List<string> notes
    )
    {
        var spares = survey.GetFreeSpares().Where(spare => !history.IsPromised(spare.Address)).ToList();
        foreach (var cell in survey.Map.LiveCells)
        {
            var missing = survey.GetMissingMembers(cell).ToArray();
            if (missing.Length == 0)
                continue;
            var failed = Array.Find(missing, member => history.HasFailed(cell.Id, member));
            if (failed is null)
            {
                notes.Add(
                    $"{missing[0]} of cell {cell.Id} is not responding, "
                        + (
                            ChooseSpare(survey, cell, missing[0], spares).Obstacle is { } reason
                                ? $"and cannot be replaced, because {reason}"
                            : survey.Map.Balancer.Mode != BalancerMode.Running ? "and is not replaced until the balancer runs."
                            : "and will be replaced if it remains unreachable for the time in firecloud.control.replace-after."
                        )
                );
                continue;
            }
            if (history.GetRefusal(cell.Id) is { } refusal)
            {
                notes.Add(refusal);
                continue;
            }
            var (spare, obstacle) = ChooseSpare(survey, cell, failed, spares);
            if (spare is null)
            {
                notes.Add($"The failed member {failed} of cell {cell.Id} cannot be replaced, because {obstacle}");
                continue;
            }
            spares.Remove(spare);
            var command = new MemberRequest(MembershipCommand.Replace, $"{failed}", spare.Address);
            actions.Add(
                new BalancerAction(
                    cell.Id,
                    command,
                    $"replace the failed member {failed} of cell {cell.Id} with the spare {spare.Address}"
                )
            );
        }
    }

    private static (InventoryNode? Spare, string? Obstacle) ChooseSpare(
        BalancerSurvey survey,
        Cell cell,
        Member failed,
        List<InventoryNode> spares
    )
    {
        if (survey.GetStatuses(cell.Id).Any(status => status.Goal is not null))
            return (null, "a membership change is in progress. If it cannot finish, run 'firecloud member abort'.");
        if (spares.Count == 0)
            return (null, "there is no spare node. Start one with 'firecloud serve --address HOST:PORT --join MEMBER'.");
        var neededBytes = CellPlanner.DiskSpaceFactor * survey.GetStoreBytes(cell.Id);
        var largeEnough = spares.FindAll(spare => (spare.FreeDiskBytes ?? long.MaxValue) >= neededBytes);
        if (largeEnough.Count == 0)
            return (null, "no spare has free disk space for twice the cell's data. Start a spare with a larger disk.");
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
        return best is not null
            ? (best, null)
            : (
                null,
                $"zone {FindCriticalZone(largeEnough[0].Zone)} would then hold a quorum of the cell. "
                    + "Start a spare in another zone."
            );

        string? FindCriticalZone(string? spareZone) =>
            Zones.FindCriticalZone([
                .. votes.AllMembers.Select(i => (members[i] == failed ? spareZone : survey.GetZone(members[i]), votes[i])),
            ]);
    }

    private static void PlanMoves(
        BalancerSurvey survey,
        BalancerHistory history,
        List<BalancerAction> actions,
        List<string> notes
    )
    {
        var map = survey.Map;
        foreach (
            var move in map.Shards.Where(shard => shard.Source is not null).CountBy(shard => (shard.Source!.Cell, shard.Cell))
        )
            notes.Add($"{move.Value} shards are moving from cell {move.Key.Item1} to cell {move.Key.Item2}.");
        var ready = new HashSet<int>();
        foreach (var (cell, surplus) in ShardBalance.GetSurpluses(map).Where(cell => cell.Value != 0 && !map.IsMoving(cell.Key)))
        {
            if (FindMoveObstacle(survey, history, map.FindCell(cell)!, isTarget: surplus < 0) is { } obstacle)
                notes.Add(obstacle);
            else
                ready.Add(cell);
        }
        // If a target cell lacks free disk space, exclude it and plan again, so that the shards can move to a different cell.
        var moves = ShardBalance.Plan(map, ready.Contains);
        while (
            moves.Select(move => (move, Member: FindFullMember(survey, move))).FirstOrDefault(m => m.Member is not null)
                is ({ } move, { } member)
        )
        {
            notes.Add(
                $"Cell {move.Target} cannot receive {move.Shards.Count} shards, "
                    + $"because {member} has less free disk space than twice their size. Enlarge its disk or memory limit."
            );
            ready.Remove(move.Target);
            moves = ShardBalance.Plan(map, ready.Contains);
        }
        actions.AddRange(
            moves.Select(move => new BalancerAction(
                move.Source,
                new CellRequest(CellCommand.Move) { Cell = move.Target, Shards = move.Shards },
                $"move {move.Shards.Count} shards from cell {move.Source} to cell {move.Target}"
            ))
        );
    }

    private static string? FindMoveObstacle(BalancerSurvey survey, BalancerHistory history, Cell cell, bool isTarget)
    {
        var statuses = survey.GetStatuses(cell.Id);
        // A new cell has no statuses until it has bootstrapped, because its members have no cluster map that identifies them as
        // part of this cluster.
        if (!statuses.Any() && !survey.Map.HasData(cell.Id))
            return $"Cell {cell.Id} starts when all of its members are running. If one of them has failed, "
                + $"run 'firecloud cell remove {cell.Id}' and add a cell again.";
        if (statuses.Select(status => status.SuspensionReason).OfType<string>().FirstOrDefault() is { } reason)
            return reason;
        if (cell.Incarnation == 0)
            return $"Cell {cell.Id} is starting.";
        if (cell.Members.FirstOrDefault(member => !statuses.Any(s => s.Address == $"{member}" && IsHealthy(s))) is { } unhealthy)
            return $"Cell {cell.Id} cannot send or receive shards until {unhealthy} is voting, "
                + "reaches all members and has no membership change in progress.";
        // A replica stops voting while it erases its old copy of a shard that has returned. If a shard returned before the
        // members had erased it, the whole cell would be unavailable.
        if (isTarget && statuses.FirstOrDefault(status => Backlog.RecordsToErase.GetAmount(status) > 0) is { } erasing)
            return $"Cell {cell.Id} cannot receive shards until {erasing.Address} has erased the shards of an earlier move.";
        // Wait until the cell's members report the same shard count as the cluster map. A plan that is based on an outdated map
        // would move the wrong number of shards.
        var shards = survey.Map.GetShards(cell.Id).Count();
        var isSettled = statuses.All(status =>
            status.ScaleOut?.Cells.FirstOrDefault(own => own.Id == cell.Id) is { Importing: 0, Exporting: 0 } own
            && own.Shards == shards
        );
        return history.GetRefusal(cell.Id)
            ?? (
                isSettled && !history.IsResting(cell.Id)
                    ? null
                    : $"Cell {cell.Id} pauses between two moves (firecloud.advanced.control.move-interval)."
            );

        static bool IsHealthy(NodeStatus status) =>
            status is { Serving: true, Change: null }
            && status.Members.All(member => member is { Reachable: true, Voting: true });
    }

    private static string? FindFullMember(BalancerSurvey survey, ShardMove move)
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
