using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using static Firecloud.Protocol.Wire.EpochScope;
using Kind = Firecloud.Protocol.Wire.MessageKind;

namespace Firecloud.Protocol.Wire;

/// <summary>Defines the type, epoch scope, writer, reader and first protocol version of every message kind.</summary>
internal static class MessageTable
{
    // The rows are searched in order when a message is encoded, so the messages of puts and gets come first.
    private static readonly MessageFormat[] Rows =
    [
        Row<ReplicaRequest>(Kind.ReplicaRequest, SameEpoch, ReplicaCodec.Write, ReplicaCodec.ReadRequest),
        Row<ReplicaResponse>(Kind.ReplicaResponse, SameEpoch, ReplicaCodec.Write, ReplicaCodec.ReadResponse),
        Row<RequestBatch>(Kind.Requests, AnyEpoch, GatewayCodec.Write, GatewayCodec.ReadRequests),
        Row<ReplyBatch>(Kind.Replies, AnyEpoch, GatewayCodec.Write, GatewayCodec.ReadReplies),
        Row<AnnouncementBatch>(Kind.Announcements, AnyEpoch, GatewayCodec.Write, GatewayCodec.ReadAnnouncements),
        Row<HandOverBatch>(Kind.HandOvers, SameEpoch, GatewayCodec.Write, GatewayCodec.ReadHandOvers),
        Row<RequestReport>(Kind.RequestReport, AnyEpoch, GatewayCodec.Write, GatewayCodec.ReadReport),
        Row<Heartbeat>(Kind.Heartbeat, SameEpoch, NodeCodec.Write, NodeCodec.ReadHeartbeat),
        Row<HeartbeatResponse>(Kind.HeartbeatResponse, SameEpoch, NodeCodec.Write, NodeCodec.ReadHeartbeatResponse),
        Row<CleanupRequest>(Kind.CleanupRequest, AnyEpoch, (_, _) => { }, (ref _) => new CleanupRequest()),
        Row<StatusRequest>(Kind.StatusRequest, AnyEpoch, (_, _) => { }, (ref _) => new StatusRequest()),
        Row<StatusReply>(
            Kind.StatusReply,
            AnyEpoch,
            (writer, message) => writer.WriteBytes(message.Json),
            (ref reader) => new StatusReply(reader.ReadBytes())
        ),
        Row<ForwardRequest>(
            Kind.ForwardRequest,
            AnyEpoch,
            (writer, message) =>
            {
                writer.WriteString(message.Member);
                writer.WriteBytes(message.Request);
            },
            (ref reader) => new ForwardRequest(reader.ReadString(), reader.ReadBytes())
        ),
        Row<ConfigurationRequest>(Kind.ConfigurationRequest, AnyEpoch, (_, _) => { }, (ref _) => new ConfigurationRequest()),
        Row<ConfigurationReply>(Kind.ConfigurationReply, AnyEpoch, NodeCodec.Write, NodeCodec.ReadConfiguration),
        Row<IncarnationRequest>(Kind.IncarnationRequest, SameEpoch, RecoveryCodec.Write, RecoveryCodec.ReadIncarnationRequest),
        Row<IncarnationResponse>(Kind.IncarnationResponse, SameEpoch, RecoveryCodec.Write, RecoveryCodec.ReadIncarnationResponse),
        Row<RegisterIncarnation>(Kind.RegisterIncarnation, SameEpoch, RecoveryCodec.Write, RecoveryCodec.ReadRegisterIncarnation),
        Row<RegisterIncarnationAck>(
            Kind.RegisterIncarnationAck,
            SameEpoch,
            RecoveryCodec.Write,
            RecoveryCodec.ReadRegisterIncarnationAck
        ),
        Row<TreeRequest>(Kind.TreeRequest, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadTreeRequest),
        Row<TreeResponse>(Kind.TreeResponse, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadTreeResponse),
        Row<VersionsRequest>(Kind.VersionsRequest, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadVersionsRequest),
        Row<VersionsResponse>(Kind.VersionsResponse, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadVersionsResponse),
        Row<RecordsRequest>(Kind.RecordsRequest, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadRecordsRequest),
        Row<RecordsResponse>(Kind.RecordsResponse, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadRecordsResponse),
        Row<RefreshRequest>(Kind.RefreshRequest, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadRefreshRequest),
        Row<RefreshResponse>(Kind.RefreshResponse, SameEpoch, AntiEntropyCodec.Write, AntiEntropyCodec.ReadRefreshResponse),
        Row<AdminRequest>(Kind.AdminRequest, AnyEpoch, NodeCodec.Write, NodeCodec.ReadAdminRequest),
        Row<AdminReply>(Kind.AdminReply, AnyEpoch, NodeCodec.Write, NodeCodec.ReadAdminReply),
        Row<RangeRequest>(Kind.RangeRequest, AnyEpoch, RangeCodec.Write, RangeCodec.ReadRequest),
        Row<RangeResponse>(Kind.RangeResponse, AnyEpoch, RangeCodec.Write, RangeCodec.ReadResponse),
        Row<CacheSpace>(Kind.CacheSpace, AnyEpoch, NodeCodec.Write, NodeCodec.ReadCacheSpace),
        Row<RecentUse>(Kind.RecentUse, AnyEpoch, NodeCodec.Write, NodeCodec.ReadRecentUse),
        Row<ActivityReport>(Kind.ActivityReport, AnyEpoch, NodeCodec.Write, NodeCodec.ReadActivityReport),
        Row<CellRangeRequest>(Kind.CellRangeRequest, AnyEpoch, RangeCodec.Write, RangeCodec.ReadCellRequest),
        Row<CellRangeResponse>(Kind.CellRangeResponse, AnyEpoch, RangeCodec.Write, RangeCodec.ReadCellResponse),
        Row<RangeSliceRequest>(Kind.RangeSliceRequest, SameEpoch, RangeCodec.Write, RangeCodec.ReadSliceRequest),
        Row<RangeSlice>(Kind.RangeSlice, SameEpoch, RangeCodec.Write, RangeCodec.ReadSlice),
        Row<ChangesRequest>(Kind.ChangesRequest, SameEpoch, WatchCodec.Write, WatchCodec.ReadChangesRequest),
        Row<ChangesResponse>(Kind.ChangesResponse, SameEpoch, WatchCodec.Write, WatchCodec.ReadChangesResponse),
        Row<WatchRequest>(Kind.WatchRequest, AnyEpoch, WatchCodec.Write, WatchCodec.ReadWatchRequest),
        Row<WatchResponse>(Kind.WatchResponse, AnyEpoch, WatchCodec.Write, WatchCodec.ReadWatchResponse),
        Row<PublishBatch>(Kind.PublishBatch, AnyEpoch, PublishCodec.Write, PublishCodec.ReadBatch),
        Row<PublishAck>(Kind.PublishAck, AnyEpoch, PublishCodec.Write, PublishCodec.ReadAck),
        Row<SubscriptionQuery>(Kind.SubscriptionQuery, AnyEpoch, PublishCodec.Write, PublishCodec.ReadQuery),
        Row<SubscriptionReport>(Kind.SubscriptionReport, AnyEpoch, PublishCodec.Write, PublishCodec.ReadReport),
        Row<PublishRejection>(Kind.PublishRejection, AnyEpoch, PublishCodec.Write, PublishCodec.ReadRejection),
        Row<MemberRequest>(Kind.MemberRequest, AnyEpoch, NodeCodec.Write, NodeCodec.ReadMemberRequest),
        Row<CellRequest>(Kind.CellRequest, AnyEpoch, CellCodec.Write, CellCodec.ReadRequest),
        Row<MapUpdate>(Kind.MapUpdate, AnyEpoch, CellCodec.Write, CellCodec.ReadMapUpdate),
        Row<Ingest>(Kind.Ingest, AnyEpoch, CellCodec.Write, CellCodec.ReadIngest),
        Row<SnapshotRequest>(Kind.SnapshotRequest, AnyEpoch, SnapshotCodec.Write, SnapshotCodec.ReadRequest),
        Row<SnapshotResponse>(Kind.SnapshotResponse, AnyEpoch, SnapshotCodec.Write, SnapshotCodec.ReadResponse),
        Row<IngestAck>(Kind.IngestAck, AnyEpoch, CellCodec.Write, CellCodec.ReadIngestAck),
        Row<ConfigurationUpdate>(
            Kind.ConfigurationUpdate,
            AnyEpoch,
            (writer, message) => ConfigurationCodec.Write(writer, message.Record),
            (ref reader) => new ConfigurationUpdate(ConfigurationCodec.Read(ref reader))
        ),
        Row<ConfigurationUpdateRequest>(
            Kind.ConfigurationUpdateRequest,
            AnyEpoch,
            (writer, message) =>
            {
                writer.WriteVarint(message.Epoch);
                writer.WriteVarint(message.Revision);
            },
            (ref reader) => new ConfigurationUpdateRequest(reader.ReadEpoch(), reader.ReadEpoch())
        ),
    ];

