using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the values of Snapshot operations and of their replies.</summary>
internal static class MarkCodec
{
    private const byte WithValues = 1;
    private const byte HasTransaction = 2;

    public static byte[] Encode(MarkRequest request)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.WriteByte((byte)request.Action);
        RangeCodec.Write(writer, request.Intervals);
        writer.WriteVersion(request.Id);
        writer.WriteInt32(request.Serial);
        writer.WriteByte((byte)((request.WithValues ? WithValues : 0) | (request.Transaction is null ? 0 : HasTransaction)));
        if (request.Transaction is { } transaction)
            RangeCodec.Write(writer, transaction);
        return writer.ToArray();
    }

    /// <exception cref="MalformedBytesException">The value is not a request.</exception>
    public static MarkRequest DecodeRequest(byte[] value)
    {
        var reader = new ByteReader(value, Votes.MaxMembers, 0);
        var action = (MarkAction)reader.ReadEnum((byte)MarkAction.Close);
        var intervals = RangeCodec.ReadIntervals(ref reader);
        var request = new MarkRequest(action, intervals) { Id = reader.ReadVersion(), Serial = reader.ReadInt32() };
        var flags = reader.ReadFlags(WithValues | HasTransaction);
        return request with
        {
            WithValues = (flags & WithValues) != 0,
            Transaction = (flags & HasTransaction) != 0 ? RangeCodec.ReadTransaction(ref reader) : null,
        };
    }

    public static byte[] Encode(MarkResponse response)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.WriteByte((byte)response.Status);
        writer.WriteVersion(response.Id);
        writer.WriteOptionalBytes(response.ForeignShards.Bits);
        writer.WriteInt32(response.Changes.Count);
        foreach (var (key, entry) in response.Changes)
        {
            writer.WriteByte(entry is null ? (byte)0 : (byte)1);
            if (entry is { } present)
                RangeCodec.Write(writer, present);
            else
                writer.WriteKey(key);
        }
        return writer.ToArray();
    }

    public static MarkResponse DecodeResponse(byte[] value)
    {
        var reader = new ByteReader(value, Votes.MaxMembers, 0);
        var response = new MarkResponse((MarkStatus)reader.ReadEnum((byte)MarkStatus.Conflict))
        {
            Id = reader.ReadVersion(),
            ForeignShards = new ShardSet(reader.ReadOptionalBytes()),
        };
        var changes = new (Key, RangeEntry?)[reader.ReadCount(3)];
        for (var i = 0; i < changes.Length; i++)
        {
            RangeEntry? entry = reader.ReadFlags(1) == 0 ? null : RangeCodec.ReadRangeEntry(ref reader);
            changes[i] = (entry?.Key ?? reader.ReadKey(), entry);
        }
        return response with { Changes = changes };
    }
}
