using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Actors.Runtime;

/// <summary>
/// Contains the diagnostic counters of a node since it started. Each counter has a single writer, so readers may see slightly
/// outdated values. Use the counters only for status reports and metrics.
/// </summary>
internal sealed class NodeCounters
{
    private long _badFrames;

    /// <summary>Gets the number of frames that were dropped because they were malformed or unexpected.</summary>
    public long BadFrames => Interlocked.Read(ref _badFrames);

    /// <summary>Gets the number of commit slot cleanup passes that the control plane has triggered.</summary>
    public long CleanupsScheduled { get; internal set; }

    /// <summary>Gets the number of commit slot cleanup passes that the local fallback timer has triggered.</summary>
    public long CleanupFallbacks { get; internal set; }

    /// <summary>Gets the number of request batches sent to other members' replicas, counted once per recipient.</summary>
    public long ReplicaRequestsSent { get; internal set; }

    /// <summary>
    /// Gets the number of request batches from other members' coordinators that the local replica has processed.
    /// </summary>
    public long ReplicaRequestsHandled { get; internal set; }

    /// <summary>Gets the number of response batches received from other members' replicas.</summary>
    public long ReplicaResponsesReceived { get; internal set; }

    /// <summary>
    /// Gets the number of replica operations that were rejected because the replica had promised a higher ballot.
    /// </summary>
    public long BallotRejections { get; internal set; }

    /// <summary>Gets the number of requests that the local gateway has accepted but not yet completed.</summary>
    public long RequestsPending { get; internal set; }

    /// <summary>Gets the number of records that the local replica copied during its most recent recovery.</summary>
    public long RecordsRecovered { get; internal set; }

    /// <summary>Gets the number of request batches sent to other members' coordinators.</summary>
    public long RequestsForwarded { get; internal set; }

    /// <summary>Gets the number of completed client requests that were counted on this node, with any outcome.</summary>
    public long ClientRequests { get; internal set; }

    /// <summary>Gets the number of requests that were submitted to the local gateway, including internal requests.</summary>
    public long RequestsSubmitted { get; internal set; }

    /// <summary>Gets the number of records in the local replica, including tombstones.</summary>
    public long Records { get; internal set; }

    /// <summary>Gets the number of <see cref="Records"/>, excluding the B-tree pages of large collections.</summary>
    public long Keys { get; internal set; }

    /// <summary>Gets the number of user (non-reserved) keys that have a value in the local replica.</summary>
    public long UserKeys { get; internal set; }

    /// <summary>Gets the number of shards that the local coordinator owns.</summary>
    public long ShardsOwned { get; internal set; }

    /// <summary>Gets the estimated number of records that recovery or anti-entropy still has to copy to this replica.</summary>
    public long RecordsBehind { get; internal set; }

    /// <summary>Gets the progress, from 0 to 1, of the current recovery or repair pass, or NaN if none is running.</summary>
    public double StreamProgress { get; internal set; } = double.NaN;

    /// <summary>Gets how long the local replica's oldest expired record has been awaiting deletion, in milliseconds.</summary>
    public long ExpirationLagMs { get; internal set; }

    /// <summary>Gets the number of tombstones in the local replica.</summary>
    public long Tombstones { get; internal set; }

    /// <summary>Gets the number of idle transaction commit slots that have been found but not yet deleted.</summary>
    public long StaleCommitSlots { get; internal set; }

    /// <summary>Gets the number of B-tree pages in the local replica that are no longer reachable from a root.</summary>
    public long GarbagePages { get; internal set; }

    /// <summary>Gets how long this node has been postponing B-tree page garbage collection, in milliseconds.</summary>
    public long GarbagePostponedMs { get; internal set; }

    /// <summary>Gets the number of B-tree pages that the local coordinator has written.</summary>
    public long PagesWritten { get; internal set; }

    /// <summary>Gets the number of B-tree pages that the local coordinator has deleted.</summary>
    public long PagesDeleted { get; internal set; }

    /// <summary>Gets the number of writes that were delayed because background work had fallen behind.</summary>
    public long ThrottledWrites { get; internal set; }

    /// <summary>Gets the number of local records that await erasure because their shards have moved to another cell.</summary>
    public long RecordsToErase { get; internal set; }

    /// <summary>Gets the number of records that the local replica has received through anti-entropy or read repair.</summary>
    public long RecordsRepaired { get; internal set; }

    /// <summary>
    /// Gets the number of keys for which two members stored different values under the same version. Any value other than 0
    /// indicates a bug.
    /// </summary>
    public long DivergentKeys { get; internal set; }

    /// <summary>
    /// Gets, for each member, the number of shards whose local copy differed from that member's in the last anti-entropy round.
    /// </summary>
    public IReadOnlyList<int> DifferingShards { get; internal set; } = [];

    /// <summary>
    /// Gets the statistics of client requests for each operation kind. The statistics are updated about once per second.
    /// </summary>
    public IReadOnlyList<OperationStatus> Operations { get; internal set; } = [];

    /// <summary>Gets the transaction event counters that the local coordinator has recorded as a shard owner.</summary>
    public TransactionCounters Transactions { get; internal set; } = new();

    /// <summary>Gets the number of messages that this node's clients have published.</summary>
    public long MessagesPublished { get; internal set; }

    /// <summary>Gets the number of published messages that were queued for this node's clients, once per subscription.</summary>
    public long MessagesDelivered { get; internal set; }

    /// <summary>
    /// Gets the number of pub/sub messages that were discarded before the receiving member acknowledged them. A message counts
    /// once for each such member.
    /// </summary>
    public long MessagesDropped { get; internal set; }

    /// <summary>Gets the number of channel and pattern subscriptions that this node's clients hold.</summary>
    public long Subscriptions { get; internal set; }

    /// <inheritdoc cref="Runtime.RefusedCommands"/>
    public RefusedCommands RefusedCommands { get; } = new();

    /// <summary>Gets the number of cache entries that this node has evicted.</summary>
    public long EvictedKeys { get; internal set; }

    /// <summary>Gets the number of connected Redis clients, which is updated about once per second.</summary>
    public long RedisClients { get; internal set; }

    /// <summary>Gets the number of Redis connections that were rejected, which is updated about once per second.</summary>
    public long RejectedConnections { get; internal set; }

    /// <summary>Gets the location and health of the store, or null if the store has not been opened yet.</summary>
    public StoreStatus? Store { get; internal set; }

    /// <summary>Gets the description of the node's latest health problem, with its current measurements.</summary>
    public string? HealthDescription { get; internal set; }

    /// <summary>Gets the expiry times of the node's TLS files, or null if no listener uses TLS.</summary>
    public TlsStatus? Tls { get; internal set; }

    /// <summary>
    /// Gets or sets the number of the last write batch that each member is known to have synced. Only tests read this property.
    /// </summary>
    internal IReadOnlyList<Firecloud.Protocol.Messages.StoreWatermark> StoreWatermarks { get; set; } = [];

    internal void CountBadFrame() => Interlocked.Increment(ref _badFrames);
}
