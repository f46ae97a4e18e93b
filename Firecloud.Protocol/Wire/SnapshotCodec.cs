using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages between a backup and the replicas.</summary>
internal static class SnapshotCodec
{
    private const byte IsDone = 1;
    private const byte HasConfiguration = 2;
    private const byte HasLast = 4;
    private const byte CanHash = 8;
    private const byte HasHash = 16;

    public static void Write(ByteWriter writer, SnapshotRequest request)
    {
        writer.WriteByte((byte)request.Step);
        writer.WriteFixed64(request.Id);
        writer.WriteInt32(request.Limit);
        RangeCodec.Write(writer, request.Interval);
        writer.WriteFixed64(request.ClusterId);
    }

    public static SnapshotRequest ReadRequest(ref ByteReader reader)
    {
        var step = (SnapshotStep)reader.ReadEnum((byte)SnapshotStep.Hash);
        return new(step, reader.ReadFixed64(), reader.ReadInt32(), RangeCodec.ReadInterval(ref reader))
        {
            ClusterId = reader.ReadFixed64(),
        };
    }

    public static void Write(ByteWriter writer, SnapshotResponse response)
    {
        var flags =
            (response.IsDone ? IsDone : 0)
            | (response.Configuration is null ? 0 : HasConfiguration)
            | (response.Last is null ? 0 : HasLast)
            | (response.CanHash ? CanHash : 0)
            | (response.Hash is null ? 0 : HasHash);
        writer.WriteByte((byte)flags);
        if (response.Configuration is { } configuration)
            ConfigurationCodec.WriteForTool(writer, new ConfigurationRecord(configuration));
        writer.WriteSigned(response.WallMs);
        writer.WriteSigned(response.KeyCount);
        RecoveryCodec.Write(writer, response.Records);
        if (response.Last is { } last)
            writer.WriteKey(last);
        if (response.Hash is { } hash)
            RangeCodec.WriteHash(writer, hash);
    }

    public static SnapshotResponse ReadResponse(ref ByteReader reader)
    {
        var flags = reader.ReadFlags(IsDone | HasConfiguration | HasLast | CanHash | HasHash);
        return new((flags & IsDone) != 0)
        {
            Configuration = (flags & HasConfiguration) != 0 ? ConfigurationCodec.Read(ref reader).Configuration : null,
            WallMs = reader.ReadSigned(),
            KeyCount = reader.ReadSigned(),
            Records = RecoveryCodec.ReadRecords(ref reader),
            Last = (flags & HasLast) != 0 ? reader.ReadKey() : null,
            CanHash = (flags & CanHash) != 0,
            Hash = (flags & HasHash) != 0 ? RangeCodec.ReadHash(ref reader) : null,
        };
    }
}
