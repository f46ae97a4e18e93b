// A stream is one B+-tree of tagged records (docs/internals/collections.md). A record is a CollectionMember whose name is its
// key in the tree. Every Decode method throws MalformedBytesException for an invalid record.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>The first byte of a record's key. The newest entries are next to the other records that change often.</summary>
internal enum StreamTag : byte
{
    Entry = 1,
    Metadata = 2,
    Group = 3,
    Consumer = 4,
    Pending = 5,

    /// <summary>The index of the pending entries by consumer. Its records have no value.</summary>
    PendingByConsumer = 6,
}

/// <summary>Encodes the keys and values of a stream's records.</summary>
internal static class StreamRecords
{
    public const string OutOfOrder = "The records of a stream are out of order.";

    /// <summary>Returns the common key prefix of the records that belong to a group, or to a group and a consumer.</summary>
    public static byte[] GetPrefix(StreamTag tag, params ReadOnlySpan<byte[]> names)
    {
        var writer = new ByteWriter(0, 0, 32);
        writer.WriteByte((byte)tag);
        foreach (var name in names)
            writer.WriteBytes(name);
        return writer.ToArray();
    }

    /// <summary>Returns a reader for the part of a record's key that follows the expected tag.</summary>
    public static ByteReader ReadKey(CollectionMember record, StreamTag tag) =>
        record.Name is [var first, ..] && first == (byte)tag
            ? new ByteReader(record.Name.AsSpan(1), 0, 0)
            : throw new MalformedBytesException(OutOfOrder);

    /// <summary>Creates a record whose value consists of varints, followed by raw bytes.</summary>
    public static CollectionMember Create(byte[] key, ReadOnlySpan<ulong> numbers, ReadOnlySpan<byte> suffix = default)
    {
        var writer = new ByteWriter(0, 0, (numbers.Length * sizeof(ulong)) + suffix.Length);
        foreach (var number in numbers)
            writer.WriteVarint(number);
        writer.WriteRaw(suffix);
        return new(key, 1) { Value = writer.ToArray() };
    }
}

/// <summary>An entry of a stream.</summary>
/// <param name="Id">The ID.</param>
/// <param name="Fields">The alternating names and values, each with a length prefix.</param>
/// <param name="ItemCount">The number of names and values, or 0 for a pending entry that has been deleted.</param>
internal readonly record struct StreamEntry(StreamId Id, ArraySegment<byte> Fields, int ItemCount)
{
    public static StreamEntry Create(StreamId id, ReadOnlySpan<byte[]> namesAndValues)
    {
        var writer = new ByteWriter(0, 0, 64);
        foreach (var item in namesAndValues)
            writer.WriteBytes(item);
        return new(id, writer.ToArray(), namesAndValues.Length);
    }

    public static byte[] GetKey(StreamId id) => id.ToKey([(byte)StreamTag.Entry]);

    public static StreamEntry Decode(CollectionMember record)
    {
        var count = 0;
        for (var value = new ByteReader(record.Value, 0, 0); !value.AtEnd; count++)
            value.ReadSpan();
        return count > 0 && count % 2 == 0
            ? new(StreamId.FromKey(record.Name), record.Value, count)
            : throw new MalformedBytesException("A stream entry has invalid fields.");
    }

    public CollectionMember Encode() => new(GetKey(Id), 1) { Value = Fields };

    /// <summary>Enumerates the alternating names and values.</summary>
    public IEnumerable<ArraySegment<byte>> GetItems()
    {
        for (var remaining = Fields; remaining.Count > 0; )
            yield return TreeNode.ReadSegment(ref remaining);
    }
}

