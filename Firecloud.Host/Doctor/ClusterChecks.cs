using System.Globalization;
using Firecloud.Protocol;

namespace Firecloud.Host.Doctor;

/// <summary>Something that is wrong, or soon will be.</summary>
/// <param name="Where">host:port of the node.</param>
/// <param name="What">What was found, with its value.</param>
/// <param name="Remedy">What to do.</param>
internal sealed record Finding(string Where, string What, string Remedy);

/// <summary>One node's answer.</summary>
/// <param name="Node">host:port.</param>
/// <param name="Status">Null: it did not answer.</param>
/// <param name="AskedMs">When it was asked, by this machine's clock, milliseconds since 1970.</param>
/// <param name="AnsweredMs">When the answer was here.</param>
internal sealed record Examined(string Node, NodeStatus? Status, long AskedMs, long AnsweredMs);

/// <summary>What the nodes' own words show when they are put side by side.</summary>
internal static class ClusterChecks
{
    private const long LowDiskBytes = 2L << 30;
    private const double MuchLoss = 0.05;
    private const long FewDatagrams = 1000;
    private const long ClocksApartMs = 1000;

    public static IReadOnlyList<Finding> Find(IReadOnlyList<Examined> nodes)
    {
        var answering = nodes.Where(n => n.Status is not null).ToList();
        return
        [
            .. FindFaults(nodes),
            .. Odd(
                answering,
                s => $"keys to {s.MaxKeyBytes} B and values to {s.MaxValueBytes} B",
                "Set firecloud.limits as on the others, and start it again."
            ),
            .. Odd(answering, s => $"version {s.Version}", "Finish the upgrade: docs/runbook.md."),
            .. answering.SelectMany(Own),
            .. answering.SelectMany(Links),
            .. Clocks(answering),
        ];
    }

    /// <summary>Finds the problems that reduce availability now. They determine the exit code of <c>status</c>.</summary>
    public static IReadOnlyList<Finding> FindFaults(IReadOnlyList<Examined> nodes)
    {
        var responding = nodes.Where(n => n.Status is not null).ToList();
        return
        [
            .. nodes.Except(responding).Select(n => Unresponsive(n, responding)),
            .. Clusters(responding),
            .. responding.SelectMany(NodeFaults),
            .. responding.GroupBy(n => n.Status!.Cluster).SelectMany(cluster => MembershipFaults([.. cluster], nodes)),
        ];
    }

    private static Finding Unresponsive(Examined node, List<Examined> responding) =>
        Observers(node, responding, isReachable: true) is { Length: > 0 } peers
            ? new Finding(
                node.Node,
                $"It does not answer. However, it is reachable from {peers}.",
                $"Open UDP {node.Node} to this machine, and check that the node is not overloaded or paused."
            )
            : new Finding(node.Node, "It does not answer.", "Start it; look at the last lines of its log.");

    // Returns the addresses of the nodes that report the target as reachable, or of those that report it as unreachable.
    private static string Observers(Examined target, List<Examined> nodes, bool isReachable) =>
        string.Join(
            ", ",
            nodes
                .Where(n =>
                    n.Status!.Members.Any(m => m.Node != n.Status.Node && IsAt(m, target.Node) && m.Reachable == isReachable)
                )
                .Select(n => n.Node)
        );

    private static bool IsAt(MemberStatus member, string address) =>
        member.Address.Equals(address, StringComparison.OrdinalIgnoreCase);

    private static IEnumerable<Finding> NodeFaults(Examined node)
    {
        var status = node.Status!;
        if (!status.Serving)
        {
            yield return new Finding(
                node.Node,
                $"It refuses requests: {status.VotesReachable} of {status.VotesNeeded} votes needed are in reach. {status.Why}".TrimEnd(),
                "Start the nodes that are down, and mend the links below."
            );
        }
        else if (status.State != "voting")
        {
            // Report the state explicitly. A node that does not vote can look healthy, because it still serves requests by
            // forwarding them to a quorum of the other members.
            yield return new Finding(
                node.Node,
                $"The node does not vote; its state is {status.State}. {status.Why}".TrimEnd(),
                status.State == "recovering"
                    ? "Wait for the recovery to complete before you stop another member."
                    : "Read the last lines of its log, and see docs/runbook.md."
            );
        }
        if (status.Store is { Full: true } full)
            yield return new Finding(
                node.Node,
                $"The disk of {full.Folder} takes no new values.",
                "Free space, or give it a larger disk."
            );
        if (status.Counters.GetValueOrDefault("divergent") is > 0 and var divergent)
            yield return new Finding(
                node.Node,
                $"The node found {divergent} keys with different values for the same version.",
                "Keep its log and report this bug."
            );
    }

