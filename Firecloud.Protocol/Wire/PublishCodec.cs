using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages that carry publications and subscription counts between members.</summary>
internal static class PublishCodec
{
    private const int MinPartBytes = 4;
    private const byte FollowsLoss = 1;
    private const byte HasMore = 1;

    public static void Write(ByteWriter writer, PublishBatch batch)
    {
        WriteHeader(writer, batch.From, batch.Id);
        writer.WriteFixed64(batch.ReceiverBoot);
        writer.WriteByte(batch.FollowsLoss ? FollowsLoss : default);
        writer.WriteInt32(batch.Parts.Count);
        foreach (var part in batch.Parts)
        {
            if (!part.IsValid)
                throw new InvariantViolationException(DescribeInvalid(part));
            writer.WriteBytes(part.Channel);
            writer.WriteInt32(part.Length);
            writer.WriteInt32(part.Offset);
            writer.WriteBytes(part.Bytes);
        }
    }

    public static PublishBatch ReadBatch(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var id = ReadId(ref reader);
        var receiverBoot = reader.ReadFixed64();
        var followsLoss = reader.ReadFlags(FollowsLoss) != 0;
        var parts = new MessagePart[reader.ReadCount(MinPartBytes)];
        for (var i = 0; i < parts.Length; i++)
        {
            var part = new MessagePart(reader.ReadBytes(), reader.ReadInt32(), reader.ReadInt32(), reader.ReadBytes());
            if (!part.IsValid)
                throw new MalformedBytesException(DescribeInvalid(part));
            parts[i] = part;
        }
        return new PublishBatch(from, id, receiverBoot, parts) { FollowsLoss = followsLoss };
    }

    public static void Write(ByteWriter writer, PublishAck ack)
    {
        WriteHeader(writer, ack.From, ack.Id);
        writer.WriteInt32(ack.Receivers.Count);
        foreach (var count in ack.Receivers)
            writer.WriteInt32(count);
    }

    public static PublishAck ReadAck(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var id = ReadId(ref reader);
        var receivers = new int[reader.ReadCount(1)];
        for (var i = 0; i < receivers.Length; i++)
            receivers[i] = reader.ReadInt32();
        return new PublishAck(from, id, receivers);
    }

    public static void Write(ByteWriter writer, PublishRejection rejection)
    {
        WriteHeader(writer, rejection.From, rejection.Id);
        writer.WriteFixed64(rejection.Boot);
        writer.WriteSigned(rejection.UptimeMs);
    }

    public static PublishRejection ReadRejection(ref ByteReader reader) =>
        new(reader.ReadMember(), ReadId(ref reader), reader.ReadFixed64(), reader.ReadSigned());

    public static void Write(ByteWriter writer, SubscriptionQuery query)
    {
        writer.WriteFixed64(query.Nonce);
        writer.WriteByte((byte)query.Kind);
        writer.WriteString(query.User);
        writer.WriteBytes(query.Interval.Start);
        writer.WriteOptionalBytes(query.Interval.End);
        WriteNames(writer, query.Channels);
    }

    public static SubscriptionQuery ReadQuery(ref ByteReader reader) =>
        new(reader.ReadFixed64(), (SubscriptionQueryKind)reader.ReadEnum((byte)SubscriptionQueryKind.PatternsOfUser))
        {
            User = reader.ReadString(),
            Interval = new KeyInterval(reader.ReadBytes(), reader.ReadOptionalBytes()),
            Channels = ReadNames(ref reader),
        };

    public static void Write(ByteWriter writer, SubscriptionReport report)
    {
        writer.WriteMember(report.From);
        writer.WriteFixed64(report.Nonce);
        writer.WriteInt32(report.Result.Counts.Count);
        foreach (var count in report.Result.Counts)
            writer.WriteInt32(count);
        WriteNames(writer, report.Result.Names);
        writer.WriteByte(report.Result.HasMore ? HasMore : default);
    }

    public static SubscriptionReport ReadReport(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var counts = new int[reader.ReadCount(1)];
        for (var i = 0; i < counts.Length; i++)
            counts[i] = reader.ReadInt32();
        return new(from, nonce, new SubscriptionResult(counts, ReadNames(ref reader), reader.ReadFlags(HasMore) != 0));
    }

    private static void WriteNames(ByteWriter writer, IReadOnlyList<byte[]> names)
    {
        writer.WriteInt32(names.Count);
        foreach (var name in names)
            writer.WriteBytes(name);
    }

    private static byte[][] ReadNames(ref ByteReader reader)
    {
        var names = new byte[reader.ReadCount(1)][];
        for (var i = 0; i < names.Length; i++)
            names[i] = reader.ReadBytes();
        return names;
    }

    private static string DescribeInvalid(MessagePart part) =>
        $"A part of {part.Bytes.Length} bytes at offset {part.Offset} does not fit a message of {part.Length} bytes, "
        + $"or the message exceeds {MessagePart.MaxLength} bytes.";

    private static void WriteHeader(ByteWriter writer, int from, PublishBatchId id)
    {
        writer.WriteMember(from);
        writer.WriteString(id.User);
        writer.WriteFixed64(id.SenderBoot);
        writer.WriteVarint(id.Sequence);
    }

    private static PublishBatchId ReadId(ref ByteReader reader) =>
        new(reader.ReadString(), reader.ReadFixed64(), reader.ReadVarint());
}
