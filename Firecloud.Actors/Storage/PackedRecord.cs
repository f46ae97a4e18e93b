// PackedRecord.cs - a record as it is in memory. Nobody else sees these bytes, so they may change with any version.
//
// Most records are as a plain put left them. Of those only version, request and value are written; the others are as on disk
// (RecordCodec.cs).
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>A record with its mark "heard", to bytes and back.</summary>
internal static class PackedRecord
{
    private const byte OfBlindPut = 0x80; // no flag of RecordCodec

    /// <param name="writer">Where to.</param>
    /// <param name="stored">One that is held, with its value.</param>
    public static void Write(ByteWriter writer, in StoredRecord stored)
    {
        var record = stored.Record;
        if (!record.IsOfBlindPut(out var request))
        {
            RecordCodec.Write(writer, stored);
            return;
        }
        writer.Byte((byte)(OfBlindPut | (stored.Heard ? RecordCodec.HeardFlag : 0)));
        writer.Version(record.Version);
        writer.Id(request);
        writer.Bytes(record.Value);
    }

    /// <summary>Reads what <see cref="Write"/> wrote.</summary>
    public static StoredRecord Read(ref ByteReader reader)
    {
        if (reader.Next < OfBlindPut)
            return RecordCodec.Read(ref reader);
        var isHeard = IsHeard(reader.Byte());
        return new StoredRecord(Record.OfBlindPut(reader.Version(), reader.Id(), reader.Bytes()), isHeard);
    }

    /// <summary>The same, but only the version: both forms begin with their flags and with it.</summary>
    public static EntryVersion ReadVersion(ref ByteReader reader)
    {
        reader.Byte();
        return reader.Version();
    }

    /// <summary>The same, but only what is asked at each write.</summary>
    public static RecordFacts ReadFacts(ref ByteReader reader, Key key)
    {
        if (reader.Next < OfBlindPut)
            return RecordCodec.ReadFacts(ref reader, key);
        var (isHeard, version, _) = (IsHeard(reader.Byte()), reader.Version(), reader.Id());
        var value = reader.Span();
        return new RecordFacts(version, HashTree.DigestOf(key, version, value, isTombstone: false, expiresAt: 0))
        {
            Heard = isHeard,
            ValueBytes = value.Length,
        };
    }

    private static bool IsHeard(byte flags) => (flags & RecordCodec.HeardFlag) != 0;
}
