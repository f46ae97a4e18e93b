using Firecloud.Protocol.Cluster;
using Firecloud.Transport.Management;

namespace Firecloud.Actors.Runtime;

/// <summary>The metric that exports a counter of the status.</summary>
/// <param name="Name">The name of the metric.</param>
/// <param name="Unit">The unit of the metric.</param>
/// <param name="Description">The help text of the metric.</param>
/// <param name="IsCumulative">True for a total since the start of the node, and false for a gauge.</param>
internal sealed record CounterMetric(string Name, string Unit, string Description, bool IsCumulative);

/// <summary>A row of <see cref="CounterTable"/>.</summary>
/// <param name="Name">The key in <see cref="NodeStatus.Counters"/>.</param>
/// <param name="Read">Returns the current value. The transport's statistics are null if they are unavailable.</param>
/// <param name="Metric">The metric of the counter, or null if the counter appears only in the status.</param>
internal sealed record StatusCounter(string Name, Func<NodeCounters, TransportStatistics?, long> Read, CounterMetric? Metric)
{
    /// <summary>Gets a value indicating whether users who may see only the node's health may see this counter.</summary>
    public bool IsHealth { get; init; }
}

/// <summary>Defines the name, source and metric of every counter in the status of a node.</summary>
internal static class CounterTable
{
    public static IReadOnlyList<StatusCounter> Rows { get; } =
    [
        OfNode(
            "badFrames",
            c => c.BadFrames,
            Counter(
                "firecloud.frames.bad",
                "{frame}",
                "The number of incoming messages dropped because they could not be decoded."
            )
        ),
        OfBacklog(Backlog.RecordsBehind, c => c.RecordsBehind),
        OfBacklog(Backlog.ExpirationLag, c => c.ExpirationLagMs / 1000),
        OfBacklog(Backlog.Tombstones, c => c.Tombstones),
        OfBacklog(Backlog.StaleCommitSlots, c => c.StaleCommitSlots),
        OfBacklog(Backlog.RecordsToErase, c => c.RecordsToErase),
        OfBacklog(Backlog.GarbagePages, c => c.GarbagePages),
        OfBacklog(Backlog.GarbagePostponed, c => c.GarbagePostponedMs / 1000),
        OfNode(
            "pagesWritten",
            c => c.PagesWritten,
            Counter("firecloud.pages.written", "{page}", "The number of pages written to this node's shards.")
        ),
        OfNode(
            "pagesDeleted",
            c => c.PagesDeleted,
            Counter("firecloud.pages.deleted", "{page}", "The number of pages deleted from this node's shards.")
        ),
        OfNode(
            "throttledWrites",
            c => c.ThrottledWrites,
            Counter(
                "firecloud.writes.throttled",
                "{write}",
                "The number of writes to this node's shards that were delayed because background work had fallen behind."
            )
        ),
        OfNode("cleanupFallbacks", c => c.CleanupFallbacks),
        OfNode("cleanupsScheduled", c => c.CleanupsScheduled),
        OfNode(
            "clientRequests",
            c => c.ClientRequests,
            Counter(
                "firecloud.requests.completed",
                "{request}",
                "The number of completed client requests, with any outcome. Each request is counted on one node, whichever protocol it used."
            )
        ),
        OfNode(
            "pubsubDelivered",
            c => c.MessagesDelivered,
            Counter(
                "firecloud.pubsub.delivered",
                "{message}",
                "The number of published messages that were queued for this node's clients, counted once per subscription."
            )
        ),
        OfNode(
            "pubsubDropped",
            c => c.MessagesDropped,
            Counter(
                "firecloud.pubsub.dropped",
                "{message}",
                "The number of messages published at this node that were discarded before a member acknowledged them, counted once per member. An increase is expected while a member is down."
            )
        ),
        OfNode(
            "pubsubPublished",
            c => c.MessagesPublished,
            Counter("firecloud.pubsub.published", "{message}", "The number of messages that this node's clients have published.")
        ),
        OfNode(
            "pubsubSubscriptions",
            c => c.Subscriptions,
            Gauge(
                "firecloud.pubsub.subscriptions",
                "{subscription}",
                "The number of subscriptions of this node's Redis clients to channels and patterns."
            )
        ),
        OfNode(
            "divergent",
            c => c.DivergentKeys,
            Counter(
                "firecloud.records.divergent",
                "{key}",
                "The number of keys found with different values for the same version. Any value above 0 indicates a bug."
            )
        ) with
        {
            IsHealth = true,
        },
        OfNode(
            "evictedKeys",
            c => c.EvictedKeys,
            Counter("firecloud.evictions", "{key}", "The number of cache entries that this node has evicted.")
        ),
        OfNode(
            "redisClients",
            c => c.RedisClients,
            Gauge("firecloud.resp.clients", "{client}", "The number of connected Redis clients.")
        ),
        OfNode(
            "rejectedConnections",
            c => c.RejectedConnections,
            Counter("firecloud.resp.rejected_connections", "{connection}", "The number of Redis connections that were rejected.")
        ),
        OfNode(
            "recordsRepaired",
            c => c.RecordsRepaired,
            Counter(
                "firecloud.records.repaired",
                "{record}",
                "The number of records copied from other members by anti-entropy or read repair."
            )
        ),
        OfNode(
            "keys",
            c => c.UserKeys,
            Gauge(
                "firecloud.keys",
                "{key}",
                "The number of keys that have a value on this node, without locks and internal records."
            )
        ),
        OfNode("storedKeys", c => c.Keys),
        OfNode(
            "ballotRejections",
            c => c.BallotRejections,
            Counter(
                "firecloud.ballot.rejections",
                "{rejection}",
                "The number of requests from this node that a replica rejected because it had promised a higher ballot. An increase means that two nodes are competing for a shard."
            )
        ),
        OfNode(
            "recovered",
            c => c.RecordsRecovered,
            Gauge(
                "firecloud.recovery.records",
                "{record}",
                "The number of records that this node received during its last recovery."
            )
        ),
        OfNode("replicaResponsesReceived", c => c.ReplicaResponsesReceived),
        OfNode("replicaRequestsHandled", c => c.ReplicaRequestsHandled),
        OfNode("replicaRequestsSent", c => c.ReplicaRequestsSent),
        OfNode(
            "requestsForwarded",
            c => c.RequestsForwarded,
            Counter(
                "firecloud.batches.forwarded",
                "{batch}",
                "The number of request batches forwarded to shard owners on other nodes."
            )
        ),
        OfNode(
            "requestsPending",
            c => c.RequestsPending,
            Gauge(
                "firecloud.requests.pending",
                "{request}",
                "The number of requests in flight in this node's gateway. Requests of remote .NET clients are not included."
            )
        ),
        OfNode("requestsSubmitted", c => c.RequestsSubmitted),
        OfNode(
            "shardsOwned",
            c => c.ShardsOwned,
            Gauge("firecloud.shards.owned", "{shard}", "The number of shards that this node owns.")
        ) with
        {
            IsHealth = true,
        },
        OfNode(
            "transactionCommits",
            c => c.Transactions.Commits,
            Counter(
                "firecloud.transactions.commits",
                "{commit}",
                "The number of transactions that committed writes. Each commit is counted on the node that owns its commit slot."
            )
        ),
        OfNode(
            "transactionConflicts",
            c => c.Transactions.Conflicts,
            Counter(
                "firecloud.transactions.conflicts",
                "{conflict}",
                "The number of times that a transaction found one of this node's keys changed, or locked by an older transaction, and had to start again."
            )
        ),
        OfNode(
            "transactionLockWaits",
            c => c.Transactions.LockWaits,
            Counter(
                "firecloud.transactions.lock_waits",
                "{request}",
                "The number of requests that waited on this node for a transaction lock."
            )
        ),
        OfNode(
            "transactionLoggedCommits",
            c => c.Transactions.LoggedCommits,
            Counter(
                "firecloud.transactions.logged_commits",
                "{commit}",
                "The number of commits that used the commit log. The other commits used replicated locks, which take more round trips."
            )
        ),
        OfNode(
            "transactionsResolved",
            c => c.Transactions.Resolved,
            Counter(
                "firecloud.transactions.resolved",
                "{transaction}",
                "The number of times that this node completed or aborted a transaction because its locks were overdue. An increase means that clients stop or stall during transactions."
            )
        ),
        OfTransport("messagesRefused", t => t?.MessagesRefused ?? 0),
        OfTransport(
            "datagramsDroppedByKernel",
            t => t?.KernelDrops ?? -1,
            Counter(
                "firecloud.datagrams.dropped",
                "{datagram}",
                "The number of datagrams that the kernel dropped because the receive buffer was full."
            )
        ) with
        {
            IsHealth = true,
        },
        OfTransport(
            "datagramsForged",
            t => t?.Forged ?? 0,
            Counter(
                "firecloud.datagrams.forged",
                "{datagram}",
                "The number of datagrams dropped because they failed authentication."
            )
        ),
        OfTransport("datagramsMalformed", t => t?.Malformed ?? 0),
        OfTransport(
            "datagramsReplayed",
            t => t?.Replayed ?? 0,
            Counter("firecloud.datagrams.replayed", "{datagram}", "The number of datagrams dropped as duplicates or replays.")
        ),
        OfTransport("datagramsUnsealed", t => t?.Unsealed ?? 0),
        OfTransport("clientBytes", t => t?.ClientBytes ?? 0),
        OfTransport(
            "clients",
            t => t?.Peers.Count(p => p.Client is not null) ?? 0,
            Gauge("firecloud.dotnet.clients", "{client}", "The number of connected .NET clients that use a client secret.")
        ),
        OfTransport("datagramsWrongVersion", t => t?.WrongVersion ?? 0),
        OfTransport("datagramsWrongKey", t => t?.WrongKey ?? 0),
        OfTransport(
            "relayed",
            t => t?.Relayed ?? 0,
            Counter(
                "firecloud.datagrams.relayed",
                "{datagram}",
                "The number of datagrams that this node relayed for other nodes."
            )
        ),
        OfTransport(
            "routeChanges",
            t => t?.RouteChanges ?? 0,
            Counter("firecloud.routes.changed", "{route}", "The number of times that the route to a member changed.")
        ),
        OfTransport(
            "suspicions",
            t => t?.Suspicions ?? 0,
            Counter(
                "firecloud.suspicions",
                "{suspicion}",
                "The number of times that this node suspected an unresponsive member of having failed."
            )
        ),
    ];

