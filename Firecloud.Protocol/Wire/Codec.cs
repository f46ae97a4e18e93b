// Encodes and decodes all messages between nodes and clients. The layouts are specified in docs/wire-format.md, which must be
// updated with every change in this directory. Message kinds and flags may be added but never reused, and golden-byte tests
// enforce this.
//
// A frame consists of the format (1 byte), the message kind (1 byte), the cluster ID (8 bytes, 0 for none) and the body. Decoding
// validates every length, member index, shard and kind, and rejects trailing bytes.
//
// Most messages between members are valid only in the sender's epoch. After the first epoch, these messages use format 2, which
// puts the epoch before the body. Messages from gateways and operators are valid across epochs and always use format 1.
using System.Buffers.Binary;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes messages.</summary>
/// <param name="members">The number of members, against which member indexes are validated.</param>
/// <param name="shards">The number of shards, against which shard indexes are validated.</param>
/// <param name="epoch">The sender's current epoch, which is written into epoch-scoped frames.</param>
internal sealed class Codec(int members, int shards, uint epoch = Configuration.FirstEpoch)
{
    /// <summary>The format byte of a frame that has no epoch field.</summary>
    public const byte Format = 1;

    /// <summary>The format byte of a frame that includes the sender's epoch.</summary>
    public const byte FormatOfEpoch = 2;

    private const int HeadLength = 10;

    private const int MostKept = 256 * 1024;

    [ThreadStatic]
    // A per-thread writer that is reused, so that encoding allocates nothing except the resulting frame.
    private static ByteWriter? _spare;

    /// <summary>Encodes a message of one of the types listed in <see cref="MessageKind"/>.</summary>
    /// <param name="message">The message to encode.</param>
    /// <param name="cluster">The sender's cluster ID, or 0 for clients and for nodes that do not belong to a cluster.</param>
    /// <returns>The encoded frame, which <see cref="Decode"/> can read with the same member and shard counts.</returns>
    /// <exception cref="InvariantViolationException">The message contains a value that could not be decoded again.</exception>
    public byte[] Encode(object message, ulong cluster = 0) => EncodeToSpan(message, cluster).ToArray();

    /// <summary>
    /// Encodes a message without copying the result. The returned span is valid until the current thread encodes another message.
    /// </summary>
    /// <inheritdoc cref="Encode"/>
    public ReadOnlySpan<byte> EncodeToSpan(object message, ulong cluster = 0)
    {
        var writer = _spare;
        _spare = null; // A nested call to the encoder must not use the same writer.
        if (writer?.Shards != shards)
            writer = new ByteWriter(members, shards);
        writer.Reset();
        Write(writer, message, cluster);
        if (writer.Capacity <= MostKept)
            _spare = writer;
        return writer.Written;
    }

    /// <summary>Decodes a frame into a message.</summary>
    /// <param name="frame">The encoded frame.</param>
    /// <returns>The decoded message.</returns>
    /// <exception cref="MalformedBytesException">The frame is not a valid message. The caller must drop and count it.</exception>
    public object Decode(ReadOnlySpan<byte> frame)
    {
        var reader = new ByteReader(frame, IsOfEpoch(KindOf(frame)) ? members : Votes.MaxMembers, shards);
        var format = reader.Byte();
        if (format is not (Format or FormatOfEpoch))
            throw new MalformedBytesException($"Frame format {format} is not supported. This node supports formats {Format} and {FormatOfEpoch}.");
        var message = Read(ref reader, format);
        return reader.AtEnd ? message : throw new MalformedBytesException("The frame has trailing bytes after its message.");
    }

    /// <summary>
    /// Returns the sender's cluster ID from the frame header, or 0 if the sender has none or the frame is too short.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static ulong ClusterOf(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeadLength ? BinaryPrimitives.ReadUInt64LittleEndian(frame[2..]) : 0;

