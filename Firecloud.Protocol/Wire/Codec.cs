// Encodes and decodes all messages between nodes and clients. The layouts are specified in docs/internals/wire-format.md, which
// must be updated with every change in this directory. Message kinds and flags may be added but never reused, and golden-byte
// tests enforce this.
//
// A frame consists of the format (1 byte), the message kind (1 byte), the cluster ID (8 bytes, 0 for none) and the body. Decoding
// validates every length, member index, shard and kind, and rejects trailing bytes.
//
// Most messages between members are valid only in the sender's epoch. After the first epoch, these messages use format 2, which
// puts the epoch before the body. Messages from gateways and operators are valid across epochs and always use format 1.
using System.Buffers.Binary;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes messages.</summary>
/// <param name="memberCount">The number of members, against which member indexes are validated.</param>
/// <param name="shardCount">The number of shards, against which shard indexes are validated.</param>
/// <param name="epoch">
/// The sender's current epoch. It is written into the frames of messages that are valid only in that epoch.
/// </param>
internal sealed class Codec(int memberCount, int shardCount, uint epoch = Configuration.FirstEpoch)
{
    /// <summary>The format byte of a frame that has no epoch field.</summary>
    public const byte Format = 1;

    /// <summary>The format byte of a frame that includes the sender's epoch.</summary>
    public const byte FormatWithEpoch = 2;

    /// <summary>The <see cref="ByteReader.MaxItems"/> of a frame from a client.</summary>
    /// <remarks>
    /// The client library stays below the limit. It sends either a single request, or a batch of at most 48 KiB in which each
    /// item takes at least one byte.
    /// </remarks>
    public const int MaxClientItems = 64 << 10;

    private const int HeaderLength = 10;

    private const int MaxCachedWriterBytes = 256 * 1024;

    [ThreadStatic]
    // A per-thread writer that is reused, so that encoding allocates nothing except the resulting frame.
    private static ByteWriter? _cachedWriter;

    /// <summary>Gets a codec that accepts the messages of any cell of any cluster.</summary>
    public static Codec AnyCluster { get; } = new(Votes.MaxMembers, HashSlots.Count);

    /// <inheritdoc cref="ByteReader.AllowsForeignBallots"/>
    public bool AllowsForeignBallots { get; init; }

    /// <summary>Encodes a message of one of the types listed in <see cref="MessageKind"/>.</summary>
    /// <param name="message">The message to encode.</param>
    /// <param name="clusterId">The sender's cluster ID, or 0 for clients and for nodes that do not belong to a cluster.</param>
    /// <returns>The encoded frame, which <see cref="Decode(ReadOnlySpan{byte})"/> can read with the same member and shard counts.</returns>
    /// <exception cref="InvariantViolationException">
    /// The message contains an out-of-range value that the decoder would reject.
    /// </exception>
    public byte[] Encode(object message, ulong clusterId = 0) => EncodeToSpan(message, clusterId).ToArray();

    /// <summary>
    /// Encodes a message without copying the result. The returned span is valid until the current thread encodes another message.
    /// </summary>
    /// <inheritdoc cref="Encode"/>
    public ReadOnlySpan<byte> EncodeToSpan(object message, ulong clusterId = 0)
    {
        var writer = _cachedWriter;
        _cachedWriter = null; // A nested call to the encoder must not use the same writer.
        if (writer?.ShardCount != shardCount)
            writer = new ByteWriter(memberCount, shardCount);
        writer.Reset();
        writer.AllowsForeignBallots = AllowsForeignBallots;
        Write(writer, message, clusterId);
        if (writer.Capacity <= MaxCachedWriterBytes)
            _cachedWriter = writer;
        return writer.WrittenSpan;
    }

    /// <summary>Decodes a frame into a message.</summary>
    /// <param name="frame">The encoded frame.</param>
    /// <returns>The decoded message.</returns>
    /// <exception cref="MalformedBytesException">
    /// The frame is not a valid message. The caller must drop the frame and count it as malformed.
    /// </exception>
    public object Decode(ReadOnlySpan<byte> frame) => Decode(frame, isFromClient: false);

