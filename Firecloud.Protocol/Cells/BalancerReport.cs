using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Describes the decisions of the <see cref="Balancer"/> for the status and the log.</summary>
internal sealed class BalancerReport(ClusterMap map)
{
    private const int MaxSentences = 8;

    /// <summary>Describes one round, or returns null if the balancer has nothing to do.</summary>
    public string? Describe(List<BalancerAction> actions, List<MissingMember> missing, List<Obstacle> obstacles)
    {
        var subject = map.Balancer.Mode switch
        {
            BalancerMode.Paused => "The balancer is paused, and would otherwise",
            BalancerMode.DryRun => "In this dry run, the balancer would",
            _ => "The balancer has decided to",
        };
        var moves = map
            .Shards.Where(shard => shard.Source is not null)
            .CountBy(shard => (From: shard.Source!.Cell, To: shard.Cell));
        List<string> sentences =
        [
            .. actions.Select(action => $"{subject} {Describe(action)}."),
            .. missing.Select(Describe),
            .. moves.Select(move => $"{move.Value} shards are moving from cell {move.Key.From} to cell {move.Key.To}."),
            .. obstacles.Select(Describe),
        ];
        if (sentences.Count > MaxSentences)
            sentences = [.. sentences.Take(MaxSentences), $"{sentences.Count - MaxSentences} more messages are omitted."];
        return sentences.Count == 0 ? null : string.Join(' ', sentences);
    }

    public static string DescribeFailure(BalancerAction action, AdminReply? reply) =>
        $"The balancer could not {Describe(action)}. {reply?.Message ?? "The cell did not respond."}";

    private static string Describe(BalancerAction action) =>
        action.Command switch
        {
            MemberRequest replace =>
                $"replace the failed member {replace.Member} of cell {action.Cell} with the spare {replace.Address}",
            CellRequest move => $"move {move.Shards.Count} shards from cell {action.Cell} to cell {move.Cell}",
            _ => throw new ArgumentOutOfRangeException(nameof(action)),
        };

    private string Describe(MissingMember missing)
    {
        var name = $"{missing.Member} of cell {missing.Cell}";
        var isRunning = map.Balancer.Mode == BalancerMode.Running;
        return missing.Obstacle switch
        {
            { Kind: ObstacleKind.CommandFailed } failure => Describe(failure),
            { } obstacle when missing.HasFailed => $"The failed member {name} cannot be replaced, because {Describe(obstacle)}",
            { } obstacle => $"{name} is not responding, and cannot be replaced, because {Describe(obstacle)}",
            _ when !isRunning => $"{name} is not responding, and is not replaced until the balancer runs.",
            _ =>
                $"{name} is not responding, and will be replaced if it remains unreachable for the time in firecloud.control.replace-after.",
        };
    }

    // Returns a clause to follow "because" if the obstacle prevents choosing a spare, and a full sentence otherwise.
    private static string Describe(Obstacle obstacle)
    {
        var (kind, cell, detail, shardCount) = obstacle;
        return kind switch
        {
            ObstacleKind.CommandFailed or ObstacleKind.Suspended => detail!,
            ObstacleKind.ChangeInProgress =>
                "a membership change is in progress. If it cannot finish, run 'firecloud member abort'.",
            ObstacleKind.NoSpare => "there is no spare node. Start one with 'firecloud serve --address HOST:PORT --join MEMBER'.",
            ObstacleKind.SparesTooSmall =>
                "no spare has free disk space for twice the cell's data. Start a spare with a larger disk.",
            ObstacleKind.CriticalZone => $"zone {detail} would then hold a quorum of the cell. Start a spare in another zone.",
            ObstacleKind.NotBootstrapped =>
                $"Cell {cell} starts when all of its members are running. If one of them has failed, run 'firecloud cell remove {cell}' and add a cell again.",
            ObstacleKind.Starting => $"Cell {cell} is starting.",
            ObstacleKind.MemberUnhealthy =>
                $"Cell {cell} cannot send or receive shards until {detail} is voting, reaches all members and has no membership change in progress.",
            ObstacleKind.MemberErasing =>
                $"Cell {cell} cannot receive shards until {detail} has erased the shards of an earlier move.",
            ObstacleKind.MemberFull =>
                $"Cell {cell} cannot receive {shardCount} shards, because {detail} has less free disk space than twice their size. Enlarge its disk or memory limit.",
            _ => $"Cell {cell} pauses between two moves (firecloud.advanced.control.move-interval).",
        };
    }
}
