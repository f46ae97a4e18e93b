using System.Globalization;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;

namespace Firecloud.Host.Doctor;

/// <summary>A current or imminent problem that <c>firecloud doctor</c> reports.</summary>
/// <param name="Address">The address (host:port) of the affected node.</param>
/// <param name="Problem">A description of the problem, including the measured value.</param>
/// <param name="Remedy">The recommended action for the operator.</param>
/// <param name="IsNotice">True if the finding need not be a fault of the cluster, so it does not affect the exit code.</param>
internal sealed record Finding(string Address, string Problem, string Remedy, bool IsNotice = false);

/// <summary>The result of a status request to one node.</summary>
/// <param name="Node">The address (host:port) of the node.</param>
/// <param name="Status">The status of the node, or null if the node did not respond.</param>
/// <param name="RequestSentMs">The time at which the request was sent, in Unix milliseconds on the local clock.</param>
/// <param name="ResponseReceivedMs">The time at which the response arrived, in Unix milliseconds on the local clock.</param>
internal sealed record NodeProbeResult(string Node, NodeStatus? Status, long RequestSentMs, long ResponseReceivedMs)
{
    /// <summary>Returns the result for an address. A node that was not contacted counts as not responding.</summary>
    public static NodeProbeResult Find(IEnumerable<NodeProbeResult> results, string address) =>
        results.FirstOrDefault(r => r.Node.Equals(address, StringComparison.OrdinalIgnoreCase)) ?? new(address, null, 0, 0);
}

/// <summary>Diagnoses cluster problems by comparing the statuses that the nodes report.</summary>
internal static class ClusterChecks
{
    private const string VersionHint = " It may be running an incompatible version: another node has logged a mismatch (F111).";
    private const string LimitRemedy =
        "The smallest limit applies. Set the same value on every node, and restart the changed nodes in turn.";
    private const int PacketLossThresholdPercent = 5;
    private const long ClockSkewThresholdMs = 1000;
    private const long RecentRefusalMs = 60 * 60 * 1000;

    public static IReadOnlyList<Finding> FindProblems(IReadOnlyList<NodeProbeResult> nodes, CellOverview? cells = null)
    {
        var responding = nodes.Where(n => n.Status is not null).ToList();
        return
        [
            .. FindFaults(nodes, cells),
            .. cells is null ? [] : CellChecks.FindRisks(cells),
            .. responding.GroupBy(n => n.Status!.Cluster).SelectMany(cell => FindCriticalZone([.. cell], cells?.Inventory ?? [])),
            .. FindMismatches(responding, s => $"firecloud.limits.key = {s.MaxKeyBytes} B", LimitRemedy),
            .. FindMismatches(responding, s => $"firecloud.limits.value = {s.MaxValueBytes} B", LimitRemedy),
            .. FindMismatches(responding, s => $"firecloud.limits.transaction = {s.MaxTransactionBytes} B", LimitRemedy),
            .. FindMismatches(
                responding,
                s => $"caches with the checksum {s.CachesChecksum}",
                "Set the same firecloud.storage.caches on every node, and restart the changed nodes in turn."
            ),
            .. FindMismatches(
                responding,
                s => $"version {s.Version}",
                "Complete the rolling upgrade. See docs/operations/upgrade.md."
            ),
            .. FindMismatches(
                responding,
                s => $"users with the checksum {s.UsersChecksum}",
                "Copy the same firecloud.security.users entries, with the same hashes, to every node."
            ),
            .. FindMismatches(
                responding,
                s => $"client secrets with the checksum {s.ClientSecretsChecksum}",
                "Copy the same client-secrets entries and files to every node. Derived client secrets differ until every node has the same member secrets."
            ),
            .. responding
                .Where(n => n.Status!.ReloadError is not null)
                .Select(n => new Finding(
                    n.Node,
                    $"The node cannot reload its credentials. {n.Status!.ReloadError}",
                    "Correct the file. The previous credentials stay in effect until then."
                )),
            .. responding.SelectMany(FindResourceProblems),
            .. responding.SelectMany(FindBacklogs),
            .. responding.SelectMany(FindLinkProblems),
            .. responding.SelectMany(n => TlsChecks.FindExpiring(n.Node, n.Status!.Tls, n.Status.ClockMs)),
            .. FindClockSkew(responding),
            .. responding.SelectMany(FindRefusedCommands),
        ];
    }

