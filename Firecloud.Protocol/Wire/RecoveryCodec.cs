namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the recovery messages between replicas.</summary>
internal static class RecoveryCodec
{
    public static void Write(ByteWriter writer, LifeQuestion m) => Head(writer, m.From, m.Nonce);

    public static LifeQuestion ReadLifeQuestion(ref ByteReader reader) => new(reader.Member(), reader.Fixed64());

    public static void Write(ByteWriter writer, LifeAnswer m)
    {
        Head(writer, m.From, m.Nonce);
        ReplicaCodec.Write(writer, m.Lives);
    }

    public static LifeAnswer ReadLifeAnswer(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), ReplicaCodec.ReadLives(ref reader));

    public static void Write(ByteWriter writer, LifeAnnouncement m)
    {
        Head(writer, m.From, m.Nonce);
        writer.Life(m.Life);
    }

    public static LifeAnnouncement ReadLifeAnnouncement(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), reader.Life());

    public static void Write(ByteWriter writer, LifeNoted m)
    {
        Head(writer, m.From, m.Nonce);
        ReplicaCodec.Write(writer, m.Lives);
        writer.Number(m.Promised.Count);
        foreach (var ballot in m.Promised)
            writer.Ballot(ballot);
    }

    public static LifeNoted ReadLifeNoted(ref ByteReader reader)
    {
        var (from, nonce, lives) = (reader.Member(), reader.Fixed64(), ReplicaCodec.ReadLives(ref reader));
        var promised = new Ballot[reader.Count(1)];
        for (var i = 0; i < promised.Length; i++)
            promised[i] = reader.Ballot();
        return new LifeNoted(from, nonce, lives, promised);
    }

    public static void Write(ByteWriter writer, StateQuestion m)
    {
        Head(writer, m.From, m.Nonce);
        writer.Shard(m.Shard);
        writer.Number(m.Position);
    }

    public static StateQuestion ReadStateQuestion(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), reader.Shard(), reader.Number());

    public static void Write(ByteWriter writer, StateChunk m)
    {
        Head(writer, m.From, m.Nonce);
        ReplicaCodec.Write(writer, m.Lives);
        writer.Shard(m.Shard);
        writer.Number(m.Position);
        writer.Number(m.Next + 1);
        Write(writer, m.Records);
        writer.Version(m.Dropped);
    }

    public static StateChunk ReadStateChunk(ref ByteReader reader)
    {
        var (from, nonce, lives) = (reader.Member(), reader.Fixed64(), ReplicaCodec.ReadLives(ref reader));
        var (shard, position, next) = (reader.Shard(), reader.Number(), reader.Number() - 1);
        var records = ReadRecords(ref reader);
        return new StateChunk(from, nonce, lives, shard, position, next, records, reader.Version());
    }

    public static void Write(ByteWriter writer, IReadOnlyList<KeyedRecord> records)
    {
        writer.Number(records.Count);
        foreach (var each in records)
        {
            writer.Key(each.Key);
            ReplicaCodec.Write(writer, each.Stored, ballotKnown: false);
        }
    }

    public static KeyedRecord[] ReadRecords(ref ByteReader reader)
    {
        var records = new KeyedRecord[reader.Count(4)];
        for (var i = 0; i < records.Length; i++)
        {
            records[i] = new KeyedRecord(reader.Key(), ReplicaCodec.ReadRecord(ref reader, Ballot.None));
            if (!records[i].Stored.Record.Held)
                throw new MalformedBytesException("A transferred record has neither a value nor a tombstone.");
        }
        return records;
    }

    private static void Head(ByteWriter writer, int from, ulong nonce)
    {
        writer.Member(from);
        writer.Fixed64(nonce);
    }
}