    private static readonly MessageFormat?[] RowsByKind = IndexByKind();

    /// <summary>Returns the row of a message kind, or null if this version does not know the kind.</summary>
    public static MessageFormat? Find(Kind kind) => RowsByKind[(byte)kind];

    /// <summary>Returns the row of a message.</summary>
    /// <exception cref="InvariantViolationException">The type of the message has no row.</exception>
    public static MessageFormat GetFormat(object message)
    {
        var type = message.GetType();
        foreach (var row in Rows)
        {
            if (ReferenceEquals(row.Type, type))
                return row;
        }
        throw new InvariantViolationException($"No encoding is defined for the message type {type.Name}.");
    }

    /// <summary>Returns true if messages of a kind are valid only in the sender's epoch, and false for an unknown kind.</summary>
    public static bool IsEpochScoped(Kind kind) => Find(kind) is { Scope: SameEpoch };

    private static MessageFormat<T> Row<T>(Kind kind, EpochScope scope, Action<ByteWriter, T> write, ByteParser<T> read)
        where T : class => new(kind, scope, write, read);

    private static MessageFormat?[] IndexByKind()
    {
        var rows = new MessageFormat?[byte.MaxValue + 1];
        foreach (var row in Rows)
        {
            Invariant.That(rows[(byte)row.Kind] is null);
            rows[(byte)row.Kind] = row;
        }
        return rows;
    }
}
