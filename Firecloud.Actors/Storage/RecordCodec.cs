// The on-disk record layout is specified in docs/storage-format.md and verified by GoldenRowsTests.
//
// The wire encoding in ReplicaCodec is similar but deliberately separate, because messages may change with a new protocol
// version, whereas stored bytes change only with a new storage format. Only the encoding of the deduplication list is shared.
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>Encodes and decodes a record and its unaccepted flag in the on-disk format.</summary>
internal static class RecordCodec
{
    /// <summary>
    /// The bit in the leading flags byte that marks a record as unaccepted, which means that recovery or repair copied the
    /// record.
    /// </summary>
    public const byte HeardFlag = (byte)Parts.Heard;

    [Flags]
    private enum Parts : byte
    {
        None = 0,
        Value = 1,
        ModifiedDiffers = 2,
        Expires = 4,
        KeepsPrevious = 8,
        Previous = 16,
        Held = 32,
        Heard = 64,
        All = 127,
    }

    /// <param name="writer">The writer that receives the encoded record.</param>
    /// <param name="stored">The record to encode, which must exist and include its value.</param>
    public static void Write(ByteWriter writer, in StoredRecord stored)
    {
        var record = stored.Record;
        Invariant.That(record.Held && !stored.Withheld);
        writer.Byte((byte)PartsOf(stored));
        writer.Version(record.Version);
        if (record.Modified != record.Version)
            writer.Version(record.Modified);
        if (record.Value is not null)
            writer.Bytes(record.Value);
        if (record.ExpiresAt != 0)
            writer.Expiry(record.ExpiresAt, record.LeaseMs);
        if (record.Previous is not null)
            writer.Bytes(record.Previous);
        record.PackedWriters.WriteTo(writer);
    }

    /// <exception cref="MalformedBytesException">The bytes are not a valid record.</exception>
    public static StoredRecord Read(ref ByteReader reader)
    {
        var parts = (Parts)reader.Flags((byte)Parts.All);
        if (!Has(Parts.Held))
            throw new MalformedBytesException("The stored record does not have its Exists flag set.");
        var version = reader.Version();
        if (version.IsNone)
            throw new MalformedBytesException("The stored record has no version.");
        var leaseMs = 0L;
        var record = new Record
        {
            Version = version,
            Modified = Has(Parts.ModifiedDiffers) ? reader.Version() : version,
            Value = Has(Parts.Value) ? reader.Bytes() : null,
            ExpiresAt = Has(Parts.Expires) ? reader.Expiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
            KeepsPrevious = Has(Parts.KeepsPrevious),
            Previous = Has(Parts.Previous) ? reader.Bytes() : null,
            PackedWriters = PackedWriters.Read(ref reader),
        };
        return new StoredRecord(record, Has(Parts.Heard));

        bool Has(Parts part) => (parts & part) != 0;
    }

    /// <summary>Decodes only the metadata of a record, without allocating the record.</summary>
    public static RecordFacts ReadFacts(ref ByteReader reader, Key key)
    {
        var parts = (Parts)reader.Byte();
        var version = reader.Version();
        if ((parts & Parts.ModifiedDiffers) != 0)
            reader.Version();
        var isTombstone = (parts & Parts.Value) == 0;
        var value = isTombstone ? default : reader.Span();
        var expiresAt = (parts & Parts.Expires) != 0 ? reader.Expiry(out _) : 0;
        var previous = (parts & Parts.Previous) != 0 ? reader.Span() : default;
        return new RecordFacts(version, HashTree.DigestOf(key, version, value, isTombstone, expiresAt))
        {
            Heard = (parts & Parts.Heard) != 0,
            IsTombstone = isTombstone,
            Expires = isTombstone ? 0 : expiresAt,
            ValueBytes = value.Length + previous.Length,
        };
    }

    private static Parts PartsOf(in StoredRecord stored)
    {
        var record = stored.Record;
        return Parts.Held
            | If(stored.Heard, Parts.Heard)
            | If(record.Value is not null, Parts.Value)
            | If(record.Modified != record.Version, Parts.ModifiedDiffers)
            | If(record.ExpiresAt != 0, Parts.Expires)
            | If(record.KeepsPrevious, Parts.KeepsPrevious)
            | If(record.Previous is not null, Parts.Previous);

        static Parts If(bool has, Parts part) => has ? part : Parts.None;
    }
}
