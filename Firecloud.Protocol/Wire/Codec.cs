// Codec.cs - messages to bytes and back: one codec for everything between nodes and clients. Layouts: docs/wire-format.md,
// which changes with every file of this folder. Append only: kinds and flags are added, never reused; golden-bytes tests.
//
// A frame is: format (1 byte), kind (1 byte), cluster id (8 bytes, 0 for none), body. Decoding checks every length, member,
// shard and kind, and the end.
// EPOCHS   what members say to each other as members of one epoch names it from the second on, before the body (format 2), and is
//          taken in that one only. What gateways and people say crosses epochs, and has format 1 in all of them.
using System.Buffers.Binary;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes messages.</summary>
/// <param name="members">Number of members; member indices are checked against it.</param>
/// <param name="shards">Number of shards; shard numbers are checked against it.</param>
/// <param name="epoch">The writer's.</param>
internal sealed class Codec(int members, int shards, uint epoch = Configuration.FirstEpoch)
{
    /// <summary>The first byte of a frame.</summary>
    public const byte Format = 1;

    /// <summary>The first byte of a frame that names its epoch.</summary>
    public const byte FormatOfEpoch = 2;

    private const int HeadLength = 10;

    private const int MostKept = 256 * 1024;

    [ThreadStatic]
    private static ByteWriter? _spare; // used again and again: a frame costs no more memory than its bytes

    /// <summary>Encodes a message of <see cref="MessageKind"/>.</summary>
    /// <param name="message">The message.</param>
    /// <param name="cluster">The sender's cluster; 0 for clients and for nodes that belong to none.</param>
    /// <returns>The frame's bytes; <see cref="Decode"/> with the same members and shards reads them back.</returns>
    /// <exception cref="InvariantViolationException">The message holds what could not be read back.</exception>
    public byte[] Encode(object message, ulong cluster = 0) => EncodeToSpan(message, cluster).ToArray();

    /// <summary>The same without a copy: the bytes are there until this thread encodes again.</summary>
    /// <inheritdoc cref="Encode"/>
    public ReadOnlySpan<byte> EncodeToSpan(object message, ulong cluster = 0)
    {
        var writer = _spare;
        _spare = null; // an encoding within an encoding takes another one
        if (writer?.Shards != shards)
            writer = new ByteWriter(members, shards);
        writer.Reset();
        Write(writer, message, cluster);
        if (writer.Capacity <= MostKept)
            _spare = writer;
        return writer.Written;
    }

    /// <summary>Decodes a frame.</summary>
    /// <param name="frame">The frame's bytes.</param>
    /// <returns>The message.</returns>
    /// <exception cref="MalformedBytesException">The bytes are not a message; the frame is to be dropped and counted.</exception>
    public object Decode(ReadOnlySpan<byte> frame)
    {
        var reader = new ByteReader(frame, IsOfEpoch(KindOf(frame)) ? members : Votes.MaxMembers, shards);
        var format = reader.Byte();
        if (format is not (Format or FormatOfEpoch))
            throw new MalformedBytesException($"Frame format {format}; this node knows {Format} and {FormatOfEpoch}.");
        var message = Read(ref reader, format);
        return reader.AtEnd ? message : throw new MalformedBytesException("The frame is longer than its message.");
    }

    /// <summary>The sender's cluster, without decoding the rest; 0 for none.</summary>
    /// <param name="frame">The frame's bytes.</param>
    public static ulong ClusterOf(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeadLength ? BinaryPrimitives.ReadUInt64LittleEndian(frame[2..]) : 0;

    /// <summary>What a frame says it is, without decoding it; 0 for bytes that are none.</summary>
    /// <param name="frame">The frame's bytes.</param>
    public static MessageKind KindOf(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeadLength && frame[0] is Format or FormatOfEpoch ? (MessageKind)frame[1] : 0;

    /// <summary>Whether a frame asks a replica for Confirms and nothing else, without decoding it; false for nonsense.</summary>
    /// <param name="frame">The frame's bytes.</param>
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

    /// <summary>The epoch that a frame is of, without decoding it; 0 for one that is taken in all of them, and for
    /// nonsense.</summary>
    /// <param name="frame">The frame's bytes.</param>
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
    /// What members say to each other as those of one epoch: see <see cref="Rules.MayCross"/>. Announcements name epochs themselves.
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
                throw new InvariantViolationException($"{message.GetType().Name} has no encoding.");
        }

        void Kind(MessageKind kind)
        {
            // What crosses epochs may name a member who is not one here yet.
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
        reader.Fixed64(); // the cluster: see ClusterOf
        if (format == FormatOfEpoch && (!IsOfEpoch(kind) || reader.Epoch() <= Configuration.FirstEpoch))
            throw new MalformedBytesException($"A message of kind {(byte)kind} in a frame that names an epoch.");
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
            _ => throw new MalformedBytesException($"Message kind {(byte)kind} is not known to this node."),
        };
    }
}