    /// <summary>Returns the current values of all counters, ordered by name.</summary>
    public static SortedDictionary<string, long> Read(NodeCounters counters, TransportStatistics? transport)
    {
        var values = new SortedDictionary<string, long>(StringComparer.Ordinal);
        foreach (var row in Rows)
            values.Add(row.Name, row.Read(counters, transport));
        return values;
    }

    /// <summary>Returns true if a counter exists and has <see cref="StatusCounter.IsHealth"/> set.</summary>
    public static bool IsHealthCounter(string name) => Rows.Any(row => row.IsHealth && row.Name == name);

    private static StatusCounter OfNode(string name, Func<NodeCounters, long> read, CounterMetric? metric = null) =>
        new(name, (counters, _) => read(counters), metric);

    private static StatusCounter OfBacklog(Backlog backlog, Func<NodeCounters, long> read) =>
        OfNode(backlog.Counter, read, Gauge(backlog.Metric, backlog.Unit, backlog.Description));

    private static StatusCounter OfTransport(string name, Func<TransportStatistics?, long> read, CounterMetric? metric = null) =>
        new(name, (_, transport) => read(transport), metric);

    private static CounterMetric Counter(string name, string unit, string description) =>
        new(name, unit, description, IsCumulative: true);

    private static CounterMetric Gauge(string name, string unit, string description) =>
        new(name, unit, description, IsCumulative: false);
}
