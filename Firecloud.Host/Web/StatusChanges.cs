using Firecloud.Protocol;

namespace Firecloud.Host.Web;

/// <summary>Describes the differences between two consecutive statuses of a node as human-readable events.</summary>
internal static class StatusChanges
{
    /// <param name="before">The previous status, or null if the node did not respond at that time.</param>
    /// <param name="after">The current status, or null if the node is not responding.</param>
    /// <returns>The event descriptions, each with a flag that is true if the event may require action by an operator.</returns>
    public static IEnumerable<(string Text, bool IsBad)> Between(NodeStatus? before, NodeStatus? after)
    {
        if (after is null)
            return before is null ? [] : [("The node stopped responding.", true)];
        if (before is null)
            return [("The node started responding.", false), .. Own(after)];
        return
        [
            .. after.UptimeMs < before.UptimeMs ? [("The node restarted.", false)] : Array.Empty<(string, bool)>(),
            .. before.Serving == after.Serving && before.State == after.State ? [] : Own(after),
            .. Members(before, after),
            .. Rest(before, after),
        ];
    }

    private static IEnumerable<(string, bool)> Own(NodeStatus status)
    {
        if (status.State == "recovering")
            yield return ("The node is recovering its state from the other members.", false);
        yield return status.Serving
            ? ("The node is serving requests.", false)
            : ($"The node is not serving requests (reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}).", true);
    }

    private static IEnumerable<(string, bool)> Members(NodeStatus before, NodeStatus after)
    {
        foreach (var now in after.Members.Where(m => m.Node != after.Node))
        {
            if (before.Members.FirstOrDefault(m => m.Address == now.Address) is not { } then)
                yield return ($"{now.Address} joined the cluster.", false);
            else if (then.Reachable != now.Reachable)
                yield return now.Reachable
                    ? ($"{now.Address} became reachable.", false)
                    : ($"{now.Address} became unreachable.", true);
            else if (now.Reachable && then.Route != now.Route && now.Route is { } route)
                yield return route == "direct"
                    ? ($"The direct link to {now.Address} was restored.", false)
                    : (route == "none" ? $"There is no route to {now.Address}." : $"Traffic to {now.Address} is relayed {route}.", true);
        }
        foreach (var gone in before.Members.Where(m => after.Members.All(n => n.Address != m.Address)))
            yield return ($"{gone.Address} was removed from the cluster.", false);
    }

    private static IEnumerable<(string, bool)> Rest(NodeStatus before, NodeStatus after)
    {
        var (then, now) = (before.Members.FirstOrDefault(m => m.Master), after.Members.FirstOrDefault(m => m.Master));
        if (now is not null && then?.Address != now.Address)
            yield return ($"{now.Address} became the master.", false);
        if (before.Change is null != after.Change is null)
            yield return after.Change is null ? ("The membership change ended.", false) : (after.Change, false);
        if (before.Store?.Full != after.Store?.Full)
            yield return after.Store is { Full: true }
                ? ("The disk is full, so the node cannot store new values.", true)
                : ("The disk has free space again.", false);
    }
}