    /// <summary>
    /// Finds the problems that currently reduce availability. These problems determine the exit code of the <c>status</c>
    /// command.
    /// </summary>
    public static IReadOnlyList<Finding> FindFaults(IReadOnlyList<NodeProbeResult> nodes, CellOverview? cells = null) =>
        cells is null
            ? FindFaultsInCell(nodes)
            : [.. CellChecks.FindFaults(cells), .. cells.GroupByCell(nodes).SelectMany(cell => FindFaultsInCell([.. cell]))];

    // Each cell has its own cluster ID, epoch and membership, so these checks compare only the nodes of one cell.
    private static IReadOnlyList<Finding> FindFaultsInCell(IReadOnlyList<NodeProbeResult> nodes)
    {
        var responding = nodes.Where(n => n.Status is not null).ToList();
        return
        [
            .. nodes.Except(responding).Select(n => DescribeNonMember(n, responding) ?? DescribeUnresponsiveNode(n, responding)),
            .. FindClusterIdMismatches(responding),
            .. responding.SelectMany(FindNodeFaults),
            .. responding.GroupBy(n => n.Status!.Cluster).SelectMany(cluster => FindMembershipFaults([.. cluster], nodes)),
        ];
    }

    // Returns null if the node may be a member. Only the newest member list counts, because a stale one has replaced members.
    private static Finding? DescribeNonMember(NodeProbeResult node, List<NodeProbeResult> responding)
    {
        var clusters = responding.Select(n => n.Status!).GroupBy(s => s.Cluster);
        var members = clusters.SelectMany(cluster => cluster.MaxBy(s => (s.Epoch, s.Revision))!.Members).ToList();
        if (!responding.Exists(KnowsMembers) || members.Exists(m => HasAddress(m, node.Node)))
            return null;
        return new Finding(
            node.Node,
            "The node is not responding, and no member has this address.",
            "If the node was replaced or removed, remove it from --node and FIRECLOUD_NODES."
        );
    }

    // Returns true if the node's member list can be trusted. A node that has not joined a cluster reports the members from its
    // settings, which do not reflect later membership changes.
    private static bool KnowsMembers(NodeProbeResult node) => node.Status!.Cluster is not null;

    private static Finding DescribeUnresponsiveNode(NodeProbeResult node, List<NodeProbeResult> responding) =>
        GetObservers(node, responding, isReachable: true) is { Length: > 0 } peers
            ? new Finding(
                node.Node,
                $"The node does not respond to this command, but is reachable from {peers}.",
                $"Allow UDP traffic between this machine and {node.Node}, and check that the node is not overloaded or paused."
            )
            : new Finding(
                node.Node,
                "The node is not responding.",
                "Check the end of the node's log, and start the node if it is not running."
                    + (
                        responding.Exists(n => n.Status!.Counters.GetValueOrDefault("datagramsWrongVersion") > 0)
                            ? VersionHint
                            : ""
                    )
            );

    // Returns the addresses of the nodes that report the given reachability for the target node.
    private static string GetObservers(NodeProbeResult target, List<NodeProbeResult> nodes, bool isReachable) =>
        string.Join(
            ", ",
            nodes
                .Where(n =>
                    n.Status!.Members.Any(m =>
                        m.Node != n.Status.Node && HasAddress(m, target.Node) && m.Reachable == isReachable
                    )
                )
                .Select(n => n.Node)
        );

    private static bool HasAddress(MemberStatus member, string address) =>
        member.Address.Equals(address, StringComparison.OrdinalIgnoreCase);

    private static IEnumerable<Finding> FindNodeFaults(NodeProbeResult node)
    {
        var status = node.Status!;
        if (!status.Serving)
        {
            yield return new Finding(
                node.Node,
                $"The node is not serving requests (reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}). {status.NotVotingReason}".TrimEnd(),
                "Start any nodes that are down, and repair any failed links and stalled disks that are reported."
            );
        }
        else if (status.State != "voting")
        {
            // Report a non-voting node as a fault. Such a node can look healthy, because it still serves requests by forwarding
            // them to the other members.
            yield return new Finding(
                node.Node,
                $"The node is not voting (state: {status.State}). {status.NotVotingReason}".TrimEnd(),
                status.State == "recovering"
                    ? "Wait for the recovery to complete before you stop another member."
                    : "Check the end of the node's log, and see docs/operations/recovery.md."
            );
        }
        if (status.Health is { Problem: { } problem, Description: { } description })
            yield return new Finding(node.Node, description, HealthProblems.GetRemedy(problem));
        if (status.Store is { Full: true } fullStore)
            yield return new Finding(
                node.Node,
                $"{fullStore.DescribeLocation()} is full ({fullStore.DescribeUsage()}), so the node cannot store new values.",
                DescribeSpaceRemedy(status)
            );
        if (status is { RefusesCacheWrites: true, Store.Full: false } && status.DescribeRefusedWrites() is { } refusal)
            yield return new Finding(
                node.Node,
                refusal,
                "Give cache entries an expiration, or add capacity. 'firecloud usage' shows what takes the space."
            );
        if (status.Counters.GetValueOrDefault("divergent") is > 0 and var divergent)
            yield return new Finding(
                node.Node,
                $"The node found replicas that store different values for the same version (affected keys: {divergent}).",
                "This is a bug. Save the node's log and report the problem."
            );
    }

