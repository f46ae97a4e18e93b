using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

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

    /// <summary>Waits until all running nodes store the same values. No client may write meanwhile.</summary>
    public static Task UntilReplicasAgreeAsync(this InProcessCluster cluster) =>
        Polling.UntilAsync(
            async () =>
            {
                var stores = await Task.WhenAll(cluster.RunningNodes.Select(node => ListValuesAsync(cluster, node)));
                return stores.All(store => store is not null && stores[0] is { } first && store.SequenceEqual(first));
            },
            "The replicas store different values."
        );

    // Returns null if the store has failed. Tombstones are omitted, because a replica without the key may never copy one.
    private static async Task<(Key, RecordVersion)[]?> ListValuesAsync(InProcessCluster cluster, int node)
    {
        var query = new ValuesQuery();
        await cluster.System(node).ActorSelection("/user/firecloud/replica").Ask<StoreQueryCompleted>(query, Polling.Timeout);
        return query.Values;
    }

    private static (Key, RecordVersion)[] ListValues(IRecordStore store) =>
        [
            .. store
                .GetRange(KeyInterval.All, isReverse: false, int.MaxValue)
                .Where(each => each.Stored.Record.Value is not null)
                .Select(each => (each.Key, each.Stored.Record.Version)),
        ];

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

    private sealed class ValuesQuery : StoreQuery
    {
        public (Key, RecordVersion)[]? Values { get; private set; }

        protected override void Read(IOpenStore store) => Values = ListValues(store);
    }
}
