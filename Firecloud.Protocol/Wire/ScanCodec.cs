namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages for scanning records and listing keys.</summary>
internal static class ScanCodec
{
    private const byte HasValue = 1;
    private const byte Tombstone = 2;
    private const byte Heard = 4;
    private const byte ModifiedDiffers = 8;
    private const byte Expires = 16;

    public static void Write(ByteWriter writer, ScanQuestion question)
    {
        writer.Varint(question.Epoch);
        writer.Fixed64(question.Nonce);
        Write(writer, question.After);
        writer.Byte(question.WithValues ? (byte)1 : (byte)0);
    }

    public static ScanQuestion ReadQuestion(ref ByteReader reader) =>
        new(reader.Epoch(), reader.Fixed64(), ReadPosition(ref reader), reader.Flags(1) != 0);

    public static void Write(ByteWriter writer, ScanAnswer answer)
    {
        writer.Member(answer.From);
        writer.Varint(answer.Epoch);
        writer.Fixed64(answer.Nonce);
        ReplicaCodec.Write(writer, answer.Lives);
        Write(writer, answer.After);
        Write(writer, answer.UpTo);
        writer.Ballot(answer.Promised);
        writer.Number(answer.Entries.Count);
        foreach (var entry in answer.Entries)
            Write(writer, entry);
    }

    public static ScanAnswer ReadAnswer(ref ByteReader reader)
    {
        var (from, epoch, nonce, lives) = (reader.Member(), reader.Epoch(), reader.Fixed64(), ReplicaCodec.ReadLives(ref reader));
        var (after, upTo, promised) = (ReadPosition(ref reader), ReadPosition(ref reader), reader.Ballot());
        var entries = new ScanEntry[reader.Count(15)];
        for (var i = 0; i < entries.Length; i++)
            entries[i] = ReadEntry(ref reader);
        return new ScanAnswer(from, epoch, nonce, lives, after, upTo, promised, entries);
    }

    public static void Write(ByteWriter writer, KeysQuestion question)
    {
        writer.Varint((ulong)question.Cursor);
        writer.Number(question.Count);
        writer.Bytes(question.Prefix);
    }

    public static KeysQuestion ReadKeysQuestion(ref ByteReader reader) =>
        new((long)(reader.Varint() & long.MaxValue), reader.Number(), reader.Bytes());

    public static void Write(ByteWriter writer, KeysAnswer answer)
    {
        writer.Varint((ulong)answer.Cursor);
        writer.Number(answer.Keys.Count);
        foreach (var key in answer.Keys)
            writer.Key(key);
    }

    public static KeysAnswer ReadKeysAnswer(ref ByteReader reader)
    {
        var cursor = (long)(reader.Varint() & long.MaxValue);
        var keys = new Key[reader.Count(2)];
        for (var i = 0; i < keys.Length; i++)
            keys[i] = reader.Key();
        return new KeysAnswer(cursor, keys);
    }

    private static void Write(ByteWriter writer, in ScanEntry entry)
    {
        var differs = entry.Modified != entry.Version;
        var parts =
            (entry.Value is null ? 0 : HasValue)
            | (entry.IsTombstone ? Tombstone : 0)
            | (entry.Heard ? Heard : 0)
            | (differs ? ModifiedDiffers : 0)
            | (entry.ExpiresAt == 0 ? 0 : Expires);
        writer.Key(entry.Key);
        writer.Byte((byte)parts);
        writer.Version(entry.Version);
        if (differs)
            writer.Version(entry.Modified);
        if (entry.ExpiresAt != 0)
            writer.Expiry(entry.ExpiresAt, entry.LeaseMs);
        if (entry.Value is not null)
            writer.Bytes(entry.Value);
    }

    private static ScanEntry ReadEntry(ref ByteReader reader)
    {
        var (key, parts, version) = (
            reader.Key(),
            reader.Flags(HasValue | Tombstone | Heard | ModifiedDiffers | Expires),
            reader.Version()
        );
        if (version.IsNone)
            throw new MalformedBytesException("A scan page contains an entry without a version.");
        if ((parts & (HasValue | Tombstone)) == (HasValue | Tombstone))
            throw new MalformedBytesException("A scan page contains a tombstone that has a value.");
        var modified = (parts & ModifiedDiffers) != 0 ? reader.Version() : version;
        var leaseMs = 0L;
        var expires = (parts & Expires) != 0 ? reader.Expiry(out leaseMs) : 0;
        var value = (parts & HasValue) != 0 ? reader.Bytes() : null;
        return new ScanEntry(key, version, modified, (parts & Heard) != 0, (parts & Tombstone) != 0, expires, value)
        {
            LeaseMs = leaseMs,
        };
    }

    private static void Write(ByteWriter writer, ScanPosition position)
    {
        writer.Number(position.Shard);
        writer.Leaf(position.Leaf);
        writer.Optional(position.Key?.Bytes);
    }

    // The shard index is not range-checked, because an index equal to the shard count marks the end of the scan.
    private static ScanPosition ReadPosition(ref ByteReader reader)
    {
        var (shard, leaf, key) = (reader.Number(), reader.Byte(), reader.Optional());
        if (leaf >= HashTree.Leaves)
            throw new MalformedBytesException($"Leaf index {leaf} is out of range for {HashTree.Leaves} Merkle tree leaves.");
        if (key is { Length: 0 })
            throw new MalformedBytesException("A scan position contains an empty key.");
        return new ScanPosition(shard, leaf, key is null ? default(Key?) : new Key(key));
    }
}