    /// <summary>Decodes a frame into a message. The frame of a client may have at most <see cref="MaxClientItems"/>.</summary>
    /// <inheritdoc cref="Decode(ReadOnlySpan{byte})" path="/exception"/>
    public object Decode(ReadOnlySpan<byte> frame, bool isFromClient)
    {
        var reader = new ByteReader(frame, IsEpochScoped(PeekKind(frame)) ? memberCount : Votes.MaxMembers, shardCount)
        {
            AllowsForeignBallots = AllowsForeignBallots,
            MaxItems = isFromClient ? MaxClientItems : long.MaxValue,
        };
        var format = reader.ReadByte();
        if (format is not (Format or FormatWithEpoch))
            throw new MalformedBytesException(
                $"Frame format {format} is not supported. This node supports formats {Format} and {FormatWithEpoch}."
            );
        var message = Read(ref reader, format);
        return reader.AtEnd ? message : throw new MalformedBytesException("The frame has trailing bytes after its message.");
    }

    /// <summary>Decodes a frame into a message, or returns null if the frame is malformed.</summary>
    public object? DecodeOrNull(ReadOnlySpan<byte> frame)
    {
        try
        {
            return Decode(frame);
        }
        catch (MalformedBytesException)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the sender's cluster ID from the frame header, or 0 if the sender has none or the frame is too short.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static ulong PeekClusterId(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeaderLength ? BinaryPrimitives.ReadUInt64LittleEndian(frame[2..]) : 0;

