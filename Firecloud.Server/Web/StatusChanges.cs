using Firecloud.Protocol.Cluster;

namespace Firecloud.Server.Web;

/// <summary>Describes the differences between two consecutive statuses of a node as human-readable events.</summary>
internal static class StatusChanges
{
    private const int MaxGapMs = 10_000;
    private const string Restarted = "The node restarted.";

    /// <summary>
    /// Returns the events between two observations of a node. The time of a restart is derived from the uptime. Other changes are
    /// omitted if the observations are too far apart to tell when they happened.
    /// </summary>
    public static IEnumerable<ClusterEvent> GetEvents(
        string node,
        (long AtMs, NodeStatus? Status) before,
        (long AtMs, NodeStatus? Status) after
    )
    {
        foreach (var (text, isWarning) in Describe(before.Status, after.Status))
        {
            if (text == Restarted)
                yield return new ClusterEvent(after.AtMs - after.Status!.UptimeMs, node, text, isWarning);
            else if (after.AtMs - before.AtMs <= MaxGapMs)
                yield return new ClusterEvent(after.AtMs, node, text, isWarning);
        }
    }

    /// <param name="before">The previous status, or null if the node did not respond at that time.</param>
    /// <param name="after">The current status, or null if the node is not responding.</param>
    /// <returns>The event descriptions, each with a flag that is true if the event may require action by an operator.</returns>
    public static IEnumerable<(string Text, bool IsWarning)> Describe(NodeStatus? before, NodeStatus? after)
    {
        if (after is null)
            return before is null ? [] : [("The node stopped responding.", true)];
        if (before is null)
            return [("The node started responding.", false), .. DescribeState(after)];
        return
        [
            .. after.UptimeMs < before.UptimeMs ? [(Restarted, false)] : Array.Empty<(string, bool)>(),
            .. before.Serving == after.Serving && before.State == after.State ? [] : DescribeState(after),
            .. DescribeMemberChanges(before, after),
            .. DescribeOtherChanges(before, after),
            .. after.ScaleOut is { } cells && before.ScaleOut is { } previous ? DescribeCellChanges(previous, cells) : [],
        ];
    }

    private static IEnumerable<(string, bool)> DescribeState(NodeStatus status)
    {
        if (status.State == "recovering")
            yield return ("The node is recovering its state from the other members.", false);
        yield return status.Serving
            ? ("The node is serving requests.", false)
            : (
                $"The node is not serving requests (reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}).",
                true
            );
    }

    private static IEnumerable<(string, bool)> DescribeMemberChanges(NodeStatus before, NodeStatus after)
    {
        foreach (var current in after.Members.Where(m => m.Node != after.Node))
        {
            if (before.Members.FirstOrDefault(m => m.Address == current.Address) is not { } previous)
                yield return ($"{current.Address} joined the cluster.", false);
            else if (previous.Reachable != current.Reachable)
                yield return current.Reachable
                    ? ($"{current.Address} became reachable.", false)
                    : ($"{current.Address} became unreachable.", true);
            else if (current.Reachable && previous.Route != current.Route && current.Route is { } route)
                yield return route == "direct"
                    ? ($"The direct link to {current.Address} was restored.", false)
                    : (
                        route == "none"
                            ? $"There is no route to {current.Address}."
                            : $"Traffic to {current.Address} is relayed {route}.",
                        true
                    );
        }
        foreach (var removed in before.Members.Where(m => after.Members.All(n => n.Address != m.Address)))
            yield return ($"{removed.Address} was removed from the cluster.", false);
    }

    private static IEnumerable<(string, bool)> DescribeCellChanges(ScaleOutStatus before, ScaleOutStatus after)
    {
        foreach (var current in after.Cells)
        {
            if (before.Cells.FirstOrDefault(cell => cell.Id == current.Id) is not { } previous)
            {
                yield return ($"Cell {current.Id} was added.", false);
                continue;
            }
            if (previous.State != current.State)
                yield return ($"Cell {current.Id} is {current.State}.", false);
            if (previous.Fault != current.Fault && (current.Fault is not null || current.QuorumReachable))
                yield return (current.Fault ?? $"Cell {current.Id} is available again.", current.Fault is not null);
            if (previous.Shards != current.Shards)
                yield return ($"Cell {current.Id} now serves {current.Shards} shards.", false);
            if (previous.QuorumReachable != current.QuorumReachable && current.Id != after.Cell)
                yield return current.QuorumReachable
                    ? ($"A quorum of cell {current.Id} became reachable.", false)
                    : ($"No quorum of cell {current.Id} is reachable.", true);
        }
        foreach (var removed in before.Cells.ExceptBy(after.Cells.Select(cell => cell.Id), cell => cell.Id))
            yield return ($"Cell {removed.Id} was removed.", false);
        if (before.Balancer != after.Balancer)
            yield return ($"The mode of the balancer changed to '{after.Balancer}'.", false);
    }

    private static IEnumerable<(string, bool)> DescribeOtherChanges(NodeStatus before, NodeStatus after)
    {
        var previous = before.Members.FirstOrDefault(m => m.Master);
        var current = after.Members.FirstOrDefault(m => m.Master);
        if (current is not null && previous?.Address != current.Address)
            yield return ($"{current.Address} became the master.", false);
        if (before.Change is null != after.Change is null)
            yield return after.Change is null ? ("The membership change ended.", false) : (after.Change, false);
        if (before.Health.Problem != after.Health.Problem)
            yield return after.Health.Description is { } problem ? (problem, true) : ("The node is healthy again.", false);
        if (before.Store?.Full != after.Store?.Full)
            yield return after.Store is { Full: true }
                ? ("The store is full, so the node cannot accept new values.", true)
                : ("The store has free space again.", false);
    }
}
