// This encoding is never persisted or sent over the network, so it may change in any release.
//
// Most records come from an unconditional Put of a string, for which only the version, the request ID and the value are encoded.
// All other records use the on-disk encoding of RecordCodec. Only that encoding sets RecordCodec.ExistsFlag.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage.Records;

/// <summary>Encodes and decodes a <see cref="StoredRecord"/> in the compact in-memory format.</summary>
internal static class PackedRecord
{
    /// <param name="writer">The writer that receives the encoded record.</param>
    /// <param name="stored">The record to encode, which must exist and include its value.</param>
    public static void Write(ByteWriter writer, in StoredRecord stored)
    {
        var record = stored.Record;
        if (!record.IsBlindPut(out var request))
        {
            RecordCodec.Write(writer, stored);
            return;
        }
        writer.WriteByte(stored.IsUnaccepted ? RecordCodec.UnacceptedFlag : (byte)0);
        writer.WriteVersion(record.Version);
        writer.WriteRequestId(request);
        writer.WriteBytes(record.Value);
    }

    /// <summary>Decodes a record that <see cref="Write"/> encoded.</summary>
    public static StoredRecord Read(ref ByteReader reader)
    {
        if (!IsBlindPut(reader.NextByte))
            return RecordCodec.Read(ref reader);
        var isUnaccepted = IsUnaccepted(reader.ReadByte());
        return new StoredRecord(
            Record.ForBlindPut(reader.ReadVersion(), reader.ReadRequestId(), reader.ReadBytes()),
            isUnaccepted
        );
    }

    /// <summary>Decodes only the version of a record. Both encodings start with a flags byte followed by the version.</summary>
    public static RecordVersion ReadVersion(ref ByteReader reader)
    {
        reader.ReadByte();
        return reader.ReadVersion();
    }

    /// <summary>Decodes only the metadata of a record. Every write reads the metadata of the record that it replaces.</summary>
    public static RecordMetadata ReadMetadata(ref ByteReader reader, Key key)
    {
        if (!IsBlindPut(reader.NextByte))
            return RecordCodec.ReadMetadata(ref reader, key);
        var isUnaccepted = IsUnaccepted(reader.ReadByte());
        var version = reader.ReadVersion();
        _ = reader.ReadRequestId();
        var value = reader.ReadSpan();
        var valueHash = MerkleTree.HashValue(value, ValueKind.String);
        return new RecordMetadata(version, MerkleTree.ComputeDigest(key, version, valueHash, expiresAt: 0))
        {
            IsUnaccepted = isUnaccepted,
            ValueBytes = value.Length,
            Modified = version,
            HasValue = true,
        };
    }

    private static bool IsBlindPut(int flags) => (flags & RecordCodec.ExistsFlag) == 0;

    private static bool IsUnaccepted(byte flags) => (flags & RecordCodec.UnacceptedFlag) != 0;
}
