using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes an <see cref="AtomicRead"/>. The request is encoded as a get of the first key, with the remaining keys in
/// its value field.
/// </summary>
internal static class AtomicReadCodec
{
    public static byte[] EncodeKeys(Key[] keys)
    {
        var writer = new ByteWriter(0, 0);
        writer.WriteInt32(keys.Length - 1);
        foreach (var key in keys.AsSpan(1))
            writer.WriteKey(key);
        return writer.ToArray();
    }

    public static Key[] DecodeKeys(Key first, byte[] value, ref ByteReader frame)
    {
        var reader = new ByteReader(value, 0, 0);
        var count = CheckCount(1 + reader.ReadCount(minItemBytes: 2));
        frame.CountItems(count);
        var keys = new Key[count];
        for (var i = 0; i < keys.Length; i++)
            keys[i] = i == 0 ? first : reader.ReadKey();
        return keys;
    }

    public static void Write(ByteWriter writer, Record[] records)
    {
        writer.WriteInt32(records.Length);
        foreach (var record in records)
        {
            writer.WriteVersion(record.VisibleVersion);
            writer.WriteOptionalBytes(record.Value);
            ValueKindBits.WriteWithFlags(writer, record.ValueKind, 0);
            writer.WriteExpiry(record.EffectiveExpiresAt, record.Value is null ? 0 : record.LeaseMs);
        }
    }

    public static Record[] ReadRecords(ref ByteReader reader)
    {
        var records = new Record[CheckCount(reader.ReadCount(minItemBytes: 4))];
        for (var i = 0; i < records.Length; i++)
        {
            records[i] = new Record
            {
                Version = reader.ReadVersion(),
                Value = reader.ReadOptionalBytes(),
                ValueKind = ValueKindBits.ReadAfterFlags(ref reader, reader.ReadByte()),
                ExpiresAt = reader.ReadExpiry(out var leaseMs),
                LeaseMs = leaseMs,
            };
        }
        return records;
    }

    private static int CheckCount(int count) =>
        count <= AtomicRead.MaxKeys
            ? count
            : throw new MalformedBytesException($"A snapshot read has {count} keys, but the limit is {AtomicRead.MaxKeys}.");
}