    /// <summary>Returns the message kind from the frame header, or 0 if the header is invalid.</summary>
    /// <param name="frame">The encoded frame.</param>
    public static MessageKind KindOf(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeadLength && frame[0] is Format or FormatOfEpoch ? (MessageKind)frame[1] : 0;

    /// <summary>
    /// Returns true if a frame is a replica request that contains only Confirm operations. Returns false for a malformed frame.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static bool HasOnlyConfirms(ReadOnlySpan<byte> frame)
    {
        if (KindOf(frame) != MessageKind.ReplicaRequest)
            return false;
        var reader = new ByteReader(frame[HeadLength..], Votes.MaxMembers, int.MaxValue);
        try
        {
            if (frame[0] == FormatOfEpoch)
                reader.Epoch();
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
    public static uint EpochOf(ReadOnlySpan<byte> frame)
    {
        if (!IsOfEpoch(KindOf(frame)))
            return 0;
        if (frame[0] == Format)
            return Configuration.FirstEpoch;
        var (epoch, shift) = (0UL, 0);
        foreach (var part in frame[HeadLength..])
        {
            epoch |= (ulong)(part & 0x7F) << shift;
            if ((part & 0x80) == 0)
                return epoch <= uint.MaxValue ? (uint)epoch : 0;
            if ((shift += 7) > 28)
                break;
        }
        return 0;
    }

    /// <summary>
    /// Returns true if messages of this kind are valid only in the sender's epoch. See <see cref="Rules.MayCross"/>.
    /// Announcements are excluded, because they carry their own epochs.
    /// </summary>
    private static bool IsOfEpoch(MessageKind kind) =>
        kind
            is MessageKind.ReplicaRequest
                or MessageKind.ReplicaAnswer
                or MessageKind.Hello
                or MessageKind.Welcome
                or (>= MessageKind.LifeQuestion and <= MessageKind.RecordsAnswer)
                or MessageKind.RefreshRequest
                or MessageKind.ScanAnswer
                or MessageKind.ChangesQuestion
                or MessageKind.ChangesAnswer;

    private void Write(ByteWriter writer, object message, ulong cluster)
    {
        switch (message)
        {
            case ReplicaRequest m:
                Kind(MessageKind.ReplicaRequest);
                ReplicaCodec.Write(writer, m);
                break;
            case ReplicaAnswer m:
                Kind(MessageKind.ReplicaAnswer);
                ReplicaCodec.Write(writer, m);
                break;
            case RequestBatch m:
                Kind(MessageKind.Requests);
                GatewayCodec.Write(writer, m);
                break;
            case ReplyBatch m:
                Kind(MessageKind.Replies);
                GatewayCodec.Write(writer, m);
                break;
            case AnnouncementBatch m:
                Kind(MessageKind.Announcements);
                GatewayCodec.Write(writer, m);
                break;
            case Hello m:
                Kind(MessageKind.Hello);
                NodeCodec.Write(writer, m);
                break;
            case Welcome m:
                Kind(MessageKind.Welcome);
                NodeCodec.Write(writer, m);
                break;
            case StatusRequest:
                Kind(MessageKind.StatusRequest);
                break;
            case StatusReply m:
                Kind(MessageKind.StatusReply);
                writer.Bytes(m.Json);
                break;
            case ConfigurationRequest:
                Kind(MessageKind.ConfigurationRequest);
                break;
            case ConfigurationReply m:
                Kind(MessageKind.ConfigurationReply);
                NodeCodec.Write(writer, m);
                break;
            case LifeQuestion m:
                Kind(MessageKind.LifeQuestion);
                RecoveryCodec.Write(writer, m);
                break;
            case LifeAnswer m:
                Kind(MessageKind.LifeAnswer);
                RecoveryCodec.Write(writer, m);
                break;
            case LifeAnnouncement m:
                Kind(MessageKind.LifeAnnouncement);
                RecoveryCodec.Write(writer, m);
                break;
            case LifeNoted m:
                Kind(MessageKind.LifeNoted);
                RecoveryCodec.Write(writer, m);
                break;
            case StateQuestion m:
                Kind(MessageKind.StateQuestion);
                RecoveryCodec.Write(writer, m);
                break;
            case StateChunk m:
                Kind(MessageKind.StateChunk);
                RecoveryCodec.Write(writer, m);
                break;
            case TreeQuestion m:
                Kind(MessageKind.TreeQuestion);
                CatchUpCodec.Write(writer, m);
                break;
            case TreeAnswer m:
                Kind(MessageKind.TreeAnswer);
                CatchUpCodec.Write(writer, m);
                break;
            case VersionsQuestion m:
                Kind(MessageKind.VersionsQuestion);
                CatchUpCodec.Write(writer, m);
                break;
            case VersionsAnswer m:
                Kind(MessageKind.VersionsAnswer);
                CatchUpCodec.Write(writer, m);
                break;
            case RecordsQuestion m:
                Kind(MessageKind.RecordsQuestion);
                CatchUpCodec.Write(writer, m);
                break;
            case RecordsAnswer m:
                Kind(MessageKind.RecordsAnswer);
                CatchUpCodec.Write(writer, m);
                break;
            case RefreshRequest m:
                Kind(MessageKind.RefreshRequest);
                CatchUpCodec.Write(writer, m);
                break;
            case AdminRequest m:
                Kind(MessageKind.AdminRequest);
                NodeCodec.Write(writer, m);
                break;
            case AdminReply m:
                Kind(MessageKind.AdminReply);
                NodeCodec.Write(writer, m);
                break;
            case ScanQuestion m:
                Kind(MessageKind.ScanQuestion);
                ScanCodec.Write(writer, m);
                break;
            case ScanAnswer m:
                Kind(MessageKind.ScanAnswer);
                ScanCodec.Write(writer, m);
                break;
            case KeysQuestion m:
                Kind(MessageKind.KeysQuestion);
                ScanCodec.Write(writer, m);
                break;
            case KeysAnswer m:
                Kind(MessageKind.KeysAnswer);
                ScanCodec.Write(writer, m);
                break;
            case ChangesQuestion m:
                Kind(MessageKind.ChangesQuestion);
                WatchCodec.Write(writer, m);
                break;
            case ChangesAnswer m:
                Kind(MessageKind.ChangesAnswer);
                WatchCodec.Write(writer, m);
                break;
            case WatchQuestion m:
                Kind(MessageKind.WatchQuestion);
                WatchCodec.Write(writer, m);
                break;
            case WatchAnswer m:
                Kind(MessageKind.WatchAnswer);
                WatchCodec.Write(writer, m);
                break;
            case MemberRequest m:
                Kind(MessageKind.MemberRequest);
                NodeCodec.Write(writer, m);
                break;
            case ConfigurationNews m:
                Kind(MessageKind.ConfigurationNews);
                ConfigurationCodec.Write(writer, m.Record);
                break;
            case ConfigurationQuestion m:
                Kind(MessageKind.ConfigurationQuestion);
                writer.Varint(m.Epoch);
                writer.Varint(m.Revision);
                break;
            default:
                throw new InvariantViolationException($"No encoding is defined for the message type {message.GetType().Name}.");
        }

        void Kind(MessageKind kind)
        {
            // A message that is valid across epochs may refer to a member that the local configuration does not include yet.
            writer.Members = IsOfEpoch(kind) ? members : Votes.MaxMembers;
            var namesEpoch = epoch > Configuration.FirstEpoch && IsOfEpoch(kind);
            writer.Byte(namesEpoch ? FormatOfEpoch : Format);
            writer.Byte((byte)kind);
            writer.Fixed64(cluster);
            if (namesEpoch)
                writer.Varint(epoch);
        }
    }

    private static object Read(ref ByteReader reader, byte format)
    {
        var kind = (MessageKind)reader.Byte();
        reader.Fixed64(); // Skip the cluster ID, which callers read separately from the frame header.
        if (format == FormatOfEpoch && (!IsOfEpoch(kind) || reader.Epoch() <= Configuration.FirstEpoch))
            throw new MalformedBytesException($"The frame has an epoch field that is not valid for message kind {(byte)kind}.");
        return kind switch
        {
            MessageKind.ReplicaRequest => ReplicaCodec.ReadRequest(ref reader),
            MessageKind.ReplicaAnswer => ReplicaCodec.ReadAnswer(ref reader),
            MessageKind.Requests => GatewayCodec.ReadRequests(ref reader),
            MessageKind.Replies => GatewayCodec.ReadReplies(ref reader),
            MessageKind.Announcements => GatewayCodec.ReadAnnouncements(ref reader),
            MessageKind.Hello => NodeCodec.ReadHello(ref reader),
            MessageKind.Welcome => NodeCodec.ReadWelcome(ref reader),
            MessageKind.StatusRequest => new StatusRequest(),
            MessageKind.StatusReply => new StatusReply(reader.Bytes()),
            MessageKind.ConfigurationRequest => new ConfigurationRequest(),
            MessageKind.ConfigurationReply => NodeCodec.ReadConfiguration(ref reader),
            MessageKind.LifeQuestion => RecoveryCodec.ReadLifeQuestion(ref reader),
            MessageKind.LifeAnswer => RecoveryCodec.ReadLifeAnswer(ref reader),
            MessageKind.LifeAnnouncement => RecoveryCodec.ReadLifeAnnouncement(ref reader),
            MessageKind.LifeNoted => RecoveryCodec.ReadLifeNoted(ref reader),
            MessageKind.StateQuestion => RecoveryCodec.ReadStateQuestion(ref reader),
            MessageKind.StateChunk => RecoveryCodec.ReadStateChunk(ref reader),
            MessageKind.TreeQuestion => CatchUpCodec.ReadTreeQuestion(ref reader),
            MessageKind.TreeAnswer => CatchUpCodec.ReadTreeAnswer(ref reader),
            MessageKind.VersionsQuestion => CatchUpCodec.ReadVersionsQuestion(ref reader),
            MessageKind.VersionsAnswer => CatchUpCodec.ReadVersionsAnswer(ref reader),
            MessageKind.RecordsQuestion => CatchUpCodec.ReadRecordsQuestion(ref reader),
            MessageKind.RecordsAnswer => CatchUpCodec.ReadRecordsAnswer(ref reader),
            MessageKind.RefreshRequest => CatchUpCodec.ReadRefreshRequest(ref reader),
            MessageKind.AdminRequest => NodeCodec.ReadAdminRequest(ref reader),
            MessageKind.AdminReply => NodeCodec.ReadAdminReply(ref reader),
            MessageKind.ScanQuestion => ScanCodec.ReadQuestion(ref reader),
            MessageKind.ScanAnswer => ScanCodec.ReadAnswer(ref reader),
            MessageKind.MemberRequest => NodeCodec.ReadMemberRequest(ref reader),
            MessageKind.KeysQuestion => ScanCodec.ReadKeysQuestion(ref reader),
            MessageKind.KeysAnswer => ScanCodec.ReadKeysAnswer(ref reader),
            MessageKind.ChangesQuestion => WatchCodec.ReadChangesQuestion(ref reader),
            MessageKind.ChangesAnswer => WatchCodec.ReadChangesAnswer(ref reader),
            MessageKind.WatchQuestion => WatchCodec.ReadWatchQuestion(ref reader),
            MessageKind.WatchAnswer => WatchCodec.ReadWatchAnswer(ref reader),
            MessageKind.ConfigurationNews => new ConfigurationNews(ConfigurationCodec.Read(ref reader)),
            MessageKind.ConfigurationQuestion => new ConfigurationQuestion(reader.Epoch(), reader.Epoch()),
            _ => throw new MalformedBytesException($"Message kind {(byte)kind} is not supported by this node."),
        };
    }
}