    private static IEnumerable<Finding> FindMembershipFaults(List<NodeProbeResult> cluster, IReadOnlyList<NodeProbeResult> all)
    {
        var newest = cluster.MaxBy(n => (n.Status!.Epoch, n.Status.Revision, n.Status.Change is not null))!;
        var members = cluster.FindAll(n => newest.Status!.Members.Any(m => HasAddress(m, n.Status!.Address)));
        foreach (var node in cluster.Except(members).Where(KnowsMembers))
        {
            yield return new Finding(
                node.Node,
                $"The node is not a member of the cluster in epoch {newest.Status!.Epoch}.",
                "Stop the node and remove it from --node and FIRECLOUD_NODES, or add it to the cluster with 'firecloud member add'."
            );
        }
        foreach (var node in all.Where(n => n.Status is not null))
        {
            if (GetObservers(node, members, isReachable: false) is { Length: > 0 } peers)
            {
                yield return new Finding(
                    node.Node,
                    $"The node responds to this command, but is unreachable from {peers}.",
                    "Allow UDP traffic between the members in both directions, and check that they have the same secret and settings."
                );
            }
        }
        if (newest.Status!.Change is { } change)
        {
            yield return new Finding(
                newest.Node,
                $"A membership change has not completed: {change}.",
                "Start the members that the change is waiting for, or abort the change with 'firecloud member abort'."
            );
        }
    }

    public static IEnumerable<Finding> FindCriticalZone(
        IReadOnlyList<NodeProbeResult> cell,
        IReadOnlyList<InventoryNode> inventory
    )
    {
        var members = cell.MaxBy(n => n.Status!.Epoch)!.Status!.Members;
        if (Zones.FindCriticalZone([.. members.Select(member => (GetZone(member), member.Votes))]) is not { } zone)
            yield break;
        var affected = members.Where(member => GetZone(member) == zone).Select(member => member.Address).ToList();
        yield return new Finding(
            affected[0],
            $"No quorum remains if zone '{zone}' fails, which contains {string.Join(", ", affected)}.",
            $"{Zones.Remedy} Use 'firecloud member replace' or 'firecloud master move'."
        );

        string? GetZone(MemberStatus member) =>
            NodeProbeResult.Find(cell, member.Address).Status?.Zone
            ?? inventory.FirstOrDefault(node => node.Address == member.Address)?.Zone;
    }

    private static IEnumerable<Finding> FindClusterIdMismatches(List<NodeProbeResult> nodes)
    {
        var clusters = nodes
            .Where(n => n.Status!.Cluster is not null)
            .GroupBy(n => n.Status!.Cluster)
            .OrderByDescending(g => g.Count());
        foreach (var node in clusters.Skip(1).SelectMany(g => g))
        {
            yield return new Finding(
                node.Node,
                $"The node belongs to a different cluster (cluster ID {node.Status!.Cluster}, expected {clusters.First().Key}).",
                "Correct firecloud.members, or restart the node with an empty data directory so that it joins this cluster."
            );
        }
    }

    // Checks a property that must be equal on all nodes, and reports each node that differs from the most common value.
    private static IEnumerable<Finding> FindMismatches(
        IEnumerable<NodeProbeResult> nodes,
        Func<NodeStatus, string> describe,
        string remedy
    )
    {
        var groups = nodes.GroupBy(n => describe(n.Status!)).OrderByDescending(g => g.Count()).ToList();
        return groups
            .Skip(1)
            .SelectMany(group =>
                group.Select(n => new Finding(n.Node, $"The node has {group.Key}, but other nodes have {groups[0].Key}.", remedy))
            );
    }