/// <summary>The record that every stream has, even an empty one. Its position in the tree is the length of the stream.</summary>
internal readonly record struct StreamMetadata(StreamId LastId, StreamId MaxDeletedId, long EntriesAdded)
{
    public static readonly byte[] Key = [(byte)StreamTag.Metadata];

    public static StreamMetadata Decode(CollectionMember record)
    {
        var value = new ByteReader(record.Value, 0, 0);
        var lastId = new StreamId(value.ReadVarint(), value.ReadVarint());
        return new(lastId, new(value.ReadVarint(), value.ReadVarint()), (long)value.ReadVarint());
    }

    public CollectionMember Encode() =>
        StreamRecords.Create(
            Key,
            [LastId.TimeMs, LastId.Sequence, MaxDeletedId.TimeMs, MaxDeletedId.Sequence, (ulong)EntriesAdded]
        );
}

/// <summary>A consumer group.</summary>
/// <param name="Name">The name.</param>
/// <param name="LastId">The ID of the last delivered entry.</param>
/// <param name="EntriesRead">The number of entries that were added up to that ID, or <see cref="UnknownCount"/>.</param>
internal readonly record struct StreamGroup(byte[] Name, StreamId LastId, long EntriesRead)
{
    public const long UnknownCount = -1;

    public static byte[] GetKey(byte[] name) => [(byte)StreamTag.Group, .. name];

    public static StreamGroup Decode(CollectionMember record)
    {
        var name = StreamRecords.ReadKey(record, StreamTag.Group).Remaining.ToArray();
        var value = new ByteReader(record.Value, 0, 0);
        return new(name, new(value.ReadVarint(), value.ReadVarint()), (long)value.ReadVarint());
    }

    public CollectionMember Encode() => StreamRecords.Create(GetKey(Name), [LastId.TimeMs, LastId.Sequence, (ulong)EntriesRead]);
}

/// <summary>A consumer in a group, with the Unix time at which it was created or last received an entry.</summary>
internal readonly record struct StreamConsumer(byte[] Group, byte[] Name, long SeenAtMs)
{
    public static byte[] GetKey(byte[] group, byte[] name) => [.. StreamRecords.GetPrefix(StreamTag.Consumer, group), .. name];

    public static StreamConsumer Decode(CollectionMember record)
    {
        var key = StreamRecords.ReadKey(record, StreamTag.Consumer);
        var value = new ByteReader(record.Value, 0, 0);
        return new(key.ReadBytes(), key.Remaining.ToArray(), (long)value.ReadVarint());
    }

    public CollectionMember Encode() => StreamRecords.Create(GetKey(Group, Name), [(ulong)SeenAtMs]);
}

/// <summary>An entry that a consumer has received but not acknowledged. It is stored as a record and an index record.</summary>
internal readonly record struct StreamPendingEntry(
    byte[] Group,
    StreamId Id,
    byte[] Consumer,
    long DeliveredAtMs,
    long DeliveryCount
)
{
    /// <summary>Raises a delivery count up to its maximum, with which Redis marks an entry that has failed permanently.</summary>
    public static long AddDeliveries(long count, int added) => Math.Min(count, long.MaxValue - added) + added;

    public long GetIdleMs(long nowMs) => Math.Max(0, nowMs - DeliveredAtMs);

    public static byte[] GetKey(byte[] group, StreamId id) => id.ToKey(StreamRecords.GetPrefix(StreamTag.Pending, group));

    public static StreamPendingEntry Decode(CollectionMember record)
    {
        var group = StreamRecords.ReadKey(record, StreamTag.Pending).ReadBytes();
        var value = new ByteReader(record.Value, 0, 0);
        var deliveredAtMs = (long)value.ReadVarint();
        var deliveryCount = (long)value.ReadVarint();
        return new(group, StreamId.FromKey(record.Name), value.Remaining.ToArray(), deliveredAtMs, deliveryCount);
    }

    public CollectionMember Encode() =>
        StreamRecords.Create(GetKey(Group, Id), [(ulong)DeliveredAtMs, (ulong)DeliveryCount], Consumer);

    public CollectionMember EncodeIndex() =>
        new(Id.ToKey(StreamRecords.GetPrefix(StreamTag.PendingByConsumer, Group, Consumer)), 1)
        {
            Value = ArraySegment<byte>.Empty,
        };
}
