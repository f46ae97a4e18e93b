using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// The type of the message in a frame. The values are part of the wire format and must never change. The values 6, 7 and 24 are
/// unused.
/// </summary>
internal enum MessageKind : byte
{
    /// <summary>
    /// A batch of operations from a coordinator to a replica. See <see cref="Firecloud.Protocol.Messages.ReplicaRequest"/>.
    /// </summary>
    ReplicaRequest = 1,

    /// <summary>
    /// A replica's results for a batch of operations. See <see cref="Firecloud.Protocol.Messages.ReplicaResponse"/>.
    /// </summary>
    ReplicaResponse = 2,

    /// <summary>A batch of client requests from a gateway to a coordinator. See <see cref="RequestBatch"/>.</summary>
    Requests = 3,

    /// <summary>A batch of replies from a coordinator to a gateway. See <see cref="ReplyBatch"/>.</summary>
    Replies = 4,

    /// <summary>
    /// A shard owner's announcement of its ballots and latest chosen versions. See <see cref="AnnouncementBatch"/>.
    /// </summary>
    Announcements = 5,

    /// <summary>A request for a node's status. See <see cref="StatusRequest"/>.</summary>
    StatusRequest = 8,

    /// <summary>A node's status as JSON. See <see cref="StatusReply"/>.</summary>
    StatusReply = 9,

    /// <summary>A client's request for the cluster's members and limits. See <see cref="ConfigurationRequest"/>.</summary>
    ConfigurationRequest = 10,

    /// <summary>The cluster's members and limits, sent to a client. See <see cref="ConfigurationReply"/>.</summary>
    ConfigurationReply = 11,

    /// <summary>
    /// A recovering replica's request for its last known incarnation number. See
    /// <see cref="Firecloud.Protocol.Messages.IncarnationRequest"/>.
    /// </summary>
    IncarnationRequest = 12,

    /// <summary>
    /// A member's known incarnation numbers, sent to a recovering replica. See
    /// <see cref="Firecloud.Protocol.Messages.IncarnationResponse"/>.
    /// </summary>
    IncarnationResponse = 13,

    /// <summary>
    /// A recovering replica's request to register its new incarnation. See
    /// <see cref="Firecloud.Protocol.Messages.RegisterIncarnation"/>.
    /// </summary>
    RegisterIncarnation = 14,

    /// <summary>
    /// The acknowledgement that a member has registered a new incarnation. See
    /// <see cref="Firecloud.Protocol.Messages.RegisterIncarnationAck"/>.
    /// </summary>
    RegisterIncarnationAck = 15,

    /// <summary>
    /// An anti-entropy request that contains the root hash of each shard. See
    /// <see cref="Firecloud.Protocol.Messages.TreeRequest"/>.
    /// </summary>
    TreeRequest = 18,

    /// <summary>
    /// An anti-entropy response that contains the leaf hashes of differing shards. See
    /// <see cref="Firecloud.Protocol.Messages.TreeResponse"/>.
    /// </summary>
    TreeResponse = 19,

    /// <summary>
    /// An anti-entropy request for the key versions in differing tree leaves. See
    /// <see cref="Firecloud.Protocol.Messages.VersionsRequest"/>.
    /// </summary>
    VersionsRequest = 20,

    /// <summary>
    /// An anti-entropy response that contains keys and their versions. See
    /// <see cref="Firecloud.Protocol.Messages.VersionsResponse"/>.
    /// </summary>
    VersionsResponse = 21,

    /// <summary>
    /// An anti-entropy request for the records of specific keys. See <see cref="Firecloud.Protocol.Messages.RecordsRequest"/>.
    /// </summary>
    RecordsRequest = 22,

    /// <summary>
    /// An anti-entropy response that contains the requested records. See
    /// <see cref="Firecloud.Protocol.Messages.RecordsResponse"/>.
    /// </summary>
    RecordsResponse = 23,

    /// <summary>An operator's admin command. See <see cref="AdminRequest"/>.</summary>
    AdminRequest = 25,

    /// <summary>The result of an admin command, or the rejection of another request. See <see cref="AdminReply"/>.</summary>
    AdminReply = 26,

    /// <summary>
    /// A replica's request that a shard owner rewrite, purge or expire keys. See
    /// <see cref="Firecloud.Protocol.Messages.RefreshRequest"/>.
    /// </summary>
    RefreshRequest = 29,

    /// <summary>
    /// A shard owner's confirmation that it has processed a batch of keys from a refresh request. See
    /// <see cref="Firecloud.Protocol.Messages.RefreshResponse"/>.
    /// </summary>
    RefreshResponse = 60,

    /// <summary>A heartbeat between members. See <see cref="Firecloud.Protocol.Messages.Heartbeat"/>.</summary>
    Heartbeat = 30,

    /// <summary>A member's response to a heartbeat. See <see cref="Firecloud.Protocol.Messages.HeartbeatResponse"/>.</summary>
    HeartbeatResponse = 31,