    private static IEnumerable<Finding> FindResourceProblems(NodeProbeResult node)
    {
        var status = node.Status!;
        if (status.Counters.GetValueOrDefault("datagramsDroppedByKernel") is > 0 and var dropped)
        {
            yield return new Finding(
                node.Node,
                $"The kernel dropped incoming datagrams because the UDP receive buffer was full (dropped: {dropped}).",
                "Run 'sysctl -w net.core.rmem_max=8388608', persist the setting in /etc/sysctl.d, and restart the node."
            );
        }
        if (status.Store?.DescribeLowSpace() is { } lowSpace)
            yield return new Finding(node.Node, lowSpace, DescribeSpaceRemedy(status));
        if (status.Store is { BackgroundErrors: > 0 and var errors })
            yield return new Finding(
                node.Node,
                $"Flushes or compactions have failed since the node started (failures: {errors}).",
                "Check the free space and the health of the disk. The file LOG in the data directory states the cause."
            );
        if (status.Store?.MovedAsideDirectories is { Count: > 0 } movedAside)
            yield return new Finding(
                node.Node,
                $"Corrupt data was moved aside to {string.Join(", ", movedAside)}.",
                "Check the health of the disk (for example with smartctl), and then delete the corrupt data."
            );
    }

    private static string DescribeSpaceRemedy(NodeStatus status)
    {
        var unreachable = status.Members.Where(member => member is { Reachable: false, Votes: > 0 });
        var remedies = unreachable.Select(member => FailureResults.DescribePurgeRemedy(member.Address));
        return string.Join(' ', remedies.Append(status.Store!.DescribeRemedy()));
    }

    private static IEnumerable<Finding> FindBacklogs(NodeProbeResult node) =>
        Backlog
            .All.Where(backlog => backlog.GetAmount(node.Status!) > backlog.Threshold)
            .Select(backlog => new Finding(
                node.Node,
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The node has a large backlog: {backlog.Describe(node.Status!)} (threshold: {backlog.Threshold:N0})."
                ),
                backlog.Remedy
            ));

    private static IEnumerable<Finding> FindRefusedCommands(NodeProbeResult node)
    {
        foreach (var refused in node.Status!.RefusedCommands.OrderByDescending(refused => refused.LastMs))
        {
            var ageMs = node.Status.ClockMs - refused.LastMs;
            var text = $"Refused Redis command: {refused.Command} (total: {refused.Count}, last: {ageMs / 1000} s ago).";
            if (ageMs < RecentRefusalMs)
                yield return new Finding(node.Node, text, refused.Advice, IsNotice: true);
        }
    }

    private static IEnumerable<Finding> FindLinkProblems(NodeProbeResult node)
    {
        foreach (var member in node.Status!.Members.Where(m => m.Node != node.Status.Node && m.Reachable))
        {
            if (!member.DirectLinkUp)
            {
                yield return new Finding(
                    node.Node,
                    $"The node does not receive datagrams directly from {member.Address}.",
                    $"Allow UDP traffic from {member.Address[..member.Address.LastIndexOf(':')]} to {node.Node} in all firewalls between the two machines."
                );
            }
            else if (member.Link is { InboundLossPercent: > PacketLossThresholdPercent and var percent })
            {
                yield return new Finding(
                    node.Node,
                    $"Packet loss from {member.Address} is {percent}%.",
                    "Check the cabling and the link utilization between the two machines."
                );
            }
        }
    }

    // Reports nodes whose clock differs from the local clock, because the members cannot detect an error that they share. To
    // allow for network delay, a node's clock counts as skewed only if the time that it reports is before the status request was
    // sent or after the response arrived.
    private static IEnumerable<Finding> FindClockSkew(List<NodeProbeResult> nodes)
    {
        foreach (
            var node in nodes.Where(n => n.Status!.ClockMs > 0 && n.Status.Health.Problem != HealthProblem.ClockSkew.GetName())
        )
        {
            var clockMs = node.Status!.ClockMs;
            var skewMs =
                clockMs < node.RequestSentMs ? clockMs - node.RequestSentMs : Math.Max(0, clockMs - node.ResponseReceivedMs);
            if (Math.Abs(skewMs) < ClockSkewThresholdMs)
                continue;
            yield return new Finding(
                node.Node,
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"The node's clock is {Math.Abs(skewMs) / 1000.0:0.#} s {(skewMs < 0 ? "behind" : "ahead of")} this machine's clock, so keys may expire at the wrong time."
                ),
                "Run an NTP client, such as chrony or systemd-timesyncd, on both machines."
            );
        }
    }
}
