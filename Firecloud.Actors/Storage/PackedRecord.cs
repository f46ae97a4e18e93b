// This encoding is never persisted or sent over the network, so it may change in any release.
//
// Most records are the result of a plain blind Put, for which only the version, the request ID and the value are encoded. All
// other records use the on-disk encoding of RecordCodec.
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>Encodes and decodes a record and its unaccepted flag in the compact in-memory format.</summary>
internal static class PackedRecord
{
    private const byte OfBlindPut = 0x80; // RecordCodec does not use this bit.

    /// <param name="writer">The writer that receives the encoded record.</param>
    /// <param name="stored">The record to encode, which must exist and include its value.</param>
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

    /// <summary>Decodes a record that <see cref="Write"/> encoded.</summary>
    public static StoredRecord Read(ref ByteReader reader)
    {
        if (reader.Next < OfBlindPut)
            return RecordCodec.Read(ref reader);
        var isHeard = IsHeard(reader.Byte());
        return new StoredRecord(Record.OfBlindPut(reader.Version(), reader.Id(), reader.Bytes()), isHeard);
    }

    /// <summary>Decodes only the version of a record. Both encodings start with a flags byte followed by the version.</summary>
    public static EntryVersion ReadVersion(ref ByteReader reader)
    {
        reader.Byte();
        return reader.Version();
    }

    /// <summary>Decodes only the metadata of a record, which every write needs.</summary>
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
