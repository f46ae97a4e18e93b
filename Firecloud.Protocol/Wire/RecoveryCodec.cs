using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the recovery messages between replicas.</summary>
internal static class RecoveryCodec
{
    public static void Write(ByteWriter writer, IncarnationRequest message) => WriteHeader(writer, message.From, message.Nonce);

    public static IncarnationRequest ReadIncarnationRequest(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64());

    public static void Write(ByteWriter writer, IncarnationResponse message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        ReplicaCodec.Write(writer, message.CrashVector);
    }

    public static IncarnationResponse ReadIncarnationResponse(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64(), ReplicaCodec.ReadCrashVector(ref reader));

    public static void Write(ByteWriter writer, RegisterIncarnation message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        writer.WriteIncarnation(message.Incarnation);
    }

    public static RegisterIncarnation ReadRegisterIncarnation(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64(), reader.ReadIncarnation());

    public static void Write(ByteWriter writer, RegisterIncarnationAck message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        ReplicaCodec.Write(writer, message.CrashVector);
        writer.WriteInt32(message.Promised.Count);
        for (var i = 0; i < message.Promised.Count; i++)
        {
            writer.WriteBallot(message.Promised[i]);
            writer.WriteVersion(message.PurgeWatermarks[i]);
        }
    }

    public static RegisterIncarnationAck ReadRegisterIncarnationAck(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var crashVector = ReplicaCodec.ReadCrashVector(ref reader);
        var promised = new Ballot[reader.ReadCount(2)];
        var watermarks = new RecordVersion[promised.Length];
        for (var i = 0; i < promised.Length; i++)
        {
            promised[i] = reader.ReadBallot();
            watermarks[i] = reader.ReadVersion();
        }
        return new RegisterIncarnationAck(from, nonce, crashVector, promised, watermarks);
    }

    public static void Write(ByteWriter writer, IReadOnlyList<KeyedRecord> records)
    {
        writer.WriteInt32(records.Count);
        foreach (var item in records)
        {
            writer.WriteKey(item.Key);
            ReplicaCodec.Write(writer, item.Stored, ballotKnown: false);
        }
    }

    public static KeyedRecord[] ReadRecords(ref ByteReader reader)
    {
        var records = new KeyedRecord[reader.ReadCount(4)];
        for (var i = 0; i < records.Length; i++)
        {
            records[i] = new KeyedRecord(reader.ReadKey(), ReplicaCodec.ReadRecord(ref reader, Ballot.None));
            if (!records[i].Stored.Record.Exists)
                throw new MalformedBytesException("A transferred record has neither a value nor a tombstone.");
        }
        return records;
    }

    private static void WriteHeader(ByteWriter writer, int from, ulong nonce)
    {
        writer.WriteMember(from);
        writer.WriteFixed64(nonce);
    }
}
