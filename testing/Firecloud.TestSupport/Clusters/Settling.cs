using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Protocol.Cluster;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Waits for the background work that outlives a response.</summary>
internal static class Settling
{
    /// <summary>Returns true if a node sees every member as reachable and voting.</summary>
    public static bool AllVote(NodeStatus status) => status.Members.All(member => member is { Reachable: true, Voting: true });

    /// <summary>
    /// Waits until recovery and membership changes are complete and no transaction holds a lock. All members must run, and no
    /// client may write meanwhile.
    /// </summary>
    /// <param name="cluster">The cluster.</param>
    /// <param name="client">A client that has admin rights.</param>
    public static Task UntilSettledAsync(this InProcessCluster cluster, FirecloudClient client) =>
        UntilSettledAsync(cluster.RunningNodes.Select(node => cluster.UntilAsync(node, IsSettled)), client);

    /// <inheritdoc cref="UntilSettledAsync(InProcessCluster, FirecloudClient)"/>
    public static Task UntilSettledAsync(this ProcessCluster cluster) =>
        UntilSettledAsync(cluster.RunningNodes.Select(node => cluster.UntilAsync(node, IsSettled)), cluster.Client);

    private static bool IsSettled(NodeStatus status) => status is { Serving: true, Change: null } && AllVote(status);

    private static async Task UntilSettledAsync(IEnumerable<Task> nodes, FirecloudClient client)
    {
        await Task.WhenAll(nodes);
        var reader = new RangeScanReader(client);
        await Polling.UntilAsync(
            async () => (await reader.GetStatisticsAsync(default)).IsCurrent,
            "A key is still locked, or the replicas differ."
        );
    }
}