    private static IEnumerable<Finding> MembershipFaults(List<Examined> cluster, IReadOnlyList<Examined> all)
    {
        var newest = cluster.MaxBy(n => (n.Status!.Epoch, n.Status.Revision, n.Status.Change is not null))!;
        var members = cluster.FindAll(n => newest.Status!.Members.Any(m => IsAt(m, n.Status!.Address)));
        foreach (var node in cluster.Except(members))
        {
            yield return new Finding(
                node.Node,
                $"The node is not a member of the cluster in epoch {newest.Status!.Epoch}.",
                "Stop it and remove it from --node and FIRECLOUD_NODES, or add it with firecloud member add."
            );
        }
        foreach (var node in all.Where(n => n.Status is not null))
        {
            if (Observers(node, members, isReachable: false) is { Length: > 0 } peers)
            {
                yield return new Finding(
                    node.Node,
                    $"The node responds to this command, but is unreachable from {peers}.",
                    "Open UDP between the members in both directions, and check that they have the same secret and settings."
                );
            }
        }
        if (newest.Status!.Change is { } change)
        {
            yield return new Finding(
                newest.Node,
                $"A membership change is unfinished: {change}.",
                "Start the members that it waits for, or stop it with firecloud member abort."
            );
        }
    }

    private static IEnumerable<Finding> Clusters(List<Examined> nodes)
    {
        var clusters = nodes
            .Where(n => n.Status!.Cluster is not null)
            .GroupBy(n => n.Status!.Cluster)
            .OrderByDescending(g => g.Count());
        foreach (var node in clusters.Skip(1).SelectMany(g => g))
        {
            yield return new Finding(
                node.Node,
                $"It belongs to another cluster: {node.Status!.Cluster} instead of {clusters.First().Key}.",
                "Correct firecloud.members, or give it an empty folder to join this one."
            );
        }
    }

    // What all should have in common: those with something else than most.
    private static IEnumerable<Finding> Odd(IEnumerable<Examined> nodes, Func<NodeStatus, string> what, string remedy)
    {
        var groups = nodes.GroupBy(n => what(n.Status!)).OrderByDescending(g => g.Count()).ToList();
        return groups
            .Skip(1)
            .SelectMany(group =>
                group.Select(n => new Finding(n.Node, $"It has {group.Key}, and most have {groups[0].Key}.", remedy))
            );
    }

    private static IEnumerable<Finding> Own(Examined node)
    {
        var status = node.Status!;
        if (status.Counters.GetValueOrDefault("datagramsDroppedByKernel") is > 0 and var dropped)
        {
            yield return new Finding(
                node.Node,
                $"Its kernel had no room for {dropped} datagrams.",
                "sysctl -w net.core.rmem_max=8388608, write that to /etc/sysctl.d, and start the node again."
            );
        }
        if (status.Store is { Full: false, FreeBytes: >= 0 and < LowDiskBytes } low)
            yield return new Finding(
                node.Node,
                $"The disk of {low.Folder} has {low.FreeBytes >> 20} MiB left.",
                "Free space, or give it a larger disk."
            );
        if (status.Store?.SetAside is { Count: > 0 } aside)
            yield return new Finding(
                node.Node,
                $"Damaged stores lie at {string.Join(", ", aside)}.",
                "Check the disk (smartctl), then delete them."
            );
    }

    private static IEnumerable<Finding> Links(Examined node)
    {
        foreach (var member in node.Status!.Members.Where(m => m.Node != node.Status.Node && m.Reachable))
        {
            if (!member.Heard)
            {
                yield return new Finding(
                    node.Node,
                    $"Datagrams from {member.Address} do not arrive here directly.",
                    $"Open UDP {node.Node} to {member.Address.Split(':')[0]} in every firewall between them."
                );
            }
            if (
                member.Link is { DatagramsOut: > FewDatagrams } link
                && (double)link.DatagramsLost / link.DatagramsOut is > MuchLoss and var loss
            )
            {
                yield return new Finding(
                    node.Node,
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"{100 * loss:0} % of the datagrams to {member.Address} are lost."
                    ),
                    "The figure includes earlier outages of that member. If it keeps rising, check the cables, the link load and the MTU."
                );
            }
        }
    }

    // What a node says of its clock was true at some moment between question and answer.
    private static IEnumerable<Finding> Clocks(List<Examined> nodes)
    {
        foreach (var node in nodes.Where(n => n.Status!.ClockMs > 0))
        {
            var clock = node.Status!.ClockMs;
            var apart = clock < node.AskedMs ? clock - node.AskedMs : Math.Max(0, clock - node.AnsweredMs);
            if (Math.Abs(apart) < ClocksApartMs)
                continue;
            yield return new Finding(
                node.Node,
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"Its clock is {Math.Abs(apart) / 1000.0:0.#} s {(apart < 0 ? "behind" : "ahead of")} this machine's: times to live end at the wrong time."
                ),
                "Run an NTP client (chrony, systemd-timesyncd) on both."
            );
        }
    }
}
