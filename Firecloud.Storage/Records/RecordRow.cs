using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage.Records;

/// <summary>A row of the Record table.</summary>
/// <param name="Stored">The record. If its value is separate, the record has an empty one.</param>
/// <param name="Value">The description of a separate value, or null if the value is in this row.</param>
internal readonly record struct RecordRow(StoredRecord Stored, SeparateValue? Value)
{
    // No encoded record starts with this byte, because it lacks RecordCodec.ExistsFlag.
    private const byte SeparateMarker = 0;

    /// <summary>Encodes the row of a record, which must exist.</summary>
    public static void Write(ByteWriter writer, in StoredRecord stored, SeparateValue? value)
    {
        if (value is not null)
        {
            writer.WriteByte(SeparateMarker);
            value.Write(writer);
        }
        RecordCodec.Write(writer, value is null ? stored : stored with { Record = stored.Record.WithValue([]) });
    }

    /// <summary>Returns the function that decodes the given parts of a row.</summary>
    public static ByteParser<RecordRow> GetReader(RecordParts parts) =>
        parts switch
        {
            RecordParts.Header => static (ref reader) => Read(ref reader, RecordParts.Header),
            RecordParts.HeaderAndValue => static (ref reader) => Read(ref reader, RecordParts.HeaderAndValue),
            _ => static (ref reader) => Read(ref reader, RecordParts.All),
        };

    /// <summary>Returns the length of the separate value of an encoded row, or 0 if it has none.</summary>
    public static int GetSeparateBytes(ReadOnlySpan<byte> payload) =>
        payload is [SeparateMarker, .. var rest] ? new ByteReader(rest, 0, 0).ReadInt32() : 0;

    public RecordMetadata GetMetadata(Key key)
    {
        var metadata = RecordMetadata.From(key, Stored);
        return Value is null
            ? metadata
            : metadata with
            {
                Digest = MerkleTree.ComputeDigest(key, metadata.Version, Value.Hash, Stored.Record.ExpiresAt),
                ValueBytes = metadata.ValueBytes + Value.Length,
                TreePages = Value.TreePages,
            };
    }

    private static RecordRow Read(ref ByteReader reader, RecordParts parts)
    {
        if (reader.AtEnd || reader.NextByte != SeparateMarker)
            return new RecordRow(RecordCodec.Read(ref reader, parts), Value: null);
        reader.ReadByte();
        var value = SeparateValue.Read(ref reader);
        return new RecordRow(RecordCodec.Read(ref reader, parts) with { UnreadBytes = value.Length }, value);
    }
}