    /// <summary>
    /// A committed configuration record, sent to other nodes. See <see cref="Firecloud.Protocol.Messages.ConfigurationUpdate"/>.
    /// </summary>
    ConfigurationUpdate = 32,

    /// <summary>
    /// A request for the latest configuration record, sent by a node whose record is outdated. See
    /// <see cref="Firecloud.Protocol.Messages.ConfigurationUpdateRequest"/>.
    /// </summary>
    ConfigurationUpdateRequest = 33,

    /// <summary>An operator's membership command. See <see cref="MemberRequest"/>.</summary>
    MemberRequest = 34,

    /// <summary>A client's request for a range of keys. See <see cref="Messages.RangeRequest"/>.</summary>
    RangeRequest = 35,

    /// <summary>The first keys of a range, sent to a client. See <see cref="Messages.RangeResponse"/>.</summary>
    RangeResponse = 36,

    /// <summary>A poll of a member's change log. See <see cref="Firecloud.Protocol.Messages.ChangesRequest"/>.</summary>
    ChangesRequest = 37,

    /// <summary>One page of a member's change log. See <see cref="Firecloud.Protocol.Messages.ChangesResponse"/>.</summary>
    ChangesResponse = 38,

    /// <summary>
    /// A watcher's request for changes of a key or prefix. See <see cref="Firecloud.Protocol.Messages.WatchRequest"/>.
    /// </summary>
    WatchRequest = 39,

    /// <summary>
    /// The changes that a node reports to a watcher. See <see cref="Firecloud.Protocol.Messages.WatchResponse"/>.
    /// </summary>
    WatchResponse = 40,

    /// <summary>
    /// A client's report of its completed requests. See <see cref="Firecloud.Protocol.Messages.RequestReport"/>.
    /// </summary>
    RequestReport = 41,

    /// <summary>A request to forward to another member. See <see cref="Firecloud.Protocol.Messages.ForwardRequest"/>.</summary>
    ForwardRequest = 42,

    /// <summary>A request for a replica's records in a range. See <see cref="Messages.RangeSliceRequest"/>.</summary>
    RangeSliceRequest = 43,

    /// <summary>One slice of a replica's records in a range. See <see cref="Messages.RangeSlice"/>.</summary>
    RangeSlice = 44,

    /// <summary>
    /// A report of the users and clients that are active at a member. See <see cref="Messages.ActivityReport"/>.
    /// </summary>
    ActivityReport = 45,

    /// <summary>Messages that a user has published at a member. See <see cref="Messages.PublishBatch"/>.</summary>
    PublishBatch = 46,

    /// <summary>The acknowledgement of published messages. See <see cref="Messages.PublishAck"/>.</summary>
    PublishAck = 47,

    /// <summary>
    /// The response to published messages that were not accepted, for example after a restart. See
    /// <see cref="Messages.PublishRejection"/>.
    /// </summary>
    PublishRejection = 48,

    /// <summary>A command that changes the cluster map. See <see cref="Messages.CellRequest"/>.</summary>
    CellRequest = 49,

    /// <summary>A cell's copy of the cluster map. See <see cref="Messages.MapUpdate"/>.</summary>
    MapUpdate = 50,

    /// <summary>A request for the subscriptions at a member. See <see cref="Messages.SubscriptionQuery"/>.</summary>
    SubscriptionQuery = 51,

    /// <summary>One page of a member's pub/sub subscriptions. See <see cref="Messages.SubscriptionReport"/>.</summary>
    SubscriptionReport = 52,

    /// <summary>A request to delete idle transaction commit slots. See <see cref="Messages.CleanupRequest"/>.</summary>
    CleanupRequest = 53,

    /// <summary>A request for one cell's part of a key range. See <see cref="Messages.CellRangeRequest"/>.</summary>
    CellRangeRequest = 54,

    /// <summary>One cell's part of a key range. See <see cref="Messages.CellRangeResponse"/>.</summary>
    CellRangeResponse = 55,

    /// <summary>Records of shards that are moving to the receiver's cell. See <see cref="Messages.Ingest"/>.</summary>
    Ingest = 56,

    /// <summary>The acknowledgement of records received during a shard move. See <see cref="Messages.IngestAck"/>.</summary>
    IngestAck = 57,

    /// <summary>A backup's request to a replica. See <see cref="Messages.SnapshotRequest"/>.</summary>
    SnapshotRequest = 61,

    /// <summary>A replica's response to a backup. See <see cref="Messages.SnapshotResponse"/>.</summary>
    SnapshotResponse = 62,

    /// <summary>Claims and releases of shards. See <see cref="HandOverBatch"/>.</summary>
    HandOvers = 63,

    /// <summary>A report that a member has little space left for caches. See <see cref="Messages.CacheSpace"/>.</summary>
    CacheSpace = 65,

    /// <summary>A report of recent accesses to cache entries. See <see cref="Messages.RecentUse"/>.</summary>
    RecentUse = 66,
}