    /// <summary>Returns the message kind from the frame header, or 0 if the header is invalid.</summary>
    /// <param name="frame">The encoded frame.</param>
    public static MessageKind PeekKind(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeaderLength && frame[0] is Format or FormatWithEpoch ? (MessageKind)frame[1] : 0;

    /// <summary>
    /// Returns true if a frame is a replica request that contains only Confirm operations. Returns false for a malformed frame.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static bool HasOnlyConfirms(ReadOnlySpan<byte> frame)
    {
        if (PeekKind(frame) != MessageKind.ReplicaRequest)
            return false;
        var reader = new ByteReader(frame[HeaderLength..], Votes.MaxMembers, int.MaxValue);
        try
        {
            if (frame[0] == FormatWithEpoch)
                reader.ReadEpoch();
            return ReplicaCodec.HasOnlyConfirms(ref reader);
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    /// <summary>
    /// Returns the epoch from the frame header, or 0 if the message is valid in every epoch or the header is malformed.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static uint PeekEpoch(ReadOnlySpan<byte> frame)
    {
        if (!IsEpochScoped(PeekKind(frame)))
            return 0;
        if (frame[0] == Format)
            return Configuration.FirstEpoch;
        var epoch = 0UL;
        var shift = 0;
        foreach (var nextByte in frame[HeaderLength..])
        {
            epoch |= (ulong)(nextByte & 0x7F) << shift;
            if ((nextByte & 0x80) == 0)
                return epoch <= uint.MaxValue ? (uint)epoch : 0;
            if ((shift += 7) > 28)
                break;
        }
        return 0;
    }

    /// <summary>
    /// Returns true if messages of this kind are valid only in the sender's epoch. Ballot announcements are valid in any epoch,
    /// because each ballot includes its own epoch. See <c>ReconfigurationRules.CanCrossEpochs</c>.
    /// </summary>
    private static bool IsEpochScoped(MessageKind kind) =>
        kind
            is MessageKind.ReplicaRequest
                or MessageKind.ReplicaResponse
                or MessageKind.Heartbeat
                or MessageKind.HeartbeatResponse
                or (>= MessageKind.IncarnationRequest and <= MessageKind.RecordsResponse)
                or MessageKind.HandOvers
                or MessageKind.RefreshRequest
                or MessageKind.RefreshResponse
                or MessageKind.RangePageRequest
                or MessageKind.RangePage
                or MessageKind.ChangesRequest
                or MessageKind.ChangesResponse;

    private void Write(ByteWriter writer, object message, ulong clusterId)
    {
        switch (message)
        {
            case ReplicaRequest m:
                WriteHeader(MessageKind.ReplicaRequest);
                ReplicaCodec.Write(writer, m);
                break;
            case ReplicaResponse m:
                WriteHeader(MessageKind.ReplicaResponse);
                ReplicaCodec.Write(writer, m);
                break;
            case RequestBatch m:
                WriteHeader(MessageKind.Requests);
                GatewayCodec.Write(writer, m);
                break;
            case ReplyBatch m:
                WriteHeader(MessageKind.Replies);
                GatewayCodec.Write(writer, m);
                break;
            case AnnouncementBatch m:
                WriteHeader(MessageKind.Announcements);
                GatewayCodec.Write(writer, m);
                break;
            case HandOverBatch m:
                WriteHeader(MessageKind.HandOvers);
                GatewayCodec.Write(writer, m);
                break;
            case RequestReport m:
                WriteHeader(MessageKind.RequestReport);
                GatewayCodec.Write(writer, m);
                break;
            case Heartbeat m:
                WriteHeader(MessageKind.Heartbeat);
                NodeCodec.Write(writer, m);
                break;
            case HeartbeatResponse m:
                WriteHeader(MessageKind.HeartbeatResponse);
                NodeCodec.Write(writer, m);
                break;
            case CleanupRequest:
                WriteHeader(MessageKind.CleanupRequest);
                break;
            case StatusRequest:
                WriteHeader(MessageKind.StatusRequest);
                break;
            case StatusReply m:
                WriteHeader(MessageKind.StatusReply);
                writer.WriteBytes(m.Json);
                break;
            case ForwardRequest m:
                WriteHeader(MessageKind.ForwardRequest);
                writer.WriteString(m.Member);
                writer.WriteBytes(m.Request);
                break;
            case ConfigurationRequest:
                WriteHeader(MessageKind.ConfigurationRequest);
                break;
            case ConfigurationReply m:
                WriteHeader(MessageKind.ConfigurationReply);
                NodeCodec.Write(writer, m);
                break;
            case IncarnationRequest m:
                WriteHeader(MessageKind.IncarnationRequest);
                RecoveryCodec.Write(writer, m);
                break;
            case IncarnationResponse m:
                WriteHeader(MessageKind.IncarnationResponse);
                RecoveryCodec.Write(writer, m);
                break;
            case RegisterIncarnation m:
                WriteHeader(MessageKind.RegisterIncarnation);
                RecoveryCodec.Write(writer, m);
                break;
            case RegisterIncarnationAck m:
                WriteHeader(MessageKind.RegisterIncarnationAck);
                RecoveryCodec.Write(writer, m);
                break;
            case TreeRequest m:
                WriteHeader(MessageKind.TreeRequest);
                AntiEntropyCodec.Write(writer, m);
                break;
            case TreeResponse m:
                WriteHeader(MessageKind.TreeResponse);
                AntiEntropyCodec.Write(writer, m);
                break;
            case VersionsRequest m:
                WriteHeader(MessageKind.VersionsRequest);
                AntiEntropyCodec.Write(writer, m);
                break;
            case VersionsResponse m:
                WriteHeader(MessageKind.VersionsResponse);
                AntiEntropyCodec.Write(writer, m);
                break;
            case RecordsRequest m:
                WriteHeader(MessageKind.RecordsRequest);
                AntiEntropyCodec.Write(writer, m);
                break;
            case RecordsResponse m:
                WriteHeader(MessageKind.RecordsResponse);
                AntiEntropyCodec.Write(writer, m);
                break;
            case RefreshRequest m:
                WriteHeader(MessageKind.RefreshRequest);
                AntiEntropyCodec.Write(writer, m);
                break;
            case RefreshResponse m:
                WriteHeader(MessageKind.RefreshResponse);
                AntiEntropyCodec.Write(writer, m);
                break;
            case AdminRequest m:
                WriteHeader(MessageKind.AdminRequest);
                NodeCodec.Write(writer, m);
                break;
            case AdminReply m:
                WriteHeader(MessageKind.AdminReply);
                NodeCodec.Write(writer, m);
                break;
            case RangeRequest m:
                WriteHeader(MessageKind.RangeRequest);
                RangeCodec.Write(writer, m);
                break;
            case RangeResponse m:
                WriteHeader(MessageKind.RangeResponse);
                RangeCodec.Write(writer, m);
                break;
            case CachesFull m:
                WriteHeader(MessageKind.CachesFull);
                writer.WriteMember(m.From);
                break;
            case CacheSpace m:
                WriteHeader(MessageKind.CacheSpace);
                NodeCodec.Write(writer, m);
                break;
            case RecentUse m:
                WriteHeader(MessageKind.RecentUse);
                NodeCodec.Write(writer, m);
                break;
            case ActivityReport m:
                WriteHeader(MessageKind.ActivityReport);
                NodeCodec.Write(writer, m);
                break;
            case CellRangeRequest m:
                WriteHeader(MessageKind.CellRangeRequest);
                RangeCodec.Write(writer, m);
                break;
            case CellRangeResponse m:
                WriteHeader(MessageKind.CellRangeResponse);
                RangeCodec.Write(writer, m);
                break;
            case RangePageRequest m:
                WriteHeader(MessageKind.RangePageRequest);
                RangeCodec.Write(writer, m);
                break;
            case RangePage m:
                WriteHeader(MessageKind.RangePage);
                RangeCodec.Write(writer, m);
                break;
            case ChangesRequest m:
                WriteHeader(MessageKind.ChangesRequest);
                WatchCodec.Write(writer, m);
                break;
            case ChangesResponse m:
                WriteHeader(MessageKind.ChangesResponse);
                WatchCodec.Write(writer, m);
                break;
            case WatchRequest m:
                WriteHeader(MessageKind.WatchRequest);
                WatchCodec.Write(writer, m);
                break;
            case WatchResponse m:
                WriteHeader(MessageKind.WatchResponse);
                WatchCodec.Write(writer, m);
                break;
            case PublishBatch m:
                WriteHeader(MessageKind.PublishBatch);
                PublishCodec.Write(writer, m);
                break;
            case PublishAck m:
                WriteHeader(MessageKind.PublishAck);
                PublishCodec.Write(writer, m);
                break;
            case SubscriptionQuery m:
                WriteHeader(MessageKind.SubscriptionQuery);
                PublishCodec.Write(writer, m);
                break;
            case SubscriptionReport m:
                WriteHeader(MessageKind.SubscriptionReport);
                PublishCodec.Write(writer, m);
                break;
            case PublishRejection m:
                WriteHeader(MessageKind.PublishRejection);
                PublishCodec.Write(writer, m);
                break;
            case MemberRequest m:
                WriteHeader(MessageKind.MemberRequest);
                NodeCodec.Write(writer, m);
                break;
            case CellRequest m:
                WriteHeader(MessageKind.CellRequest);
                CellCodec.Write(writer, m);
                break;
            case MapUpdate m:
                WriteHeader(MessageKind.MapUpdate);
                CellCodec.Write(writer, m);
                break;
            case Ingest m:
                WriteHeader(MessageKind.Ingest);
                CellCodec.Write(writer, m);
                break;
            case SnapshotRequest m:
                WriteHeader(MessageKind.SnapshotRequest);
                SnapshotCodec.Write(writer, m);
                break;
            case SnapshotResponse m:
                WriteHeader(MessageKind.SnapshotResponse);
                SnapshotCodec.Write(writer, m);
                break;
            case IngestAck m:
                WriteHeader(MessageKind.IngestAck);
                CellCodec.Write(writer, m);
                break;
            case ConfigurationUpdate m:
                WriteHeader(MessageKind.ConfigurationUpdate);
                ConfigurationCodec.Write(writer, m.Record);
                break;
            case ConfigurationUpdateRequest m:
                WriteHeader(MessageKind.ConfigurationUpdateRequest);
                writer.WriteVarint(m.Epoch);
                writer.WriteVarint(m.Revision);
                break;
            default:
                throw new InvariantViolationException($"No encoding is defined for the message type {message.GetType().Name}.");
        }

        void WriteHeader(MessageKind kind)
        {
            // A message that is valid across epochs may refer to a member that the local configuration does not include yet.
            writer.MemberCount = IsEpochScoped(kind) ? memberCount : Votes.MaxMembers;
            var includesEpoch = epoch > Configuration.FirstEpoch && IsEpochScoped(kind);
            writer.WriteByte(includesEpoch ? FormatWithEpoch : Format);
            writer.WriteByte((byte)kind);
            writer.WriteFixed64(clusterId);
            if (includesEpoch)
                writer.WriteVarint(epoch);
        }
    }

    private static object Read(ref ByteReader reader, byte format)
    {
        var kind = (MessageKind)reader.ReadByte();
        reader.ReadFixed64(); // Skip the cluster ID, which callers read separately from the frame header.
        if (format == FormatWithEpoch && (!IsEpochScoped(kind) || reader.ReadEpoch() <= Configuration.FirstEpoch))
            throw new MalformedBytesException(
                $"The frame's epoch field is invalid. Either message kind {(byte)kind} must not have one, or the epoch is not above {Configuration.FirstEpoch}."
            );
        return kind switch
        {
            MessageKind.ReplicaRequest => ReplicaCodec.ReadRequest(ref reader),
            MessageKind.ReplicaResponse => ReplicaCodec.ReadResponse(ref reader),
            MessageKind.Requests => GatewayCodec.ReadRequests(ref reader),
            MessageKind.Replies => GatewayCodec.ReadReplies(ref reader),
            MessageKind.Announcements => GatewayCodec.ReadAnnouncements(ref reader),
            MessageKind.HandOvers => GatewayCodec.ReadHandOvers(ref reader),
            MessageKind.RequestReport => GatewayCodec.ReadReport(ref reader),
            MessageKind.Heartbeat => NodeCodec.ReadHeartbeat(ref reader),
            MessageKind.HeartbeatResponse => NodeCodec.ReadHeartbeatResponse(ref reader),
            MessageKind.CleanupRequest => new CleanupRequest(),
            MessageKind.StatusRequest => new StatusRequest(),
            MessageKind.StatusReply => new StatusReply(reader.ReadBytes()),
            MessageKind.ForwardRequest => new ForwardRequest(reader.ReadString(), reader.ReadBytes()),
            MessageKind.ConfigurationRequest => new ConfigurationRequest(),
            MessageKind.ConfigurationReply => NodeCodec.ReadConfiguration(ref reader),
            MessageKind.IncarnationRequest => RecoveryCodec.ReadIncarnationRequest(ref reader),
            MessageKind.IncarnationResponse => RecoveryCodec.ReadIncarnationResponse(ref reader),
            MessageKind.RegisterIncarnation => RecoveryCodec.ReadRegisterIncarnation(ref reader),
            MessageKind.RegisterIncarnationAck => RecoveryCodec.ReadRegisterIncarnationAck(ref reader),
            MessageKind.TreeRequest => AntiEntropyCodec.ReadTreeRequest(ref reader),
            MessageKind.TreeResponse => AntiEntropyCodec.ReadTreeResponse(ref reader),
            MessageKind.VersionsRequest => AntiEntropyCodec.ReadVersionsRequest(ref reader),
            MessageKind.VersionsResponse => AntiEntropyCodec.ReadVersionsResponse(ref reader),
            MessageKind.RecordsRequest => AntiEntropyCodec.ReadRecordsRequest(ref reader),
            MessageKind.RecordsResponse => AntiEntropyCodec.ReadRecordsResponse(ref reader),
            MessageKind.RefreshRequest => AntiEntropyCodec.ReadRefreshRequest(ref reader),
            MessageKind.RefreshResponse => AntiEntropyCodec.ReadRefreshResponse(ref reader),
            MessageKind.AdminRequest => NodeCodec.ReadAdminRequest(ref reader),
            MessageKind.AdminReply => NodeCodec.ReadAdminReply(ref reader),
            MessageKind.MemberRequest => NodeCodec.ReadMemberRequest(ref reader),
            MessageKind.RangeRequest => RangeCodec.ReadRequest(ref reader),
            MessageKind.RangeResponse => RangeCodec.ReadResponse(ref reader),
            MessageKind.CachesFull => new CachesFull(reader.ReadMember()),
            MessageKind.CacheSpace => NodeCodec.ReadCacheSpace(ref reader),
            MessageKind.RecentUse => NodeCodec.ReadRecentUse(ref reader),
            MessageKind.ActivityReport => NodeCodec.ReadActivityReport(ref reader),
            MessageKind.CellRangeRequest => RangeCodec.ReadCellRequest(ref reader),
            MessageKind.CellRangeResponse => RangeCodec.ReadCellResponse(ref reader),
            MessageKind.RangePageRequest => RangeCodec.ReadPageRequest(ref reader),
            MessageKind.RangePage => RangeCodec.ReadPage(ref reader),
            MessageKind.ChangesRequest => WatchCodec.ReadChangesRequest(ref reader),
            MessageKind.ChangesResponse => WatchCodec.ReadChangesResponse(ref reader),
            MessageKind.WatchRequest => WatchCodec.ReadWatchRequest(ref reader),
            MessageKind.WatchResponse => WatchCodec.ReadWatchResponse(ref reader),
            MessageKind.PublishBatch => PublishCodec.ReadBatch(ref reader),
            MessageKind.PublishAck => PublishCodec.ReadAck(ref reader),
            MessageKind.PublishRejection => PublishCodec.ReadRejection(ref reader),
            MessageKind.SubscriptionQuery => PublishCodec.ReadQuery(ref reader),
            MessageKind.SubscriptionReport => PublishCodec.ReadReport(ref reader),
            MessageKind.CellRequest => CellCodec.ReadRequest(ref reader),
            MessageKind.MapUpdate => CellCodec.ReadMapUpdate(ref reader),
            MessageKind.SnapshotRequest => SnapshotCodec.ReadRequest(ref reader),
            MessageKind.SnapshotResponse => SnapshotCodec.ReadResponse(ref reader),
            MessageKind.Ingest => CellCodec.ReadIngest(ref reader),
            MessageKind.IngestAck => CellCodec.ReadIngestAck(ref reader),
            MessageKind.ConfigurationUpdate => new ConfigurationUpdate(ConfigurationCodec.Read(ref reader)),
            MessageKind.ConfigurationUpdateRequest => new ConfigurationUpdateRequest(reader.ReadEpoch(), reader.ReadEpoch()),
            _ => throw new MalformedBytesException($"Message kind {(byte)kind} is not supported by this node."),
        };
    }
}
